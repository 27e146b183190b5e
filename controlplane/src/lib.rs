//! Assembles the control plane from its crates.
//!
//! - Serving: the API server on its port ([`serve`]), client certificates ([`client_cert`]), in-process [`components`],
//!   [`metrics_api`].
//! - Keys: the PKI ([`certificates`], with the names of [`machine`]), the [`signer`], encryption at rest ([`keys`]).
//! - The server's own objects: [`bootstrap`], its endpoints and Lease ([`registration`]), background loops (`post_start`),
//!   the Service of the agents' DNS ([`cluster_dns`]).
//! - Outgoing connections: nodes and pods ([`dialer`]), webhooks ([`network`]), an external store ([`remote`], [`prefixed`]).
//!
//! # Invariants
//! - Nothing here knows a kind or a key but by the data in `controlplane/boot`.
//! - Sockets, TLS and its reload belong to `api/edge`; the store's engine is not linked.

pub mod ambient;
pub mod authentication_trust;
pub mod bootstrap;
pub mod certificates;
mod client_cert;
pub mod cluster_dns;
pub mod components;
pub mod dialer;
pub mod keys;
mod loopback;
pub mod machine;
pub mod metrics_api;
pub mod network;
mod pod_tunnel;
mod post_start;
pub mod prefixed;
mod recall;
pub mod registration;
pub mod remote;
pub mod serve;
pub mod service_cidr;
pub mod signer;

pub use loopback::LoopbackError;
