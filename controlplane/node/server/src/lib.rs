//! The HTTPS port of the node agent: logs, streams and metrics, as kubectl and metrics-server expect them of a kubelet.
//!
//! ```text
//! port 10250 ── access ── routes ──> logs      the runtime's log files
//!                                ──> streams   the runtime's streaming server
//!                                ──> stats     cgroups, /proc and the runtime
//!                                ──> dial      a port of a pod
//!                                ──> pods, health
//! port 10248 ──────────────────────> health
//! ```
//!
//! # Invariants
//! - Every request to the HTTPS port is authenticated and authorized before it is routed; there is no anonymous user.
//! - Nothing runs between requests, except [`rotate_logs`].
//! - A number that could not be read is left out, never replaced.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/server`.

mod access;
mod dial;
mod health;
pub mod logs;
mod node;
mod pods;
mod request;
mod response;
mod routes;
mod server;
mod stats;
mod streams;

pub use logs::rotation::{Rotation, rotate_logs};
pub use node::Node;
pub use server::{Options, Ports, Server, StartError};
pub use stats::disk_usage;

#[cfg(test)]
mod testkit;

/// Does file work on a thread where it may block.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(done) => done,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down, and drops this task next.
        Err(Err(_)) => std::future::pending().await,
    }
}
