//! Everything between a socket and a service: listeners, TLS, connection limits and fairness between users.
//!
//! # Invariants
//! - No connection is half open for longer than a stated bound.
//! - A failed reload keeps the last good certificates.
//! - An accept loop ends only by shutdown.
//! - Nothing here knows Raft, MVCC, protobuf or Kubernetes.
//!
//! Source: etcd server/embed (listeners, TLS, serve loop).

pub mod clock;
pub mod listener;
pub mod log_limiter;
pub mod timestamp;
pub mod tls;

#[cfg(test)]
mod testkit;
