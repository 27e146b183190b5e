//! The ControllerRevisions of StatefulSets and DaemonSets.
//!
//! # Invariants
//! - A revision is created only if none has the set's template, as confirmed by a live list. Names and hashes are never compared,
//!   so the revisions of an imported cluster stay in use.
//! - The revision of the template has the highest number: a rollback renumbers an old one.
//!
//! The data of a revision is immutable, so it is read once and remembered as a digest.
//!
//! Source: k8s.io/kubernetes `pkg/controller/history`, `pkg/controller/daemon/update.go`.

mod data;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use keelson_client::views::{ControllerRevision, Metadata, PodTemplate, Uid, View};
use keelson_client::{ApiError, Cache, Client, DeleteOptions, Event, IgnoreNotFound, Selector};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::Context;
use crate::consistency::{ConsistencyStore, Write};
use crate::controller_ref::{claim, reference};
use crate::dependents::{Dependents, Selecting};
use crate::live::Live;

/// The label of a pod that names its revision.
pub(crate) const REVISION_LABEL: &str = "controller-revision-hash";
/// The longest part of a revision's name that comes from its owner's.
const PREFIX_MAX: usize = 223;

/// The revisions of all sets of one kind.
pub(crate) struct History {
    client: Client,
    /// The label of a revision that has its hash.
    hash_label: &'static str,
    revisions: Dependents<ControllerRevision>,
    consistency: ConsistencyStore<ControllerRevision>,
    /// The template of each revision that was read; none for data without one.
    templates: Mutex<HashMap<Uid, Option<PodTemplate>>>,
    /// Owners whose sync waits for the cache.
    waiting: Mutex<HashSet<Uid>>,
}

/// The revisions of one set.
pub(crate) struct Revisions {
    /// The revision of its template.
    pub(crate) latest: Arc<ControllerRevision>,
    /// All others, oldest first.
    pub(crate) older: Vec<Arc<ControllerRevision>>,
    /// Those of `older` that have its template too.
    pub(crate) duplicates: Vec<Arc<ControllerRevision>>,
    /// The collision count for its status.
    pub(crate) collisions: i32,
}

impl History {
    /// `hash_label` is the label under which new revisions carry their hash.
    pub(crate) fn new(context: &Context, hash_label: &'static str) -> History {
        let cache = context.informers.cache();
        History {
            client: context.client.clone(),
            hash_label,
            consistency: ConsistencyStore::new(&context.client, &context.clock, &cache),
            revisions: Dependents::new(cache),
            templates: Mutex::default(),
            waiting: Mutex::default(),
        }
    }

    /// Notes the event of a revision; returns the sets to sync.
    pub(crate) fn on_event<O: Selecting>(&self, event: &Event, sets: &Cache<O>) -> Vec<Arc<O>> {
        let mut concerned = self.revisions.on_event(event, sets);
        match event {
            Event::Deleted(gone) => drop(self.templates.lock().remove(&gone.metadata().uid)),
            // Upstream does not sync for a new revision either: its conformance test adds a duplicate and expects it to stay.
            Event::Applied { old: None, new } if new.metadata().controller().is_some() => {
                concerned.retain(|set| self.waiting.lock().contains(&set.metadata().uid));
            }
            _ => {}
        }
        concerned
    }

    /// Forgets a set that is gone.
    pub(crate) fn clear(&self, owner: &Uid) {
        self.consistency.clear(owner);
        self.waiting.lock().remove(owner);
    }

    /// Adopts a set's revisions, and makes one of its template the latest. None if the cache has to catch up first.
    pub(crate) async fn sync<O: View + DeserializeOwned>(
        &self,
        set: &Live<O>,
        selector: &Selector,
        mut collisions: i32,
    ) -> Result<Option<Revisions>, ApiError> {
        let owner = set.view.metadata();
        self.waiting.lock().insert(owner.uid.clone());
        if !self.consistency.ensure_ready(owner, selector).await? {
            return Ok(None);
        }
        let mut older = claim(&self.client, &set.view, selector, self.revisions.candidates(owner)).await?;
        older.sort_by_key(|one| (one.revision, one.metadata.creation_timestamp, one.metadata.key()));
        let wanted = data::comparable(set.template())
            .ok_or_else(|| ApiError::new(format!("cannot decode spec.template of {}", owner.key())))?;
        let mut duplicates = Vec::new();
        for revision in &older {
            if self.comparable(revision).await?.as_ref() == Some(&wanted) {
                duplicates.push(Arc::clone(revision));
            }
        }
        let next = older.last().map_or(1, |last| last.revision.saturating_add(1));
        let latest = match duplicates.pop() {
            Some(equal) if older.last() == Some(&equal) => equal,
            Some(equal) => {
                self.patch(&owner.uid, &equal, json!({ "revision": next })).await?;
                equal
            }
            None if self.is_incomplete(owner, selector, &older).await? => return Ok(None),
            None => self.create(set, &wanted, next, &mut collisions).await?,
        };
        older.retain(|revision| revision.metadata.name != latest.metadata.name);
        self.waiting.lock().remove(&owner.uid);
        Ok(Some(Revisions { latest, older, duplicates, collisions }))
    }

    /// The pod template of a revision.
    pub(crate) async fn template(&self, revision: &ControllerRevision) -> Result<Value, ApiError> {
        data::template(&self.read(revision).await?).ok_or_else(|| {
            let name = revision.metadata.key();
            ApiError::new(format!("ControllerRevision {name} has no data.spec.template; delete it"))
        })
    }

    /// Changes a revision by a strategic merge patch.
    pub(crate) async fn patch(
        &self,
        owner: &Uid,
        revision: &ControllerRevision,
        mut patch: Value,
    ) -> Result<(), ApiError> {
        patch["metadata"]["uid"] = json!(revision.metadata.uid);
        // The response of a patch has no resource version to wait for.
        self.consistency.invalidate(owner);
        self.client.patch(&path(revision), &patch).await
    }

    /// Deletes revisions.
    pub(crate) async fn delete(
        &self,
        owner: &Uid,
        revisions: &[Arc<ControllerRevision>],
    ) -> Result<(), ApiError> {
        for revision in revisions {
            let Metadata { name, uid, .. } = &revision.metadata;
            if revision.metadata.is_deleting() {
                continue;
            }
            let options = DeleteOptions { uid: Some(uid.clone()), ..DeleteOptions::default() };
            let deleted = self.client.delete(&path(revision), &options).await.ignore_not_found();
            deleted.inspect_err(|_| self.consistency.invalidate(owner))?;
            self.consistency.wrote(owner, Write::Deleted(Arc::clone(name), uid.clone()));
        }
        Ok(())
    }

    async fn read(&self, revision: &ControllerRevision) -> Result<Value, ApiError> {
        let whole: Value = self.client.get(&path(revision)).await?;
        if whole["metadata"]["uid"] != revision.metadata.uid.to_string() {
            return Err(ApiError::new(format!(
                "ControllerRevision {} was recreated",
                revision.metadata.key()
            )));
        }
        Ok(whole)
    }

    async fn comparable(&self, revision: &ControllerRevision) -> Result<Option<PodTemplate>, ApiError> {
        let uid = &revision.metadata.uid;
        let known = self.templates.lock().get(uid).cloned();
        if let Some(known) = known {
            return Ok(known);
        }
        let template = data::template(&self.read(revision).await?).as_ref().and_then(data::comparable);
        self.templates.lock().insert(uid.clone(), template.clone());
        Ok(template)
    }

    /// Whether the API server has a revision for a set that is not among `known`, such as one that was orphaned a moment ago.
    async fn is_incomplete(
        &self,
        owner: &Metadata,
        selector: &Selector,
        known: &[Arc<ControllerRevision>],
    ) -> Result<bool, ApiError> {
        let listed = self.consistency.list_live(owner, selector).await?;
        Ok(listed.iter().any(|revision| {
            revision.controller().map_or(!revision.is_deleting(), |by| by.uid == owner.uid)
                && known.iter().all(|one| one.metadata.uid != revision.uid)
        }))
    }

    /// Creates the revision of a set's template, counting each name that another template has.
    async fn create<O: View + DeserializeOwned>(
        &self,
        set: &Live<O>,
        wanted: &PodTemplate,
        number: i64,
        collisions: &mut i32,
    ) -> Result<Arc<ControllerRevision>, ApiError> {
        let Metadata { namespace, name: prefix, uid, .. } = set.view.metadata();
        let prefix = prefix.get(..PREFIX_MAX).unwrap_or(prefix);
        let mut revision = json!({
            "apiVersion": "apps/v1", "kind": "ControllerRevision",
            "metadata": {
                "labels": set.template()["metadata"]["labels"],
                "annotations": set.whole["metadata"]["annotations"],
                "ownerReferences": [reference(&set.view)],
            },
            "data": data::of_template(set.template()),
            "revision": number,
        });
        let all = ControllerRevision::path(namespace, "");
        let stored = loop {
            let hash = data::hash(&revision["data"], *collisions);
            let name = format!("{prefix}-{hash}");
            revision["metadata"]["name"] = name.as_str().into();
            revision["metadata"]["labels"][self.hash_label] = hash.into();
            let created = self.client.create_encoded(&all, data::encoded(&revision)).await;
            self.consistency.applied(uid, &created);
            if !created.as_ref().is_err_and(ApiError::is_already_exists) {
                break created?;
            }
            // That of a deleted set of the same name serves until it is collected; its successor gets the same name.
            let existing: Value = self.client.get(&ControllerRevision::path(namespace, &name)).await?;
            if data::template(&existing).as_ref().and_then(data::comparable).as_ref() == Some(wanted) {
                break existing;
            }
            *collisions = collisions.wrapping_add(1);
        };
        Ok(Arc::new(Live::<ControllerRevision>::new(stored)?.view))
    }
}

fn path(revision: &ControllerRevision) -> String {
    ControllerRevision::path(&revision.metadata.namespace, &revision.metadata.name)
}

/// The number of revisions that `revisionHistoryLimit` keeps.
pub(crate) fn limit(revision_history_limit: Option<i32>) -> usize {
    revision_history_limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX)
}
