//! The behaviour of each kind that the schema's data does not describe: a folder per aspect, a file per kind or small family.
//!
//! # Invariants
//! - Pure functions of objects.
//! - No requests, no store, no clock: the time is a parameter.
//!
//! Source: k8s.io/kubernetes `pkg/apis`, `pkg/registry`, `pkg/printers`.

pub mod columns;
pub mod convert;
pub mod defaults;
pub use keelson_schema::{field, names, selector};
pub mod csr;
pub mod node_keys;
pub mod quota;
pub mod strategy;
mod tree;
mod type_walker;
pub mod validate;
