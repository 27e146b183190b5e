//! Nodes that run nothing.
//!
//! # Invariants
//! - In the API, only a label of the node distinguishes their pods from real ones.
//! - They must never be dialled.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::{self, BoxFuture};
use keelson_client::views::Node;
use keelson_client::{Api, Cache, Client, Clock, Informers, User};
use keelson_schema::Object;

use crate::agent::Agents;
use crate::core::addresses::node_address;
use crate::core::node::NodeConfig;
use crate::runtime::{DOMAIN, Simulated};
use crate::settings::{Settings, SettingsSource};

/// Beyond that they would share addresses of pods.
pub const NODES_MAX: u32 = 16_384;

/// The label of simulated nodes, behind [`DOMAIN`].
const LABEL: &str = "node";
/// What their names begin with; a number follows.
const PREFIX: &str = "simulated-";

/// Which nodes there are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// How many, where the cluster has no ConfigMap `kube-system/simulated-nodes` that says it.
    pub count: u32,
    /// Zones, to which they belong in turn, unless that ConfigMap names others. Without any they have no zone.
    pub zones: Vec<String>,
    /// Cores of each.
    pub cpu: u32,
    /// Memory of each, in MiB.
    pub memory_mib: u64,
    /// How many pods each takes.
    pub pods: u32,
}

impl Default for Options {
    /// One node of a middle size.
    fn default() -> Options {
        Options { count: 1, zones: Vec::new(), cpu: 8, memory_mib: 32 * 1024, pods: 110 }
    }
}

pub struct SimulatedNodes {
    informers: Arc<Informers>,
    nodes: Cache<Node>,
    runtime: Arc<Simulated>,
    agents: Arc<Agents>,
    settings: SettingsSource,
    options: Options,
}

impl SimulatedNodes {
    /// Nodes that begin with [`SimulatedNodes::run`].
    pub fn new(api: Arc<dyn Api>, clock: Arc<dyn Clock>, options: Options) -> SimulatedNodes {
        let informers = Informers::new(admin(&api), Arc::clone(&clock));
        SimulatedNodes::with_informers(api, clock, informers, options)
    }

    /// The same where this process has caches of pods and nodes already.
    pub fn with_informers(
        api: Arc<dyn Api>,
        clock: Arc<dyn Clock>,
        informers: Arc<Informers>,
        options: Options,
    ) -> SimulatedNodes {
        let (pods, nodes) = (informers.cache(), informers.cache());
        let runtime = Arc::new(Simulated::new(Arc::clone(&clock), pods.clone(), nodes.clone()));
        let admin = admin(&api);
        let settings = SettingsSource::new(admin.clone(), &informers, &clock);
        let agents = Agents::new(api, clock, admin, pods, nodes.clone(), runtime.clone());
        SimulatedNodes { informers, nodes, runtime, agents, settings, options }
    }

    /// Runs the nodes; never returns.
    pub fn run(&self) -> BoxFuture<'_, ()> {
        let all = future::join3(self.informers.run(), self.agents.run(), self.follow_settings());
        Box::pin(all.map(drop))
    }

    /// Has the nodes that are wanted; never returns.
    async fn follow_settings(&self) {
        let usual = Settings {
            count: self.options.count,
            zones: self.options.zones.clone(),
            has_normal_events: true,
            has_first_status: true,
        };
        self.nodes.synced().await;
        // If the ConfigMap is invalid, the count of the earlier process stays.
        let count = self.simulated().iter().map(|(number, _)| *number).max().unwrap_or(usual.count);
        let mut current = self.settings.next(&usual, &Settings { count, ..usual.clone() }).await;
        self.change(&Settings { count: 0, ..current.clone() }, &current);
        self.remove_others(current.count);
        loop {
            let wanted = self.settings.next(&usual, &current).await;
            self.change(&current, &wanted);
            current = wanted;
        }
    }

    /// Moves nodes to other zones, adds nodes, or takes the last ones away, with their objects.
    fn change(&self, current: &Settings, wanted: &Settings) {
        self.agents.set_detail(wanted);
        if current.zones != wanted.zones {
            (0..current.count.min(wanted.count))
                .for_each(|number| self.agents.add(self.describe(number, &wanted.zones)));
        }
        for number in current.count..wanted.count {
            let description = self.describe(number, &wanted.zones);
            self.runtime.boot(&description.name, number);
            self.agents.add(description);
        }
        for number in wanted.count..current.count {
            let name = name(number).into();
            self.agents.remove(&name);
            self.runtime.power_off(&name);
        }
    }

    fn describe(&self, number: u32, zones: &[String]) -> NodeConfig {
        let Options { cpu, memory_mib, pods, .. } = &self.options;
        let mut labels = vec![(format!("{DOMAIN}/{LABEL}"), "true".to_owned())];
        if !zones.is_empty() {
            let zone = &zones[number as usize % zones.len()];
            labels.push(("topology.kubernetes.io/zone".to_owned(), zone.clone()));
        }
        NodeConfig {
            name: name(number).into(),
            address: node_address(number),
            labels,
            cpu: *cpu,
            memory_mib: *memory_mib,
            pods: *pods,
        }
    }

    /// Removes nodes that an earlier process had and this one has not.
    fn remove_others(&self, count: u32) {
        let others = self.simulated().into_iter().filter(|(number, _)| *number > count);
        others.for_each(|(_, name)| self.agents.remove(&name));
    }

    /// The simulated nodes that the API has, by number and name.
    fn simulated(&self) -> Vec<(u32, Arc<str>)> {
        let mut nodes = self.nodes.list();
        nodes.retain(|node| node.metadata.labels.get(&format!("{DOMAIN}/{LABEL}")).is_some());
        let named = nodes.iter().map(|node| Arc::clone(&node.metadata.name));
        named.filter_map(|name| Some((number(&name)?, name))).collect()
    }
}

/// The client that watches all pods and deletes Nodes; a node may do neither.
fn admin(api: &Arc<dyn Api>) -> Client {
    let user = User::new("system:simulated-nodes", ["system:masters".to_owned()]);
    Client::new(Arc::clone(api), user, "simulated-nodes/v1.37.0")
}

/// Names count from 1.
fn name(number: u32) -> String {
    format!("{PREFIX}{}", number + 1)
}

/// The number behind the name of a simulated node.
fn number(name: &str) -> Option<u32> {
    name.strip_prefix(PREFIX)?.parse().ok()
}

/// Whether a node is simulated. Its addresses and those of its pods may belong to unrelated hosts and must not be dialled. A
/// deleted Node, whose pods may remain for a while, is recognized by its name.
pub fn is_simulated(name: &str, node: Option<&Object>) -> bool {
    let label = |node: &Object| {
        node.object("metadata")?.object("labels")?.get(&format!("{DOMAIN}/{LABEL}")).map(drop)
    };
    node.map_or_else(|| number(name), |node| label(node).map(|()| 0)).is_some()
}
