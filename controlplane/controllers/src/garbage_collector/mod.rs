//! Deletes what depends on objects that are gone.
//!
//! # Invariants
//! - An object is deleted only if the server, asked just then, has none of its owners, or has them waiting for it.
//! - And only as the very object with the very owners that were looked at. A deletion in the foreground waits for dependents that
//!   say so; one that orphans takes the owner out of its dependents first. An object of the whole cluster cannot depend on one in
//!   a namespace, so nothing follows from that.
//!
//! Source: k8s.io/kubernetes `pkg/controller/garbagecollector`.

mod graph;
mod warning;

use std::sync::Arc;

use futures::future::{BoxFuture, try_join_all};
use keelson_client::views::{Metadata, OwnerReference, Uid};
use keelson_client::{
    ApiError, Client, Controller, DeleteOptions, Event, EventRecorder, IgnoreNotFound, Resource, WorkQueue,
};
use parking_lot::Mutex;
use serde_json::json;

use crate::Context;
use graph::{Duty, FOREGROUND, Graph, ORPHAN, Place};

/// Objects that are looked at at the same time, as upstream.
const WORKERS: usize = 20;

pub(crate) struct GarbageCollector {
    client: Client,
    events: EventRecorder,
    resources: Arc<[Resource]>,
    graph: Mutex<Graph>,
    queue: WorkQueue<Uid>,
}

/// Why an object has to be looked at again.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Refused(#[from] ApiError),
    #[error("no resource of kind {0} is served")]
    UnknownKind(String),
    #[error("the server of {0} does not answer, so its objects cannot be left without an owner")]
    Away(String),
}

/// What the server says of the owners of an object.
#[derive(Default)]
struct Owners {
    /// They are there.
    solid: usize,
    /// They are not, or the object must not hold them up.
    passed: Vec<Uid>,
    /// Some wait for the object to go.
    is_awaited: bool,
    /// Some went and left it behind.
    is_orphan: bool,
}

impl GarbageCollector {
    pub(crate) fn new(context: &Context) -> GarbageCollector {
        let kinds = context.resources.iter().map(|resource| (resource.api_version(), resource.kind.clone()));
        GarbageCollector {
            events: EventRecorder::new(&context.client, &context.clock, "garbage-collector-controller"),
            client: context.client.clone(),
            resources: Arc::clone(&context.resources),
            graph: Mutex::new(Graph::new(kinds.collect())),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
        }
    }

    fn path(&self, Place { resource, key }: &Place) -> String {
        self.resources[*resource].path(&key.namespace, &key.name)
    }

    async fn reconcile(&self, uid: Uid) -> Result<(), Error> {
        let duty = self.graph.lock().duty(&uid);
        match duty {
            Duty::Nothing => Ok(()),
            Duty::Finish(place) => self.finish(&uid, &place, FOREGROUND).await,
            Duty::Orphan(place, dependents) => {
                // What it has there would be found without its owner later, and deleted.
                let is_away = |resource: &&Resource| resource.is_away && resource.takes("delete");
                if let Some(away) = self.resources.iter().find(is_away) {
                    return Err(Error::Away(format!("{}, Kind={}", away.api_version(), away.kind)));
                }
                let forget = |(dependent, place): (Uid, Place)| self.forget(dependent, place, &uid);
                try_join_all(dependents.into_iter().map(forget)).await?;
                self.finish(&uid, &place, ORPHAN).await
            }
            Duty::CheckOwners(place) => self.check_owners(&uid, &place).await,
        }
    }

    /// The object as the server has it now; none if it is gone or another has its name.
    async fn latest(&self, path: &str, uid: &Uid) -> Result<Option<Metadata>, ApiError> {
        let found = self.client.get_metadata(path).await.ignore_not_found()?;
        Ok(found.filter(|found| found.uid == *uid))
    }

    /// Takes a finalizer away that was ours to wait for.
    async fn finish(&self, uid: &Uid, place: &Place, finalizer: &str) -> Result<(), Error> {
        let path = self.path(place);
        let Some(object) = self.latest(&path, uid).await? else { return Ok(()) };
        if !waits_for(&object, finalizer) {
            return Ok(());
        }
        let others: Vec<&str> =
            object.finalizers.iter().map(|held| &**held).filter(|held| *held != finalizer).collect();
        Ok(self.client.patch_metadata(&path, change(&object, "finalizers", json!(others))).await?)
    }

    /// Takes an owner out of an object.
    async fn forget(&self, uid: Uid, place: Place, owner: &Uid) -> Result<(), Error> {
        let path = self.path(&place);
        match self.latest(&path, &uid).await? {
            Some(object) => self.without_owners(&path, &object, std::slice::from_ref(owner)).await,
            None => Ok(()),
        }
    }

    async fn without_owners(&self, path: &str, object: &Metadata, owners: &[Uid]) -> Result<(), Error> {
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
    async fn check_owners(&self, uid: &Uid, place: &Place) -> Result<(), Error> {
        let path = self.path(place);
        let Some(object) = self.latest(&path, uid).await? else { return Ok(()) };
        if object.owner_references.is_empty() {
            return Ok(());
        }
        let Some(owners) = self.owners(uid, place, &object).await? else { return Ok(()) };
        if owners.solid > 0 || owners.is_orphan {
            return self.without_owners(&path, &object, &owners.passed).await;
        }
        let (has_dependents, is_in_circle) = {
            let graph = self.graph.lock();
            (graph.has_dependents(uid), graph.may_be_in_circle(uid))
        };
        let policy = if owners.is_awaited && has_dependents {
            if is_in_circle {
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

    /// Asks for the owners of an object; none if they say nothing about it.
    async fn owners(&self, uid: &Uid, place: &Place, object: &Metadata) -> Result<Option<Owners>, Error> {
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
            let is_elsewhere = self.graph.lock().is_elsewhere(uid, &reference.uid);
            if is_elsewhere {
                let resource = &self.resources[place.resource];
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
            found.passed.push(reference.uid.clone());
        }
        Ok(Some(found))
    }

    /// Says that nobody has to wait for an object.
    async fn unblock(&self, path: &str, object: &Metadata) -> Result<(), Error> {
        let mut owners = Vec::clone(&object.owner_references);
        owners
            .iter_mut()
            .for_each(|owner| owner.block_owner_deletion = owner.block_owner_deletion.and(Some(false)));
        Ok(self.client.patch_metadata(path, change(object, "ownerReferences", json!(owners))).await?)
    }

    /// Deletes an object if it still has the owners that were asked for.
    async fn delete(
        &self,
        path: &str,
        object: &Metadata,
        policy: &'static str,
        exactly: bool,
    ) -> Result<(), Error> {
        let mut options = DeleteOptions { policy, uid: Some(object.uid.clone()), ..DeleteOptions::default() };
        if exactly {
            options.resource_version = Some(object.resource_version).filter(|version| *version != 0);
        }
        let Err(error) = self.client.delete(path, &options).await.ignore_not_found() else { return Ok(()) };
        // Something else may change it all the time, and must not keep it.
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

/// Whether an object goes, and somebody has to do something before.
fn waits_for(object: &Metadata, finalizer: &str) -> bool {
    object.is_deleting() && object.has_finalizer(finalizer)
}

/// Another value for a field of the metadata, if the object is still as it was read.
fn change(object: &Metadata, field: &str, value: serde_json::Value) -> serde_json::Value {
    json!({ "resourceVersion": object.resource_version.to_string(), field: value })
}

impl Controller for GarbageCollector {
    fn watches(&self, resource: &Resource) -> bool {
        // Events go by themselves, and there are many.
        !(resource.is("", "events") || resource.is("events.k8s.io", "events"))
    }

    fn on_event(&self, resource: &Resource, event: &Event) {
        let Some(position) = self.resources.iter().position(|known| known == resource) else { return };
        let affected = {
            let mut graph = self.graph.lock();
            match event {
                Event::Applied { new, .. } => graph.applied(position, new),
                Event::Deleted(object) => graph.deleted(&object.metadata().uid),
                Event::Synced => graph.synced(),
            }
        };
        affected.into_iter().for_each(|uid| self.queue.add(uid));
    }

    fn is_for_all_kinds(&self) -> bool {
        true
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(WORKERS, |uid| self.reconcile(uid)))
    }
}
