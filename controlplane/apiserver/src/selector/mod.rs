//! What picks objects out of a list or a watch.
//!
//! Owns selections among stored objects ([`choice`]) and what an index finds objects by ([`terms`]); the selectors themselves are
//! those of [`keelson_kinds`].

pub(crate) mod choice;
pub(crate) mod selectable;
pub mod terms;

pub use keelson_kinds::selector::{fields, labels, written};
