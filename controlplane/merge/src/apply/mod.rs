//! Server-side apply and field management; the entry point is [`FieldManager`].
//!
//! # Invariants
//! - A changed field belongs to the manager that changed it.
//! - An apply takes no field from other managers unless it is forced.
//! - A field that its manager no longer applies is removed, unless another manager owns it.
//!
//! Source: k8s.io/apimachinery `util/managedfields`; sigs.k8s.io/structured-merge-diff.

mod atom;
mod compare;
mod conflict;
mod field_manager;
mod fields;
mod fields_v1;
mod filter;
mod index;
mod last_applied;
mod managed_fields;
mod merge;
mod mutation;
mod pairs;
mod path_element;
mod scale;
mod schema;
mod set;
mod typed;
mod updater;
mod validate;
mod value;

pub use conflict::{Cause, Conflicts};
pub use field_manager::{ApplyError, FieldManager, manager_or_user_agent, with_old_timestamps};
pub use filter::Filter;
pub use managed_fields::ManagedFields;
pub use mutation::merge_apply_configuration;
pub use path_element::PathElement;
pub use scale::{ReplicasPath, ScaleHandler};
pub use schema::{MapValues, MergeListType, MergeSchema, MergeType};
pub use set::Set;
pub use typed::{TypedValue, VersionConverter};
