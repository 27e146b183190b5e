//! The API server of Kubernetes, straight on the store.
//!
//! Start at [`server`], the handler chain. [`request`] and [`selector`] parse requests, [`catalog`] and [`discovery`] list the
//! served resources, `rest` handles them with [`admission`] and the [`store`], and [`edge`] speaks HTTP.
//!
//! # Invariants
//! - Responses equal upstream's to the letter; `tests/recorded` has its recordings.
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
