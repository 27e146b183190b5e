//! Apply conflicts: fields that an apply would change and other managers own.
//!
//! Source: k8s.io/apimachinery `util/managedfields/internal/conflict.go`.

use std::collections::BTreeMap;
use std::fmt;

use keelson_schema::go::quoted;

use super::managed_fields::ManagedFieldsEntry;
use super::path_element::PathElement;
use super::set::Set;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Conflicts(pub(super) Vec<Conflict>);

/// One field.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Conflict {
    /// The manager's identifier.
    id: String,
    /// The manager as messages print it.
    manager: String,
    pub(super) path: Vec<PathElement>,
}

/// The status cause of one conflict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cause {
    /// Names the conflicting manager.
    pub message: String,
    /// The field path.
    pub field: String,
}

impl Conflicts {
    /// The conflicts with each manager.
    pub(super) fn new(found: &BTreeMap<String, (ManagedFieldsEntry, Set)>) -> Conflicts {
        let with = |(id, (owner, set)): (&String, &(ManagedFieldsEntry, Set))| {
            let (id, manager) = (id.clone(), format_manager(owner));
            set.paths()
                .into_iter()
                .map(move |path| Conflict { id: id.clone(), manager: manager.clone(), path })
                .collect::<Vec<_>>()
        };
        Conflicts(found.iter().flat_map(with).collect())
    }

    /// The conflicts about other fields than these.
    pub(super) fn without(&self, allowed: &Set) -> Conflicts {
        Conflicts(self.0.iter().filter(|conflict| !allowed.has(&conflict.path)).cloned().collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// One cause per conflict.
    pub fn causes(&self) -> Vec<Cause> {
        let cause = |conflict: &Conflict| Cause {
            message: format!("conflict with {}", conflict.manager),
            field: format_path(&conflict.path),
        };
        self.0.iter().map(cause).collect()
    }
}

/// A manager as conflict messages print it.
fn format_manager(owner: &ManagedFieldsEntry) -> String {
    let mut text = quoted(&owner.manager);
    if !owner.subresource.is_empty() {
        text.push_str(&format!(" with subresource {}", quoted(&owner.subresource)));
    }
    if !owner.applied {
        text.push_str(&format!(" using {}", owner.api_version));
    }
    text
}

fn format_path(path: &[PathElement]) -> String {
    path.iter().map(ToString::to_string).collect()
}

impl fmt::Display for Conflicts {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let [conflict] = self.0.as_slice() {
            let (manager, path) = (&conflict.manager, format_path(&conflict.path));
            return write!(out, "Apply failed with 1 conflict: conflict with {manager}: {path}");
        }
        write!(out, "Apply failed with {} conflicts: ", self.0.len())?;
        let mut last = None;
        for conflict in &self.0 {
            if last != Some(&conflict.id) {
                let line = if last.is_some() { "\n" } else { "" };
                write!(out, "{line}conflicts with {}:", conflict.manager)?;
                last = Some(&conflict.id);
            }
            write!(out, "\n- {}", format_path(&conflict.path))?;
        }
        Ok(())
    }
}
