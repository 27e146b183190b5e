//! The requests for one pod of a real node: reads of its object, patches of its status, and the final delete.
//!
//! # Invariants
//! - Each write carries the pod's UID, so none lands on a successor of the same name.
//! - After a failure only the newest status is sent.
//! - The final delete follows the last status and the release of volumes and cgroup.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/status/status_manager.go`.

use std::sync::Arc;
use std::time::Duration;

use keelson_client::views::{Pod as PodView, Uid, View};
use keelson_client::{ApiError, DeleteOptions};
use serde_json::{Value, json};

use super::pods::Entry;
use super::{Failures, Kubelet};
use crate::agent::pods::{RECONCILE_PERIOD, ignore_replaced};
use crate::core::status::merged;
use crate::core::{patch, resize};

/// The fields of `metadata` that the runtime or the state machine reads, and that can change.
const METADATA: [&str; 5] =
    ["labels", "annotations", "generation", "deletionTimestamp", "deletionGracePeriodSeconds"];

struct Writer<'a> {
    kubelet: &'a Kubelet,
    entry: &'a Entry,
    path: String,
    /// The resource version that was read last; none if the pod must be read.
    version: Option<u64>,
    /// The resource version in the cache at the last step. It goes back when the store is restored from a snapshot.
    cached: u64,
    /// The uptime at which a status that another client has changed is written again.
    reconcile_at: Option<Duration>,
    is_deleted: bool,
}

enum Step {
    Read,
    Patch(Arc<Value>),
    Delete,
    Wait,
    End,
}

impl Kubelet {
    /// Keeps a pod's object and status in step with the API, until the API no longer has it.
    pub(super) async fn write_statuses(&self, entry: &Entry) {
        let path = PodView::path(&entry.key.namespace, &entry.key.name);
        let mut writer = Writer {
            kubelet: self,
            entry,
            path,
            version: None,
            cached: 0,
            reconcile_at: None,
            is_deleted: false,
        };
        let mut failures = Failures::default();
        loop {
            let done = match writer.next_step() {
                Step::Read => self.request(writer.read()).await,
                Step::Patch(status) => self.request(writer.patch(&status)).await,
                Step::Delete => self.request(writer.delete()).await,
                Step::Wait => {
                    failures = Failures::default();
                    self.wait(&entry.wake_writer, writer.reconcile_at).await;
                    continue;
                }
                Step::End => return,
            };
            if let Err(error) = done {
                // The write may have been applied.
                writer.version = None;
                self.clock.sleep(failures.note(&format!("update pod {}", entry.key), &error)).await;
                let mut state = entry.state.lock();
                state.unsent = state.status.iter().cloned().collect();
            }
        }
    }
}

impl Writer<'_> {
    fn next_step(&mut self) -> Step {
        let mut state = self.entry.state.lock();
        if state.is_gone {
            return Step::End;
        }
        let cached = state.view.metadata.resource_version;
        if cached < std::mem::replace(&mut self.cached, cached) {
            self.version = None;
        }
        if self.version.is_none_or(|version| version < cached) {
            return Step::Read;
        }
        if let Some(status) = state.unsent.pop_front() {
            return Step::Patch(status);
        }
        if state.is_over() && !self.is_deleted {
            return Step::Delete;
        }
        let is_due = self.reconcile_at.take_if(|at| *at <= self.kubelet.clock.uptime()).is_some();
        state.status.clone().filter(|_| is_due).map_or(Step::Wait, Step::Patch)
    }

    async fn read(&mut self) -> Result<(), ApiError> {
        let cached = self.entry.state.lock().view.metadata.resource_version;
        let object: Option<Value> = self.kubelet.client.find(&self.path).await?;
        let Some(mut object) = object.filter(|object| object["metadata"]["uid"] == self.entry.uid) else {
            return Err(ApiError::new("it is gone, and the watch has not shown that yet"));
        };
        let version = object["metadata"]["resourceVersion"].as_str().and_then(|version| version.parse().ok());
        self.version = version.max(Some(cached));
        if let Some(metadata) = object["metadata"].as_object_mut() {
            metadata.remove("managedFields");
        }
        let mut state = self.entry.state.lock();
        state.is_resize_refused = resize::keep_allocated(&mut object, state.object.as_deref());
        state.api_status = object["status"].clone();
        let is_same = |held: &Value| {
            held["spec"] == object["spec"]
                && METADATA.iter().all(|field| held["metadata"][field] == object["metadata"][field])
        };
        if !state.object.as_deref().is_some_and(is_same) {
            state.object = Some(Arc::new(object));
        }
        if state.status.as_ref().is_some_and(|own| merged(own, &state.api_status) != state.api_status) {
            self.reconcile_at.get_or_insert(self.kubelet.clock.uptime() + RECONCILE_PERIOD);
        }
        self.entry.wake_worker.notify_one();
        Ok(())
    }

    async fn patch(&mut self, own: &Value) -> Result<(), ApiError> {
        let old = self.entry.state.lock().api_status.clone();
        let status = merged(own, &old);
        if let Some(patch) = patch::between(&old, &status) {
            let patch = json!({ "metadata": { "uid": self.entry.uid }, "status": patch });
            match self.kubelet.client.patch(&format!("{}/status", self.path), &patch).await {
                // A full store takes no status, but the deletion that makes room in it.
                Err(error)
                    if error.message.ends_with("database space exceeded")
                        && self.entry.state.lock().is_over() =>
                {
                    return self.delete().await;
                }
                patched => drop(patched?),
            }
            self.entry.state.lock().api_status = status;
        }
        self.reconcile_at = None;
        Ok(())
    }

    async fn delete(&mut self) -> Result<(), ApiError> {
        let uid = Some(Uid::new(&self.entry.uid));
        let options = DeleteOptions { grace_period_seconds: Some(0), uid, ..DeleteOptions::default() };
        ignore_replaced(self.kubelet.client.delete(&self.path, &options).await)?;
        self.is_deleted = true;
        Ok(())
    }
}
