//! The volume binder: binds claims to volumes, hands claims to provisioners, and reclaims released volumes.
//!
//! # Invariants
//! - A binding is four writes, each of which may be repeated: the volume's `claimRef`, its phase, the claim's `volumeName`, its
//!   status. The first one decides, so a volume never gets two claims.
//! - Caches only propose work and candidates. A write rests on a live read, and so do `Lost` and `Released`.
//! - There is no periodic resync: every change that can let a claim bind enqueues it.
//!
//! Source: k8s.io/kubernetes `pkg/controller/volume/persistentvolume`.

mod claims;
mod links;
mod volumes;

use std::sync::Arc;
use std::time::Duration;

use futures::future::{self, BoxFuture, FutureExt};
use keelson_client::views::{
    Metadata, NamespacedName, Object, PersistentVolume, PersistentVolumeClaim, Pod, StorageClass,
};
use keelson_client::{Cache, Client, Controller, Event, EventRecorder, Resource, WorkQueue};
use parking_lot::Mutex;

use super::migration::{self, MIGRATED_TO};
use crate::Context;
use links::Links;

/// The time until a waiting claim names its unscheduled pods; upstream's resync period. Most pods are scheduled sooner.
const POD_REPORTED_AFTER: Duration = Duration::from_secs(15);
/// The prefix of provisioners that are part of kube-controller-manager.
const IN_TREE: &str = "kubernetes.io/";

pub(crate) struct PersistentVolumeBinder {
    client: Client,
    events: EventRecorder,
    claims: Cache<PersistentVolumeClaim>,
    volumes: Cache<PersistentVolume>,
    classes: Cache<StorageClass>,
    pods: Cache<Pod>,
    links: Mutex<Links>,
    claim_queue: WorkQueue<NamespacedName>,
    volume_queue: WorkQueue<Arc<str>>,
}

impl PersistentVolumeBinder {
    pub(crate) fn new(context: &Context) -> PersistentVolumeBinder {
        let Context { client, clock, informers, .. } = context;
        PersistentVolumeBinder {
            client: client.clone(),
            events: EventRecorder::new(client, clock, "persistentvolume-controller"),
            claims: informers.cache(),
            volumes: informers.cache(),
            classes: informers.cache(),
            pods: informers.cache(),
            links: Mutex::default(),
            claim_queue: WorkQueue::new(Arc::clone(clock)),
            volume_queue: WorkQueue::new(Arc::clone(clock)),
        }
    }
}

impl Controller for PersistentVolumeBinder {
    fn watches(&self, resource: &Resource) -> bool {
        ["persistentvolumeclaims", "persistentvolumes", "pods"].iter().any(|name| resource.is("", name))
            || resource.is("storage.k8s.io", "storageclasses")
    }

    fn on_event(&self, _: &Resource, event: &Event) {
        let is_deleted = matches!(event, Event::Deleted(_));
        let add_claim = |claim: &NamespacedName| self.claim_queue.add(claim.clone());
        match event.object() {
            Some(Object::PersistentVolumeClaim(claim)) => {
                let (mut links, key) = (self.links.lock(), claim.metadata.key());
                links.on_event(event);
                links.volumes_naming(&key).for_each(|volume| self.volume_queue.add(Arc::clone(volume)));
                add_claim(&key);
            }
            Some(Object::PersistentVolume(volume)) => {
                let mut links = self.links.lock();
                links.on_event(event);
                links.claims_naming(&volume.metadata.name).for_each(add_claim);
                if !is_deleted && volume.spec.claim_ref.is_none() && &*volume.status.phase == "Available" {
                    links.unbound_of_class(volume.class()).for_each(add_claim);
                }
                volume.claim_key().iter().for_each(add_claim);
                self.volume_queue.add(Arc::clone(&volume.metadata.name));
            }
            Some(Object::StorageClass(class)) => {
                let links = self.links.lock();
                // Claims without a class may get the default.
                links
                    .unbound_of_class(&class.metadata.name)
                    .chain(links.unbound_of_class(""))
                    .for_each(add_claim);
            }
            Some(Object::Pod(pod)) if pod.node_name.is_none() => {
                pod.claim_keys().for_each(|claim| self.claim_queue.add_after(claim, POD_REPORTED_AFTER));
            }
            _ => {}
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        // One worker for claims, so that two of them do not compete for a volume.
        let claims = self.claim_queue.run(1, |claim| self.sync_claim(claim));
        let volumes = self.volume_queue.run(1, |volume| self.sync_volume(volume));
        Box::pin(future::join(claims, volumes).map(drop))
    }
}

/// The value that `migrated-to` must get, if it has another; the inner none removes it.
fn migration_due(metadata: &Metadata, provisioner: Option<&str>) -> Option<Option<&'static str>> {
    let driver = migration::driver_of(provisioner?);
    (metadata.annotations.get(MIGRATED_TO).filter(|held| !held.is_empty()) != driver).then_some(driver)
}
