//! Label and field selection for lists and watches.
//!
//! [`predicate`] matches stored objects and [`terms`] indexes them; the selectors themselves are in [`keelson_kinds`].

pub(crate) mod predicate;
pub(crate) mod selectable;
pub mod terms;

pub use keelson_kinds::selector::{fields, label_selector, labels};
