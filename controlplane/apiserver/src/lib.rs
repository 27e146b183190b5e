//! The API server of Kubernetes, straight on the store.
//!
//! Owns the request pipeline ([`server`]): the meaning of a request ([`request`], [`selector`]), what is served ([`catalog`],
//! [`discovery`]), what a cluster wants of objects ([`admission`]), the store behind it ([`store`]), answers and refusals
//! ([`answer`], [`refusal`]), and HTTP around it all ([`edge`]).
//!
//! # Invariants
//! - What a client sees is upstream's to the letter.
//! - `tests/recorded` holds what upstream says.
//!
//! Source: k8s.io/apiserver.

pub mod access;
pub mod addresses;
pub mod admission;
pub mod aggregation;
pub mod answer;
mod asked;
pub mod audit;
pub mod catalog;
pub mod definitions;
pub mod discovery;
pub mod edge;
mod files;
mod flow;
pub mod health;
mod kept;
mod lifecycle;
mod lists;
mod marks;
pub mod metadata;
pub mod metrics;
pub mod offer;
mod offload;
mod openapi;
pub mod outgoing;
mod own;
mod recent;
pub mod refusal;
pub mod request;
mod rest;
mod routes;
pub mod selector;
pub mod server;
pub mod store;
pub mod streams;
mod uncancelled;

pub use keelson_kinds::{field, names};
pub use refusal::Refusal;
pub use rest::Fence;
