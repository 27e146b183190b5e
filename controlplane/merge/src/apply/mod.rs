//! Server-side apply and field management; the entry point is [`FieldManager`].
//!
//! # Invariants
//! - A changed field belongs to the manager that changed it.
//! - An apply takes no field from other managers unless it is forced.
//! - A field that its manager no longer applies is removed, unless another manager owns it.
//!
//! Source: k8s.io/apimachinery `util/managedfields`; sigs.k8s.io/structured-merge-diff.

mod atom;
mod combine;
mod compare;
mod conflict;
mod element;
mod endpoint;
mod fields;
mod filter;
mod form;
mod imposed;
mod index;
mod last_applied;
mod owners;
mod pairs;
mod prune;
mod scale;
mod set;
mod text;
mod typed;
mod validate;
mod value;

pub use conflict::{Cause, Conflicts};
pub use element::Element;
pub use endpoint::{ApplyError, Endpoint, manager_of, with_old_times};
pub use filter::Filter;
pub use form::{Elements, Entries, Form, Is};
pub use imposed::imposed;
pub use owners::Owners;
pub use scale::{Replicas, Scale};
pub use set::Set;
pub use typed::{Typed, Versions};
