//! The node agent with real containers, on Debian's containerd and runc. Needs root.
//!
//! # Invariants
//! - The program runs in a world (`tests/node/world`) and leaves nothing on the machine.
//! - Tests share one cluster and have a namespace each. A test that disturbs the node has a world of its own.

mod harness;

mod addresses;
mod autoscaling;
mod bench;
mod configuration;
mod eviction;
mod five;
mod join;
mod kubelet;
mod lifecycle;
mod machine;
mod neighbours;
mod network;
mod port;
mod power;
mod probes;
mod runtime;
mod servers;
mod slow_readers;
mod soak;
mod stories;
mod volumes;
