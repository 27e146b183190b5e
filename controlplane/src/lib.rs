//! Assembles the control plane from its crates.
//!
//! - Serving: the API server on its port ([`serve`]), client certificates ([`client_cert`]), in-process [`components`].
//! - Keys: the PKI ([`certificates`], with the names of [`machine`]), the [`signer`], encryption at rest ([`keys`]).
//! - The server's own objects: [`bootstrap`], its endpoints and Lease ([`registration`]), background loops (`post_start`).
//! - Outgoing connections: nodes and pods ([`dialer`]), webhooks ([`network`]), an external store ([`remote`], [`prefixed`]).
//!
//! # Invariants
//! - Nothing here knows a kind or a key but by the data in `controlplane/boot`.
//! - Sockets, TLS and its reload belong to `api/edge`; the store's engine is not linked.

pub mod ambient;
pub mod boot;
pub mod certificates;
pub mod clients;
pub mod identify;
pub mod keys;
pub mod machine;
pub mod network;
mod own;
pub mod prefixed;
pub mod presence;
pub mod range;
pub mod reach;
pub mod remote;
pub mod serve;
pub mod signer;
pub mod trust;
mod upkeep;

pub use own::OwnError;
