//! The patch types of the Kubernetes API, and field management.
//!
//! [`json_patch`] has RFC 6902 and 7386, [`strategic`] strategic merge patch, [`apply`] server-side apply and `managedFields`.
//!
//! # Invariants
//! - Pure functions over trees and the schema's table.
//! - No requests, no clock.
//! - Work grows with the size of object and patch, depth is what the decoders allow.
//!
//! Source: gopkg.in/evanphx/json-patch.v4; k8s.io/apimachinery `util/strategicpatch`, `util/managedfields`;
//! sigs.k8s.io/structured-merge-diff.

pub mod apply;
pub mod go;
pub mod json_patch;
pub mod strategic;
mod unstructured;

pub use unstructured::from_unstructured;
