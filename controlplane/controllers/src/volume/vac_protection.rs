//! Protects VolumeAttributesClasses from deletion while a volume or claim references them.
//!
//! Source: k8s.io/kubernetes `pkg/controller/volume/vacprotection`.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use keelson_client::{ApiError, Controller, Event, Resource, WorkQueue};
use parking_lot::Mutex;
use serde_json::Value;

use super::ProtectionFinalizer;
use crate::Context;

const GROUP: &str = "storage.k8s.io";
const CLASSES: &str = "volumeattributesclasses";

pub(crate) struct VacProtection {
    guard: ProtectionFinalizer,
    terminating: Mutex<BTreeSet<Arc<str>>>,
    queue: WorkQueue<Arc<str>>,
}

impl VacProtection {
    pub(crate) fn new(context: &Context) -> VacProtection {
        let guard =
            ProtectionFinalizer { client: context.client.clone(), finalizer: "kubernetes.io/vac-protection" };
        VacProtection { guard, terminating: Mutex::default(), queue: WorkQueue::new(context.clock.clone()) }
    }

    async fn reconcile(&self, name: Arc<str>) -> Result<(), ApiError> {
        let path = format!("/apis/{GROUP}/v1/{CLASSES}/{name}");
        let Some(class) = self.guard.client.find::<Value>(&path).await? else { return Ok(()) };
        if !self.guard.is_deletion_candidate(&class) {
            return self.guard.protect(&path, class).await;
        }
        if self.is_used(&name).await? { Ok(()) } else { self.guard.release(&path, class).await }
    }

    async fn is_used(&self, name: &str) -> Result<bool, ApiError> {
        for resource in ["persistentvolumes", "persistentvolumeclaims"] {
            let found = self.guard.client.list::<Value>(&format!("/api/v1/{resource}")).await?;
            if found.iter().any(|object| references(object, name)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Whether a volume or claim has a class, or is to have it.
fn references(object: &Value, class: &str) -> bool {
    let (spec, status) = (&object["spec"], &object["status"]);
    spec["volumeAttributesClassName"] == class
        || status["currentVolumeAttributesClassName"] == class
        || status["modifyVolumeStatus"]["targetVolumeAttributesClassName"] == class
}

impl Controller for VacProtection {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is(GROUP, CLASSES)
            || resource.is("", "persistentvolumes")
            || resource.is("", "persistentvolumeclaims")
    }

    fn on_event(&self, resource: &Resource, event: &Event) {
        let mut terminating = self.terminating.lock();
        match event {
            Event::Applied { new: class, .. } if resource.name == CLASSES => {
                let class = class.metadata();
                if class.is_deleting() {
                    terminating.insert(Arc::clone(&class.name));
                }
                self.queue.add(Arc::clone(&class.name));
            }
            Event::Deleted(class) if resource.name == CLASSES => {
                terminating.remove(&class.metadata().name);
            }
            // It may have been the last one that used it.
            _ => terminating.iter().for_each(|class| self.queue.add(Arc::clone(class))),
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(1, |name| self.reconcile(name)))
    }
}
