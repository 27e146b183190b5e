//! The pure state machines of a pod and a node.
//!
//! # Invariants
//! - No IO and no clock. Reports and the time go in, actions and statuses come out, so a run can be replayed, and the tests
//!   compare exact patches.

pub mod addresses;
pub mod admission;
mod backoff;
pub mod container;
pub mod description;
pub mod eviction;
pub mod isolation;
pub mod manifest;
pub mod node;
pub mod patch;
pub mod pod;
mod recovery;
mod reports;
pub mod resize;
pub mod status;
