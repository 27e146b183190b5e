//! Moves field ownership on updates and applies, and prunes fields that are no longer applied.
//!
//! # Invariants
//! - Objects are compared, and sets stored, in the version in which each manager wrote.
//! - A manager whose version no longer exists is dropped.
//!
//! Source: sigs.k8s.io/structured-merge-diff `merge/update.go`.

use std::collections::BTreeMap;

use keelson_schema::{Schema, Text};

use super::compare::Comparison;
use super::conflict::Conflicts;
use super::fields::{reconcile_with_schema, to_field_set, with_parents};
use super::filter::Filter;
use super::managed_fields::{ManagedFields, ManagedFieldsEntry};
use super::merge::{merge_objects, remove_items};
use super::set::Set;
use super::typed::{TypedValue, VersionConverter};
use super::value::equal;

pub(super) struct Updater<'a> {
    pub(super) schema: Schema,
    pub(super) converter: &'a dyn VersionConverter,
    pub(super) filter: &'a Filter,
}

/// Why an apply did not happen.
pub(super) enum UpdateError {
    Conflicts(Conflicts),
    Failed(String),
}

impl From<String> for UpdateError {
    fn from(why: String) -> UpdateError {
        UpdateError::Failed(why)
    }
}

impl Updater<'_> {
    /// The object in a version; none if there is no such version.
    fn converted(&self, object: &TypedValue, api_version: &str) -> Result<Option<TypedValue>, String> {
        if object.api_version() == api_version {
            return Ok(Some(object.clone()));
        }
        self.converter.convert(object, api_version)
    }

    /// Drops managers of versions that no longer exist, and reconciles the others with schema changes.
    fn reconcile(&self, live: &TypedValue, owners: &mut ManagedFields) -> Result<(), String> {
        let mut versions: BTreeMap<Text, Option<TypedValue>> = BTreeMap::new();
        let mut known = BTreeMap::new();
        for (id, mut owner) in std::mem::take(&mut owners.entries) {
            if !versions.contains_key(&owner.api_version) {
                let converted = self.converted(live, &owner.api_version)?;
                versions.insert(owner.api_version.clone(), converted);
            }
            if let Some(Some(object)) = versions.get(&owner.api_version) {
                owner.fields = reconcile_with_schema(self.schema, object.type_ref(), &owner.fields);
                known.insert(id, owner);
            }
        }
        owners.entries = known;
        Ok(())
    }

    /// Removes the changed fields from all managers but `own`. Returns the modified and added fields.
    fn transfer_ownership(
        &self,
        old: &TypedValue,
        new: &TypedValue,
        owners: &mut ManagedFields,
        own: Option<&str>,
        force: bool,
    ) -> Result<Set, UpdateError> {
        let between = |old: &TypedValue, new: &TypedValue| {
            let changes = Comparison::between(self.schema, old, new).filtered(self.filter);
            (changes.modified.union(&changes.added), changes.removed)
        };
        let changes = between(old, new);
        let written = changes.0.clone();
        let mut versions = BTreeMap::from([(Text::from(new.api_version()), Some(changes))]);
        for owner in owners.entries.values() {
            if versions.contains_key(&owner.api_version) {
                continue;
            }
            let old =
                self.converted(old, &owner.api_version).map_err(|why| failed("convert old object", &why))?;
            let new =
                self.converted(new, &owner.api_version).map_err(|why| failed("convert new object", &why))?;
            let changes = old.zip(new).map(|(old, new)| between(&old, &new));
            versions.insert(owner.api_version.clone(), changes);
        }
        let mut conflicts = BTreeMap::new();
        let others = |id: &str| own != Some(id);
        owners.entries.retain(|id, owner| !others(id) || versions[&owner.api_version].is_some());
        for (id, owner) in owners.entries.iter().filter(|(id, _)| others(id)) {
            let Some((written, _)) = &versions[&owner.api_version] else { continue };
            let found = owner.fields.intersection(written);
            if !found.is_empty() {
                conflicts.insert(id.clone(), (owner.clone(), found));
            }
        }
        if !force && !conflicts.is_empty() {
            return Err(UpdateError::Conflicts(Conflicts::new(&conflicts)));
        }
        for (id, owner) in &mut owners.entries {
            if !others(id) {
                continue;
            }
            if let Some((_, found)) = conflicts.get(id) {
                owner.fields = owner.fields.difference(found);
            }
            if let Some((_, removed)) = &versions[&owner.api_version] {
                owner.fields = owner.fields.difference(removed);
            }
        }
        owners.entries.retain(|_, owner| !owner.fields.is_empty());
        Ok(written)
    }

    /// After an update: other managers lose the changed fields. Returns the modified and added fields.
    pub(super) fn update(
        &self,
        live: &TypedValue,
        new: &TypedValue,
        owners: &mut ManagedFields,
    ) -> Result<Set, String> {
        self.reconcile(live, owners)?;
        match self.transfer_ownership(live, new, owners, None, true) {
            Ok(written) => Ok(written),
            Err(UpdateError::Failed(why)) => Err(why),
            Err(UpdateError::Conflicts(_)) => unreachable!("an update takes what it changes"),
        }
    }

    /// The live object after `owner` applies a configuration; none if that changes nothing.
    pub(super) fn apply(
        &self,
        live: &TypedValue,
        applied: &TypedValue,
        owners: &mut ManagedFields,
        owner: ManagedFieldsEntry,
        force: bool,
    ) -> Result<Option<TypedValue>, UpdateError> {
        self.reconcile(live, owners)?;
        let id = owner.id();
        let fields = self.filter.apply(to_field_set(self.schema, applied));
        let api_version = owner.api_version.clone();
        let last = owners.entries.insert(id.clone(), ManagedFieldsEntry { fields, ..owner });
        let mut new = merge_objects(self.schema, live, applied);
        if let Some(last) = last.filter(|last| !last.fields.is_empty()) {
            new = self.prune(new, owners, &last, &api_version).map_err(|why| failed("prune fields", &why))?;
        }
        self.transfer_ownership(live, &new, owners, Some(&id), force)?;
        Ok(if equal(&live.value, &new.value) { None } else { Some(new) })
    }

    /// The merged object without the fields that this manager applied last time and no manager owns now.
    fn prune(
        &self,
        merged: TypedValue,
        owners: &ManagedFields,
        last: &ManagedFieldsEntry,
        version: &str,
    ) -> Result<TypedValue, String> {
        let Some(converted) = self.converted(&merged, &last.api_version)? else { return Ok(merged) };
        let type_ref = converted.type_ref();
        let applied = with_parents(self.schema, type_ref, &last.fields);
        let mut pruned = remove_items(self.schema, &converted, &applied);
        pruned = self.add_back_owned_items(converted.clone(), pruned, &last.api_version, owners)?;
        // Adds back dangling items: removed, but never owned by this manager.
        let Some(pruned) = self.converted(&pruned, &last.api_version)? else { return Ok(converted) };
        let fields =
            |object: &TypedValue| with_parents(self.schema, type_ref, &to_field_set(self.schema, object));
        let to_remove = fields(&converted).difference(&fields(&pruned)).intersection(&applied);
        let pruned = remove_items(self.schema, &converted, &to_remove);
        self.converted(&pruned, version)?
            .ok_or_else(|| format!("no kind is registered for version {version}"))
    }

    /// Adds back pruned fields that some manager owns, in each version that has managers.
    fn add_back_owned_items(
        &self,
        merged: TypedValue,
        pruned: TypedValue,
        first: &Text,
        owners: &ManagedFields,
    ) -> Result<TypedValue, String> {
        let mut owned: BTreeMap<&Text, Vec<&Set>> = BTreeMap::new();
        for owner in owners.entries.values() {
            owned.entry(&owner.api_version).or_default().push(&owner.fields);
        }
        let (mut merged, mut pruned) = (merged, pruned);
        // The pruned version comes first, so that conversion to the others lacks no required field.
        let first = owned.remove_entry(first);
        for (version, owned) in first.into_iter().chain(owned) {
            let Some(converted) = self.converted(&merged, version)? else { continue };
            merged = converted;
            let Some(left) = self.converted(&pruned, version)? else { continue };
            let type_ref = merged.type_ref();
            let fields =
                |object: &TypedValue| with_parents(self.schema, type_ref, &to_field_set(self.schema, object));
            let stays = fields(&left).union(&with_parents(self.schema, type_ref, &Set::union_all(owned)));
            pruned = remove_items(self.schema, &merged, &fields(&merged).difference(&stays));
        }
        Ok(pruned)
    }
}

fn failed(what: &str, why: &str) -> UpdateError {
    UpdateError::Failed(format!("failed to {what}: {why}"))
}
