//! The API server's HTTP layer, over real connections: requests, watches, health, metrics and abusive clients.

mod abuse;
mod extensions;
mod health;
mod loopback;
mod metrics;
mod raw;
mod requests;
mod streams;
mod watches;
mod yaml;
