//! Maps ownership of the replicas field between an object and its scale subresource.
//!
//! # Invariants
//! - The manager that scales takes the object's replicas field from its previous owners.
//!
//! Source: k8s.io/apimachinery `util/managedfields/scalehandler.go`.

use keelson_schema::{Text, Value};

use super::element::Element;
use super::owners::{Owner, Owners};
use super::set::Set;

/// The version of the scale itself.
const SCALE: &str = "autoscaling/v1";

/// An API version (`apps/v1`) and the path to its replicas field; empty if it has no scale subresource.
pub type Replicas = (String, &'static [&'static str]);

/// A kind's replicas paths; those of custom resources may differ by version.
#[derive(Clone, Debug)]
pub struct Scale<'a> {
    /// The versions of the kind.
    pub versions: &'a [Replicas],
}

impl Scale<'_> {
    /// A version's replicas path; none if there is no such version.
    fn replicas(&self, api_version: &str) -> Option<&'static [&'static str]> {
        self.versions.iter().find(|(known, _)| known == api_version).map(|(_, replicas)| *replicas)
    }

    /// Whether an entry owns the replicas field.
    fn has(owner: &Owner, replicas: &[&'static str]) -> bool {
        let path: Vec<_> = replicas.iter().copied().map(Element::field).collect();
        !path.is_empty() && owner.fields.has(&path)
    }

    /// The scale's managed fields, derived from the parent's.
    ///
    /// # Errors
    /// A list that is malformed.
    pub fn of_object(&self, object: &[Value]) -> Result<Vec<Value>, String> {
        let mut owners = Owners::read(object)?;
        let owns = |owner: &Owner| {
            self.replicas(&owner.api_version).is_some_and(|replicas| Scale::has(owner, replicas))
        };
        owners.all.retain(|_, owner| owns(owner));
        for owner in owners.all.values_mut() {
            owner.fields = Set::of(&[&["spec", "replicas"]]);
            owner.api_version = Text::fixed(SCALE);
        }
        Ok(owners.write())
    }

    /// The parent's managed fields after its scale was written in `api_version`.
    ///
    /// # Errors
    /// A list that is malformed.
    pub fn to_object(
        &self,
        object: &[Value],
        scale: &[Value],
        api_version: &str,
    ) -> Result<Vec<Value>, String> {
        let mut owners = Owners::read(object)?;
        let mut scalers = Owners::read(scale)?;
        owners.all.retain(|id, owner| {
            let Some(replicas) = self.replicas(&owner.api_version) else { return false };
            if Scale::has(owner, replicas) && scalers.all.remove(id).is_none() {
                owner.fields = owner.fields.difference(&Set::of(&[replicas]));
            }
            !owner.fields.is_empty()
        });
        let replicas = Set::of(&[self.replicas(api_version).unwrap_or_default()]);
        for (id, owner) in scalers.all {
            if !owner.fields.has(&[Element::field("spec"), Element::field("replicas")]) {
                continue;
            }
            // Upstream takes the timestamp from the parent's entries, where a new manager has none.
            let owner = Owner { fields: replicas.clone(), api_version: Text::from(api_version), ..owner };
            owners.all.insert(id, owner);
        }
        Ok(owners.write())
    }
}
