//! The reset fields of a resource or subresource: a write through it cannot own them.
//!
//! Source: sigs.k8s.io/structured-merge-diff `fieldpath/set.go` (`Filter`).

use super::set::Set;

#[derive(Clone, Debug, Default)]
pub enum Filter {
    /// All fields can be written.
    #[default]
    All,
    /// All but these and their children.
    Exclude(Set),
}

impl Filter {
    /// The set without the excluded fields.
    pub fn apply(&self, set: Set) -> Set {
        match self {
            Filter::All => set,
            Filter::Exclude(fields) => set.recursive_difference(fields),
        }
    }
}
