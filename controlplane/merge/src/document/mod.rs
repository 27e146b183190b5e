//! Patches of a document's text: JSON patches (RFC 6902) and merge patches (RFC 7386).
//!
//! # Invariants
//! - What a patch does not touch keeps its text, byte for byte, as upstream's library leaves it.
//! - That text is in the errors clients see.
//!
//! Source: gopkg.in/evanphx/json-patch.v4.

mod merge;
mod node;
mod operation;

pub use merge::merge;
pub use operation::{Inapplicable, JsonPatch};
