//! Removal of the tracking finalizer, above all from pods that no Job will count any more.
//!
//! # Invariants
//! - Pods are found by their finalizer, so none keeps it, however its Job went: deleted, finished, or orphaning its pods.
//! - A live read confirms that the Job is over, since the cache of pods may be ahead of that of Jobs.
//! - The pods of a Job with another `managedBy`, and of owners of other kinds, are left alone.
//!
//! Source: k8s.io/kubernetes `pkg/controller/job/job_controller.go` (`syncOrphanPod`).

use std::sync::Arc;

use futures::future;
use keelson_client::views::{Job, Metadata, NamespacedName, OwnerReference, Pod, Uid, View};
use keelson_client::{ApiError, Cache, Client, IgnoreNotFound, WorkQueue};
use serde_json::json;

use super::pods::FINALIZER;
use super::{WORKERS, is_ours};
use crate::Context;

/// The most patches under way for one Job.
const PATCHES_AT_ONCE: usize = 64;

/// Pods that may have lost their Job.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Key {
    /// One without a controller.
    Pod(NamespacedName),
    /// All those of a Job.
    Job(NamespacedName, Uid),
}

pub(super) struct OrphanCleaner {
    client: Client,
    jobs: Cache<Job>,
    pods: Cache<Pod>,
    queue: WorkQueue<Key>,
}

/// Whether an owner is a built-in Job.
pub(super) fn is_job(owner: &OwnerReference) -> bool {
    &*owner.kind == "Job" && &*owner.api_version == "batch/v1"
}

/// Whether the Job with a UID is done with a pod. `job` is the Job of that name.
fn has_abandoned(job: Option<&Job>, uid: &Uid, pod: &Metadata) -> bool {
    let Some(job) = job.filter(|job| job.metadata.uid == *uid) else { return true };
    let is_selected = job.spec.selector.as_ref().is_some_and(|all| all.matches(|name| pod.labels.get(name)));
    // A Job that is being deleted releases no relabelled pod, and may be waiting for it.
    is_ours(job) && (job.finished().is_some() || (job.metadata.is_deleting() && !is_selected))
}

/// Removes the finalizer from a pod. A pod that is gone is no error.
pub(super) async fn remove(client: &Client, pod: &Metadata) -> Result<(), ApiError> {
    let patch = json!({ "metadata": { "$deleteFromPrimitiveList/finalizers": [FINALIZER] } });
    client.patch(&Pod::path(&pod.namespace, &pod.name), &patch).await.ignore_not_found().map(drop)
}

impl OrphanCleaner {
    pub(super) fn new(context: &Context) -> OrphanCleaner {
        OrphanCleaner {
            client: context.client.clone(),
            jobs: context.informers.cache(),
            pods: context.informers.cache(),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
        }
    }

    /// A pod was added or changed.
    pub(super) fn on_pod(&self, pod: &Metadata) {
        if !pod.has_finalizer(FINALIZER) {
            return;
        }
        let Some(owner) = pod.controller() else { return self.queue.add(Key::Pod(pod.key())) };
        if is_job(owner)
            && has_abandoned(self.jobs.get(&pod.namespace, &owner.name).as_deref(), &owner.uid, pod)
        {
            self.queue.add(Key::Job(NamespacedName::new(&pod.namespace, &owner.name), owner.uid.clone()));
        }
    }

    /// A Job has finished, is being deleted, or is gone.
    pub(super) fn on_job_over(&self, job: &Metadata) {
        self.queue.add(Key::Job(job.key(), job.uid.clone()));
    }

    /// Never returns.
    pub(super) async fn run(&self) {
        self.queue.run(WORKERS, |key| self.clean(key)).await;
    }

    async fn clean(&self, key: Key) -> Result<(), ApiError> {
        match key {
            Key::Pod(pod) => self.clean_pod(&pod).await,
            Key::Job(job, uid) => self.clean_job(&job, &uid).await,
        }
    }

    async fn clean_pod(&self, key: &NamespacedName) -> Result<(), ApiError> {
        let Some(pod) = self.pods.get(&key.namespace, &key.name) else { return Ok(()) };
        if !pod.metadata.has_finalizer(FINALIZER) || pod.metadata.controller().is_some() {
            return Ok(());
        }
        // The version keeps the finalizer on a pod that a Job has just adopted.
        let version = pod.metadata.resource_version.to_string();
        let metadata =
            json!({ "resourceVersion": version, "$deleteFromPrimitiveList/finalizers": [FINALIZER] });
        let patch = json!({ "metadata": metadata });
        self.client.patch(&Pod::path(&key.namespace, &key.name), &patch).await.ignore_not_found().map(drop)
    }

    async fn clean_job(&self, key: &NamespacedName, uid: &Uid) -> Result<(), ApiError> {
        let mut pods = self.pods.controlled_by(uid);
        pods.retain(|pod| pod.metadata.has_finalizer(FINALIZER));
        if pods.is_empty() {
            return Ok(());
        }
        let job = self.client.find::<Job>(&Job::path(&key.namespace, &key.name)).await?;
        pods.retain(|pod| has_abandoned(job.as_ref(), uid, &pod.metadata));
        let mut result = Ok(());
        for batch in pods.chunks(PATCHES_AT_ONCE) {
            let patches: Vec<_> = batch.iter().map(|pod| remove(&self.client, &pod.metadata)).collect();
            result = future::join_all(patches).await.into_iter().fold(result, Result::and);
        }
        result
    }
}
