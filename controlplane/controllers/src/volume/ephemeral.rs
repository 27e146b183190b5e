//! Creates the claims of generic ephemeral volumes; the garbage collector deletes them with their pod.
//!
//! # Invariants
//! - A claim of that name which the pod does not own is never adopted.
//!
//! Source: k8s.io/kubernetes `pkg/controller/volume/ephemeral`.

use std::sync::Arc;

use futures::future::BoxFuture;
use keelson_client::views::{NamespacedName, Object, PersistentVolumeClaim, Pod, View};
use keelson_client::{
    ApiError, Cache, Client, Controller, Event, EventRecorder, EventType, Resource, WorkQueue,
};
use serde_json::{Value, json};

use super::REPEATED_AFTER;
use crate::Context;

const WORKERS: usize = 5;

pub(crate) struct EphemeralVolume {
    client: Client,
    events: EventRecorder,
    pods: Cache<Pod>,
    claims: Cache<PersistentVolumeClaim>,
    queue: WorkQueue<NamespacedName>,
}

impl EphemeralVolume {
    pub(crate) fn new(context: &Context) -> EphemeralVolume {
        let Context { client, clock, informers, .. } = context;
        EphemeralVolume {
            client: client.clone(),
            events: EventRecorder::new(client, clock, "ephemeral_volume"),
            pods: informers.cache(),
            claims: informers.cache(),
            queue: WorkQueue::new(Arc::clone(clock)),
        }
    }

    async fn reconcile(&self, key: NamespacedName) -> Result<(), ApiError> {
        let Some(pod) = self.pods.get(&key.namespace, &key.name).filter(|pod| !pod.metadata.is_deleting())
        else {
            return Ok(());
        };
        for wanted in pod.claims.iter().filter(|claim| claim.is_ephemeral) {
            let volume = &wanted.name[key.name.len() + 1..];
            let (cause, result) = match self.claims.get(&key.namespace, &wanted.name) {
                Some(claim)
                    if claim.metadata.controller().is_some_and(|owner| owner.uid == pod.metadata.uid) =>
                {
                    continue;
                }
                Some(claim) => {
                    self.queue.add_after(key.clone(), REPEATED_AFTER);
                    (
                        format!(
                            "PVC {} was not created for pod {key} (pod is not owner)",
                            claim.metadata.key()
                        ),
                        Ok(()),
                    )
                }
                None => match self.create(&pod, volume, &wanted.name).await {
                    // The cache lacks it yet. If it is deleted before the cache has it, only a retry tells.
                    Err(error) if error.is_already_exists() => return Err(error),
                    Err(error) => (format!("create PVC {}: {error}", wanted.name), Err(error)),
                    Ok(()) => continue,
                },
            };
            let message = format!("ephemeral volume {volume}: {cause}");
            self.events.event(&*pod, EventType::Warning, "FailedBinding", &message).await;
            return result;
        }
        Ok(())
    }

    /// Creates the claim of a volume from its template, which only the whole pod has.
    async fn create(&self, pod: &Pod, volume: &str, name: &str) -> Result<(), ApiError> {
        let owner = &pod.metadata;
        let whole: Value =
            self.client.find(&Pod::path(&owner.namespace, &owner.name)).await?.unwrap_or_default();
        if whole["metadata"]["uid"] != owner.uid.to_string()
            || !whole["metadata"]["deletionTimestamp"].is_null()
        {
            return Ok(());
        }
        let volumes = whole["spec"]["volumes"].as_array().map(Vec::as_slice).unwrap_or_default();
        let Some(source) = volumes.iter().find(|source| source["name"] == volume) else { return Ok(()) };
        let template = &source["ephemeral"]["volumeClaimTemplate"];
        let claim = json!({
            "apiVersion": "v1",
            "kind": "PersistentVolumeClaim",
            "metadata": {
                "name": name,
                "labels": template["metadata"]["labels"],
                "annotations": template["metadata"]["annotations"],
                "ownerReferences": [{
                    "apiVersion": "v1", "kind": "Pod", "name": owner.name, "uid": owner.uid,
                    "controller": true, "blockOwnerDeletion": true,
                }],
            },
            "spec": template["spec"],
        });
        self.client.create(&PersistentVolumeClaim::path(&owner.namespace, ""), &claim).await.map(drop)
    }

    fn enqueue(&self, pod: &Pod) {
        if pod.claims.iter().any(|claim| claim.is_ephemeral) {
            self.queue.add(pod.metadata.key());
        }
    }
}

impl Controller for EphemeralVolume {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is("", "pods") || resource.is("", "persistentvolumeclaims")
    }

    fn on_event(&self, _: &Resource, event: &Event) {
        match event {
            // A pod's volumes never change.
            Event::Applied { old: None, new: Object::Pod(pod) } => self.enqueue(pod),
            Event::Applied { old: None, new: Object::PersistentVolumeClaim(claim) }
            | Event::Deleted(Object::PersistentVolumeClaim(claim)) => {
                let pods = self.pods.using_claim(&claim.metadata.namespace, &claim.metadata.name);
                pods.iter().for_each(|pod| self.enqueue(pod));
            }
            _ => {}
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(WORKERS, |pod| self.reconcile(pod)))
    }
}
