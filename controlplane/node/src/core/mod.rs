//! What an agent decides: pure machines of a pod and of a node.
//!
//! # Invariants
//! - Nothing here waits, reads a clock or asks anybody. What happened goes in, with the time; what is to be done and what is to
//!   be shown comes out, so a run can be replayed, and the tests compare exact patches.

pub mod addresses;
pub mod admission;
mod backoff;
pub mod container;
pub mod manifest;
pub mod node;
pub mod patch;
pub mod pod;
mod status;
