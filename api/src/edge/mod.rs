//! The edge: everything between a socket and a service.
//!
//! Owns TLS settings and their reload ([`tls`]), accept loops and connection limits ([`listener`]), the HTTP endpoints that
//! operators and probes call ([`http`]), and the numbers they scrape ([`metrics`]).
//!
//! # Invariants
//! - No connection is half open for longer than a stated bound.
//! - A failed reload keeps the last good certificates.
//! - An accept loop ends only by shutdown.
//! - Nothing here knows Raft, MVCC or protobuf.
//!
//! Source: etcd server/embed (listeners, TLS, serve loop), server/etcdserver/api/etcdhttp (endpoints).

pub mod clock;
mod complaints;
pub mod dispatch;
pub mod http;
pub mod listener;
pub mod metrics;
pub mod timestamp;
pub mod tls;
pub mod tracer;

#[cfg(test)]
mod testkit;
