//! A cluster in memory, for tests of whoever is its client.
//!
//! Owns [`World`], whose time passes only when nothing else is left to do, and [`Cluster`], an API server in it with the roles of
//! every cluster.
//!
//! # Invariants
//! - Nothing waits for real time, and the same test does the same each time.

mod cluster;
mod world;

pub use cluster::{Cluster, object};
pub use world::World;
