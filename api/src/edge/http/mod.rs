//! The HTTP endpoints of etcd that are not part of its API: version, health, metrics, variables.
//!
//! # Invariants
//! - Texts, status codes and headers are etcd 3.7's.
//! - A health answer is bounded in time.
//!
//! Source: etcd server/etcdserver/api/etcdhttp, checked against a running etcd 3.7.3.

pub mod access;
pub mod checks;
mod redirect;
pub mod reply;
pub mod routes;
pub mod source;

pub use access::AccessControl;
pub use routes::{HttpOptions, metrics_router, nothing, router};
pub use source::{AlarmKind, HealthError, HealthSource, Versions};

#[cfg(test)]
mod tests;
