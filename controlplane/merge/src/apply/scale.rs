//! Maps ownership of the replicas field between an object and its scale subresource.
//!
//! # Invariants
//! - The manager that scales takes the object's replicas field from its previous owners.
//!
//! Source: k8s.io/apimachinery `util/managedfields/scalehandler.go`.

use keelson_schema::{Text, Value};

use super::managed_fields::{ManagedFields, ManagedFieldsEntry};
use super::path_element::PathElement;
use super::set::Set;

/// The version of the scale itself.
const SCALE: &str = "autoscaling/v1";

/// An API version (`apps/v1`) and the path to its replicas field; empty if it has no scale subresource.
pub type ReplicasPath = (String, &'static [&'static str]);

/// A kind's replicas paths; those of custom resources may differ by version.
#[derive(Clone, Debug)]
pub struct ScaleHandler<'a> {
    /// The versions of the kind.
    pub versions: &'a [ReplicasPath],
}

impl ScaleHandler<'_> {
    /// A version's replicas path; none if there is no such version.
    fn replicas(&self, api_version: &str) -> Option<&'static [&'static str]> {
        self.versions.iter().find(|(known, _)| known == api_version).map(|(_, replicas)| *replicas)
    }

    /// Whether an entry owns the replicas field.
    fn has(owner: &ManagedFieldsEntry, replicas: &[&'static str]) -> bool {
        let path: Vec<_> = replicas.iter().copied().map(PathElement::field).collect();
        !path.is_empty() && owner.fields.has(&path)
    }

    /// The scale's managed fields, derived from the parent's.
    ///
    /// # Errors
    /// A list that is malformed.
    pub fn to_subresource(&self, object: &[Value]) -> Result<Vec<Value>, String> {
        let mut owners = ManagedFields::decode(object)?;
        let owns = |owner: &ManagedFieldsEntry| {
            self.replicas(&owner.api_version).is_some_and(|replicas| ScaleHandler::has(owner, replicas))
        };
        owners.entries.retain(|_, owner| owns(owner));
        for owner in owners.entries.values_mut() {
            owner.fields = Set::from_paths(&[&["spec", "replicas"]]);
            owner.api_version = Text::fixed(SCALE);
        }
        Ok(owners.encode())
    }

    /// The parent's managed fields after its scale was written in `api_version`.
    ///
    /// # Errors
    /// A list that is malformed.
    pub fn to_parent(
        &self,
        object: &[Value],
        scale: &[Value],
        api_version: &str,
    ) -> Result<Vec<Value>, String> {
        let mut owners = ManagedFields::decode(object)?;
        let mut scalers = ManagedFields::decode(scale)?;
        owners.entries.retain(|id, owner| {
            let Some(replicas) = self.replicas(&owner.api_version) else { return false };
            if ScaleHandler::has(owner, replicas) && scalers.entries.remove(id).is_none() {
                owner.fields = owner.fields.difference(&Set::from_paths(&[replicas]));
            }
            !owner.fields.is_empty()
        });
        let replicas = Set::from_paths(&[self.replicas(api_version).unwrap_or_default()]);
        for (id, owner) in scalers.entries {
            if !owner.fields.has(&[PathElement::field("spec"), PathElement::field("replicas")]) {
                continue;
            }
            // Upstream takes the timestamp from the parent's entries, where a new manager has none.
            let owner = ManagedFieldsEntry {
                fields: replicas.clone(),
                api_version: Text::from(api_version),
                ..owner
            };
            owners.entries.insert(id, owner);
        }
        Ok(owners.encode())
    }
}
