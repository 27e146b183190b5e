//! The controller's cache of the CRDs of one API group, and the status that each should have.
//!
//! # Invariants
//! - Each revision of a CRD is decoded at most once.
//! - Of an up-to-date CRD only the accepted names are kept.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/controller` (`status`, `establish`, `apiapproval`, `nonstructuralschema`).

use std::collections::BTreeMap;

use keelson_schema::{Object, Schema, Value};
use tokio::task::yield_now;

use super::conditions::{Condition, NOT_STRUCTURAL, approval, remove, set, structural};
use super::{finalizer, naming};
use crate::crd::KIND;
use crate::crd::definition::is_condition_true;
use crate::storage_codec;
use crate::store::StoredObject;

#[derive(Default)]
pub(super) struct Group {
    crds: BTreeMap<String, CachedCrd>,
}

#[derive(Default)]
struct CachedCrd {
    revision: u64,
    state: State,
    accepted_names: Option<Object>,
    /// The UID and generation whose schemas were last checked, since the check is slow. A recreated CRD has the same name, and
    /// its generation starts again.
    schema_checked: Option<[Option<Value>; 2]>,
}

#[derive(Default)]
enum State {
    /// Not decoded yet.
    Received(StoredObject),
    /// It may need a write: now, or when another CRD releases a name.
    Unsynced(Object),
    /// Up to date, the finalizer's, or undecodable.
    #[default]
    Synced,
}

impl Group {
    /// Records a change of a CRD; none is its deletion.
    pub(super) fn update(&mut self, name: String, stored: Option<StoredObject>) {
        match stored {
            Some(stored) => {
                let cached = self.crds.entry(name).or_default();
                cached.revision = stored.revision;
                cached.state = State::Received(stored);
            }
            None => drop(self.crds.remove(&name)),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.crds.is_empty()
    }

    pub(super) fn revision(&self, name: &str) -> Option<u64> {
        self.crds.get(name).map(|cached| cached.revision)
    }

    /// Decodes the changed CRDs. Returns the names of those that need the finalizer.
    pub(super) async fn decode(&mut self, schema: Schema) -> Vec<String> {
        let mut terminating = Vec::new();
        for (name, cached) in &mut self.crds {
            let State::Received(stored) = &cached.state else { continue };
            // An undecodable CRD is skipped; a get of it reports the error.
            let crd = storage_codec::decode(schema, stored, KIND).ok();
            cached.accepted_names = crd.as_ref().and_then(naming::accepted_names).cloned();
            cached.state = match crd {
                Some(crd) if finalizer::needs_cleanup(&crd) => {
                    terminating.push(name.clone());
                    State::Synced
                }
                Some(crd) => State::Unsynced(crd),
                None => State::Synced,
            };
            yield_now().await;
        }
        terminating
    }

    /// Revision and name of the CRDs that may need a write, oldest first.
    pub(super) fn unsynced(&self) -> Vec<(u64, String)> {
        let unsynced = self.crds.iter().filter(|(_, cached)| matches!(cached.state, State::Unsynced(_)));
        let mut found: Vec<_> = unsynced.map(|(name, cached)| (cached.revision, name.clone())).collect();
        found.sort();
        found
    }

    /// A CRD with the status that it should have; none if it has that status.
    pub(super) fn desired(&mut self, name: &str, now: &str) -> Option<Object> {
        let cached = self.crds.get(name)?;
        let State::Unsynced(crd) = &cached.state else { return None };
        let mut changed = crd.clone();
        if let Some(condition) = approval(crd) {
            set(&mut changed, &condition, now);
        }
        let used = self.crds.values().filter_map(|other| other.accepted_names.as_ref());
        naming::accept_names(&mut changed, used, now);
        // Upstream's second write lets its other servers catch up. Ours read the CRD for each request.
        if is_condition_true(&changed, "NamesAccepted") && !is_condition_true(&changed, "Established") {
            set(&mut changed, &Condition::established(crd), now);
        }
        let generation = Some(["uid", "generation"].map(|field| crd.at(&["metadata", field]).cloned()));
        if changed == *crd && cached.schema_checked != generation {
            match structural(crd) {
                Some(condition) => set(&mut changed, &condition, now),
                None => remove(&mut changed, NOT_STRUCTURAL),
            }
        }
        if changed != *crd {
            return Some(changed);
        }
        let has_names = naming::has_requested_names(crd);
        let cached = self.crds.get_mut(name)?;
        cached.schema_checked = generation;
        if has_names {
            cached.state = State::Synced;
        }
        None
    }
}
