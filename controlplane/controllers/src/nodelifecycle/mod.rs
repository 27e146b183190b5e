//! The node lifecycle controller: marks unresponsive nodes `Unknown`, and taints nodes by their conditions.
//!
//! # Invariants
//! - All state follows from the Node objects, so a leader change loses only the time since each heartbeat.
//! - A taint with the effect `NoExecute`, by which [`crate::tainteviction`] deletes pods, comes at the pace that [`zones`] allow.
//!
//! Source: k8s.io/kubernetes `pkg/controller/nodelifecycle`.

mod health;
mod taints;
mod zones;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{self, BoxFuture};
use futures::stream::{self, StreamExt};
use keelson_client::views::{Lease, Metadata, Node, Object, Pod, View};
use keelson_client::{
    ApiError, Cache, Client, Clock, Controller, Event, EventRecorder, EventType, IgnoreNotFound, Resource,
    Selection, WorkQueue,
};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Notify;

use crate::Context;
use crate::pod_status::with_condition;
use health::{Health, STARTUP_GRACE};
use taints::TaintSwap;
use zones::{NextEviction, Observed, Zones};

/// The default of `--node-monitor-period`.
const MONITOR_PERIOD: Duration = Duration::from_secs(5);
const WORKERS: usize = 8;
/// Where nodes have their Leases.
const LEASES: &str = "kube-node-lease";
/// The conditions set to `Unknown`. `NetworkUnavailable` is not the kubelet's.
const CONDITIONS: [&str; 4] = ["Ready", "MemoryPressure", "DiskPressure", "PIDPressure"];
/// The reason of a condition that was known before.
const STATUS_UNKNOWN: &str = "NodeStatusUnknown";
/// Nodes with this label do not count towards their zone's state.
const EXCLUDE_DISRUPTION: &str = "node.kubernetes.io/exclude-disruption";
/// Stable labels and the beta labels that mirror them.
const LABELS: [(&str, &str); 2] =
    [("kubernetes.io/os", "beta.kubernetes.io/os"), ("kubernetes.io/arch", "beta.kubernetes.io/arch")];

pub(crate) struct NodeLifecycle {
    client: Client,
    clock: Arc<dyn Clock>,
    events: EventRecorder,
    nodes: Cache<Node>,
    pods: Cache<Pod>,
    leases: Cache<Lease>,
    state: Mutex<State>,
    /// Notified when the zones are updated.
    is_observed: Notify,
    /// Nodes whose taints or labels do not fit their conditions.
    queue: WorkQueue<Arc<str>>,
}

#[derive(Default)]
struct State {
    health: HashMap<Arc<str>, Health>,
    /// Since when nodes wait for a taint.
    waiting: HashMap<Arc<str>, Duration>,
    zones: Zones,
}

struct ClassifiedNodes {
    new: Vec<Arc<Node>>,
    gone: Vec<Node>,
    unresponsive: Vec<Arc<Node>>,
}

/// The result of rechecking a node that seemed unresponsive.
enum Liveness {
    /// Its conditions are `Unknown` now.
    Unresponsive,
    /// It has just changed, or is gone.
    Alive,
    /// Its Lease is newer than the cached one.
    Renewed,
}

impl NodeLifecycle {
    pub(crate) fn new(context: &Context) -> NodeLifecycle {
        let selection = Selection { namespace: LEASES.to_owned(), ..Selection::default() };
        NodeLifecycle {
            client: context.client.clone(),
            clock: Arc::clone(&context.clock),
            events: EventRecorder::new(&context.client, &context.clock, "node-controller"),
            nodes: context.informers.cache(),
            pods: context.informers.cache(),
            leases: context.informers.cache_of(selection),
            state: Mutex::default(),
            is_observed: Notify::new(),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
        }
    }

    async fn monitor(&self) {
        loop {
            self.monitor_node_health().await;
            self.clock.sleep(MONITOR_PERIOD).await;
        }
    }

    async fn monitor_node_health(&self) {
        let nodes = self.nodes.list();
        let ClassifiedNodes { new, gone, unresponsive } = self.observe(&nodes);
        concurrently(gone.iter().map(|node| self.record_event(node, "RemovingNode", "Removing", "from")))
            .await;
        concurrently(new.iter().map(|node| self.record_event(node, "RegisteredNode", "Registered", "in")))
            .await;
        let Some(lost) = self.mark_nodes_unknown(&unresponsive).await else {
            tracing::warn!("the cache of node leases is stale; skipping the rest of this node health check");
            return;
        };
        // Repeated in each pass, since the previous leader may not have finished. A node that never posted its status had no
        // ready pods.
        let fell_silent = nodes.iter().filter(|node| match lost.contains(&node.metadata.name) {
            true => node.condition("Ready").is_some(),
            false => {
                is_unknown(node)
                    && node.condition("Ready").is_some_and(|ready| ready.reason() == STATUS_UNKNOWN)
            }
        });
        concurrently(fell_silent.map(|node| self.mark_pods_not_ready(node))).await;
        self.taint_all(&nodes, &lost).await;
    }

    /// Records heartbeats.
    fn observe(&self, nodes: &[Arc<Node>]) -> ClassifiedNodes {
        let (now, today) = (self.clock.uptime(), self.clock.now());
        let (mut new, mut unresponsive) = (Vec::new(), Vec::new());
        let mut state = self.state.lock();
        for node in nodes {
            let metadata = &node.metadata;
            let lease = self.leases.get(LEASES, &metadata.name);
            let health =
                match state.health.get_mut(&metadata.name).filter(|health| health.uid == metadata.uid) {
                    Some(health) => {
                        health.observe(node, lease.as_deref(), now);
                        &*health
                    }
                    None => {
                        // A leader change must not produce an Event for every node.
                        let is_young = metadata
                            .creation_timestamp
                            .is_none_or(|created| today.since(created) < STARTUP_GRACE);
                        new.extend(is_young.then(|| Arc::clone(node)));
                        let health = Health::new(node, lease.as_deref(), now, today);
                        state.health.insert(Arc::clone(&metadata.name), health);
                        &state.health[&metadata.name]
                    }
                };
            if health.is_unresponsive(now) && !is_unknown(node) {
                unresponsive.push(Arc::clone(node));
            }
        }
        let mut gone = Vec::new();
        if state.health.len() > nodes.len() {
            let known: HashSet<_> = nodes.iter().map(|node| &node.metadata.name).collect();
            state.waiting.retain(|name, _| known.contains(name));
            let lost = state.health.extract_if(|name, _| !known.contains(name));
            let node = |(name, health): (Arc<str>, Health)| {
                let metadata = Metadata { name, uid: health.uid, ..Metadata::default() };
                Node { metadata, ..Node::default() }
            };
            gone = lost.map(node).collect();
            gone.sort_unstable_by(|one, other| one.metadata.name.cmp(&other.metadata.name));
        }
        ClassifiedNodes { new, gone, unresponsive }
    }

    async fn record_event(&self, node: &Node, reason: &str, what: &str, place: &str) {
        let name = &node.metadata.name;
        let message = format!("Node {name} event: {what} Node {name} {place} Controller");
        self.events.event(&involved_object(node), EventType::Normal, reason, &message).await;
    }

    /// Sets the conditions of unresponsive nodes to `Unknown`, and returns their names; none if the Lease cache is stale, since
    /// then no node's health is known.
    async fn mark_nodes_unknown(&self, unresponsive: &[Arc<Node>]) -> Option<HashSet<Arc<str>>> {
        let mut lost = HashSet::new();
        for (node, found) in unresponsive
            .iter()
            .zip(concurrently(unresponsive.iter().map(|node| self.mark_node_unknown(node))).await)
        {
            match found {
                Ok(Liveness::Unresponsive) => {
                    lost.insert(Arc::clone(&node.metadata.name));
                }
                Ok(Liveness::Alive) => {}
                Ok(Liveness::Renewed) => return None,
                Err(error) => {
                    tracing::warn!(node = &*node.metadata.name, %error, "cannot set the node's conditions to Unknown");
                }
            }
        }
        Some(lost)
    }

    async fn mark_node_unknown(&self, node: &Node) -> Result<Liveness, ApiError> {
        let name = &node.metadata.name;
        let lease = self.client.find::<Lease>(&Lease::path(LEASES, name)).await?;
        if !self.state.lock().health.get(name).is_some_and(|health| health.knows(lease.as_ref())) {
            return Ok(Liveness::Renewed);
        }
        let path = Node::path("", name);
        let Some(mut whole) = self.client.find::<Value>(&path).await? else { return Ok(Liveness::Alive) };
        let read = Node::deserialize(&whole).unwrap_or_default();
        let of = |node: &Node| (node.metadata.uid.clone(), node.status.last_heartbeat_time);
        if of(&read) != of(node) {
            return Ok(Liveness::Alive);
        }
        self.set_conditions_unknown(&mut whole);
        match self.client.update(&format!("{path}/status"), &whole).await {
            // The concurrent update may have been a heartbeat.
            Err(error) if error.is_conflict() || error.is_not_found() => return Ok(Liveness::Alive),
            written => drop(written?),
        }
        if node.is_ready() {
            let message = format!("Node {name} status is now: NodeNotReady");
            self.events.event(&involved_object(node), EventType::Normal, "NodeNotReady", &message).await;
        }
        Ok(Liveness::Unresponsive)
    }

    fn set_conditions_unknown(&self, node: &mut Value) {
        let (now, created) = (self.clock.now(), node["metadata"]["creationTimestamp"].clone());
        if !node["status"]["conditions"].is_array() {
            node["status"]["conditions"] = json!([]);
        }
        let conditions = node["status"]["conditions"].as_array_mut().expect("it is one now");
        for kind in CONDITIONS {
            match conditions.iter_mut().find(|condition| condition["type"] == kind) {
                Some(condition) if condition["status"] == "Unknown" => {}
                Some(condition) => {
                    condition["status"] = "Unknown".into();
                    condition["reason"] = STATUS_UNKNOWN.into();
                    condition["message"] = "Kubelet stopped posting node status.".into();
                    condition["lastTransitionTime"] = json!(now);
                }
                None => conditions.push(json!({
                    "type": kind,
                    "status": "Unknown",
                    "reason": "NodeStatusNeverUpdated",
                    "message": "Kubelet never posted node status.",
                    "lastHeartbeatTime": created,
                    "lastTransitionTime": now,
                })),
            }
        }
    }

    async fn mark_pods_not_ready(&self, node: &Node) {
        for pod in self.pods.on_node(&node.metadata.name).iter().filter(|pod| pod.is_ready()) {
            let ready = json!({ "type": "Ready", "status": "False", "lastTransitionTime": self.clock.now() });
            let patch =
                json!({ "metadata": { "uid": pod.metadata.uid }, "status": with_condition(pod, ready) });
            let path = format!("{}/status", Pod::path(&pod.metadata.namespace, &pod.metadata.name));
            match self.client.patch(&path, &patch).await.ignore_not_found() {
                Ok(Some(())) => {
                    self.events.event(&**pod, EventType::Warning, "NodeNotReady", "Node is not ready").await;
                }
                Ok(None) => {}
                Err(error) => {
                    tracing::warn!(pod = %pod.metadata.key(), %error, "cannot mark the pod not ready")
                }
            }
        }
    }

    /// Updates `NoExecute` taints, and queues the nodes that need a new one.
    async fn taint_all(&self, nodes: &[Arc<Node>], lost: &HashSet<Arc<str>>) {
        let now = self.clock.uptime();
        let status = |node: &Node| match lost.contains(&node.metadata.name) {
            true => Some("Unknown"),
            false => node.condition("Ready").map(|ready| match ready.status() {
                "True" => "True",
                "False" => "False",
                _ => "Unknown",
            }),
        };
        let needed = |is_stopped: bool| {
            let swap = move |node: &Arc<Node>| {
                let status = if is_stopped { "True" } else { status(node)? };
                Some((Arc::clone(node), TaintSwap::of_ready(node, status)?))
            };
            nodes.iter().filter_map(swap).partition::<Vec<_>, _>(|(_, swap)| swap.is_replacement())
        };
        let (mut swaps, waiting) = needed(false);
        {
            let mut state = self.state.lock();
            let waiting: HashSet<_> =
                waiting.iter().map(|(node, _)| Arc::clone(&node.metadata.name)).collect();
            state.waiting.retain(|name, _| waiting.contains(name));
            for name in waiting {
                state.waiting.entry(name).or_insert(now);
            }
            let mut zones: BTreeMap<Arc<str>, Observed> = BTreeMap::new();
            let mut order: Vec<_> =
                nodes.iter().map(|node| (state.waiting.get(&node.metadata.name), node)).collect();
            order.sort_by_key(|(since, _)| *since);
            for (since, node) in order {
                let zone = zones.entry(zone(node)).or_default();
                zone.waiting.extend(since.map(|_| Arc::clone(&node.metadata.name)));
                if node.metadata.labels.get(EXCLUDE_DISRUPTION).is_none() {
                    let is_ready = status(node) == Some("True");
                    *(if is_ready { &mut zone.ready } else { &mut zone.not_ready }) += 1;
                }
            }
            if state.zones.observe(zones, now) {
                tracing::info!("some nodes are ready again; resuming evictions");
                state.health.values_mut().for_each(|health| health.reset(now));
            }
            if state.zones.is_stopped() {
                swaps = needed(true).0;
            }
        }
        self.is_observed.notify_one();
        concurrently(swaps.iter().map(|(node, swap)| async move {
            if let Err(error) = self.swap_taints(node, swap).await {
                tracing::warn!(node = &*node.metadata.name, %error, "cannot change the taints of the node");
            }
        }))
        .await;
    }

    /// Taints queued nodes at their zones' rates.
    async fn evict(&self) {
        loop {
            let now = self.clock.uptime();
            let turn = self.state.lock().zones.next(now);
            match turn {
                NextEviction::Node(name) => {
                    let Some(node) = self.nodes.get("", &name) else { continue };
                    let status = node.condition("Ready").map_or("Unknown", |ready| ready.status());
                    let Some(swap) = TaintSwap::of_ready(&node, status) else { continue };
                    if let Err(error) = self.swap_taints(&node, &swap).await {
                        tracing::warn!(node = &*name, %error, "cannot taint the node; will retry");
                    }
                }
                NextEviction::At(at) => {
                    let sleep = self.clock.sleep(at.saturating_sub(now));
                    future::select(sleep, Box::pin(self.is_observed.notified())).await;
                }
                NextEviction::Never => self.is_observed.notified().await,
            }
        }
    }

    async fn swap_taints(&self, node: &Node, swap: &TaintSwap) -> Result<(), ApiError> {
        let path = Node::path("", &node.metadata.name);
        let Some(whole) = self.client.find::<Value>(&path).await? else { return Ok(()) };
        let (old, metadata) = (&whole["spec"]["taints"], &whole["metadata"]);
        let new = swap.apply(old, self.clock.now());
        if new == *old || metadata["uid"] != json!(node.metadata.uid) {
            return Ok(());
        }
        // The list is replaced as a whole, so the patch needs a precondition.
        let metadata = json!({ "resourceVersion": metadata["resourceVersion"] });
        let taints = if new == json!([]) { Value::Null } else { new };
        self.client.patch(&path, &json!({ "metadata": metadata, "spec": { "taints": taints } })).await
    }

    /// Reconciles a node's `NoSchedule` taints and beta labels.
    async fn reconcile(&self, name: Arc<str>) -> Result<(), ApiError> {
        let Some(node) = self.nodes.get("", &name) else { return Ok(()) };
        if let Some(swap) = TaintSwap::of_conditions(&node) {
            self.swap_taints(&node, &swap).await?;
        }
        let labels = labels(&node);
        if labels != json!({}) {
            self.client.patch_metadata(&Node::path("", &name), json!({ "labels": labels })).await?;
        }
        Ok(())
    }
}

/// Runs futures with bounded concurrency; returns the results in order.
async fn concurrently<F: Future>(all: impl Iterator<Item = F>) -> Vec<F::Output> {
    let all: Vec<F> = all.collect();
    stream::iter(all).buffered(WORKERS).collect().await
}

fn involved_object(node: &Node) -> Value {
    let Metadata { name, uid, .. } = &node.metadata;
    json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": name, "uid": uid } })
}

fn is_unknown(node: &Node) -> bool {
    node.condition("Ready").is_some_and(|ready| ready.status() == "Unknown")
}

/// Region and zone of a node; empty if it has none.
///
/// Source: k8s.io/component-helpers `node/topology` (`GetZoneKey`).
fn zone(node: &Node) -> Arc<str> {
    let label = |older: &str, name: &str| {
        let labels = &node.metadata.labels;
        labels.get(older).or_else(|| labels.get(name)).unwrap_or_default()
    };
    let zone = label("failure-domain.beta.kubernetes.io/zone", "topology.kubernetes.io/zone");
    let region = label("failure-domain.beta.kubernetes.io/region", "topology.kubernetes.io/region");
    if region.is_empty() && zone.is_empty() { "".into() } else { format!("{region}:\0:{zone}").into() }
}

/// The beta labels that differ from their stable ones.
fn labels(node: &Node) -> Value {
    let labels = &node.metadata.labels;
    let differs = |(name, older): &(&str, &str)| {
        let value = labels.get(name)?;
        (labels.get(older) != Some(value)).then(|| ((*older).to_owned(), json!(value)))
    };
    Value::Object(LABELS.iter().filter_map(differs).collect())
}

impl Controller for NodeLifecycle {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is("", "nodes") || resource.is("", "pods")
    }

    fn on_event(&self, _: &Resource, event: &Event) {
        if let Event::Applied { new: Object::Node(node), .. } = event
            && (TaintSwap::of_conditions(node).is_some() || labels(node) != json!({}))
        {
            self.queue.add(Arc::clone(&node.metadata.name));
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            self.nodes.synced().await;
            self.leases.synced().await;
            let queue = self.queue.run(WORKERS, |node| self.reconcile(node));
            future::join3(self.monitor(), self.evict(), queue).await;
        })
    }
}
