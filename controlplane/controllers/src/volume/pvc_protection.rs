//! Protects PersistentVolumeClaims in use from deletion, and maintains their `Unused` condition.
//!
//! # Invariants
//! - The finalizer is removed only when a live list has no scheduled pod that uses the claim.
//! - If the cache has such a pod, no list is needed.
//!
//! Source: k8s.io/kubernetes `pkg/controller/volume/pvcprotection`.

use std::sync::Arc;

use futures::future::BoxFuture;
use keelson_client::views::{Metadata, NamespacedName, Object, PersistentVolumeClaim, Pod, View};
use keelson_client::{ApiError, Cache, Client, Clock, Controller, Event, Resource, Timestamp, WorkQueue};
use serde::Deserialize;
use serde_json::{Value, json};

use super::ProtectionFinalizer;
use crate::Context;

pub(crate) struct PvcProtection {
    guard: ProtectionFinalizer,
    clock: Arc<dyn Clock>,
    pods: Cache<Pod>,
    queue: WorkQueue<NamespacedName>,
}

/// Whether a pod references a claim. An ephemeral volume's claim counts only if this pod owns it, and only `with_own`.
fn references(pod: &Pod, claim: &Metadata, with_own: bool) -> bool {
    let is_its = claim.controller().is_some_and(|owner| owner.uid == pod.metadata.uid);
    pod.claims.iter().any(|held| held.name == claim.name && (!held.is_ephemeral || (is_its && with_own)))
}

fn blocks_deletion(pod: &Pod, claim: &Metadata) -> bool {
    // Its containers have stopped, and its deletion only waits for its dependents.
    let is_shut_down = pod.metadata.is_deleting() && pod.metadata.deletion_grace_period_seconds == Some(0);
    pod.node_name.is_some() && references(pod, claim, !is_shut_down)
}

/// Whether a pod uses a claim, or will.
fn uses(pod: &Pod, claim: &Metadata) -> bool {
    !pod.is_terminal() && references(pod, claim, true)
}

impl PvcProtection {
    pub(crate) fn new(context: &Context) -> PvcProtection {
        PvcProtection {
            guard: ProtectionFinalizer {
                client: context.client.clone(),
                finalizer: "kubernetes.io/pvc-protection",
            },
            clock: Arc::clone(&context.clock),
            pods: context.informers.cache(),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
        }
    }

    async fn reconcile(&self, key: NamespacedName) -> Result<(), ApiError> {
        let path = PersistentVolumeClaim::path(&key.namespace, &key.name);
        let Some(mut claim) = self.guard.client.find::<Value>(&path).await? else { return Ok(()) };
        let metadata = Metadata::deserialize(&claim["metadata"]).unwrap_or_default();
        let mut pods = Pods::new(self, &key);
        if !metadata.is_deleting() && claim["status"]["phase"] == "Bound" {
            let is_used = pods.any(|pod| uses(pod, &metadata)).await?;
            if set_unused_condition(&mut claim["status"], is_used, self.clock.now()) {
                claim = self.guard.client.update(&format!("{path}/status"), &claim).await?;
            }
        }
        if !self.guard.is_deletion_candidate(&claim) {
            return self.guard.protect(&path, claim).await;
        }
        if pods.any(|pod| blocks_deletion(pod, &metadata)).await? {
            Ok(())
        } else {
            self.guard.release(&path, claim).await
        }
    }
}

/// Pods that may use a claim.
struct Pods<'a> {
    client: &'a Client,
    namespace: &'a str,
    known: Vec<Arc<Pod>>,
    /// The live list of the namespace, once fetched.
    found: Option<Vec<Pod>>,
}

impl<'a> Pods<'a> {
    fn new(controller: &'a PvcProtection, key: &'a NamespacedName) -> Pods<'a> {
        let known = controller.pods.using_claim(&key.namespace, &key.name);
        Pods { client: &controller.guard.client, namespace: &key.namespace, known, found: None }
    }

    /// Whether any pod matches; tries the cache first.
    async fn any(&mut self, is_so: impl Fn(&Pod) -> bool) -> Result<bool, ApiError> {
        if self.known.iter().any(|pod| is_so(pod)) {
            return Ok(true);
        }
        if self.found.is_none() {
            self.found = Some(self.client.list(&Pod::path(self.namespace, "")).await?);
        }
        Ok(self.found.iter().flatten().any(is_so))
    }
}

/// Returns whether the condition changed.
fn set_unused_condition(status: &mut Value, is_used: bool, now: Timestamp) -> bool {
    let (state, reason, message) = if is_used {
        ("False", "PodUsingPVC", "A pod is currently referencing this PVC")
    } else {
        ("True", "NoPodsUsingPVC", "No pods are currently referencing this PVC")
    };
    let wanted = json!({
        "type": "Unused", "status": state, "lastTransitionTime": now, "reason": reason, "message": message,
    });
    if !status["conditions"].is_array() {
        status["conditions"] = json!([]);
    }
    let conditions = status["conditions"].as_array_mut().expect("it was made one");
    match conditions.iter_mut().find(|condition| condition["type"] == "Unused") {
        Some(held) if (held["status"] == "True") != is_used => return false,
        Some(held) => *held = wanted,
        None => conditions.push(wanted),
    }
    true
}

impl Controller for PvcProtection {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is("", "persistentvolumeclaims") || resource.is("", "pods")
    }

    fn on_event(&self, _: &Resource, event: &Event) {
        match (event, event.object()) {
            (_, Some(Object::Pod(pod))) => pod.claim_keys().for_each(|claim| self.queue.add(claim)),
            (Event::Applied { .. }, Some(claim)) => self.queue.add(claim.metadata().key()),
            _ => {}
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(1, |claim| self.reconcile(claim)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_changes_only_with_the_use() {
        let mut status = json!({});
        let at = Timestamp::from_seconds;
        assert!(
            set_unused_condition(&mut status, false, at(1))
                && !set_unused_condition(&mut status, false, at(2))
        );
        assert_eq!(status["conditions"][0]["lastTransitionTime"], at(1).to_string());
        assert!(
            set_unused_condition(&mut status, true, at(3)) && !set_unused_condition(&mut status, true, at(4))
        );
        assert_eq!(status["conditions"].as_array().unwrap().len(), 1);
        assert_eq!(status["conditions"][0]["reason"], "PodUsingPVC");
    }
}
