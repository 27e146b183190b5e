//! The annotations by which nodes tell each other about their network, and a node as the others see it.
//!
//! # Invariants
//! - A Node without them is no peer: nothing is routed to it and nobody waits for it. Simulated nodes have made-up addresses.
//! - Pod ranges come from the Node's spec, which NodeRestriction keeps its agent from writing. All else is its own word.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use ipnet::IpNet;
use keelson_client::Timestamp;
use keelson_client::views::Node;
use serde_json::{Map, Value};
use sha2::{Digest, Sha256};

use crate::ip::{Family, octets, parse_ranges};
use crate::netlink::route::Mac;
use crate::options::Options;

const ADDRESSES: &str = "network.keelson.dev/addresses";
const MTU: &str = "network.keelson.dev/mtu";
pub(super) const HOST_ROUTES: &str = "network.keelson.dev/host-routes";
const CLUSTER_DNS: &str = "network.keelson.dev/cluster-dns";
const CLUSTER_DNS_ENDPOINT: &str = "network.keelson.dev/cluster-dns-endpoint";
const DIAL_PORT: &str = "network.keelson.dev/dial-port";
/// The datagram that every IPv4 host must take.
const MTU_MIN: u32 = 576;

/// A node with the built-in pod network or service proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Peer {
    pub(crate) name: Arc<str>,
    /// The creation of its Node.
    pub(crate) created: Option<Timestamp>,
    /// Its InternalIPs with the lengths of their subnets, IPv4 first. The first carries the tunnel.
    pub(crate) addresses: Vec<IpNet>,
    /// Those of them that are known to be its own.
    pub(crate) confirmed: Vec<IpAddr>,
    /// That of the link with its first address.
    pub(crate) mtu: u32,
    /// Empty without the built-in pod network.
    pub(crate) pod_cidrs: Vec<IpNet>,
    pub(crate) host_routes: HostRoutes,
}

/// A node's attitude to host routes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum HostRoutes {
    On,
    #[default]
    Off,
    /// Off, since a probe has shown that its link drops the addresses of pods.
    Failed,
}

impl HostRoutes {
    /// None without the built-in pod network. A value of a later release means the tunnel, which always works.
    pub(super) fn of(node: &Node) -> Option<HostRoutes> {
        let text = node.metadata.annotations.get(HOST_ROUTES)?;
        let known = [HostRoutes::On, HostRoutes::Failed].into_iter().find(|known| known.name() == text);
        Some(known.unwrap_or_default())
    }

    fn name(self) -> &'static str {
        match self {
            HostRoutes::On => "on",
            HostRoutes::Off => "off",
            HostRoutes::Failed => "failed",
        }
    }
}

impl Peer {
    /// None if the annotations are absent or malformed.
    pub(crate) fn of(node: &Node) -> Option<Peer> {
        let annotations = &node.metadata.annotations;
        let subnet = |text: &str| text.parse().ok().filter(|subnet: &IpNet| is_unicast(subnet.addr()));
        let host_routes = HostRoutes::of(node);
        Some(Peer {
            name: Arc::clone(&node.metadata.name),
            created: node.metadata.creation_timestamp,
            confirmed: Vec::new(),
            addresses: annotations
                .get(ADDRESSES)?
                .split(',')
                .take(Family::ALL.len())
                .map(subnet)
                .collect::<Option<_>>()?,
            mtu: annotations.get(MTU)?.parse().ok().filter(|mtu| *mtu >= MTU_MIN)?,
            pod_cidrs: host_routes.map_or(Vec::new(), |_| parse_ranges(&node.spec.pod_cidrs)),
            host_routes: host_routes.unwrap_or_default(),
        })
    }

    /// The merge patch that makes `node` show this peer and the ports of its agent; none if it does.
    pub(crate) fn patch(&self, options: &Options, node: &Node) -> Option<Value> {
        let is_peer = !self.addresses.is_empty();
        let has_pods = is_peer && !self.pod_cidrs.is_empty();
        let dns = options.dns.map(|dns| dns.ip()).zip(options.dns_endpoint);
        let addresses: Vec<String> = self.addresses.iter().map(IpNet::to_string).collect();
        let wanted = [
            (ADDRESSES, is_peer.then(|| addresses.join(","))),
            (MTU, is_peer.then(|| self.mtu.to_string())),
            (HOST_ROUTES, has_pods.then(|| self.host_routes.name().to_owned())),
            (DIAL_PORT, options.dial_port.filter(|_| has_pods).map(|port| port.to_string())),
            (CLUSTER_DNS, dns.map(|(address, _)| address.to_string())),
            (CLUSTER_DNS_ENDPOINT, dns.map(|(_, endpoint)| endpoint.to_string())),
        ];
        let changed =
            wanted.into_iter().filter(|(key, value)| node.metadata.annotations.get(key) != value.as_deref());
        let patch: Map<String, Value> = changed.map(|(key, value)| (key.to_owned(), value.into())).collect();
        (!patch.is_empty()).then(|| patch.into())
    }

    /// The address of its tunnel and of its echo port.
    pub(super) fn underlay(&self) -> Option<IpAddr> {
        self.addresses.first().map(IpNet::addr)
    }

    pub(super) fn subnet(&self, family: Family) -> Option<IpNet> {
        family.ranges(&self.addresses).next()
    }

    /// The node's own address in its pod range of a family: the first, which no pod gets.
    pub(super) fn pod_address(&self, family: Family) -> Option<IpAddr> {
        family.ranges(&self.pod_cidrs).next().map(|range| range.network())
    }

    /// That of its tunnel device. It follows from the pod range, so it changes with no restart and no address.
    pub(super) fn mac(&self) -> Mac {
        let range = self.pod_cidrs.first().map_or(Vec::new(), |range| octets(range.network()));
        // Both are locally administered.
        if let [a, b, c, d] = range[..] {
            return [0x6e, 0x6b, a, b, c, d];
        }
        let hash = Sha256::digest(&range);
        [0x6a, hash[0], hash[1], hash[2], hash[3], hash[4]]
    }

    /// The next hop of routes through the tunnel to this node. Only a permanent neighbour entry gives it a meaning.
    pub(super) fn gateway(&self, range: IpNet) -> IpAddr {
        if range.addr().is_ipv4() {
            return range.network();
        }
        let [a, b, c, d, e, f] = self.mac();
        Ipv6Addr::from([0xfe, 0x80, 0, 0, 0, 0, 0, 0, 0, 0, a, b, c, d, e, f]).into()
    }
}

fn is_unicast(address: IpAddr) -> bool {
    !address.is_unspecified() && !address.is_loopback() && !address.is_multicast()
}
