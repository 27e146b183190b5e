//! Announces claims that wait for a resizer. No in-tree volume grows by itself: a CSI driver or the local-path provisioner does it.
//!
//! Source: k8s.io/kubernetes `pkg/controller/volume/expand`.

use std::sync::Arc;

use futures::future::BoxFuture;
use keelson_client::views::{NamespacedName, Object, PersistentVolume, PersistentVolumeClaim, View};
use keelson_client::{
    ApiError, Cache, Client, Controller, Event, EventRecorder, EventType, Resource, WorkQueue,
};
use serde_json::{Value, json};

use super::is_name;
use super::migration::MIGRATED;
use crate::Context;

/// On a claim: the driver whose resizer is to expand it.
const STORAGE_RESIZER: &str = "volume.kubernetes.io/storage-resizer";

pub(crate) struct Expander {
    client: Client,
    events: EventRecorder,
    queue: WorkQueue<NamespacedName>,
    claims: Cache<PersistentVolumeClaim>,
}

/// The size that a claim has, in bytes.
fn capacity(claim: &PersistentVolumeClaim) -> i64 {
    claim.status.capacity.get("storage").unwrap_or_default()
}

/// Whether a bound claim requests more than it has.
pub(super) fn is_growing(claim: &PersistentVolumeClaim) -> bool {
    claim.is_bound() && claim.request() > capacity(claim)
}

impl Expander {
    pub(crate) fn new(context: &Context) -> Expander {
        let Context { client, clock, informers, .. } = context;
        Expander {
            client: client.clone(),
            events: EventRecorder::new(client, clock, "volume_expand"),
            queue: WorkQueue::new(Arc::clone(clock)),
            claims: informers.cache(),
        }
    }

    async fn reconcile(&self, key: NamespacedName) -> Result<(), ApiError> {
        let claim = self.claims.get(&key.namespace, &key.name);
        let Some(claim) = claim.filter(|claim| is_growing(claim) && is_name(&claim.spec.volume_name)) else {
            return Ok(());
        };
        let volume: Value = self.client.get(&PersistentVolume::path("", &claim.spec.volume_name)).await?;
        if volume["spec"]["claimRef"]["uid"] != claim.metadata.uid.to_string() {
            return Err(ApiError::new(format!("the volume of claim {key} is not bound to it")));
        }
        let Some(migrated) = MIGRATED.iter().find(|known| volume["spec"][known.source].is_object()) else {
            let message = "waiting for an external controller to expand this PVC";
            self.events.event(&*claim, EventType::Normal, "ExternalExpanding", message).await;
            return Ok(());
        };
        let message = format!(
            "CSI migration enabled for {}; waiting for external resizer to expand the pvc",
            migrated.plugin
        );
        self.events.event(&*claim, EventType::Normal, "ExternalExpanding", &message).await;
        if claim.metadata.annotations.get(STORAGE_RESIZER) == Some(migrated.driver) {
            return Ok(());
        }
        // The status subresource takes annotations too, and is the only one that this account may write.
        let path = PersistentVolumeClaim::path(&key.namespace, &key.name) + "/status";
        let metadata =
            json!({ "uid": claim.metadata.uid, "annotations": { STORAGE_RESIZER: migrated.driver } });
        self.client.patch_metadata(&path, metadata).await
    }
}

impl Controller for Expander {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is("", "persistentvolumeclaims")
    }

    fn on_event(&self, _: &Resource, event: &Event) {
        let Event::Applied { old, new: Object::PersistentVolumeClaim(claim) } = event else { return };
        let has_grown = |old: &Arc<PersistentVolumeClaim>| {
            claim.request() > old.request() || capacity(claim) > capacity(old)
        };
        if is_growing(claim) && old.as_ref().and_then(PersistentVolumeClaim::of).is_none_or(has_grown) {
            self.queue.add(claim.metadata.key());
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(1, |claim| self.reconcile(claim)))
    }
}
