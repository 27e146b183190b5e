//! JSON patch (RFC 6902) and JSON merge patch (RFC 7386), applied to raw JSON.
//!
//! # Invariants
//! - Untouched values keep their bytes, as with upstream's library: they appear in errors that clients see.
//!
//! Source: gopkg.in/evanphx/json-patch.v4.

mod merge;
mod node;
mod operation;

pub use merge::merge;
pub use operation::{JsonPatch, JsonPatchError};
