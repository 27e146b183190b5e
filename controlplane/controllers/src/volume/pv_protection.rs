//! Protects bound PersistentVolumes from deletion.
//!
//! Source: k8s.io/kubernetes `pkg/controller/volume/pvprotection`.

use std::sync::Arc;

use futures::future::BoxFuture;
use keelson_client::{ApiError, Controller, Event, Resource, WorkQueue};
use serde_json::Value;

use super::ProtectionFinalizer;
use crate::Context;

pub(crate) struct PvProtection {
    guard: ProtectionFinalizer,
    queue: WorkQueue<Arc<str>>,
}

impl PvProtection {
    pub(crate) fn new(context: &Context) -> PvProtection {
        let guard =
            ProtectionFinalizer { client: context.client.clone(), finalizer: "kubernetes.io/pv-protection" };
        PvProtection { guard, queue: WorkQueue::new(context.clock.clone()) }
    }

    async fn reconcile(&self, name: Arc<str>) -> Result<(), ApiError> {
        let path = format!("/api/v1/persistentvolumes/{name}");
        let Some(volume) = self.guard.client.find::<Value>(&path).await? else { return Ok(()) };
        if self.guard.is_deletion_candidate(&volume) && volume["status"]["phase"] != "Bound" {
            return self.guard.release(&path, volume).await;
        }
        self.guard.protect(&path, volume).await
    }
}

impl Controller for PvProtection {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is("", "persistentvolumes")
    }

    fn on_event(&self, _: &Resource, event: &Event) {
        if let Event::Applied { new: volume, .. } = event {
            self.queue.add(Arc::clone(&volume.metadata().name));
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(1, |name| self.reconcile(name)))
    }
}
