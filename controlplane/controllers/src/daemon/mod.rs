//! The DaemonSet controller: one pod on each eligible node.
//!
//! # Invariants
//! - A sync reads the set live, and acts only on caches that have its own writes and those of the previous leader
//!   ([`crate::consistency`]), so no node gets a pod twice.
//! - A set that is being deleted is left alone.
//! - A revision that a pod names is never deleted.
//!
//! A sync visits every node. Heartbeats cause none.
//!
//! Source: k8s.io/kubernetes `pkg/controller/daemon`.

mod failed;
mod plan;
mod rolling;
mod template;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{self, BoxFuture};
use keelson_client::views::{
    ControllerRevision, DaemonSet, Metadata, NamespacedName, Node, Object, Pod, PodPhase, Uid, View,
};
use keelson_client::{
    ApiError, Cache, Client, Clock, Controller, Event, EventType, IgnoreNotFound, Resource, Selector,
    WorkQueue,
};
use parking_lot::Mutex;
use serde_json::json;

use crate::Context;
use crate::consistency::RECHECKED_AFTER;
use crate::controller_ref::claim;
use crate::dependents::{Dependents, Selecting};
use crate::history::{self, History, REVISION_LABEL, Revisions};
use crate::live::Live;
use crate::pod_control::{PodControl, slow_start};
use crate::pod_status::next_available;
use failed::FailedPods;
use plan::{Daemons, Plan};
use template::{Template, target_node};

const WORKERS: usize = 2;
/// A sync scans all nodes, so events are batched the longer, the more there are.
const DEBOUNCE_PER_NODE: Duration = Duration::from_micros(100);
/// With the value `true`, an update replaces unavailable pods within `maxUnavailable` or `maxSurge` too.
const STRICT_UPDATE: &str = "apps.keelson.dev/strict-update";

pub(crate) struct DaemonSetController {
    client: Client,
    clock: Arc<dyn Clock>,
    sets: Cache<DaemonSet>,
    nodes: Cache<Node>,
    pods: Dependents<Pod>,
    control: PodControl,
    history: History,
    failed: Mutex<HashMap<Uid, FailedPods>>,
    queue: WorkQueue<NamespacedName>,
}

impl Selecting for DaemonSet {
    fn selector(&self) -> Option<&Selector> {
        self.spec.selector.as_deref()
    }
}

impl DaemonSetController {
    pub(crate) fn new(context: &Context) -> DaemonSetController {
        let pods = context.informers.cache();
        DaemonSetController {
            client: context.client.clone(),
            clock: Arc::clone(&context.clock),
            sets: context.informers.cache(),
            nodes: context.informers.cache(),
            control: PodControl::new(context, "daemonset-controller", &pods),
            pods: Dependents::new(pods),
            history: History::new(context, REVISION_LABEL),
            failed: Mutex::default(),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
        }
    }

    async fn reconcile(&self, key: NamespacedName) -> Result<(), ApiError> {
        let Some(set) = Live::<DaemonSet>::read(&self.client, &key).await? else { return Ok(()) };
        let DaemonSet { metadata, status, .. } = &set.view;
        let Some(selector) = set.view.selector().filter(|_| !metadata.is_deleting()) else { return Ok(()) };
        if selector.is_empty() {
            let message = "This daemon set is selecting all pods. A non-empty selector is required.";
            self.control.events.event(&set.view, EventType::Warning, "SelectingAll", message).await;
            return Ok(());
        }
        let revisions = match self.control.consistency.ensure_ready(metadata, selector).await? {
            true => self.history.sync(&set, selector, status.collision_count.unwrap_or_default()).await?,
            false => None,
        };
        let Some(revisions) = revisions else {
            self.queue.add_after(key, RECHECKED_AFTER);
            return Ok(());
        };
        let pods = claim(&self.client, &set.view, selector, self.pods.candidates(metadata)).await?;
        self.label_revisions(&metadata.uid, &revisions).await?;
        if revisions.duplicates.is_empty() {
            return self.sync(&set, &pods, &revisions).await;
        }
        self.merge_duplicates(&metadata.uid, &pods, &revisions).await
    }

    /// Takes the next steps, writes the status also if one fails, and trims the history.
    async fn sync(
        &self,
        set: &Live<DaemonSet>,
        pods: &[Arc<Pod>],
        revisions: &Revisions,
    ) -> Result<(), ApiError> {
        let DaemonSet { metadata, spec, .. } = &set.view;
        let (template, now) = (Template::new(set, hash(&revisions.latest))?, self.clock.now());
        let is_strict = set.annotation(STRICT_UPDATE) == Some("true");
        let daemons = Daemons::new(&set.view, &template, &self.nodes.list(), pods, is_strict, now);
        let plan = {
            let mut failed = self.failed.lock();
            let failed = failed.entry(metadata.uid.clone()).or_default();
            failed.advance(metadata.generation, self.clock.uptime());
            daemons.plan(failed)
        };
        let available = next_available(pods, spec.min_ready_seconds, now).map(|next| next.since(now));
        if let Some(wait) = plan.retry.into_iter().chain(available).min() {
            self.queue.add_after(metadata.key(), wait);
        }
        let managed = self.execute(&set.view, &template, plan).await;
        let status = daemons.status(revisions.collisions);
        let written =
            if status == set.view.status { Ok(()) } else { set.write_status(&self.client, status).await };
        let expired = expired(&set.view, pods, &revisions.older);
        managed.and(written).and(self.history.delete(&metadata.uid, &expired).await)
    }

    async fn execute(&self, set: &DaemonSet, template: &Template, plan: Plan) -> Result<(), ApiError> {
        for pod in &plan.ended {
            let (kind, reason, ending, verb) = match pod.status.phase {
                PodPhase::Failed => (EventType::Warning, "FailedDaemonPod", "failed", "kill"),
                _ => (EventType::Normal, "SucceededDaemonPod", "succeeded", "delete"),
            };
            let (name, node) = (pod.metadata.key(), target_node(pod).unwrap_or_default());
            let message = format!("Found {ending} daemon pod {name} on node {node}, will try to {verb} it");
            self.control.events.event(set, kind, reason, &message).await;
        }
        let create = |node: Arc<str>| async move { self.control.create(set, &template.pod_for(&node)).await };
        let created = slow_start(plan.create, create).await;
        let deleted = future::join_all(plan.delete.iter().map(|pod| self.control.delete(set, pod))).await;
        created.and(deleted.into_iter().collect())
    }

    /// Gives each revision without a hash its name as one.
    async fn label_revisions(&self, owner: &Uid, revisions: &Revisions) -> Result<(), ApiError> {
        for revision in revisions.older.iter().chain([&revisions.latest]) {
            if revision.metadata.labels.get(REVISION_LABEL).is_none() {
                let patch = json!({ "metadata": { "labels": { REVISION_LABEL: hash(revision) } } });
                self.history.patch(owner, revision, patch).await?;
            }
        }
        Ok(())
    }

    /// Moves pods from the duplicates of the latest revision to it, and deletes the duplicates. Their events requeue the set.
    async fn merge_duplicates(
        &self,
        owner: &Uid,
        pods: &[Arc<Pod>],
        revisions: &Revisions,
    ) -> Result<(), ApiError> {
        // With a cache from before these patches, the pods would pass for outdated.
        self.control.consistency.invalidate(owner);
        for pod in pods {
            let Metadata { namespace, name, uid, labels, .. } = &pod.metadata;
            if revisions
                .duplicates
                .iter()
                .any(|duplicate| labels.get(REVISION_LABEL) == Some(hash(duplicate)))
            {
                let metadata = json!({ "uid": uid, "labels": { REVISION_LABEL: hash(&revisions.latest) } });
                self.client.patch_metadata(&Pod::path(namespace, name), metadata).await.ignore_not_found()?;
            }
        }
        self.history.delete(owner, &revisions.duplicates).await
    }

    fn enqueue(&self, sets: &[Arc<DaemonSet>]) {
        if sets.is_empty() {
            return;
        }
        let delay = DEBOUNCE_PER_NODE * u32::try_from(self.nodes.len()).unwrap_or(u32::MAX);
        sets.iter().for_each(|set| self.queue.add_after(set.metadata.key(), delay));
    }
}

/// The label of a revision's pods.
fn hash(revision: &ControllerRevision) -> &str {
    revision.metadata.labels.get(REVISION_LABEL).unwrap_or(&revision.metadata.name)
}

/// The oldest unused revisions beyond `revisionHistoryLimit`, which counts used ones too.
fn expired(
    set: &DaemonSet,
    pods: &[Arc<Pod>],
    older: &[Arc<ControllerRevision>],
) -> Vec<Arc<ControllerRevision>> {
    let surplus = older.len().saturating_sub(history::limit(set.spec.revision_history_limit));
    let used: BTreeSet<&str> =
        pods.iter().filter_map(|pod| pod.metadata.labels.get(REVISION_LABEL)).collect();
    older.iter().filter(|revision| !used.contains(hash(revision))).take(surplus).cloned().collect()
}

/// Whether an event of a node changes nothing that a plan reads.
fn is_heartbeat(event: &Event) -> bool {
    let Event::Applied { old: Some(Object::Node(old)), new: Object::Node(new) } = event else { return false };
    old.metadata.labels == new.metadata.labels
        && old.spec.taints == new.spec.taints
        && plan::is_down(old) == plan::is_down(new)
}

impl Controller for DaemonSetController {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is("apps", "daemonsets")
            || resource.is("apps", "controllerrevisions")
            || resource.is("", "pods")
            || resource.is("", "nodes")
    }

    fn on_event(&self, _: &Resource, event: &Event) {
        match event.object() {
            Some(Object::Pod(_)) => self.enqueue(&self.pods.on_event(event, &self.sets)),
            Some(Object::Node(_)) if !is_heartbeat(event) => self.enqueue(&self.sets.list()),
            Some(Object::ControllerRevision(_)) => {
                self.history
                    .on_event(event, &self.sets)
                    .iter()
                    .for_each(|set| self.queue.add(set.metadata.key()));
            }
            Some(Object::DaemonSet(set)) if matches!(event, Event::Deleted(_)) => {
                self.control.consistency.clear(&set.metadata.uid);
                self.history.clear(&set.metadata.uid);
                self.failed.lock().remove(&set.metadata.uid);
            }
            Some(Object::DaemonSet(set)) => self.enqueue(std::slice::from_ref(set)),
            _ => {}
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(WORKERS, |key| self.reconcile(key)))
    }
}
