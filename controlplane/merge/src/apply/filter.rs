//! Which fields a path of the API can write: what it resets belongs to nobody.
//!
//! Source: sigs.k8s.io/structured-merge-diff `fieldpath/set.go` (`Filter`).

use super::set::Set;

#[derive(Clone, Debug, Default)]
pub enum Filter {
    /// All fields can be written.
    #[default]
    All,
    /// All but these and what is below them.
    Without(Set),
}

impl Filter {
    /// What the filter lets through.
    pub fn apply(&self, set: Set) -> Set {
        match self {
            Filter::All => set,
            Filter::Without(fields) => set.without(fields),
        }
    }
}
