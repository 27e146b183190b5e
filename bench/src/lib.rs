//! Load generation for any server that speaks the etcd v3 API or that of Kubernetes, and a fair comparison of several.
//!
//! # Invariants
//! - Requests are prepared before the clock starts.
//! - A latency is counted from the moment the request was due (open loop) or issued (closed loop).
//! - A failed request ends the run with its error, it is never dropped.

pub mod cli;
pub mod options;

pub mod compare;
pub mod kubernetes;
pub mod workload;

pub mod fill;
pub mod load;
pub mod pace;
pub mod recorder;

pub mod client;
pub mod clock;
pub mod counters;
pub mod data;
pub mod figures;
mod gather;
pub mod progress;
pub mod target;
pub mod transport;
mod wire;
