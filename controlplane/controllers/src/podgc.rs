//! The pod garbage collector.
//!
//! It force deletes pods whose node is gone, terminating pods that are unscheduled or on an out-of-service node, and the oldest
//! terminated pods beyond a threshold.
//!
//! # Invariants
//! - A node counts as gone after forty seconds, confirmed by a live read.
//! - A pod that is not terminal is marked `Failed` before it is deleted.
//!
//! Source: k8s.io/kubernetes `pkg/controller/podgc`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use keelson_client::views::{NamespacedName, Node, Object, Pod, View};
use keelson_client::{
    ApiError, Cache, Client, Clock, Controller, DeleteOptions, Event, IgnoreNotFound, Resource, WorkQueue,
};
use serde_json::json;

use crate::Context;
use crate::pod_status::with_condition;

const WORKERS: usize = 5;
/// A node may come back.
const QUARANTINE_TIME: Duration = Duration::from_secs(40);
const TERMINATED_POD_THRESHOLD: usize = 12_500;
/// Finding the oldest takes a scan of all pods, so it is batched.
const GC_CHECK_PERIOD: Duration = Duration::from_secs(20);
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";

pub(crate) struct PodGc {
    client: Client,
    clock: Arc<dyn Clock>,
    pods: Cache<Pod>,
    nodes: Cache<Node>,
    /// The number of terminated pods.
    terminated: AtomicUsize,
    queue: WorkQueue<Work>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Work {
    /// The pods of a node that may be gone or out of service.
    Node(Arc<str>),
    /// A terminating pod.
    Pod(NamespacedName),
    Terminated,
}

impl PodGc {
    pub(crate) fn new(context: &Context) -> PodGc {
        PodGc {
            client: context.client.clone(),
            clock: Arc::clone(&context.clock),
            pods: context.informers.cache(),
            nodes: context.informers.cache(),
            terminated: AtomicUsize::new(0),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
        }
    }

    async fn reconcile(&self, work: Work) -> Result<(), ApiError> {
        match work {
            Work::Node(name) => self.gc_orphaned(&name).await,
            Work::Pod(NamespacedName { namespace, name }) => {
                let pod = self.pods.get(&namespace, &name);
                match pod.filter(|pod| pod.metadata.is_deleting() && self.has_no_kubelet(pod)) {
                    Some(pod) => self.mark_failed_and_delete(&pod, None).await,
                    None => Ok(()),
                }
            }
            Work::Terminated => self.terminated().await,
        }
    }

    async fn gc_orphaned(&self, name: &str) -> Result<(), ApiError> {
        let node: Option<Node> = self.client.find(&Node::path("", name)).await?;
        let is_out = node.as_ref().is_some_and(is_out_of_service);
        if node.is_some() && !is_out {
            return Ok(());
        }
        let why = (!is_out).then_some("PodGC: node no longer exists");
        // A pod that cannot be deleted must not block the others.
        let mut done = Ok(());
        for pod in self.pods.on_node(name).iter().filter(|pod| !is_out || pod.metadata.is_deleting()) {
            done = done.and(self.mark_failed_and_delete(pod, why).await);
        }
        done
    }

    /// Whether a pod is unscheduled or on an out-of-service node.
    fn has_no_kubelet(&self, pod: &Pod) -> bool {
        let node = pod.node_name.as_ref().map(|node| self.nodes.get("", node));
        node.is_none_or(|node| node.is_some_and(|node| is_out_of_service(&node)))
    }

    /// Deletes terminated pods beyond the threshold: evicted ones first, then the oldest.
    async fn terminated(&self) -> Result<(), ApiError> {
        let mut ended = self.pods.list();
        ended.retain(|pod| pod.is_terminal());
        ended.sort_by_cached_key(|pod| {
            let is_evicted = pod.status.reason.as_deref() == Some("Evicted");
            (!is_evicted, pod.metadata.creation_timestamp, Arc::clone(&pod.metadata.name))
        });
        let mut done = Ok(());
        for pod in &ended[..ended.len().saturating_sub(TERMINATED_POD_THRESHOLD)] {
            done = done.and(self.mark_failed_and_delete(pod, None).await);
        }
        done
    }

    /// `why` is the message of the `DisruptionTarget` condition, if the pod is to get one.
    async fn mark_failed_and_delete(&self, pod: &Pod, why: Option<&str>) -> Result<(), ApiError> {
        let metadata = &pod.metadata;
        let path = Pod::path(&metadata.namespace, &metadata.name);
        tracing::info!(pod = %metadata.key(), "force deleting pod: it has terminated, or its node is missing or out of service");
        if !pod.is_terminal() {
            let mut status = json!({});
            if let Some(why) = why {
                let held = pod.condition("DisruptionTarget").filter(|held| held.is_true());
                let since = held.and_then(|held| held.last_transition_time);
                let condition = json!({
                    "type": "DisruptionTarget",
                    "status": "True",
                    "reason": "DeletionByPodGC",
                    "message": why,
                    "observedGeneration": metadata.generation,
                    "lastTransitionTime": since.unwrap_or_else(|| self.clock.now()),
                });
                status = with_condition(pod, condition);
            }
            status["phase"] = "Failed".into();
            status["observedGeneration"] = metadata.generation.into();
            let change = json!({ "metadata": { "uid": metadata.uid }, "status": status });
            if self.client.patch(&format!("{path}/status"), &change).await.ignore_not_found()?.is_none() {
                return Ok(());
            }
        }
        let uid = Some(metadata.uid.clone());
        let options = DeleteOptions { grace_period_seconds: Some(0), uid, ..DeleteOptions::default() };
        self.client.delete(&path, &options).await.ignore_not_found().map(drop)
    }

    fn on_pod(&self, pod: &Pod) {
        if let Some(node) = &pod.node_name
            && self.nodes.get("", node).is_none()
        {
            self.queue.add_after(Work::Node(Arc::clone(node)), QUARANTINE_TIME);
        }
        // Otherwise the kubelet finishes the deletion.
        if pod.metadata.is_deleting() && self.has_no_kubelet(pod) {
            self.queue.add(Work::Pod(pod.metadata.key()));
        }
    }

    /// Updates the count of terminated pods.
    fn count(&self, before: Option<&Object>, after: Option<&Object>) {
        let has_ended = |object: Option<&Object>| match object {
            Some(Object::Pod(pod)) => pod.is_terminal(),
            _ => false,
        };
        let (was, is) = (has_ended(before), has_ended(after));
        if is && !was {
            let others = self.terminated.fetch_add(1, Ordering::Relaxed);
            if others >= TERMINATED_POD_THRESHOLD {
                self.queue.add_after(Work::Terminated, GC_CHECK_PERIOD);
            }
        } else if was && !is {
            self.terminated.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// Whether a node has the out-of-service taint and is not ready.
fn is_out_of_service(node: &Node) -> bool {
    node.taint(OUT_OF_SERVICE).is_some() && !node.is_ready()
}

impl Controller for PodGc {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is("", "pods") || resource.is("", "nodes")
    }

    fn on_event(&self, _: &Resource, event: &Event) {
        match event {
            Event::Applied { new: Object::Node(node), .. } if is_out_of_service(node) => {
                self.queue.add(Work::Node(Arc::clone(&node.metadata.name)));
            }
            Event::Deleted(Object::Node(node)) => {
                self.queue.add_after(Work::Node(Arc::clone(&node.metadata.name)), QUARANTINE_TIME);
            }
            Event::Applied { old, new: new @ Object::Pod(pod) } => {
                self.count(old.as_ref(), Some(new));
                self.on_pod(pod);
            }
            Event::Deleted(gone @ Object::Pod(_)) => self.count(Some(gone), None),
            _ => {}
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(WORKERS, |work| self.reconcile(work)))
    }
}
