//! The controller of ReplicaSets and ReplicationControllers.
//!
//! # Invariants
//! - It never creates more active pods than desired: it acts only on a cache that has its own writes and those of the previous
//!   leader ([`crate::consistency`]).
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
    ApiError, Cache, Client, Clock, Controller, Event, EventType, Resource, Selector, WorkQueue,
};
use serde_json::{Value, json};

use crate::Context;
use crate::consistency::RECHECKED_AFTER;
use crate::controller_ref::{Orphans, claim, reference};
use crate::pod_control::{PodControl, WRITES_IN_FLIGHT_MAX, current, pod_from_template, slow_start};
use status::Status;

const WORKERS: usize = 5;
/// The most pods created or deleted in one sync; the next starts when the cache has them.
const BURST_REPLICAS: usize = 500;
/// A sync scans all pods of a set, so pod events are batched the longer, the more pods there are.
const DEBOUNCE_PER_POD: Duration = Duration::from_micros(50);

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
    control: PodControl,
    sets: Cache<T>,
    pods: Cache<Pod>,
    orphans: Orphans,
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
            control: PodControl::new(context, T::COMPONENT, &pods),
            client: context.client.clone(),
            clock: Arc::clone(&context.clock),
            sets: context.informers.cache(),
            orphans: Orphans::default(),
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
            let message = "Back-off creating pods that nodes reject";
            self.control.events.event(&**set, EventType::Warning, "BackOff", message).await;
            self.queue.add_after(set.metadata().key(), next.since(now));
            return Ok(Some(Ok(())));
        }
        if !self.control.consistency.ensure_ready(set.metadata(), selector).await? {
            return Ok(None);
        }
        match step {
            Step::Nothing => Ok(Some(Ok(()))),
            Step::Create(count) => self.create(set, count).await,
            Step::Delete(count) => {
                let related = self.related(set);
                let pods = ranking::pods_to_delete(pods.to_vec(), &related, count, now);
                let mut done = Ok(());
                for batch in pods.chunks(WRITES_IN_FLIGHT_MAX) {
                    let deleted =
                        future::join_all(batch.iter().map(|pod| self.control.delete(&**set, pod))).await;
                    done = done.and(deleted.into_iter().collect());
                }
                Ok(Some(done))
            }
        }
    }

    async fn create(&self, set: &Arc<T>, count: usize) -> Result<Option<Result<(), ApiError>>, ApiError> {
        let Some(whole) = current(&self.client, &**set).await? else { return Ok(None) };
        let pod = pod_from_template(&whole["spec"]["template"], &set.metadata().name, &reference(&**set));
        Ok(Some(slow_start(0..count, |_| self.control.create(&**set, &pod)).await))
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
            Event::Deleted(set) => self.control.consistency.clear(&set.metadata().uid),
            Event::Synced => {}
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(WORKERS, |key| self.reconcile(key)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_is_what_is_missing_or_too_much() {
        let steps = [(3, 3), (1, 3), (3, 1), (0, 501), (900, 0), (0, -1)]
            .map(|(active, wanted)| Step::new(active, wanted));
        let (create, delete) = (Step::Create, Step::Delete);
        assert_eq!(steps, [Step::Nothing, create(2), delete(2), create(500), delete(500), Step::Nothing]);
    }
}
