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
pub mod audit;
pub mod behavior;
mod cached_lists;
mod canonical_cache;
pub mod catalog;
mod config_file;
pub mod crd;
mod deprecation;
pub mod discovery;
pub mod edge;
mod event_cache;
mod flowcontrol;
pub mod health;
mod loopback;
pub mod metadata;
pub mod metrics;
pub mod metrics_filter;
mod offload;
mod openapi;
pub mod outgoing;
mod reflector;
pub mod request;
mod request_head;
pub mod response;
mod rest;
mod routes;
pub mod selector;
pub mod served_versions;
pub mod server;
mod shutdown;
pub mod status_error;
mod storage_codec;
pub mod store;
pub mod streams;
mod uncancelled;

pub use keelson_kinds::{field, names};
pub use rest::Fence;
pub use status_error::StatusError;
