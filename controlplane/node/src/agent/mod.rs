//! The agents of the simulated nodes of this process: the IO around the state machines of [`crate::core`].
//!
//! # Invariants
//! - Pods are watched once for all nodes.
//! - Shared queues schedule every sync of a pod or node, so an idle pod costs only its state.

pub(crate) mod events;
pub(crate) mod nodes;
pub(crate) mod pods;
mod references;

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use futures::future;
use keelson_client::views::{NamespacedName, Node, Pod};
use keelson_client::{Api, ApiError, Cache, Client, Clock, Subscription, User, WorkQueue};
use parking_lot::{Mutex, RwLock};

use crate::core::node::NodeConfig;
use crate::runtime::Simulated;
use events::Events;
use nodes::Registration;
use pods::PodWorker;

/// The user agent of each node.
pub(crate) const AGENT: &str = "kubelet/v1.37.0";
/// Concurrent pod syncs, over all nodes.
const WORKERS: usize = 64;
/// Heartbeats have their own workers, so that busy pods cannot delay them.
const NODE_WORKERS: usize = 16;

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
    events: Events,
}

/// One node.
struct Agent {
    config: NodeConfig,
    client: Client,
    registration: Mutex<Registration>,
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
            events: Events::default(),
        })
    }

    /// Adds a node, which registers itself.
    pub(crate) fn add(&self, description: NodeConfig) {
        let name = Arc::clone(&description.name);
        let user = User::new(&format!("system:node:{name}"), ["system:nodes".to_owned()]);
        let client = Client::new(Arc::clone(&self.api), user, AGENT);
        let agent = Agent { config: description, client, registration: Mutex::default() };
        self.agents.write().insert(Arc::clone(&name), Arc::new(agent));
        // Those that an earlier process has run.
        self.pods.on_node(&name).iter().for_each(|pod| self.queue.add(pod.metadata.key()));
        self.heartbeats.add(HeartbeatKey::Node(name));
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
            self.queue.run(WORKERS, async |pod| self.sync_pod(&pod).await).await;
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

    fn agent(&self, name: &str) -> Option<Arc<Agent>> {
        self.agents.read().get(name).cloned()
    }
}
