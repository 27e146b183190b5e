//! Probes and lifecycle hooks of containers.
//!
//! The schedule and the thresholds are a state machine without IO (`worker`); one task per running container drives it
//! and performs the probes.
//!
//! # Invariants
//! - Only monotonic time decides, so a jump of the clock fires nothing.
//! - A container without probes costs no timer.
//!
//! Source: kubernetes `pkg/kubelet/prober`, `pkg/probe`, `pkg/kubelet/lifecycle/handlers.go`.

mod exec;
mod grpc;
mod hook;
mod http_get;
mod prober;
mod spec;
#[cfg(test)]
mod testing;
mod transport;
mod worker;

pub use exec::{Exec, ExecError, ExecOutput};
pub use hook::{HookError, HookTarget};
pub use prober::{Handle, Instance, Prober};
pub use spec::{Error, Hook, Kind, Probes};
pub use worker::{Outcome, Report, Results};

/// The most that is read of a response, and kept of a command's output.
const OUTPUT_BYTES_MAX: usize = 10 << 10;
/// The version in user agents.
const VERSION: &str = "1.37";
