//! The garbage collector: deletes objects whose owners are gone.
//!
//! # Invariants
//! - An object is deleted only if live reads find each of its owners missing or in foreground deletion.
//! - The deletion applies only to the UID and owner references that were checked.
//! - Foreground deletion waits for dependents with `blockOwnerDeletion`; orphaning removes the owner references first.
//! - A cluster-scoped object with a namespaced owner is invalid and is never collected.
//!
//! Source: k8s.io/kubernetes `pkg/controller/garbagecollector`.

mod graph;
mod warning;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::{BoxFuture, try_join_all};
use keelson_client::views::{Metadata, OwnerReference, Uid};
use keelson_client::{
    ApiError, Client, Controller, DeleteOptions, Event, EventRecorder, IgnoreNotFound, Resource, WorkQueue,
};
use parking_lot::Mutex;
use serde_json::json;

use crate::Context;
use graph::{Action, FOREGROUND, Graph, ORPHAN, ObjectRef};

/// As upstream.
const WORKERS: usize = 20;

pub(crate) struct GarbageCollector {
    client: Client,
    events: EventRecorder,
    resources: Arc<[Resource]>,
    /// The position of each in `resources`.
    positions: HashMap<Resource, usize>,
    /// Whether the workers have started.
    is_running: AtomicBool,
    graph: Mutex<Graph>,
    queue: WorkQueue<Uid>,
}

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Api(#[from] ApiError),
    #[error("no resource of kind {0} is served")]
    UnknownKind(String),
    #[error("cannot orphan dependents: the APIService of {0} is unavailable")]
    Unavailable(String),
}

/// An object's owner references, classified by live reads.
#[derive(Default)]
struct Owners {
    /// Owners that exist and are not waiting.
    solid: usize,
    /// Owners that are missing or in foreground deletion.
    dangling_or_waiting: Vec<Uid>,
    /// Some owner is in foreground deletion.
    is_awaited: bool,
    /// Some owner orphaned the object.
    is_orphan: bool,
}

impl GarbageCollector {
    pub(crate) fn new(context: &Context) -> GarbageCollector {
        let kinds = context.resources.iter().map(|resource| (resource.api_version(), resource.kind.clone()));
        GarbageCollector {
            events: EventRecorder::new(&context.client, &context.clock, "garbage-collector-controller"),
            client: context.client.clone(),
            resources: Arc::clone(&context.resources),
            positions: context.resources.iter().cloned().zip(0..).collect(),
            is_running: AtomicBool::new(false),
            graph: Mutex::new(Graph::new(kinds.collect())),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
        }
    }

    fn path(&self, ObjectRef { resource, key }: &ObjectRef) -> String {
        self.resources[*resource].path(&key.namespace, &key.name)
    }

    async fn reconcile(&self, uid: Uid) -> Result<(), Error> {
        let action = self.graph.lock().action(&uid);
        match action {
            Action::Nothing => Ok(()),
            Action::RemoveFinalizer(item) => self.remove_finalizer(&uid, &item, FOREGROUND).await,
            Action::Orphan(item, dependents) => {
                // Dependents on an unavailable extension server would later be found without their owner, and deleted.
                let is_stale = |resource: &&Resource| resource.is_stale && resource.has_verb("delete");
                if let Some(stale) = self.resources.iter().find(is_stale) {
                    return Err(Error::Unavailable(format!("{}, Kind={}", stale.api_version(), stale.kind)));
                }
                let forget =
                    |(dependent, item): (Uid, ObjectRef)| self.orphan_dependent(dependent, item, &uid);
                try_join_all(dependents.into_iter().map(forget)).await?;
                self.remove_finalizer(&uid, &item, ORPHAN).await
            }
            Action::CheckOwners(item) => self.check_owners(&uid, &item).await,
        }
    }

    /// The object as the server has it now; none if it is gone or another has its name.
    async fn latest(&self, path: &str, uid: &Uid) -> Result<Option<Metadata>, ApiError> {
        let found = self.client.get_metadata(path).await.ignore_not_found()?;
        Ok(found.filter(|found| found.uid == *uid))
    }

    async fn remove_finalizer(&self, uid: &Uid, item: &ObjectRef, finalizer: &str) -> Result<(), Error> {
        let path = self.path(item);
        let Some(object) = self.latest(&path, uid).await? else { return Ok(()) };
        if !waits_for(&object, finalizer) {
            return Ok(());
        }
        let others: Vec<&str> =
            object.finalizers.iter().map(|held| &**held).filter(|held| *held != finalizer).collect();
        Ok(self.client.patch_metadata(&path, change(&object, "finalizers", json!(others))).await?)
    }

    async fn orphan_dependent(&self, uid: Uid, item: ObjectRef, owner: &Uid) -> Result<(), Error> {
        let path = self.path(&item);
        match self.latest(&path, &uid).await? {
            Some(object) => self.remove_owner_references(&path, &object, std::slice::from_ref(owner)).await,
            None => Ok(()),
        }
    }

    async fn remove_owner_references(
        &self,
        path: &str,
        object: &Metadata,
        owners: &[Uid],
    ) -> Result<(), Error> {
        let others: Vec<&OwnerReference> =
            object.owner_references.iter().filter(|owner| !owners.contains(&owner.uid)).collect();
        if others.len() == object.owner_references.len() {
            return Ok(());
        }
        let change = change(object, "ownerReferences", json!(others));
        self.client.patch_metadata(path, change).await.ignore_not_found()?;
        Ok(())
    }

    /// Deletes an object that has no owner any more, or whose owner waits for that.
    async fn check_owners(&self, uid: &Uid, item: &ObjectRef) -> Result<(), Error> {
        let path = self.path(item);
        let Some(object) = self.latest(&path, uid).await? else { return Ok(()) };
        if object.owner_references.is_empty() {
            return Ok(());
        }
        let Some(owners) = self.classify_references(uid, item, &object).await? else { return Ok(()) };
        if owners.solid > 0 || owners.is_orphan {
            return self.remove_owner_references(&path, &object, &owners.dangling_or_waiting).await;
        }
        let (has_dependents, is_in_cycle) = {
            let graph = self.graph.lock();
            (graph.has_dependents(uid), graph.may_be_in_cycle(uid))
        };
        let policy = if owners.is_awaited && has_dependents {
            if is_in_cycle {
                // Each would wait for the other for ever.
                self.unblock(&path, &object).await?;
                return self.delete(&path, &object, "Foreground", false).await;
            }
            "Foreground"
        } else if object.has_finalizer(ORPHAN) {
            "Orphan"
        } else if object.has_finalizer(FOREGROUND) {
            "Foreground"
        } else {
            "Background"
        };
        self.delete(&path, &object, policy, true).await
    }

    /// Looks up an object's owners; none for a cluster-scoped object with a namespaced owner.
    async fn classify_references(
        &self,
        uid: &Uid,
        item: &ObjectRef,
        object: &Metadata,
    ) -> Result<Option<Owners>, Error> {
        let mut found = Owners::default();
        for reference in object.owner_references.iter() {
            let named = |resource: &&Resource| {
                *resource.kind == *reference.kind && *resource.api_version() == *reference.api_version
            };
            let Some(resource) = self.resources.iter().find(named) else {
                return Err(Error::UnknownKind(format!(
                    "{}, Kind={}",
                    reference.api_version, reference.kind
                )));
            };
            let is_elsewhere = self.graph.lock().is_cross_namespace(uid, &reference.uid);
            if is_elsewhere {
                let resource = &self.resources[item.resource];
                warning::send(&self.events, resource, object, reference).await;
            }
            if resource.namespaced && object.namespace.is_empty() {
                return Ok(None);
            }
            let path = resource.path(&object.namespace, &reference.name);
            match self.latest(&path, &reference.uid).await? {
                Some(owner) if !waits_for(&owner, FOREGROUND) => {
                    found.solid += 1;
                    continue;
                }
                Some(_) => found.is_awaited = true,
                None => found.is_orphan |= self.graph.lock().has_left_orphans(&reference.uid),
            }
            found.dangling_or_waiting.push(reference.uid.clone());
        }
        Ok(Some(found))
    }

    /// Clears `blockOwnerDeletion` in an object's owner references.
    async fn unblock(&self, path: &str, object: &Metadata) -> Result<(), Error> {
        let mut owners = Vec::clone(&object.owner_references);
        owners
            .iter_mut()
            .for_each(|owner| owner.block_owner_deletion = owner.block_owner_deletion.and(Some(false)));
        Ok(self.client.patch_metadata(path, change(object, "ownerReferences", json!(owners))).await?)
    }

    /// Deletes an object if it still has the owners that were checked.
    async fn delete(
        &self,
        path: &str,
        object: &Metadata,
        policy: &'static str,
        exactly: bool,
    ) -> Result<(), Error> {
        let mut options = DeleteOptions {
            propagation_policy: policy,
            uid: Some(object.uid.clone()),
            ..DeleteOptions::default()
        };
        if exactly {
            options.resource_version = Some(object.resource_version).filter(|version| *version != 0);
        }
        let Err(error) = self.client.delete(path, &options).await.ignore_not_found() else { return Ok(()) };
        // Frequent unrelated updates must not keep it alive.
        let is_same = |latest: &Metadata| latest.owner_references == object.owner_references;
        if exactly
            && error.is_conflict()
            && self.latest(path, &object.uid).await?.as_ref().is_some_and(is_same)
        {
            return Box::pin(self.delete(path, object, policy, false)).await;
        }
        Err(error.into())
    }
}

/// Whether an object is terminating and has a finalizer.
fn waits_for(object: &Metadata, finalizer: &str) -> bool {
    object.is_deleting() && object.has_finalizer(finalizer)
}

/// A patch of one metadata field, conditional on the resource version.
fn change(object: &Metadata, field: &str, value: serde_json::Value) -> serde_json::Value {
    json!({ "resourceVersion": object.resource_version.to_string(), field: value })
}

impl Controller for GarbageCollector {
    fn watches(&self, resource: &Resource) -> bool {
        // Events expire by themselves, and there are many.
        !(resource.is("", "events") || resource.is("events.k8s.io", "events"))
    }

    fn on_event(&self, resource: &Resource, event: &Event) {
        let Some(&position) = self.positions.get(resource) else { return };
        let affected = {
            let mut graph = self.graph.lock();
            match event {
                Event::Applied { new, .. } => graph.applied(position, new),
                Event::Deleted(object) => graph.deleted(&object.metadata().uid),
                Event::Synced if self.is_running.load(Ordering::Relaxed) => graph.synced(),
                // The dependents of unknown owners are all still queued, and a search for each resource would be quadratic.
                Event::Synced => Vec::new(),
            }
        };
        affected.into_iter().for_each(|uid| self.queue.add(uid));
    }

    fn watches_all_resources(&self) -> bool {
        true
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        self.is_running.store(true, Ordering::Relaxed);
        Box::pin(self.queue.run(WORKERS, |uid| self.reconcile(uid)))
    }
}
