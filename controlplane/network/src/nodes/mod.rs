//! Traffic between nodes: a host route to each peer on the same link, and VXLAN to all others.
//!
//! # Invariants
//! - No route is touched before all Nodes are listed.
//! - A deleted Node loses its routes at once; one that is not ready keeps them.
//! - A Node's heartbeat causes no work.
//!
//! Cost: a change of a Node's addresses or ranges takes time in proportion to the number of nodes.
//!
//! Source: the backends `host-gw` and `vxlan` of flannel, for the tunnel's port, identifier and entries.

pub(crate) mod confirm;
pub(crate) mod echo;
mod kernel;
mod peer;
mod plan;
pub(crate) mod probe;
mod rules;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use confirm::Confirmations;
use ipnet::IpNet;
use keelson_client::Event;
use keelson_client::views::{Node, Object};
pub(crate) use kernel::Kernel;
pub(crate) use peer::{HostRoutes, Peer};
pub(crate) use plan::Mode;
use probe::Finding;

use crate::error::{Context, Error};
use crate::ip::{Family, parse_ranges};
use crate::options::{Options, Switch};

/// The table of the traffic between nodes.
pub(crate) const TABLE: &str = "keelson-nodes";
pub(crate) const TUNNEL: &str = "keelson-vxlan";
/// `kv`, as the pods' links have `kl`.
pub(crate) const TUNNEL_GROUP: u32 = 0x6b76;
const TUNNEL_ID: u32 = 1;
const TUNNEL_PORT: u16 = 8472;

/// The other nodes, as far as the kernel's routes lead to them.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Topology {
    /// This node's address, and its address in its first pod range.
    pub(crate) own: Option<(IpAddr, Option<IpAddr>)>,
    /// In the order of their names, beginning after this node's.
    pub(crate) contacts: Vec<Contact>,
    /// The addresses and pod ranges of all Nodes, peers or not; disjoint and in order.
    members: Vec<IpNet>,
    /// This node's address in each family.
    own_addresses: Vec<IpAddr>,
    /// All that the peers announce.
    peer_addresses: Vec<IpAddr>,
    /// Those that await their confirmation, in order.
    pub(crate) unconfirmed: Vec<IpAddr>,
}

/// A peer that this node exchanges echoes with.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Contact {
    pub(crate) name: Arc<str>,
    pub(crate) address: IpAddr,
    /// Its address in its first pod range, and the mode of the path there.
    pub(crate) pods: Option<(IpAddr, Mode)>,
}

impl Topology {
    /// Whether an address is that of a Node or of a pod.
    pub(crate) fn is_member(&self, address: IpAddr) -> bool {
        let after = self.members.partition_point(|range| range.network() <= address);
        self.members[..after].last().is_some_and(|range| range.contains(&address))
    }
}

/// The cluster's Nodes, and this node's findings about the paths to them.
#[derive(Default)]
pub(crate) struct Nodes {
    all: BTreeMap<Arc<str>, Facts>,
    cluster_cidrs: Vec<IpNet>,
    confirmations: Confirmations,
    is_listed: bool,
    /// A probe has found that the link drops the addresses of pods. The own Node keeps this across restarts.
    have_host_routes_failed: bool,
    /// The peers to which a probe has found no way through the tunnel. Some network cards spoil its checksums.
    tunnel_failures: BTreeSet<Arc<str>>,
    /// A period has ended since the machine last had its Node's address.
    is_address_overdue: bool,
    topology: Arc<Topology>,
    /// The smallest MTU that this machine's links allow on a path.
    mtu: Option<u32>,
    /// The numbers of host routes and of routes through the tunnel.
    counts: [usize; 2],
    /// The messages that were reported and still hold.
    problems: BTreeSet<String>,
    /// The same for the findings of probes, until the topology changes.
    findings: BTreeSet<String>,
}

/// The parts of a Node that the others depend on.
#[derive(PartialEq, Eq)]
struct Facts {
    peer: Option<Peer>,
    ranges: Vec<IpNet>,
    is_ready: bool,
}

impl Nodes {
    pub(crate) fn new(options: &Options) -> Nodes {
        let confirmations = Confirmations::load(&options.paths.state_dir);
        Nodes { cluster_cidrs: options.cluster_cidrs.clone(), confirmations, ..Nodes::default() }
    }

    /// Takes an echo from an unconfirmed address; true if a sync is needed.
    pub(crate) fn hear(&mut self, address: IpAddr) -> bool {
        self.confirmations.hear(address)
    }

    /// Takes an event of the watch of all Nodes; true if a sync is needed.
    pub(crate) fn observe(&mut self, event: &Event) -> bool {
        match event {
            Event::Applied { new: Object::Node(node), .. } => {
                let addresses =
                    node.status.addresses.iter().filter_map(|own| own.address.parse::<IpAddr>().ok());
                let ranges = addresses.map(IpNet::from).chain(parse_ranges(&node.spec.pod_cidrs)).collect();
                let facts = Facts { peer: Peer::of(node), ranges, is_ready: node.is_ready() };
                let is_new = self.all.get(&node.metadata.name) != Some(&facts);
                self.all.insert(Arc::clone(&node.metadata.name), facts);
                is_new
            }
            Event::Applied { .. } => false,
            Event::Deleted(gone) => self.all.remove(&gone.metadata().name).is_some(),
            Event::Synced => !std::mem::replace(&mut self.is_listed, true),
        }
    }

    /// Takes a change of the own Node; true if a sync is needed. An operator who resets the annotation asks for a new probe.
    pub(crate) fn observe_own(&mut self, old: Option<&Node>, new: &Node) -> bool {
        let is_changed = old.and_then(HostRoutes::of) != HostRoutes::of(new);
        if is_changed {
            self.have_host_routes_failed = HostRoutes::of(new) == Some(HostRoutes::Failed);
        }
        is_changed
    }

    /// Takes the end of a period. Until then a machine with a new address may be about to register it.
    pub(crate) fn end_period(&mut self) {
        self.is_address_overdue = true;
    }

    pub(crate) fn is_listed(&self) -> bool {
        self.is_listed
    }

    pub(crate) fn topology(&self) -> &Arc<Topology> {
        &self.topology
    }

    /// The MTU for new pods. A peer's smaller one is only in the route to that peer.
    pub(crate) fn mtu(&self) -> Option<u32> {
        self.mtu
    }

    /// This node's attitude to host routes. The networks of clouds drop addresses that they have not given out.
    pub(crate) fn host_routes(&self, switch: Switch, node: &Node) -> HostRoutes {
        match switch {
            Switch::Auto if self.have_host_routes_failed => HostRoutes::Failed,
            Switch::Auto if node.spec.provider_id.is_empty() => HostRoutes::On,
            Switch::On => HostRoutes::On,
            Switch::Auto | Switch::Off => HostRoutes::Off,
        }
    }

    /// Acts on a failed probe at the next sync; gives the reason and message of a warning, unless it was given before.
    pub(crate) fn learn(&mut self, finding: &Finding, switch: Switch) -> Option<(&'static str, String)> {
        let (Finding::Silent(contact) | Finding::Dropped(contact)) = finding;
        if !self.topology.contacts.contains(contact) {
            return None;
        }
        let Contact { name, address, pods } = contact;
        let (reason, message) = match (finding, pods) {
            (Finding::Dropped(_), Some((_, Mode::HostRoute))) if switch == Switch::Auto => {
                if std::mem::replace(&mut self.have_host_routes_failed, true) {
                    return None;
                }
                let message = format!(
                    "the link to the node {name} drops the addresses of pods, so this node uses VXLAN on UDP port {TUNNEL_PORT}; \
                     to try host routes again, set its annotation {} to on",
                    peer::HOST_ROUTES
                );
                ("HostRoutesFailed", message)
            }
            (Finding::Dropped(_), Some((_, Mode::HostRoute))) => (
                "PeerUnreachable",
                format!(
                    "the link to the node {name} drops the addresses of pods; drop --host-routes=on, or allow them there"
                ),
            ),
            (Finding::Dropped(_), _) => {
                if self.tunnel_failures.insert(Arc::clone(name)) {
                    tracing::info!(
                        node = &**name,
                        "no answer through {TUNNEL}; turning off its checksum offload"
                    );
                    return None;
                }
                let message = format!(
                    "pods cannot reach the node {name} through VXLAN; open UDP port {TUNNEL_PORT} between this node and {address}"
                );
                ("PeerUnreachable", message)
            }
            (Finding::Silent(_), _) => (
                "PeerUnreachable",
                format!(
                    "the node {name} is Ready and does not answer, so each pod of a Service waits 2 s for its SIGTERM; open UDP port \
                     {} between this node and {address}",
                    echo::PORT
                ),
            ),
        };
        self.findings.insert(message.clone()).then_some((reason, message))
    }

    /// Writes the routes to all peers; gives the messages of new problems. `is_local` knows the machine's addresses.
    pub(crate) fn sync(
        &mut self,
        own: &Peer,
        is_local: &dyn Fn(IpAddr) -> bool,
        kernel: &Kernel<'_>,
    ) -> Result<Vec<String>, Error> {
        if !self.is_listed && !own.pod_cidrs.is_empty() {
            return Ok(Vec::new());
        }
        // A machine that was renamed or has inherited an address finds that address in a Node that is not its own.
        let is_other =
            |peer: &&Peer| peer.name != own.name && !peer.addresses.iter().any(|its| is_local(its.addr()));
        let mut peers: Vec<Peer> =
            self.all.values().filter_map(|facts| facts.peer.as_ref()).filter(is_other).cloned().collect();
        self.confirmations.review(&mut peers, |name| self.all[name].is_ready);
        let links = kernel.routing.links().context("list links")?;
        let plan =
            plan::plan(own, &peers, &self.cluster_cidrs, &|address| kernel.routing.uplink(address, &links));
        let refused = kernel.apply(own, &plan.paths, self.tunnel_failures.is_empty())?;

        self.mtu = plan.paths.iter().map(|path| path.own_mtu).min();
        let count = |mode| plan.paths.iter().filter(|path| path.mode == mode).count();
        let counts @ [host_routes, vxlan] = [Mode::HostRoute, Mode::Vxlan].map(count);
        if std::mem::replace(&mut self.counts, counts) != counts {
            tracing::info!(host_routes, vxlan, mtu = self.mtu, "routes to other nodes changed");
        }
        let topology = self.describe(own, &peers, &plan.paths);
        if topology != *self.topology {
            (self.topology, self.findings) = (Arc::new(topology), BTreeSet::new());
        }
        self.is_address_overdue &= own.addresses.is_empty();
        if own.addresses.is_empty() && !self.is_address_overdue {
            return Ok(Vec::new());
        }
        let problems: BTreeSet<String> =
            plan.problems.into_iter().chain(refused).chain(self.duplicates(own)).collect();
        let old = std::mem::replace(&mut self.problems, problems);
        Ok(self.problems.difference(&old).cloned().collect())
    }

    /// A message for each Ready node that has an address of this one.
    fn duplicates(&self, own: &Peer) -> impl Iterator<Item = String> {
        let ready = self.all.values().filter(|facts| facts.is_ready).filter_map(|facts| facts.peer.as_ref());
        ready.filter(|peer| peer.name != own.name).filter_map(|peer| {
            let mut addresses = peer.addresses.iter().map(IpNet::addr);
            let shared = addresses.find(|its| own.addresses.iter().any(|own| own.addr() == *its))?;
            Some(format!(
                "the nodes {} and {} both have the address {shared}, so their pods cannot reach each other; give each its own with \
                 --node-ip, or a server with --advertise-address",
                own.name, peer.name
            ))
        })
    }

    fn describe(&self, own: &Peer, peers: &[Peer], paths: &[plan::Path<'_>]) -> Topology {
        let family = |range: &IpNet| Family::of(range.addr());
        let mut claims = BTreeMap::new();
        peers.iter().for_each(|peer| *claims.entry(peer.underlay()).or_insert(0) += 1);
        // Both ends listen in their first range only. The heir of a dead node's address answers there, and not in its range.
        let is_probed = |path: &&plan::Path<'_>| {
            claims[&path.peer.underlay()] == 1
                && path.peer.pod_cidrs.first() == Some(&path.range)
                && own.pod_cidrs.first().map(family) == Some(family(&path.range))
        };
        let pods: BTreeMap<_, _> = paths
            .iter()
            .filter(is_probed)
            .map(|path| (&path.peer.name, (path.range.network(), path.mode)))
            .collect();
        let contact = |peer: &Peer| {
            let address = peer
                .underlay()
                .filter(|address| own.addresses.first().map(family) == Some(Family::of(*address)))?;
            Some(Contact { name: Arc::clone(&peer.name), address, pods: pods.get(&peer.name).copied() })
        };
        let mut contacts: Vec<Contact> = peers.iter().filter_map(contact).collect();
        let before = contacts.partition_point(|contact| contact.name < own.name);
        contacts.rotate_left(before);
        Topology {
            own: own.underlay().map(|address| (address, own.pod_cidrs.first().map(IpNet::network))),
            contacts,
            own_addresses: own.addresses.iter().map(IpNet::addr).collect(),
            peer_addresses: peers.iter().flat_map(|peer| &peer.addresses).map(IpNet::addr).collect(),
            unconfirmed: self.confirmations.asked(),
            members: IpNet::aggregate(
                &self.all.values().flat_map(|facts| facts.ranges.iter().copied()).collect(),
            ),
        }
    }
}
