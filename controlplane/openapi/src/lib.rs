//! The OpenAPI documents of the API server: what there is to ask for, and what objects look like.
//!
//! Owns the documents of version 3, one per group and version, and the one of version 2, in JSON and in protobuf ([`Publisher`]);
//! the documentation of types and fields ([`texts`]); the documents of what users define ([`custom`]).
//!
//! # Invariants
//! - Everything follows from the schema's data and from what is served.
//! - A document is written piece by piece, and only its compressed bytes are kept.
//!
//! Source: k8s.io/kube-openapi `pkg/builder`, `pkg/builder3`; k8s.io/apiserver `endpoints/installer.go`.

mod custom;
mod definitions;
mod document;
mod gnostic;
pub mod merge;
mod models;
mod packed;
mod parameters;
mod publisher;
mod routes;
pub mod texts;

pub use custom::{Defined, custom};
pub use publisher::{Document, Form, Group, Publisher, Resource, Version};
pub use texts::describe;
