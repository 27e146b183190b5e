//! Accept loops: from a listening socket to a running HTTP connection.
//!
//! ```text
//! accept ── pick runtime ──> classify first bytes ── TLS handshake ──> HTTP/1.1 or HTTP/2 ──> service of the runtime
//!            (fewest         (bounded in number and time)               (frame limits)
//!             connections)
//! ```
//!
//! # Invariants
//! - An accept loop ends only by shutdown.
//! - Between accept and the first request every wait has a deadline and the number of connections in that stage is bounded (the
//!   oldest gives way).
//! - A connection belongs to one runtime for life.
//! - After shutdown returned no connection is served.
//!
//! Source: etcd server/embed/{etcd,serve}.go, client/pkg/transport; grpc-go's keepalive enforcement.

pub mod address;
pub(crate) mod advice;
mod annotated;
mod authority;
pub mod bind;
mod connection;
mod gather;
mod guard;
mod hangup;
mod lean;
mod linger;
pub mod options;
mod pending;
#[doc(hidden)]
pub mod seams;
pub mod server;
mod share;
mod sniff;
pub mod stats;
mod stream;
mod supervisor;
mod turns;

pub use address::{ListenUrl, Scheme};
pub use bind::{BindOptions, ListenError, Listener};
pub use connection::{BoxError, ConnectionInfo, RemoteAddress};
pub use hangup::Hangup;
pub use options::{HEAD_BYTES_MAX, HEADERS_MAX, Keepalive, ServerOptions};
pub use server::{Server, ShutdownReport};
pub use stats::EdgeStats;
pub use supervisor::{Signal, Supervision, Supervisor};
pub use turns::Payer;

#[cfg(test)]
mod tests;
