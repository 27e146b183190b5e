//! The API server's HTTP layer, over real connections: requests, watches, health, metrics and abusive clients.

mod abuse;
#[path = "../common/clock.rs"]
mod clock;
#[path = "../common/mod.rs"]
mod common;
mod extensions;
mod health;
mod loopback;
mod metrics;
#[path = "../common/port.rs"]
mod port;
mod raw;
mod requests;
mod streams;
mod watches;
mod yaml;
