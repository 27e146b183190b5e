//! The controller of ReplicaSets and ReplicationControllers.
//!
//! # Invariants
//! - It never creates more active pods than desired: it acts only on a cache that has its own writes and those of the previous
//!   leader ([`ConsistencyStore`]).
//! - Slow start: pods are created in batches that double, so that a general failure costs few requests.
//! - Pods that nodes reject are replaced with backoff.
//!
//! Source: k8s.io/kubernetes `pkg/controller/replicaset`, `pkg/controller/replication`.

mod ranking;
mod rejected;
mod status;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{self, BoxFuture};
use keelson_client::views::{
    Metadata, NamespacedName, Object, OwnerReference, Pod, PodTemplate, ReplicaSet, Replicas,
    ReplicationController, View,
};
use keelson_client::{
    ApiError, Cache, Client, Clock, Controller, DeleteOptions, Event, EventRecorder, EventType, Resource,
    Selector, WorkQueue,
};
use serde_json::{Value, json};

use crate::Context;
use crate::consistency::{ConsistencyStore, RECHECKED_AFTER, Write};
use crate::controller_ref::{Orphans, claim, reference};
use status::Status;

const WORKERS: usize = 5;
/// The most pods created or deleted in one sync; the next starts when the cache has them.
const BURST_REPLICAS: usize = 500;
/// A sync scans all pods of a set, so pod events are batched the longer, the more pods there are.
const DEBOUNCE_PER_POD: Duration = Duration::from_micros(50);
/// The longest name that an object can have.
const NAME_MAX: usize = 253;

/// A ReplicaSet or a ReplicationController.
pub(crate) trait Replicated: View {
    /// The source component of its controller's Events.
    const COMPONENT: &'static str;
    /// Whether its status has `terminatingReplicas`.
    const COUNTS_TERMINATING: bool;

    fn replicas(&self) -> i32;
    /// None if the selector is absent or invalid.
    fn selector(&self) -> Option<&Arc<Selector>>;
    /// How long a pod is ready before it is available.
    fn min_ready_seconds(&self) -> u32;
    fn template(&self) -> &PodTemplate;
    fn status(&self) -> &Replicas;
}

macro_rules! replicated {
    ($kind:ident, $component:literal, $counts_terminating:literal) => {
        impl Replicated for $kind {
            const COMPONENT: &'static str = $component;
            const COUNTS_TERMINATING: bool = $counts_terminating;

            fn replicas(&self) -> i32 {
                self.spec.replicas
            }

            fn selector(&self) -> Option<&Arc<Selector>> {
                self.spec.selector.as_ref()
            }

            fn min_ready_seconds(&self) -> u32 {
                self.spec.min_ready_seconds
            }

            fn template(&self) -> &PodTemplate {
                &self.spec.template
            }

            fn status(&self) -> &Replicas {
                &self.status
            }
        }
    };
}

replicated!(ReplicaSet, "replicaset-controller", true);
replicated!(ReplicationController, "replication-controller", false);

pub(crate) struct ReplicaSetController<T> {
    client: Client,
    clock: Arc<dyn Clock>,
    events: EventRecorder,
    sets: Cache<T>,
    pods: Cache<Pod>,
    orphans: Orphans,
    consistency: ConsistencyStore<Pod>,
    queue: WorkQueue<NamespacedName>,
}

/// What has to be done to a set, by its active pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Nothing,
    Create(usize),
    Delete(usize),
}

impl Step {
    fn new(active: usize, wanted: i32) -> Step {
        let wanted = usize::try_from(wanted).unwrap_or_default();
        match (wanted.saturating_sub(active), active.saturating_sub(wanted)) {
            (0, 0) => Step::Nothing,
            (0, surplus) => Step::Delete(surplus.min(BURST_REPLICAS)),
            (missing, _) => Step::Create(missing.min(BURST_REPLICAS)),
        }
    }
}

impl<T: Replicated> ReplicaSetController<T> {
    pub(crate) fn new(context: &Context) -> ReplicaSetController<T> {
        let pods = context.informers.cache();
        ReplicaSetController {
            events: EventRecorder::new(&context.client, &context.clock, T::COMPONENT),
            client: context.client.clone(),
            clock: Arc::clone(&context.clock),
            sets: context.informers.cache(),
            orphans: Orphans::default(),
            consistency: ConsistencyStore::new(&context.client, &context.clock, &pods),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
            pods,
        }
    }

    async fn reconcile(&self, key: NamespacedName) -> Result<(), ApiError> {
        let Some(set) = self.sets.get(&key.namespace, &key.name) else { return Ok(()) };
        let Some(selector) = set.selector() else { return Ok(()) };
        let mut pods = self.pods.controlled_by(&set.metadata().uid);
        pods.extend(self.orphans.of(&key.namespace, &self.pods));
        let (active, mut others): (Vec<_>, Vec<_>) = pods.into_iter().partition(|pod| pod.is_active());
        // Inactive pods are neither adopted nor released.
        others.retain(|pod| {
            let metadata = &pod.metadata;
            metadata.controller().is_some() && selector.matches(|name| metadata.labels.get(name))
        });
        let active = claim(&self.client, &*set, selector, active).await?;
        let terminating = others.iter().filter(|pod| !pod.is_terminal()).count();
        let managed = match set.metadata().is_deleting() {
            true => Some(Ok(())),
            false => self.manage_replicas(&set, selector, &active, &others).await?,
        };
        let now = self.clock.now();
        let status = Status::new(&*set, &active, terminating, managed.as_ref(), now);
        if !status.is_up_to_date(&*set) {
            self.update_status(&set, &status).await?;
        }
        if managed.is_none() {
            self.queue.add_after(key, RECHECKED_AFTER);
        } else if status.will_change() {
            let seconds = set.min_ready_seconds();
            let next = active.iter().filter_map(|pod| pod.available_at(seconds)).filter(|at| *at > now).min();
            let next = next.map_or(Duration::from_secs(seconds.into()), |at| at.since(self.clock.now()));
            self.queue.add_after(key, next);
        }
        managed.unwrap_or(Ok(()))
    }

    /// Creates or deletes pods; none if the cache has to catch up first.
    async fn manage_replicas(
        &self,
        set: &Arc<T>,
        selector: &Selector,
        pods: &[Arc<Pod>],
        ended: &[Arc<Pod>],
    ) -> Result<Option<Result<(), ApiError>>, ApiError> {
        let (step, now) = (Step::new(pods.len(), set.replicas()), self.clock.now());
        if step == Step::Nothing {
            return Ok(Some(Ok(())));
        }
        if let (Step::Create(_), Some(next)) = (step, rejected::next_attempt(pods, ended, now)) {
            self.record_event(set, EventType::Warning, "BackOff", "Back-off creating pods that nodes reject")
                .await;
            self.queue.add_after(set.metadata().key(), next.since(now));
            return Ok(Some(Ok(())));
        }
        if !self.consistency.ensure_ready(set.metadata(), selector).await? {
            return Ok(None);
        }
        match step {
            Step::Nothing => Ok(Some(Ok(()))),
            Step::Create(count) => self.create(set, count).await,
            Step::Delete(count) => {
                let related = self.related(set);
                let pods = ranking::pods_to_delete(pods.to_vec(), &related, count, now);
                let deleted = future::join_all(pods.iter().map(|pod| self.delete_pod(set, pod))).await;
                Ok(Some(deleted.into_iter().collect()))
            }
        }
    }

    async fn create(&self, set: &Arc<T>, count: usize) -> Result<Option<Result<(), ApiError>>, ApiError> {
        let Metadata { namespace, name, uid, generation, .. } = set.metadata();
        let Some(whole) = self.client.find::<Value>(&T::path(namespace, name)).await? else {
            return Ok(None);
        };
        if whole["metadata"]["uid"] != uid.to_string() || whole["metadata"]["generation"] != *generation {
            // Its next event is on the way.
            return Ok(None);
        }
        let pod = pod(&whole["spec"]["template"], name, &reference(&**set));
        Ok(Some(slow_start(count, || self.create_pod(set, &pod)).await))
    }

    async fn create_pod(&self, set: &Arc<T>, pod: &Value) -> Result<(), ApiError> {
        let Metadata { namespace, uid, .. } = set.metadata();
        if pod["metadata"]["labels"].as_object().is_none_or(serde_json::Map::is_empty) {
            return Err(ApiError::new("unable to create pods, no labels"));
        }
        match self.client.create(&Pod::path(namespace, ""), pod).await {
            Ok(created) => {
                let name = created["metadata"]["name"].as_str().unwrap_or_default();
                let version =
                    created["metadata"]["resourceVersion"].as_str().and_then(|text| text.parse().ok());
                self.consistency.wrote(uid, Write::Applied(name.into(), version.unwrap_or_default()));
                self.record_event(
                    set,
                    EventType::Normal,
                    "SuccessfulCreate",
                    &format!("Created pod: {name}"),
                )
                .await;
                Ok(())
            }
            Err(error) if error.is_namespace_terminating() => Ok(()),
            Err(error) => {
                if may_have_succeeded(&error) {
                    self.consistency.invalidate(uid);
                }
                self.record_event(
                    set,
                    EventType::Warning,
                    "FailedCreate",
                    &format!("Error creating: {error}"),
                )
                .await;
                Err(error)
            }
        }
    }

    async fn delete_pod(&self, set: &Arc<T>, pod: &Pod) -> Result<(), ApiError> {
        let Metadata { namespace, name, uid, .. } = &pod.metadata;
        let options = DeleteOptions { uid: Some(uid.clone()), ..Default::default() };
        let done = self.client.delete(&Pod::path(namespace, name), &options).await;
        let gone =
            || self.consistency.wrote(&set.metadata().uid, Write::Deleted(Arc::clone(name), uid.clone()));
        match done {
            Ok(()) => {
                gone();
                self.record_event(
                    set,
                    EventType::Normal,
                    "SuccessfulDelete",
                    &format!("Deleted pod: {name}"),
                )
                .await;
                Ok(())
            }
            // Deleted already, and perhaps recreated.
            Err(error) if error.is_not_found() || error.is_conflict() => {
                gone();
                Ok(())
            }
            Err(error) => {
                if may_have_succeeded(&error) {
                    self.consistency.invalidate(&set.metadata().uid);
                }
                self.record_event(
                    set,
                    EventType::Warning,
                    "FailedDelete",
                    &format!("Error deleting: {error}"),
                )
                .await;
                Err(ApiError { message: format!("unable to delete pods: {error}"), ..error })
            }
        }
    }

    async fn record_event(&self, set: &Arc<T>, kind: EventType, reason: &str, message: &str) {
        self.events.event(&**set, kind, reason, message).await;
    }

    async fn update_status(&self, set: &Arc<T>, status: &Status) -> Result<(), ApiError> {
        let Metadata { namespace, name, uid, .. } = set.metadata();
        let path = T::path(namespace, name);
        let Some(mut whole) = self.client.find::<Value>(&path).await? else { return Ok(()) };
        if whole["metadata"]["uid"] != uid.to_string() {
            return Ok(());
        }
        let before = whole["status"].clone();
        if !before.is_object() {
            whole["status"] = json!({});
        }
        status.write(&mut whole["status"], self.clock.now());
        if whole["status"] == before {
            return Ok(());
        }
        self.client.update(&format!("{path}/status"), &whole).await.map(drop)
    }

    /// The pods of all sets that the owner of this one has.
    fn related(&self, set: &Arc<T>) -> Vec<Arc<Pod>> {
        let Some(owner) = set.metadata().controller() else { return Vec::new() };
        let sets = self.sets.controlled_by(&owner.uid);
        let selectors = sets.iter().filter_map(|set| set.selector());
        let pods = selectors.flat_map(|selector| self.pods.select(&set.metadata().namespace, selector));
        let pods: HashMap<_, _> = pods.map(|pod| (pod.metadata.uid.clone(), pod)).collect();
        pods.into_values().collect()
    }

    fn enqueue_owner(&self, namespace: &str, owner: &OwnerReference) {
        if *owner.kind == *T::RESOURCE[3]
            && let Some(set) = self.sets.get(namespace, &owner.name)
            && set.metadata().uid == owner.uid
        {
            let pods = u32::try_from(set.replicas()).unwrap_or_default();
            self.queue.add_after(set.metadata().key(), DEBOUNCE_PER_POD * pods);
        }
    }

    fn on_pod(&self, old: Option<&Pod>, pod: &Pod) {
        let metadata = &pod.metadata;
        let was = old.and_then(|old| old.metadata.controller());
        let owner = metadata.controller();
        if let Some(was) = was.filter(|was| owner.is_none_or(|owner| owner.uid != was.uid)) {
            self.enqueue_owner(&metadata.namespace, was);
        }
        self.orphans.applied(metadata);
        if let Some(owner) = owner {
            self.enqueue_owner(&metadata.namespace, owner);
            return;
        }
        if old.is_some_and(|old| was.is_none() && old.metadata.labels == metadata.labels) {
            return;
        }
        let sets = self.sets.select(&metadata.namespace, &Selector::default());
        let is_matched = |set: &&Arc<T>| {
            set.selector().is_some_and(|selector| selector.matches(|name| metadata.labels.get(name)))
        };
        sets.iter().filter(is_matched).for_each(|set| self.queue.add(set.metadata().key()));
    }
}

/// Whether a request may have been done although it failed.
fn may_have_succeeded(error: &ApiError) -> bool {
    error.code == 0 || error.code >= 500
}

/// Calls `create` `count` times in batches of 1, 2, 4, ..., and stops after the first batch with a failure.
async fn slow_start<F>(count: usize, create: impl Fn() -> F) -> Result<(), ApiError>
where
    F: Future<Output = Result<(), ApiError>>,
{
    let (mut left, mut batch) = (count, 1);
    while left > 0 {
        let size = batch.min(left);
        let created: Vec<_> = future::join_all((0..size).map(|_| create())).await;
        created.into_iter().collect::<Result<(), ApiError>>()?;
        left -= size;
        batch *= 2;
    }
    Ok(())
}

/// A pod of a template, for the owner of a name.
fn pod(template: &Value, name: &str, owner: &OwnerReference) -> Value {
    let prefix = if name.len() < NAME_MAX { format!("{name}-") } else { name.to_owned() };
    let mut metadata = json!({ "generateName": prefix, "ownerReferences": [owner] });
    for field in ["labels", "annotations", "finalizers"] {
        if let Some(value) = template["metadata"].get(field) {
            metadata[field] = value.clone();
        }
    }
    json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": template["spec"] })
}

impl<T: Replicated> Controller for ReplicaSetController<T> {
    fn watches(&self, resource: &Resource) -> bool {
        let [group, _, name, _] = T::RESOURCE;
        resource.is(group, name) || resource.is("", "pods")
    }

    fn on_event(&self, _: &Resource, event: &Event) {
        match event {
            Event::Applied { old, new: Object::Pod(pod) } => {
                self.on_pod(old.as_ref().and_then(Pod::of).map(|old| &**old), pod);
            }
            Event::Deleted(Object::Pod(pod)) => {
                self.orphans.deleted(&pod.metadata);
                if let Some(owner) = pod.metadata.controller() {
                    self.enqueue_owner(&pod.metadata.namespace, owner);
                }
            }
            Event::Applied { new, .. } => self.queue.add(new.metadata().key()),
            Event::Deleted(set) => self.consistency.clear(&set.metadata().uid),
            Event::Synced => {}
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(WORKERS, |key| self.reconcile(key)))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_step_is_what_is_missing_or_too_much() {
        let steps = [(3, 3), (1, 3), (3, 1), (0, 501), (900, 0), (0, -1)]
            .map(|(active, wanted)| Step::new(active, wanted));
        let (create, delete) = (Step::Create, Step::Delete);
        assert_eq!(steps, [Step::Nothing, create(2), delete(2), create(500), delete(500), Step::Nothing]);
    }

    #[test]
    fn what_fails_for_all_is_tried_by_few() {
        let (tried, allowed) = (Cell::new(0), Cell::new(usize::MAX));
        let create = || {
            tried.set(tried.get() + 1);
            future::ready(if tried.get() > allowed.get() { Err(ApiError::new("full")) } else { Ok(()) })
        };
        assert_eq!(slow_start(100, create).now_or_never(), Some(Ok(())));
        assert_eq!(tried.replace(0), 100);
        allowed.set(4);
        assert!(slow_start(100, create).now_or_never().unwrap().is_err());
        assert_eq!(tried.get(), 1 + 2 + 4, "the batch in which one failed is the last");
    }

    #[test]
    fn a_pod_has_what_its_template_says() {
        let template = json!({ "metadata": { "name": "no", "labels": { "a": "b" } }, "spec": { "x": 1 } });
        let created = pod(&template, "web", &OwnerReference::default());
        assert_eq!(
            (&created["metadata"]["generateName"], &created["spec"]["x"]),
            (&json!("web-"), &json!(1))
        );
        assert_eq!(
            (&created["metadata"]["labels"]["a"], &created["metadata"]["name"]),
            (&json!("b"), &Value::Null)
        );
        let long = "x".repeat(NAME_MAX);
        assert_eq!(pod(&template, &long, &OwnerReference::default())["metadata"]["generateName"], long);
    }
}
