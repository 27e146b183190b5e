//! The API server's OpenAPI v2 and v3 documents, in JSON and protobuf.
//!
//! [`Publisher`] builds the v2 document and a v3 document per group and version, [`custom`] those of CRDs. [`texts`] has
//! the descriptions of types and fields.
//!
//! # Invariants
//! - Everything follows from the schema table and the served resources.
//! - A document is streamed, and only its compressed bytes are cached.
//!
//! Source: k8s.io/kube-openapi `pkg/builder`, `pkg/builder3`; k8s.io/apiserver `endpoints/installer.go`.

mod custom;
mod definitions;
mod document;
mod gnostic;
mod gzip;
pub mod merge;
mod models;
mod parameters;
mod publisher;
mod routes;
pub mod texts;

pub use custom::{PublishedCrd, V2Fragment, custom};
pub use publisher::{Document, DocumentFormat, Group, Publisher, Resource, Version};
pub use texts::describe;
