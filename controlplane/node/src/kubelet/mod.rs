//! The agent of one real node: the IO around the state machines of [`crate::core`].
//!
//! # Invariants
//! - It watches only its own pods and its own Node, and needs no more than a node's rights.
//! - Nothing is decided before the runtime and the API were both listed.
//! - After that no pod waits for the API: statuses and Events queue.
//! - Each pod has futures of its own, so one that hangs delays no other.
//! - Deadlines go by [`Clock::uptime`], so a step of the wall clock fires nothing.

mod eviction;
mod node;
mod pods;
mod status;
mod worker;

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{self, Either};
use keelson_client::views::{Node, Pod};
use keelson_client::{Api, ApiError, Cache, Client, Clock, EventType, Informers, Selection, Timestamp, User};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::{Notify, watch};

use crate::agent::AGENT;
use crate::agent::events::{Events, NewEvent};
use crate::core::description::{Health, NodeDescription};
use crate::runtime::RealRuntime;
pub use eviction::Meter;
use pods::Entry;

/// The time limit of a request to the API, or of a question about the runtime's health.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Events that wait for the API; client-go keeps as many.
const EVENTS_QUEUED_MAX: usize = 1000;

/// The agent of one node with real containers.
pub struct Kubelet {
    description: NodeDescription,
    client: Client,
    clock: Arc<dyn Clock>,
    runtime: Arc<dyn RealRuntime>,
    informers: Arc<Informers>,
    pods: Cache<Pod>,
    nodes: Cache<Node>,
    /// The node's pods by UID, until their remains are removed.
    entries: Mutex<BTreeMap<String, Arc<Entry>>>,
    /// Pods that only the runtime has, and that may still hold host ports.
    orphans: Mutex<usize>,
    /// The Node as it was seen last, once this process has reported its status.
    node: Mutex<Option<Arc<Node>>>,
    health: Mutex<Health>,
    pod_cidrs: watch::Sender<Vec<String>>,
    ready: watch::Sender<bool>,
    events: Mutex<VecDeque<QueuedEvent>>,
    wake: Arc<Wakers>,
}

/// The wake-up calls of the node's loops.
#[derive(Default)]
struct Wakers {
    pods: Notify,
    node: Notify,
    lease: Notify,
    images: Notify,
    events: Notify,
}

struct QueuedEvent {
    involved_object: Value,
    kind: EventType,
    reason: String,
    message: String,
    at: Timestamp,
}

impl Kubelet {
    /// A node that begins with [`Kubelet::run`].
    pub fn new(
        api: Arc<dyn Api>,
        clock: Arc<dyn Clock>,
        node: NodeDescription,
        runtime: Arc<dyn RealRuntime>,
    ) -> Arc<Kubelet> {
        let user = User::new(&format!("system:node:{}", node.name), ["system:nodes".to_owned()]);
        let client = Client::new(api, user, AGENT);
        let informers = Informers::new(client.clone(), Arc::clone(&clock));
        let own_pods = Selection { fields: format!("spec.nodeName={}", node.name), ..Selection::default() };
        Arc::new(Kubelet {
            pods: informers.cache_of(own_pods),
            nodes: informers.cache_of(Selection::one("", &node.name)),
            description: node,
            client,
            clock,
            runtime,
            informers,
            entries: Mutex::default(),
            orphans: Mutex::default(),
            node: Mutex::default(),
            health: Mutex::default(),
            pod_cidrs: watch::Sender::default(),
            ready: watch::Sender::default(),
            events: Mutex::default(),
            wake: Arc::default(),
        })
    }

    /// Registers the node and runs its pods; never returns. Call it once. Dropping the future touches no container.
    pub async fn run(&self) {
        let (for_pods, for_node) = (Arc::clone(&self.wake), Arc::clone(&self.wake));
        let _subscriptions = [
            self.pods.subscribe(move |_| for_pods.pods.notify_one()),
            self.nodes.subscribe(move |_| for_node.node.notify_one()),
        ];
        let node =
            future::join4(self.check_runtime(), self.list_images(), self.report_node(), self.keep_lease());
        future::join4(self.informers.run(), node, self.run_pods(), self.record_events()).await;
    }

    /// The node's pods, each with the newest status computed here, which may be ahead of the API's.
    pub fn pods(&self) -> Vec<Value> {
        self.entries().iter().filter_map(|entry| entry.state.lock().current()).collect()
    }

    /// One of [`Kubelet::pods`].
    pub fn pod(&self, namespace: &str, name: &str) -> Option<Value> {
        let named = |entry: &&Arc<Entry>| *entry.key.namespace == *namespace && *entry.key.name == *name;
        self.entries().iter().filter(named).find_map(|entry| entry.state.lock().current())
    }

    /// `spec.podCIDRs` of the Node; empty until it has some.
    pub fn pod_cidrs(&self) -> watch::Receiver<Vec<String>> {
        self.pod_cidrs.subscribe()
    }

    /// Whether the Node was last reported as Ready.
    pub fn ready(&self) -> watch::Receiver<bool> {
        self.ready.subscribe()
    }

    fn entries(&self) -> Vec<Arc<Entry>> {
        self.entries.lock().values().cloned().collect()
    }

    /// Queues an Event; drops it if the queue is full.
    fn record(&self, involved_object: Value, kind: EventType, reason: String, message: String) {
        let mut events = self.events.lock();
        if events.len() < EVENTS_QUEUED_MAX {
            events.push_back(QueuedEvent { involved_object, kind, reason, message, at: self.clock.now() });
            self.wake.events.notify_one();
        }
    }

    /// Writes the queued Events, in order; never returns.
    async fn record_events(&self) {
        let events = Events::default();
        loop {
            let next = self.events.lock().pop_front();
            let Some(QueuedEvent { involved_object, kind, reason, message, at }) = next else {
                self.wake.events.notified().await;
                continue;
            };
            let write = || {
                let involved_object = involved_object.clone();
                let event =
                    NewEvent { involved_object, kind, reason: &reason, message: &message, at: Some(at) };
                let recorded = events.record(&self.client, &self.description.name, &*self.clock, event);
                self.request(async {
                    if recorded.await { Ok(()) } else { Err(ApiError::new("no response")) }
                })
            };
            self.retry("record an Event", write).await;
        }
    }

    /// The result of a future, unless it takes longer than `time`.
    async fn within<T>(&self, time: Duration, work: impl Future<Output = T>) -> Option<T> {
        match future::select(std::pin::pin!(work), self.clock.sleep(time)).await {
            Either::Left((done, _)) => Some(done),
            Either::Right(_) => None,
        }
    }

    /// Requests to the API with a time limit.
    async fn request<T>(&self, work: impl Future<Output = Result<T, ApiError>>) -> Result<T, ApiError> {
        self.within(TIMEOUT, work)
            .await
            .unwrap_or_else(|| Err(ApiError::new("the API server did not answer in 10s")))
    }

    /// Waits for a wake-up call, at most until an uptime.
    async fn wait(&self, wake: &Notify, until: Option<Duration>) {
        match until {
            Some(until) => {
                self.within(until.saturating_sub(self.clock.uptime()), wake.notified()).await;
            }
            None => wake.notified().await,
        }
    }

    /// Repeats an operation until it succeeds.
    async fn retry<T, E: Display, F: Future<Output = Result<T, E>>>(
        &self,
        what: &str,
        attempt: impl Fn() -> F,
    ) -> T {
        let mut failures = Failures::default();
        loop {
            let delay = match attempt().await {
                Ok(done) => return done,
                Err(error) => failures.note(what, &error),
            };
            self.clock.sleep(delay).await;
        }
    }
}

/// Consecutive failures of one operation.
#[derive(Default)]
struct Failures(u32);

impl Failures {
    /// Logs a failure; returns the retry delay. The first is short, since the node authorizer may learn of a pod a moment late.
    fn note(&mut self, what: &str, error: &dyn Display) -> Duration {
        self.0 += 1;
        // After about a second, then every few minutes.
        if self.0 % 64 == 6 {
            tracing::warn!(%error, "cannot {what}; retrying");
        } else {
            tracing::debug!(%error, "cannot {what}; retrying");
        }
        Duration::from_millis(10 << self.0.min(8))
    }
}
