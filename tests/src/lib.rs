//! Tests of Keelson as real processes, beside real etcd of a pinned release.
//!
//! The crate covers starting and disturbing servers ([`cluster`]), comparing two servers operation by operation
//! ([`differential`]), recording histories under kills and pauses ([`crash`]), and running foreign clients ([`tools`]).
//!
//! # Invariants
//! - Nothing here knows Keelson's inside.
//! - A server is a command line, ports and a data directory, and every suite runs against etcd as well
//!   (`KEELSON_TEST_SUBJECT=etcd`), which is how the suites themselves are tested.

pub mod certificates;
pub mod client;
pub mod clock;
pub mod cluster;
pub mod control_plane;
pub mod crash;
pub mod differential;
pub mod dns;
pub mod dynamic;
pub mod environment;
pub mod frames;
pub mod golden;
pub mod http;
pub mod kubectl;
pub mod kubernetes;
pub mod network;
pub mod random;
pub mod recording;
pub mod seen;
pub mod tools;

pub use keelson_testkit::{peers, rerun, skip, test_name};
