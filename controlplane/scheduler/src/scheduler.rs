//! The scheduler's IO: watches the API, writes bindings, and reports why pods are pending.
//!
//! # Invariants
//! - Of several processes one schedules, and its writes carry the version of its Lease.
//! - A bounded number of requests is in flight.
//! - Events wait for bindings and are dropped when too many do.
//!
//! Source: k8s.io/kubernetes `cmd/kube-scheduler/app`, `pkg/scheduler/scheduler.go`.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{self, Either, FutureExt};
use futures::stream::{FuturesUnordered, StreamExt};
use keelson_client::backoff::Backoff;
use keelson_client::views::{
    CSIDriver, CSIStorageCapacity, Metadata, Node, PersistentVolume, PersistentVolumeClaim, Pod,
    StorageClass, Uid, View,
};
use keelson_client::{
    Api, ApiError, Client, Clock, Informers, LeaderElector, Subscription, UpstreamComponent, User,
};
use parking_lot::Mutex;
use serde_json::json;
use tokio::sync::Notify;

use crate::core::{Binding, Core, Report};
use crate::events::Events;
use crate::prebind;

const USER: &str = "system:kube-scheduler";
const AGENT: &str = "kube-scheduler/v1.37.0";
/// That of a real kube-scheduler, so the two never schedule at once.
const LEASE: &str = "kube-scheduler";
/// The Lease of a scheduler that yields to it.
const OWN_LEASE: &str = "keelson-scheduler";
/// Concurrent writes of Events and conditions. Few, so that they do not delay bindings.
const REPORTS_IN_FLIGHT_MAX: usize = 16;
/// `Scheduled` events that wait; older ones are dropped.
const SCHEDULED_MAX: usize = 10_000;

/// Pods that have a node.
const BOUND_PODS: &str = "/api/v1/pods?fieldSelector=spec.nodeName!=";
/// How long a cache that is behind is waited for before bound pods are listed again.
const LISTED_EVERY: Duration = Duration::from_secs(5);

/// Settings of a scheduler.
#[derive(Clone)]
pub struct Options {
    /// The leader election identity: unique, and stable across restarts.
    pub identity: String,
    /// Caches shared with other parts of the process. Without them the scheduler has its own.
    pub informers: Option<Arc<Informers>>,
    /// Whether this scheduler stops while a real kube-scheduler runs. Otherwise the two compete for one Lease.
    pub yields_to_upstream: bool,
    /// A search ends when this percentage of nodes is feasible. 100 looks at all nodes; 0 adapts to their number, as upstream's
    /// default.
    pub percentage_of_nodes_to_score: usize,
    /// Bindings in flight.
    pub bindings_max: usize,
}

impl Options {
    /// The defaults for a process.
    pub fn new(identity: impl Into<String>) -> Options {
        // A store that syncs its log once for many writes gains from many at once; beyond this it gains little.
        Options {
            identity: identity.into(),
            informers: None,
            yields_to_upstream: false,
            percentage_of_nodes_to_score: 100,
            bindings_max: 128,
        }
    }
}

/// A pod whose condition could not be written, and after a conflict its stale resource version.
type Unreported = (Uid, Option<u64>);

pub struct Scheduler {
    clock: Arc<dyn Clock>,
    informers: Arc<Informers>,
    leader: LeaderElector,
    upstream: Option<UpstreamComponent>,
    /// Writes as the leader.
    client: Client,
    events: Events,
    options: Options,
}

impl Scheduler {
    /// A scheduler of the cluster behind an API.
    pub fn new(api: Arc<dyn Api>, clock: Arc<dyn Clock>, options: Options) -> Scheduler {
        let client = Client::new(api, User::new(USER, []), AGENT);
        let own = || Informers::new(client.clone(), Arc::clone(&clock));
        let informers = options.informers.clone().unwrap_or_else(own);
        let lease = if options.yields_to_upstream { OWN_LEASE } else { LEASE };
        let leader = LeaderElector::new(client.clone(), Arc::clone(&clock), lease, options.identity.clone());
        let upstream = options.yields_to_upstream.then(|| UpstreamComponent::new(&informers, &clock, LEASE));
        Scheduler {
            events: Events::new(client, Arc::clone(&clock), &options.identity),
            client: leader.client(),
            clock,
            informers,
            leader,
            upstream,
            options,
        }
    }

    /// Schedules pods whenever this process leads; never returns.
    pub async fn run(&self) {
        let schedule = async || match &self.upstream {
            Some(upstream) => upstream.run_while_inactive(|| self.schedule()).await,
            None => self.schedule().await,
        };
        future::join(self.informers.run(), self.leader.run(schedule)).await;
    }

    /// Releases the leader lease, so that another process can acquire it at once. Call it after [`Self::run`] has been dropped.
    pub async fn release_lease(&self) {
        self.leader.release().await;
    }

    /// Schedules pods; never returns. Begins with an empty core, which learns all that exists.
    async fn schedule(&self) {
        let core = Arc::new(Mutex::new(Core::new(self.options.percentage_of_nodes_to_score)));
        let changed = Arc::new(Notify::new());
        let _subscriptions = self.subscribe(&core, &changed).await;
        self.caught_up(&changed).await;
        let (mut bindings, mut pending) = (FuturesUnordered::new(), FuturesUnordered::new());
        let mut scheduled: VecDeque<Binding> = VecDeque::new();
        loop {
            let now = self.clock.uptime();
            while bindings.len() < self.options.bindings_max
                && let Some(binding) = core.lock().next_binding(now)
            {
                bindings.push(self.bind(binding));
            }
            while pending.len() < REPORTS_IN_FLIGHT_MAX {
                let request = match core.lock().next_report() {
                    Some(report) => self.report(report).boxed(),
                    None => match scheduled.pop_front() {
                        Some(binding) => self.scheduled(binding).boxed(),
                        None => break,
                    },
                };
                pending.push(request);
            }
            // At the limit of bindings in flight, the next completion wakes the loop.
            let next = core.lock().next_wakeup().filter(|_| bindings.len() < self.options.bindings_max);
            let turn = async {
                match next {
                    Some(at) => self.clock.sleep(at.saturating_sub(now)).await,
                    None => future::pending().await,
                }
            };
            tokio::select! {
                biased;
                Some((binding, result)) = bindings.next() => {
                    let (uid, now) = (&binding.pod.metadata.uid, self.clock.uptime());
                    match result {
                        Ok(versions) if !binding.claims.is_empty() => core.lock().claims_written(uid, versions, now),
                        Err(error) if !binding.claims.is_empty() => core.lock().claims_not_written(uid, &error.message, now),
                        Ok(_) => {
                            core.lock().bound(uid, now);
                            if scheduled.len() == SCHEDULED_MAX {
                                scheduled.pop_front();
                            }
                            scheduled.push_back(binding);
                        }
                        Err(error) => {
                            tracing::info!(pod = %binding.pod.metadata.key(), node = &*binding.node, %error, "cannot bind pod");
                            core.lock().not_bound(uid, &error.message, now);
                        }
                    }
                }
                Some(unreported) = pending.next() => match unreported {
                    Some((pod, Some(version))) => core.lock().mark_stale(&pod, version),
                    Some((pod, None)) => core.lock().not_reported(&pod),
                    None => {}
                },
                () = changed.notified() => {}
                () = turn => {}
            }
        }
    }

    /// Subscribes the core to its informers and waits for them to sync.
    async fn subscribe(&self, core: &Arc<Mutex<Core>>, changed: &Arc<Notify>) -> Vec<Subscription> {
        let mut subscriptions = Vec::new();
        // Nodes first: they are searched in the order of their events.
        self.subscribe_to::<Node>(core, changed, &mut subscriptions).await;
        self.subscribe_to::<StorageClass>(core, changed, &mut subscriptions).await;
        self.subscribe_to::<CSIDriver>(core, changed, &mut subscriptions).await;
        self.subscribe_to::<CSIStorageCapacity>(core, changed, &mut subscriptions).await;
        self.subscribe_to::<PersistentVolume>(core, changed, &mut subscriptions).await;
        self.subscribe_to::<PersistentVolumeClaim>(core, changed, &mut subscriptions).await;
        self.subscribe_to::<Pod>(core, changed, &mut subscriptions).await;
        subscriptions
    }

    /// Waits until the cache has every binding of the previous leader. A cache from before the election may be stale, and show
    /// room that is taken.
    async fn caught_up(&self, changed: &Notify) {
        let (pods, mut backoff) = (self.informers.cache::<Pod>(), Backoff::new(Arc::clone(&self.clock)));
        loop {
            backoff.wait().await;
            let bound = match self.client.list_metadata(BOUND_PODS).await {
                Ok(bound) => bound,
                Err(error) => {
                    tracing::debug!(%error, "cannot list bound pods");
                    continue;
                }
            };
            // A watch delivers changes in order.
            let newest = bound.iter().map(|pod| pod.resource_version).max().unwrap_or_default();
            let pending = async {
                while pods.revision() < newest {
                    changed.notified().await;
                }
            };
            // The newest pod can be deleted before it is observed.
            if let Either::Left(_) = future::select(pin!(pending), self.clock.sleep(LISTED_EVERY)).await {
                return;
            }
        }
    }

    async fn subscribe_to<T: View>(
        &self,
        core: &Arc<Mutex<Core>>,
        changed: &Arc<Notify>,
        subscriptions: &mut Vec<Subscription>,
    ) {
        let (core, changed, clock) = (Arc::clone(core), Arc::clone(changed), Arc::clone(&self.clock));
        let subscription = self.informers.cache::<T>().subscribe(move |event| {
            core.lock().on_event(event, clock.uptime());
            changed.notify_one();
        });
        subscription.synced().await;
        subscriptions.push(subscription);
    }

    /// Writes a binding, or the choices for its claims, of which it returns the resource versions.
    async fn bind(&self, binding: Binding) -> (Binding, Result<Vec<u64>, ApiError>) {
        if !binding.claims.is_empty() {
            let versions = prebind::write(&self.client, &binding).await;
            return (binding, versions);
        }
        let Metadata { name, namespace, uid, .. } = &binding.pod.metadata;
        let object = json!({
            "apiVersion": "v1",
            "kind": "Binding",
            "metadata": { "name": name, "namespace": namespace, "uid": uid },
            "target": { "kind": "Node", "name": binding.node },
        });
        let path = Pod::path(namespace, name);
        let result = match self.client.create(&format!("{path}/binding"), &object).await {
            Err(error) if error.code == 0 || error.code >= 500 => {
                self.confirm_binding(&path, &binding, error).await
            }
            result => result.map(drop),
        };
        (binding, result.map(|()| Vec::new()))
    }

    /// Finds out whether a binding whose response was lost was written. Until then the pod stays assumed, so that no other takes
    /// its room.
    async fn confirm_binding(&self, path: &str, binding: &Binding, error: ApiError) -> Result<(), ApiError> {
        let mut backoff = Backoff::new(Arc::clone(&self.clock));
        loop {
            backoff.wait().await;
            match self.client.find::<Pod>(path).await {
                Ok(Some(pod)) if pod.metadata.uid != binding.pod.metadata.uid => return Err(error),
                Ok(Some(pod)) if pod.node_name.as_ref() == Some(&binding.node) => return Ok(()),
                Ok(_) => return Err(error),
                Err(error) => tracing::debug!(path, %error, "cannot find out whether the pod is bound"),
            }
        }
    }

    /// Records the `Scheduled` Event.
    async fn scheduled(&self, Binding { pod, node, .. }: Binding) -> Option<Unreported> {
        self.events.scheduled(&pod, &node).await;
        None
    }

    /// Reports why a pod is pending, in its condition and in an Event.
    async fn report(&self, Report { pod, reason, message, is_changed }: Report) -> Option<Unreported> {
        let unreported = if is_changed { self.write_condition(&pod, reason, &message).await } else { None };
        if unreported.is_none() {
            self.events.failed(&pod, &message).await;
        }
        unreported
    }

    async fn write_condition(&self, pod: &Pod, reason: &str, message: &str) -> Option<Unreported> {
        let Metadata { name, namespace, uid, generation, resource_version, .. } = &pod.metadata;
        let known = pod.condition("PodScheduled").filter(|condition| condition.status() == "False");
        let since = known.and_then(|condition| condition.last_transition_time).unwrap_or(self.clock.now());
        let condition = json!({
            "type": "PodScheduled",
            "status": "False",
            "reason": reason,
            "message": message,
            "observedGeneration": generation,
            "lastProbeTime": null,
            "lastTransitionTime": since,
        });
        // Another scheduler may have found a node for it meanwhile.
        let version = resource_version.to_string();
        let patch = json!({
            "metadata": { "uid": uid, "resourceVersion": version }, "status": { "conditions": [condition] },
        });
        let result = self.client.patch(&format!("{}/status", Pod::path(namespace, name)), &patch).await;
        let error = result.err()?;
        tracing::debug!(pod = %pod.metadata.key(), %error, "cannot update the PodScheduled condition");
        Some((uid.clone(), error.is_conflict().then_some(*resource_version)))
    }
}
