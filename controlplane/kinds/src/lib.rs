//! What is particular to a kind, where the schema's data does not say it.
//!
//! Owns a folder per aspect, a file per kind or small family of kinds.
//!
//! # Invariants
//! - Pure functions of objects.
//! - No requests, no store, no time but what is handed in.
//!
//! Source: k8s.io/kubernetes `pkg/apis`, `pkg/registry`, `pkg/printers`.

pub mod columns;
pub mod convert;
pub mod defaults;
pub mod field;
pub use keelson_schema::names;
pub mod quota;
mod reach;
pub mod requests;
pub mod selector;
pub mod strategy;
mod tree;
pub mod validate;
