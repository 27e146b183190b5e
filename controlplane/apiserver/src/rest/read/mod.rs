//! Get, and the representations of stored objects that get, list and watch share.

pub(super) mod corrupt;
pub(super) mod encoding;
mod get;
pub(super) mod partial_metadata;
mod table;
