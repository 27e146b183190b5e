//! Moves field ownership on updates and applies, and prunes fields that are no longer applied.
//!
//! # Invariants
//! - Objects are compared, and sets stored, in the version in which each manager wrote.
//! - A manager whose version no longer exists is dropped.
//!
//! Source: sigs.k8s.io/structured-merge-diff `merge/update.go`.

use std::collections::BTreeMap;

use keelson_schema::{Schema, Text};

use super::combine::{combined, without};
use super::compare::Changes;
use super::conflict::Conflicts;
use super::fields::{fields_of, reconciled, with_parents};
use super::filter::Filter;
use super::owners::{Owner, Owners};
use super::set::Set;
use super::typed::{Typed, Versions};
use super::value::equal;

pub(super) struct Merger<'a> {
    pub(super) schema: Schema,
    pub(super) versions: &'a dyn Versions,
    pub(super) filter: &'a Filter,
}

/// Why an apply did not happen.
pub(super) enum Stopped {
    Conflicts(Conflicts),
    Failed(String),
}

impl From<String> for Stopped {
    fn from(why: String) -> Stopped {
        Stopped::Failed(why)
    }
}

impl Merger<'_> {
    /// The object in a version; none if there is no such version.
    fn converted(&self, object: &Typed, api_version: &str) -> Result<Option<Typed>, String> {
        if object.api_version() == api_version {
            return Ok(Some(object.clone()));
        }
        self.versions.convert(object, api_version)
    }

    /// Drops managers of versions that no longer exist, and reconciles the others with schema changes.
    fn reconcile(&self, live: &Typed, owners: &mut Owners) -> Result<(), String> {
        let mut versions: BTreeMap<Text, Option<Typed>> = BTreeMap::new();
        let mut known = BTreeMap::new();
        for (id, mut owner) in std::mem::take(&mut owners.all) {
            if !versions.contains_key(&owner.api_version) {
                let converted = self.converted(live, &owner.api_version)?;
                versions.insert(owner.api_version.clone(), converted);
            }
            if let Some(Some(object)) = versions.get(&owner.api_version) {
                owner.fields = reconciled(self.schema, object.place(), &owner.fields);
                known.insert(id, owner);
            }
        }
        owners.all = known;
        Ok(())
    }

    /// Removes the changed fields from all managers but `own`. Returns the modified and added fields.
    fn take(
        &self,
        old: &Typed,
        new: &Typed,
        owners: &mut Owners,
        own: Option<&str>,
        force: bool,
    ) -> Result<Set, Stopped> {
        let between = |old: &Typed, new: &Typed| {
            let changes = Changes::between(self.schema, old, new).filtered(self.filter);
            (changes.modified.union(&changes.added), changes.removed)
        };
        let changes = between(old, new);
        let written = changes.0.clone();
        let mut versions = BTreeMap::from([(Text::from(new.api_version()), Some(changes))]);
        for owner in owners.all.values() {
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
        owners.all.retain(|id, owner| !others(id) || versions[&owner.api_version].is_some());
        for (id, owner) in owners.all.iter().filter(|(id, _)| others(id)) {
            let Some((written, _)) = &versions[&owner.api_version] else { continue };
            let found = owner.fields.intersection(written);
            if !found.is_empty() {
                conflicts.insert(id.clone(), (owner.clone(), found));
            }
        }
        if !force && !conflicts.is_empty() {
            return Err(Stopped::Conflicts(Conflicts::new(&conflicts)));
        }
        for (id, owner) in &mut owners.all {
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
        owners.all.retain(|_, owner| !owner.fields.is_empty());
        Ok(written)
    }

    /// After an update: other managers lose the changed fields. Returns the modified and added fields.
    pub(super) fn update(&self, live: &Typed, new: &Typed, owners: &mut Owners) -> Result<Set, String> {
        self.reconcile(live, owners)?;
        match self.take(live, new, owners, None, true) {
            Ok(written) => Ok(written),
            Err(Stopped::Failed(why)) => Err(why),
            Err(Stopped::Conflicts(_)) => unreachable!("an update takes what it changes"),
        }
    }

    /// The live object after `owner` applies a configuration; none if that changes nothing.
    pub(super) fn apply(
        &self,
        live: &Typed,
        said: &Typed,
        owners: &mut Owners,
        owner: Owner,
        force: bool,
    ) -> Result<Option<Typed>, Stopped> {
        self.reconcile(live, owners)?;
        let id = owner.id();
        let fields = self.filter.apply(fields_of(self.schema, said));
        let api_version = owner.api_version.clone();
        let last = owners.all.insert(id.clone(), Owner { fields, ..owner });
        let mut new = combined(self.schema, live, said);
        if let Some(last) = last.filter(|last| !last.fields.is_empty()) {
            new =
                self.pruned(new, owners, &last, &api_version).map_err(|why| failed("prune fields", &why))?;
        }
        self.take(live, &new, owners, Some(&id), force)?;
        Ok(if equal(&live.value, &new.value) { None } else { Some(new) })
    }

    /// The merged object without the fields that this manager applied last time and no manager owns now.
    fn pruned(&self, merged: Typed, owners: &Owners, last: &Owner, version: &str) -> Result<Typed, String> {
        let Some(held) = self.converted(&merged, &last.api_version)? else { return Ok(merged) };
        let place = held.place();
        let said = with_parents(self.schema, place, &last.fields);
        let mut pruned = without(self.schema, &held, &said);
        pruned = self.with_owned(held.clone(), pruned, &last.api_version, owners)?;
        // Adds back dangling items: removed, but never owned by this manager.
        let Some(pruned) = self.converted(&pruned, &last.api_version)? else { return Ok(held) };
        let fields = |object: &Typed| with_parents(self.schema, place, &fields_of(self.schema, object));
        let gone = fields(&held).difference(&fields(&pruned)).intersection(&said);
        let pruned = without(self.schema, &held, &gone);
        self.converted(&pruned, version)?
            .ok_or_else(|| format!("no kind is registered for version {version}"))
    }

    /// Adds back pruned fields that some manager owns, in each version that has managers.
    fn with_owned(
        &self,
        merged: Typed,
        pruned: Typed,
        first: &Text,
        owners: &Owners,
    ) -> Result<Typed, String> {
        let mut owned: BTreeMap<&Text, Vec<&Set>> = BTreeMap::new();
        for owner in owners.all.values() {
            owned.entry(&owner.api_version).or_default().push(&owner.fields);
        }
        let (mut merged, mut pruned) = (merged, pruned);
        // The pruned version comes first, so that conversion to the others lacks no required field.
        let first = owned.remove_entry(first);
        for (version, owned) in first.into_iter().chain(owned) {
            let Some(held) = self.converted(&merged, version)? else { continue };
            merged = held;
            let Some(left) = self.converted(&pruned, version)? else { continue };
            let place = merged.place();
            let fields = |object: &Typed| with_parents(self.schema, place, &fields_of(self.schema, object));
            let stays = fields(&left).union(&with_parents(self.schema, place, &Set::of_all(owned)));
            pruned = without(self.schema, &merged, &fields(&merged).difference(&stays));
        }
        Ok(pruned)
    }
}

fn failed(what: &str, why: &str) -> Stopped {
    Stopped::Failed(format!("failed to {what}: {why}"))
}
