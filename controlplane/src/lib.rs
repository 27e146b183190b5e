//! What puts the control plane together.
//!
//! Owns the certificates ([`certificates`], with the names of [`machine`]), the objects that every cluster begins with
//! ([`boot`]), the keys of its Secrets ([`keys`]), what a server tells the cluster of itself ([`presence`]), what it sees to
//! meanwhile (`upkeep`), who sends a request ([`identify`]), the way to nodes and pods ([`reach`]), the API server on its port
//! ([`serve`]), its clients in the same process ([`clients`]), what signs for the cluster ([`signer`]), and the way to a store
//! elsewhere ([`remote`], [`prefixed`]).
//!
//! # Invariants
//! - Nothing here knows a kind or a key but by the data in `controlplane/boot`.
//! - Sockets, TLS and their reload are the edge's (`api/src/edge`).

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
