//! An in-memory cluster for tests of API clients: virtual time ([`World`]) and an API server with the bootstrap roles
//! ([`Cluster`]). The controllers' [`invariants`] judge the changes of any store, also those of real servers.
//!
//! # Invariants
//! - Nothing waits for real time, and the same test does the same each time.

mod cluster;
pub mod invariants;
pub mod observed;
mod world;

pub use cluster::{Cluster, object};
pub use world::World;
