//! Creation and deletion of the pods of a workload, with upstream's Events.
//!
//! # Invariants
//! - Every write is noted in the [`ConsistencyStore`], also one whose response was lost.
//! - A deletion carries the pod's UID, so a recreated pod of the same name is left alone.
//!
//! Source: k8s.io/kubernetes `pkg/controller/controller_utils.go` (`RealPodControl`).

use std::sync::Arc;

use futures::future;
use keelson_client::views::{Metadata, OwnerReference, Pod, Uid, View};
use keelson_client::{ApiError, Cache, Client, DeleteOptions, EventRecorder, EventType};
use serde_json::{Value, json};

use crate::Context;
use crate::consistency::{ConsistencyStore, Write};

/// The longest name that an object can have.
const NAME_MAX: usize = 253;
/// The pod writes that one sync has in flight. Hundreds would delay every other request of the thread by seconds, the renewals of
/// Leases included.
pub(crate) const WRITES_IN_FLIGHT_MAX: usize = 32;

/// The pod writes of one controller.
pub(crate) struct PodControl {
    client: Client,
    pub(crate) events: EventRecorder,
    pub(crate) consistency: ConsistencyStore<Pod>,
}

impl PodControl {
    /// `component` is the source of the Events.
    pub(crate) fn new(context: &Context, component: &'static str, pods: &Cache<Pod>) -> PodControl {
        PodControl {
            client: context.client.clone(),
            events: EventRecorder::new(&context.client, &context.clock, component),
            consistency: ConsistencyStore::new(&context.client, &context.clock, pods),
        }
    }

    /// Creates a pod and records an Event about its owner. A terminating namespace is no error.
    pub(crate) async fn create<O: View>(&self, owner: &O, pod: &Value) -> Result<(), ApiError> {
        if pod["metadata"]["labels"].as_object().is_none_or(serde_json::Map::is_empty) {
            return Err(ApiError::new("unable to create pods, no labels"));
        }
        match self.create_silently(owner.metadata(), pod).await {
            Ok(created) => {
                let name = created["metadata"]["name"].as_str().unwrap_or_default();
                let message = format!("Created pod: {name}");
                self.events.event(owner, EventType::Normal, "SuccessfulCreate", &message).await;
                Ok(())
            }
            Err(error) if error.is_namespace_terminating() => Ok(()),
            Err(error) => {
                let message = format!("Error creating: {error}");
                self.events.event(owner, EventType::Warning, "FailedCreate", &message).await;
                Err(error)
            }
        }
    }

    /// Deletes a pod and records an Event about its owner. A pod that is gone is no error.
    pub(crate) async fn delete<O: View>(&self, owner: &O, pod: &Pod) -> Result<(), ApiError> {
        match self.delete_silently(&owner.metadata().uid, pod).await {
            Ok(true) => {
                let message = format!("Deleted pod: {}", pod.metadata.name);
                self.events.event(owner, EventType::Normal, "SuccessfulDelete", &message).await;
                Ok(())
            }
            Ok(false) => Ok(()),
            Err(error) => {
                let message = format!("Error deleting: {error}");
                self.events.event(owner, EventType::Warning, "FailedDelete", &message).await;
                Err(ApiError { message: format!("unable to delete pods: {error}"), ..error })
            }
        }
    }

    /// Creates a pod without an Event; returns the stored pod.
    pub(crate) async fn create_silently(&self, owner: &Metadata, pod: &Value) -> Result<Value, ApiError> {
        let created = self.client.create(&Pod::path(&owner.namespace, ""), pod).await;
        self.consistency.applied(&owner.uid, &created);
        created
    }

    /// Deletes a pod without an Event; returns whether it was still there.
    pub(crate) async fn delete_silently(&self, owner: &Uid, pod: &Pod) -> Result<bool, ApiError> {
        let Metadata { namespace, name, uid, .. } = &pod.metadata;
        let options = DeleteOptions { uid: Some(uid.clone()), ..DeleteOptions::default() };
        let was_there = match self.client.delete(&Pod::path(namespace, name), &options).await {
            Ok(()) => true,
            // Deleted already, and perhaps recreated.
            Err(error) if error.is_not_found() || error.is_conflict() => false,
            Err(error) => {
                if may_have_succeeded(&error) {
                    self.consistency.invalidate(owner);
                }
                return Err(error);
            }
        };
        self.consistency.wrote(owner, Write::Deleted(Arc::clone(name), uid.clone()));
        Ok(was_there)
    }
}

/// The full form of a cached object; none if its UID or generation differs, in which case its next event is on the way.
pub(crate) async fn current<O: View>(client: &Client, cached: &O) -> Result<Option<Value>, ApiError> {
    let Metadata { namespace, name, uid, generation, .. } = cached.metadata();
    let whole = client.find::<Value>(&O::path(namespace, name)).await?;
    Ok(whole.filter(|whole| {
        whole["metadata"]["uid"] == uid.to_string() && whole["metadata"]["generation"] == *generation
    }))
}

/// A pod of a template, with a name that is generated from its owner's.
pub(crate) fn pod_from_template(template: &Value, owner_name: &str, owner: &OwnerReference) -> Value {
    let prefix = if owner_name.len() < NAME_MAX { format!("{owner_name}-") } else { owner_name.to_owned() };
    let mut metadata = json!({ "generateName": prefix, "ownerReferences": [owner] });
    for field in ["labels", "annotations", "finalizers"] {
        if let Some(value) = template["metadata"].get(field) {
            metadata[field] = value.clone();
        }
    }
    json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": template["spec"] })
}

/// Acts on items in batches of 1, 2, 4, ..., [`WRITES_IN_FLIGHT_MAX`], and stops after the first batch with a failure, so that a
/// general failure costs few requests.
pub(crate) async fn slow_start<I, F>(
    items: impl IntoIterator<Item = I>,
    act: impl Fn(I) -> F,
) -> Result<(), ApiError>
where
    F: Future<Output = Result<(), ApiError>>,
{
    let (mut items, mut size) = (items.into_iter(), 1);
    loop {
        let batch: Vec<F> = items.by_ref().take(size).map(&act).collect();
        if batch.is_empty() {
            return Ok(());
        }
        future::join_all(batch).await.into_iter().collect::<Result<(), ApiError>>()?;
        size = WRITES_IN_FLIGHT_MAX.min(size * 2);
    }
}

/// Whether a request may have been done although it failed.
pub(crate) fn may_have_succeeded(error: &ApiError) -> bool {
    error.code == 0 || error.code >= 500
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::FutureExt;

    use super::*;

    #[test]
    fn what_fails_for_all_is_tried_by_few() {
        let (tried, allowed) = (Cell::new(0), Cell::new(usize::MAX));
        let create = |_| {
            tried.set(tried.get() + 1);
            future::ready(if tried.get() > allowed.get() { Err(ApiError::new("full")) } else { Ok(()) })
        };
        assert_eq!(slow_start(0..100, create).now_or_never(), Some(Ok(())));
        assert_eq!(tried.replace(0), 100);
        allowed.set(4);
        assert!(slow_start(0..100, create).now_or_never().unwrap().is_err());
        assert_eq!(tried.get(), 1 + 2 + 4, "the batch in which one failed is the last");
        tried.set(0);
        allowed.set(300);
        assert!(slow_start(0..500, create).now_or_never().unwrap().is_err());
        assert_eq!(tried.get(), 31 + 9 * 32, "batches stop growing");
    }

    #[test]
    fn a_pod_has_what_its_template_says() {
        let template = json!({ "metadata": { "name": "no", "labels": { "a": "b" } }, "spec": { "x": 1 } });
        let pod = |name: &str| pod_from_template(&template, name, &OwnerReference::default());
        let created = pod("web");
        assert_eq!(
            (&created["metadata"]["generateName"], &created["spec"]["x"]),
            (&json!("web-"), &json!(1))
        );
        assert_eq!(
            (&created["metadata"]["labels"]["a"], &created["metadata"]["name"]),
            (&json!("b"), &Value::Null)
        );
        let long = "x".repeat(NAME_MAX);
        assert_eq!(pod(&long)["metadata"]["generateName"], long);
    }
}
