//! Evicts pods that do not tolerate a `NoExecute` taint of their node, at once or after `tolerationSeconds`.
//!
//! # Invariants
//! - The eviction time follows from the tolerations and the taint's `timeAdded`. So a leader change gives no pod more time, apart
//!   from a minute in which recovered nodes can lose their taints.
//! - The timers are the only state.
//!
//! Source: k8s.io/kubernetes `pkg/controller/tainteviction`.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use keelson_client::views::{NamespacedName, Node, Object, Pod, Taint, View};
use keelson_client::{
    ApiError, Cache, Client, Clock, Controller, DeleteOptions, Event, EventRecorder, EventType,
    IgnoreNotFound, Resource, Timestamp, WorkQueue,
};
use parking_lot::Mutex;
use serde_json::json;

use crate::Context;
use crate::pod_status::with_condition;

const WORKERS: usize = 8;

pub(crate) struct TaintEviction {
    client: Client,
    clock: Arc<dyn Clock>,
    began: Timestamp,
    events: EventRecorder,
    pods: Cache<Pod>,
    /// By node.
    taints: Mutex<HashMap<Arc<str>, Arc<[TimedTaint]>>>,
    /// Pods with a pending eviction.
    scheduled: Mutex<HashSet<NamespacedName>>,
    queue: WorkQueue<NamespacedName>,
}

/// A taint with the effect `NoExecute`, and since when it is there.
type TimedTaint = (Taint, Timestamp);

/// The taints of a node that does not work.
const DOWN: [&str; 2] = ["node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"];
/// The time after startup in which a recovered node loses its taint: nothing removed it while no controller ran.
const STARTUP_GRACE: Duration = Duration::from_secs(60);

/// When a pod is evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Eviction {
    Now,
    At(Timestamp),
    Never,
}

impl Eviction {
    /// The eviction of a pod on a node with these taints; `began` is the controller's start time.
    fn of(pod: &Pod, taints: &[TimedTaint], began: Timestamp) -> Eviction {
        // A pod that came after the taint has its whole time.
        let since = pod.condition("PodScheduled").and_then(|scheduled| scheduled.last_transition_time);
        let since = since.or(pod.metadata.creation_timestamp);
        let of = |(taint, came): &TimedTaint| {
            let mut tolerations = pod.spec.tolerations.iter();
            let Some(toleration) = tolerations.find(|toleration| toleration.tolerates(taint)) else {
                return Eviction::Now;
            };
            match toleration.toleration_seconds.map(u64::try_from) {
                None => Eviction::Never,
                Some(Ok(seconds @ 1..)) => {
                    let until = since.map_or(*came, |since| since.max(*came)) + Duration::from_secs(seconds);
                    let is_old = *came < began && DOWN.contains(&&*taint.key);
                    Eviction::At(if is_old { until.max(began + STARTUP_GRACE) } else { until })
                }
                Some(_) => Eviction::Now,
            }
        };
        taints.iter().map(of).min().unwrap_or(Eviction::Never)
    }
}

impl TaintEviction {
    pub(crate) fn new(context: &Context) -> TaintEviction {
        TaintEviction {
            client: context.client.clone(),
            clock: Arc::clone(&context.clock),
            began: context.clock.now(),
            events: EventRecorder::new(&context.client, &context.clock, "taint-eviction-controller"),
            pods: context.informers.cache(),
            taints: Mutex::default(),
            scheduled: Mutex::default(),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
        }
    }

    async fn reconcile(&self, key: NamespacedName) -> Result<(), ApiError> {
        let pod = self.pods.get(&key.namespace, &key.name);
        let eviction = match pod.as_deref() {
            Some(pod) if !pod.metadata.is_deleting() => self.eviction(pod),
            _ => Eviction::Never,
        };
        let now = self.clock.now();
        match (eviction, pod) {
            (Eviction::At(time), _) if time > now => {
                self.scheduled.lock().insert(key.clone());
                self.queue.add_after(key, time.since(now));
                Ok(())
            }
            (Eviction::Now | Eviction::At(_), Some(pod)) => {
                self.evict(&pod).await?;
                self.scheduled.lock().remove(&key);
                Ok(())
            }
            _ => {
                if self.scheduled.lock().remove(&key) {
                    self.record_event(&key, "Cancelling deletion of").await;
                }
                Ok(())
            }
        }
    }

    fn eviction(&self, pod: &Pod) -> Eviction {
        let taints = pod.node_name.as_ref().and_then(|node| self.taints.lock().get(node).cloned());
        taints.map_or(Eviction::Never, |taints| Eviction::of(pod, &taints, self.began))
    }

    async fn evict(&self, pod: &Pod) -> Result<(), ApiError> {
        let metadata = &pod.metadata;
        tracing::info!(pod = %metadata.key(), "deleting pod: it does not tolerate a NoExecute taint of its node");
        self.record_event(&metadata.key(), "Marking for deletion").await;
        let held = pod.condition("DisruptionTarget").filter(|held| held.is_true());
        let condition = json!({
            "type": "DisruptionTarget",
            "status": "True",
            "reason": "DeletionByTaintManager",
            "message": "Taint manager: deleting due to NoExecute taint",
            "observedGeneration": metadata.generation,
            "lastTransitionTime": held.and_then(|held| held.last_transition_time).unwrap_or_else(|| self.clock.now()),
        });
        let path = Pod::path(&metadata.namespace, &metadata.name);
        let change = json!({ "metadata": { "uid": metadata.uid }, "status": with_condition(pod, condition) });
        if self.client.patch(&format!("{path}/status"), &change).await.ignore_not_found()?.is_none() {
            return Ok(());
        }
        let options = DeleteOptions { uid: Some(metadata.uid.clone()), ..DeleteOptions::default() };
        self.client.delete(&path, &options).await.ignore_not_found().map(drop)
    }

    async fn record_event(&self, pod: &NamespacedName, what: &str) {
        let about = json!({
            "apiVersion": "v1", "kind": "Pod", "metadata": { "namespace": pod.namespace, "name": pod.name },
        });
        let message = format!("{what} Pod {pod}");
        self.events.event(&about, EventType::Normal, "TaintManagerEviction", &message).await;
    }

    /// Records a node's taints; returns whether they changed.
    fn update_taints(&self, node: &Node) -> bool {
        let mut all = self.taints.lock();
        let known = all.get(&node.metadata.name).cloned().unwrap_or_default();
        // A node that was not ready and becomes unreachable is down since the earlier of the two.
        let is_down = |taint: &Taint| DOWN.contains(&&*taint.key);
        let down = known.iter().filter(|(held, _)| is_down(held)).map(|(_, since)| *since).min();
        // A manually added taint has no `timeAdded`.
        let since = |taint: &Taint| {
            let held = known.iter().find(|(held, _)| held == taint);
            let since =
                taint.time_added.or(held.map(|(_, since)| *since)).unwrap_or_else(|| self.clock.now());
            down.filter(|_| is_down(taint)).map_or(since, |down| down.min(since))
        };
        let taints = node.spec.taints.iter().filter(|taint| &*taint.effect == "NoExecute");
        let taints: Arc<[TimedTaint]> = taints.map(|taint| (taint.clone(), since(taint))).collect();
        let is_changed = taints != known;
        if taints.is_empty() {
            all.remove(&node.metadata.name);
        } else if is_changed {
            all.insert(Arc::clone(&node.metadata.name), taints);
        }
        is_changed
    }
}

impl Controller for TaintEviction {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is("", "nodes") || resource.is("", "pods")
    }

    fn on_event(&self, _: &Resource, event: &Event) {
        match event {
            Event::Applied { new: Object::Node(node), .. } => {
                let pods = if self.update_taints(node) {
                    self.pods.on_node(&node.metadata.name)
                } else {
                    Vec::new()
                };
                pods.iter().for_each(|pod| self.queue.add(pod.metadata.key()));
            }
            Event::Deleted(Object::Node(node)) => drop(self.taints.lock().remove(&node.metadata.name)),
            Event::Applied { old, new: Object::Pod(pod) } => {
                let is_same = |old: &Arc<Pod>| {
                    old.node_name == pod.node_name
                        && old.spec.tolerations == pod.spec.tolerations
                        && old.metadata.uid == pod.metadata.uid
                };
                let key = pod.metadata.key();
                let concerns =
                    || self.eviction(pod) != Eviction::Never || self.scheduled.lock().contains(&key);
                if !old.as_ref().and_then(Pod::of).is_some_and(is_same) && concerns() {
                    self.queue.add(key);
                }
            }
            Event::Deleted(Object::Pod(pod)) if self.scheduled.lock().contains(&pod.metadata.key()) => {
                self.queue.add(pod.metadata.key());
            }
            _ => {}
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(WORKERS, |pod| self.reconcile(pod)))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    /// When a pod that has its node since second 10 has to go, by its tolerations (key and seconds) and by taints since some
    /// second.
    fn check(tolerations: &[(&str, Option<i64>)], taints: &[(&str, i64)], expected: Eviction) {
        let toleration = |(key, seconds): &(&str, Option<i64>)| json!({ "key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds });
        let tolerations: Value = tolerations.iter().map(toleration).collect();
        let scheduled = json!({ "type": "PodScheduled", "status": "True", "lastTransitionTime": Timestamp::from_seconds(10) });
        let pod = json!({ "spec": { "tolerations": tolerations }, "status": { "conditions": [scheduled] } });
        let pod: Pod = serde_json::from_value(pod).unwrap();
        let taint = |(key, since): &(&str, i64)| {
            let taint = Taint { key: (*key).into(), effect: "NoExecute".into(), ..Taint::default() };
            (taint, Timestamp::from_seconds(*since))
        };
        let taints: Vec<_> = taints.iter().map(taint).collect();
        let began = Timestamp::from_seconds(0);
        assert_eq!(Eviction::of(&pod, &taints, began), expected, "{tolerations} {taints:?}");
    }

    #[test]
    fn a_pod_is_evicted_when_its_shortest_toleration_expires() {
        let at = |seconds| Eviction::At(Timestamp::from_seconds(seconds));
        check(&[], &[], Eviction::Never);
        check(&[], &[("a", 20)], Eviction::Now);
        check(&[("a", None)], &[("a", 20)], Eviction::Never);
        check(&[("a", None)], &[("a", 20), ("b", 20)], Eviction::Now);
        check(&[("a", Some(300)), ("b", Some(60))], &[("a", 20), ("b", 30)], at(90));
        check(&[("a", Some(300)), ("b", None)], &[("a", 20), ("b", 30)], at(320));
        check(&[("a", Some(300)), ("a", Some(1))], &[("a", 20)], at(320));
        check(&[("a", Some(0))], &[("a", 20)], Eviction::Now);
        check(&[("a", Some(-5))], &[("a", 20)], Eviction::Now);
        check(&[("a", Some(60))], &[("a", 5)], at(70));
    }
}
