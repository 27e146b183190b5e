//! The pods of a real node: their workers, their admission, and the removal of those that the API does not have.
//!
//! # Invariants
//! - Pods are told apart by UID, so two of one name may be on the node at once.
//! - A pod that an earlier process has accepted is not admitted again.
//! - A pod that would fit but for terminating ones waits for them.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use futures::{FutureExt, future};
use keelson_client::views::{NamespacedName, Pod as PodView};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::Notify;

use super::Kubelet;
use crate::core::admission::{Rejection, admit, has_host_ports};
use crate::core::manifest::Manifest;
use crate::core::pod::Failure;
use crate::core::{eviction, isolation};
use crate::runtime::{FoundPod, Report, Reports};

/// The annotation of a static pod's copy in the API, which is not to be run.
const MIRROR: &str = "kubernetes.io/config.mirror";

/// One pod, shared by its worker, its status writer and the runtime.
pub(super) struct Entry {
    pub(super) uid: String,
    pub(super) key: NamespacedName,
    pub(super) state: Mutex<State>,
    pub(super) wake_worker: Notify,
    pub(super) wake_writer: Notify,
}

pub(super) struct State {
    /// The pod in the cache, or its last state there.
    pub(super) view: Arc<PodView>,
    /// The API no longer has it.
    pub(super) is_gone: bool,
    /// The whole object, with its allocated resources; none before the first read. A change of the status alone does not replace it.
    pub(super) object: Option<Arc<Value>>,
    /// The spec in the API asks for other resources.
    pub(super) is_resize_refused: bool,
    /// The status in the API.
    pub(super) api_status: Value,
    /// The newest status computed here.
    pub(super) status: Option<Arc<Value>>,
    /// The statuses that the API is still to get, the oldest first.
    pub(super) unsent: VecDeque<Arc<Value>>,
    pub(super) inbox: Vec<Report>,
    pub(super) claim: Claim,
    /// An eviction that the worker has yet to begin, with its grace period.
    pub(super) eviction: Option<(Failure, Duration)>,
    /// It has terminated, and its volumes and cgroup are gone.
    pub(super) is_released: bool,
}

/// A pod's hold on the node's resources and host ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Claim {
    /// It is not admitted yet.
    Pending,
    Held,
    /// It is terminating, or an earlier process ran it and it may have ended since.
    Ending,
    /// It has terminated, or was rejected.
    Freed,
}

/// The outcome of admission.
pub(super) enum Verdict {
    Accepted,
    Rejected(Rejection),
    /// Not yet; with the obstacle, if terminating pods are the cause.
    Delayed(Option<Rejection>),
}

impl State {
    /// Whether only its removal from the API is left.
    pub(super) fn is_over(&self) -> bool {
        self.is_released && self.view.metadata.is_deleting()
    }

    /// The object with its newest status, while the API has it.
    pub(super) fn current(&self) -> Option<Value> {
        let mut object = Value::clone(self.object.as_ref().filter(|_| !self.is_gone)?);
        object["status"] = self.status.as_deref().unwrap_or(&self.api_status).clone();
        Some(object)
    }
}

impl Entry {
    fn new(uid: String, view: Arc<PodView>, is_found: bool) -> Entry {
        let claim = if is_found || view.status.start_time.is_some() || view.is_terminal() {
            Claim::Ending
        } else {
            Claim::Pending
        };
        let key = view.metadata.key();
        let state = State {
            view,
            is_gone: false,
            object: None,
            is_resize_refused: false,
            api_status: Value::Null,
            status: None,
            unsent: VecDeque::new(),
            inbox: Vec::new(),
            claim,
            eviction: None,
            is_released: false,
        };
        Entry { uid, key, state: Mutex::new(state), wake_worker: Notify::new(), wake_writer: Notify::new() }
    }

    /// Takes the pod's state in the cache.
    fn update(&self, view: Option<Arc<PodView>>) {
        let mut state = self.state.lock();
        match view {
            Some(view) if Arc::ptr_eq(&view, &state.view) => return,
            Some(view) => state.view = view,
            None if state.is_gone => return,
            None => {
                state.is_gone = true;
                self.wake_worker.notify_one();
            }
        }
        self.wake_writer.notify_one();
    }
}

impl Reports for Entry {
    fn send(&self, _after: Duration, report: Report) {
        let mut state = self.state.lock();
        if state.claim != Claim::Freed {
            state.inbox.push(report);
            self.wake_worker.notify_one();
        }
    }
}

impl Kubelet {
    /// Runs a worker for each pod; never returns.
    pub(super) async fn run_pods(&self) {
        self.pods.synced().await;
        let found = self.retry("list the runtime's pods", || self.runtime.list()).await;
        let mut found: HashMap<String, FoundPod> =
            found.into_iter().map(|pod| (pod.uid.clone(), pod)).collect();
        let mut running = FuturesUnordered::new();
        loop {
            for entry in self.follow_cache(&found) {
                let remains = found.remove(&entry.uid);
                running.push(self.run_pod(entry, remains).boxed());
            }
            for uid in std::mem::take(&mut found).into_keys() {
                *self.orphans.lock() += 1;
                running.push(self.remove_orphan(uid).boxed());
            }
            tokio::select! {
                biased;
                Some(()) = running.next() => {}
                () = self.wake.pods.notified() => {}
            }
        }
    }

    /// Brings the entries in line with the cache; returns the new ones, the oldest pod first.
    fn follow_cache(&self, found: &HashMap<String, FoundPod>) -> Vec<Arc<Entry>> {
        let views =
            self.pods.list().into_iter().filter(|view| view.metadata.annotations.get(MIRROR).is_none());
        let mut views: HashMap<String, Arc<PodView>> =
            views.map(|view| (view.metadata.uid.to_string(), view)).collect();
        let mut entries = self.entries.lock();
        entries.iter().for_each(|(uid, entry)| entry.update(views.remove(uid)));
        let mut new: Vec<_> = views.into_iter().collect();
        new.sort_by_key(|(_, view)| (view.metadata.creation_timestamp, view.metadata.resource_version));
        let add = |(uid, view): (String, Arc<PodView>)| {
            let entry = Arc::new(Entry::new(uid.clone(), view, found.contains_key(&uid)));
            entries.insert(uid, Arc::clone(&entry));
            entry
        };
        new.into_iter().map(add).collect()
    }

    /// The whole life of a pod on this node.
    async fn run_pod(&self, entry: Arc<Entry>, found: Option<FoundPod>) {
        future::join(self.work(&entry, found), self.write_statuses(&entry)).await;
        self.retry(&format!("remove pod {}", entry.key), || self.runtime.remove_pod(&entry.uid)).await;
        self.entries.lock().remove(&entry.uid);
        self.wake_unadmitted();
    }

    async fn remove_orphan(&self, uid: String) {
        tracing::info!(uid, "removing a pod that the API server does not have");
        let first = self.runtime.remove_pod(&uid).await;
        // A volume that cannot be unmounted must not keep other pods waiting.
        *self.orphans.lock() -= 1;
        self.wake_unadmitted();
        if first.is_err() {
            self.retry(&format!("remove the pod with UID {uid}"), || self.runtime.remove_pod(&uid)).await;
        }
    }

    /// Admits a pod; an accepted one holds its resources from here on.
    pub(super) fn admit(&self, entry: &Entry, object: &Value, pod: &Manifest) -> Verdict {
        let Some(node) = self.node.lock().clone() else { return Verdict::Delayed(None) };
        if let Err(rejection) =
            isolation::admit(&self.description, self.health.lock().status.as_ref(), object)
        {
            return Verdict::Rejected(rejection);
        }
        let (mut staying, mut all) = (Vec::new(), Vec::new());
        for other in self.entries() {
            let state = other.state.lock();
            if state.claim == Claim::Held && !state.is_gone && !state.view.metadata.is_deleting() {
                staying.push(Arc::clone(&state.view));
            }
            if matches!(state.claim, Claim::Held | Claim::Ending) {
                all.push(Arc::clone(&state.view));
            }
        }
        let view = Arc::clone(&entry.state.lock().view);
        if let Err(rejection) = eviction::admit(&self.health.lock().pressures, &view, object) {
            return Verdict::Rejected(rejection);
        }
        match admit(&node, pod, &view, &all) {
            Ok(()) if has_host_ports(&view) && *self.orphans.lock() > 0 => Verdict::Delayed(None),
            Ok(()) => {
                entry.state.lock().claim = Claim::Held;
                Verdict::Accepted
            }
            Err(obstacle) => match admit(&node, pod, &view, &staying) {
                Ok(()) => Verdict::Delayed(Some(obstacle)),
                Err(rejection) => Verdict::Rejected(rejection),
            },
        }
    }

    pub(super) fn set_claim(&self, entry: &Entry, claim: Claim) {
        let before = std::mem::replace(&mut entry.state.lock().claim, claim);
        if before != claim {
            self.wake_unadmitted();
        }
    }

    /// Makes the pods that wait for admission try again.
    pub(super) fn wake_unadmitted(&self) {
        for entry in self.entries() {
            if entry.state.lock().claim == Claim::Pending {
                entry.wake_worker.notify_one();
            }
        }
    }
}
