//! The integration tests of this crate, as one program: each program compiles and links the crate's generic code again.

#[path = "common/clock.rs"]
mod clock;
mod common;
#[path = "common/far.rs"]
mod far;
#[path = "common/port.rs"]
mod port;
#[path = "common/replay.rs"]
mod replay;

mod abuse;
mod access;
mod addresses;
mod advisories;
mod audit;
mod commits;
mod conflicts;
mod corpus;
mod custom;
mod edge;
mod encryption;
mod exchanges;
mod list_cache;
mod openapi;
mod outgoing;
mod pages;
mod recorded;
mod stored;
mod subresources;
mod tables;
mod values;
