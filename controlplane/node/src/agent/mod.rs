//! The agents of the simulated nodes of this process: the IO around the state machines of [`crate::core`].
//!
//! # Invariants
//! - Pods are watched once for all nodes.
//! - Shared queues schedule every sync of a pod or node, so an idle pod costs only its state.
//! - A node with the label [`SILENT`] writes nothing, like a machine that is cut off.

pub(crate) mod events;
mod inherited;
pub(crate) mod nodes;
pub(crate) mod pods;
mod references;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future;
use keelson_client::views::{NamespacedName, Node, Pod};
use keelson_client::{Api, ApiError, Cache, Client, Clock, EventType, Subscription, User, WorkQueue};
use parking_lot::{Mutex, RwLock};

use crate::core::node::NodeConfig;
use crate::runtime::Simulated;
use crate::settings::Settings;
use events::{Events, NewEvent};
use inherited::Inherited;
use nodes::Registration;
use pods::PodWorker;

/// The user agent of each node.
pub(crate) const AGENT: &str = "kubelet/v1.37.0";
/// Concurrent pod syncs, over all nodes.
const WORKERS: usize = 64;
/// Heartbeats have their own workers, so that busy pods cannot delay them. 5,000 nodes renew 500 Leases a second, and on a busy
/// server each renewal takes half a second.
const NODE_WORKERS: usize = 256;
/// The head start of the Leases when Nodes are taken over: they are cheaper than the status, and keep the nodes Ready.
const TAKEOVER_DELAY: Duration = Duration::from_secs(1);
/// The label of a Node that silences it, with the value `true`.
const SILENT: &str = "simulation.keelson.dev/silent";

pub(crate) struct Agents {
    /// For the runtime's asynchronous reports.
    own: Weak<Agents>,
    api: Arc<dyn Api>,
    clock: Arc<dyn Clock>,
    /// Deletes Nodes, which a node may not.
    admin: Client,
    pods: Cache<Pod>,
    nodes: Cache<Node>,
    runtime: Arc<Simulated>,
    queue: WorkQueue<NamespacedName>,
    heartbeats: WorkQueue<HeartbeatKey>,
    agents: RwLock<HashMap<Arc<str>, Arc<Agent>>>,
    pod_workers: Mutex<HashMap<NamespacedName, PodWorker>>,
    inherited: Mutex<Inherited>,
    events: Events,
    /// As in [`Settings`].
    has_normal_events: AtomicBool,
    has_first_status: AtomicBool,
}

/// One node.
struct Agent {
    config: NodeConfig,
    client: Client,
    registration: Mutex<Registration>,
    /// Whether it has left out work since its last status check.
    was_silent: AtomicBool,
}

/// The heartbeats of a node: its status and its Lease.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum HeartbeatKey {
    Node(Arc<str>),
    Lease(Arc<str>),
}

impl Agents {
    pub(crate) fn new(
        api: Arc<dyn Api>,
        clock: Arc<dyn Clock>,
        admin: Client,
        pods: Cache<Pod>,
        nodes: Cache<Node>,
        runtime: Arc<Simulated>,
    ) -> Arc<Agents> {
        Arc::new_cyclic(|own| Agents {
            own: Weak::clone(own),
            api,
            admin,
            pods,
            nodes,
            runtime,
            queue: WorkQueue::new(Arc::clone(&clock)),
            heartbeats: WorkQueue::new(Arc::clone(&clock)),
            clock,
            agents: RwLock::default(),
            pod_workers: Mutex::default(),
            inherited: Mutex::default(),
            events: Events::default(),
            has_normal_events: AtomicBool::new(true),
            has_first_status: AtomicBool::new(true),
        })
    }

    /// Adds a node, which registers itself.
    pub(crate) fn add(&self, description: NodeConfig) {
        let name = Arc::clone(&description.name);
        let user = User::new(&format!("system:node:{name}"), ["system:nodes".to_owned()]);
        let client = Client::new(Arc::clone(&self.api), user, AGENT);
        let agent = Agent {
            config: description,
            client,
            registration: Mutex::default(),
            was_silent: AtomicBool::new(false),
        };
        self.agents.write().insert(Arc::clone(&name), Arc::new(agent));
        // Those that an earlier process has run.
        self.pods.on_node(&name).iter().for_each(|pod| self.queue_found(pod));
        if self.nodes.get("", &name).is_some() {
            self.heartbeats.add(HeartbeatKey::Lease(Arc::clone(&name)));
            self.heartbeats.add_after(HeartbeatKey::Node(name), TAKEOVER_DELAY);
        } else {
            self.heartbeats.add(HeartbeatKey::Node(name));
        }
    }

    /// Sets which Events and statuses the nodes write.
    pub(crate) fn set_detail(&self, settings: &Settings) {
        self.has_normal_events.store(settings.has_normal_events, Ordering::Relaxed);
        self.has_first_status.store(settings.has_first_status, Ordering::Relaxed);
    }

    /// Removes a node and its Node object. Its pods are cleaned up as after the loss of a machine.
    pub(crate) fn remove(&self, name: &Arc<str>) {
        self.agents.write().remove(name);
        let pods = self.pods.on_node(name);
        let mut known = self.pod_workers.lock();
        pods.iter().for_each(|pod| drop(known.remove(&pod.metadata.key())));
        drop(known);
        self.heartbeats.add(HeartbeatKey::Node(Arc::clone(name)));
    }

    /// Runs all nodes; never returns.
    pub(crate) async fn run(self: &Arc<Agents>) {
        let _subscription = self.subscribe();
        let heartbeats = self.heartbeats.run(NODE_WORKERS, |key| self.sync_heartbeat(key));
        let pods = async {
            // With a partial cache, IPs and host ports in use would be allocated again.
            self.pods.synced().await;
            let sync = async |pod| {
                let done = self.sync_pod(&pod).await;
                let next = self.inherited.lock().synced(&pod);
                next.into_iter().for_each(|next| self.queue.add(next));
                done
            };
            self.queue.run(WORKERS, sync).await;
        };
        future::join(heartbeats, pods).await;
    }

    fn subscribe(self: &Arc<Agents>) -> Subscription {
        let agents: Weak<Agents> = Arc::downgrade(self);
        self.pods.subscribe(move |event| {
            if let Some(agents) = agents.upgrade() {
                agents.on_pod(event);
            }
        })
    }

    async fn sync_heartbeat(&self, key: HeartbeatKey) -> Result<(), ApiError> {
        match &key {
            HeartbeatKey::Node(name) => self.sync_node(name).await,
            HeartbeatKey::Lease(name) => {
                self.sync_lease(name).await;
                Ok(())
            }
        }
    }

    /// Queues a pod that is seen for the first time. One that runs well is in no hurry.
    fn queue_found(&self, pod: &Pod) {
        let key = pod.metadata.key();
        let is_steady = pod.is_ready() && !pod.metadata.is_deleting();
        let due = if is_steady { self.inherited.lock().add(key) } else { Some(key) };
        due.into_iter().for_each(|key| self.queue.add(key));
    }

    /// Whether a node is to leave out its work; it then makes up for that after the silence.
    fn keeps_silent(&self, agent: &Agent) -> bool {
        let node = self.nodes.get("", &agent.config.name);
        let is_silent = node.is_some_and(|node| node.metadata.labels.get(SILENT) == Some("true"));
        agent.was_silent.fetch_or(is_silent, Ordering::Relaxed);
        is_silent
    }

    async fn record(&self, agent: &Agent, event: NewEvent<'_>) {
        if matches!(event.kind, EventType::Warning) || self.has_normal_events.load(Ordering::Relaxed) {
            self.events.record(&agent.client, &agent.config.name, &*self.clock, event).await;
        }
    }

    fn agent(&self, name: &str) -> Option<Arc<Agent>> {
        self.agents.read().get(name).cloned()
    }
}
