//! The pure core of the routing between nodes: peers in, the path to each of their pod ranges out.
//!
//! # Invariants
//! - Two nodes choose the same mode for each other, or a strict reverse path filter would drop one direction.
//! - A peer that cannot be routed to is a problem of its own, and costs no other its path.
//! - The routed ranges are disjoint, and inside the cluster's if those are known. Of two that overlap, the older Node keeps its own.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;

use super::peer::{HostRoutes, Peer};
use crate::ip::Family;
use crate::netlink::route::{Route, TABLE, Uplink};
use crate::netlink::tunnel::Entry;
use crate::pods::ROUTE_METRIC;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Mode {
    HostRoute,
    Vxlan,
}

/// The way to one pod range of a peer.
#[derive(Debug)]
pub(super) struct Path<'a> {
    pub(super) peer: &'a Peer,
    pub(super) range: IpNet,
    pub(super) mode: Mode,
    /// The address that the packets, plain or wrapped, are sent to.
    remote: IpAddr,
    /// The link towards that address.
    link: u32,
    pub(super) mtu: u32,
    /// The MTU that this machine's own link allows, whatever the peer says of its link.
    pub(super) own_mtu: u32,
}

#[derive(Debug, Default)]
pub(super) struct Plan<'a> {
    pub(super) paths: Vec<Path<'a>>,
    /// A message for each range without a path.
    pub(super) problems: Vec<String>,
}

/// Disjoint ranges with their peers, by their first addresses.
#[derive(Default)]
struct Owners<'a>(BTreeMap<IpAddr, (IpNet, &'a Peer)>);

impl Owners<'_> {
    fn overlapping(&self, range: IpNet) -> Option<(IpNet, &str)> {
        let (_, (last, owner)) = self.0.range(..=range.broadcast()).next_back()?;
        (last.contains(&range) || range.contains(last)).then_some((*last, &owner.name))
    }
}

/// `uplink` gives the machine's way to an address.
pub(super) fn plan<'a>(
    own: &Peer,
    peers: &'a [Peer],
    cluster_cidrs: &[IpNet],
    uplink: &dyn Fn(IpAddr) -> Option<Uplink>,
) -> Plan<'a> {
    let problem = |peer: &Peer, range, why| format!("{range} of the node {} has no route: {why}", peer.name);
    let mut plan = Plan::default();
    let mut owners = Owners::default();
    let mut by_age: Vec<&Peer> = peers.iter().collect();
    by_age.sort_by_key(|peer| peer.created);
    for peer in by_age {
        for &range in
            peer.pod_cidrs.iter().filter(|range| own.pod_address(Family::of(range.addr())).is_some())
        {
            match check_range(own, peer, range, cluster_cidrs, &owners) {
                Ok(()) => drop(owners.0.insert(range.network(), (range, peer))),
                Err(why) => plan.problems.push(problem(peer, range, why)),
            }
        }
    }
    for &(range, peer) in owners.0.values() {
        let mut addresses = peer.addresses.iter().map(IpNet::addr);
        let is_of_pod = |address: &IpAddr| {
            owners.overlapping((*address).into()).is_some()
                || own.pod_cidrs.iter().any(|ours| ours.contains(address))
        };
        let found = match addresses.find(is_of_pod) {
            Some(address) => {
                Err(format!("its address {address} lies in a range of pods; check its --node-ip"))
            }
            None => path(own, peer, range, uplink),
        };
        match found {
            Ok(path) => plan.paths.push(path),
            Err(why) => plan.problems.push(problem(peer, range, why)),
        }
    }
    plan
}

fn check_range(
    own: &Peer,
    peer: &Peer,
    range: IpNet,
    cluster_cidrs: &[IpNet],
    owners: &Owners<'_>,
) -> Result<(), String> {
    if let Some(ours) = own.pod_cidrs.iter().find(|ours| ours.contains(&range) || range.contains(*ours)) {
        return Err(format!("it overlaps this node's {ours}; delete one of the two Nodes"));
    }
    let mut addresses = own.addresses.iter().chain(&peer.addresses).map(IpNet::addr);
    if let Some(address) = addresses.find(|address| range.contains(address)) {
        return Err(format!(
            "it contains the node address {address}; the cluster CIDR must lie outside the nodes' network"
        ));
    }
    let mut of_cluster = Family::of(range.addr()).ranges(cluster_cidrs).peekable();
    if of_cluster.peek().is_some() && !of_cluster.any(|all| all.contains(&range)) {
        return Err(
            "it lies outside --cluster-cidr; delete that Node, or add the range to the flag".to_owned()
        );
    }
    match owners.overlapping(range) {
        Some((theirs, owner)) => {
            Err(format!("it overlaps {theirs} of the node {owner}; delete one of the two Nodes"))
        }
        None => Ok(()),
    }
}

fn path<'a>(
    own: &Peer,
    peer: &'a Peer,
    range: IpNet,
    uplink: &dyn Fn(IpAddr) -> Option<Uplink>,
) -> Result<Path<'a>, String> {
    if own.addresses.is_empty() {
        return Err("this machine does not have the InternalIP of its Node; check --node-ip".to_owned());
    }
    let family = Family::of(range.addr());
    let is_allowed = [own, peer].iter().all(|node| node.host_routes == HostRoutes::On);
    let (mode, remote) =
        match (own.subnet(family).zip(peer.subnet(family)), own.underlay().zip(peer.underlay())) {
            (Some((ours, theirs)), _)
                if is_allowed && ours.contains(&theirs.addr()) && theirs.contains(&ours.addr()) =>
            {
                (Mode::HostRoute, theirs.addr())
            }
            (_, Some((ours, theirs))) if Family::of(ours) == Family::of(theirs) => (Mode::Vxlan, theirs),
            _ => {
                return Err(
                    "VXLAN needs an IPv4 address on both nodes, or on neither; check --node-ip".to_owned()
                );
            }
        };
    let Uplink { link, mtu } =
        uplink(remote).ok_or_else(|| format!("this machine has no route to {remote}"))?;
    // The outer IP header, UDP, VXLAN and the inner Ethernet header.
    let overhead = if mode == Mode::Vxlan { Family::of(remote).choose(50, 70) } else { 0 };
    let own_mtu = mtu.saturating_sub(overhead);
    Ok(Path { peer, range, mode, remote, link, mtu: own_mtu.min(peer.mtu.saturating_sub(overhead)), own_mtu })
}

impl Path<'_> {
    /// The destinations that see the addresses of this node's pods: the range, and the peer's own address.
    pub(super) fn destinations(&self) -> impl Iterator<Item = IpNet> {
        std::iter::once(self.range).chain(self.node_address())
    }

    /// None through the tunnel while there is no device.
    pub(super) fn routes(&self, own: &Peer, tunnel: Option<u32>) -> Vec<Route> {
        let family = Family::of(self.range.addr());
        let route = |link, gateway, source| Route {
            gateway: Some(gateway),
            source,
            metric: ROUTE_METRIC,
            mtu: Some(self.mtu),
            ..Route::new(self.range, link)
        };
        match (self.mode, tunnel) {
            (Mode::HostRoute, _) => {
                vec![route(self.link, self.remote, own.subnet(family).map(|own| own.addr()))]
            }
            (Mode::Vxlan, None) => Vec::new(),
            (Mode::Vxlan, Some(link)) => {
                // With the node's InternalIP as the source, replies would come back outside the tunnel.
                let route = route(link, self.peer.gateway(self.range), own.pod_address(family));
                let to_pods = Route { is_on_link: family == Family::V4, ..route };
                // Only for packets of pods, whose address the link may not carry. The outer packets go to this address too.
                let to_node =
                    self.node_address().map(|destination| Route { destination, table: TABLE, ..to_pods });
                std::iter::once(to_pods).chain(to_node).collect()
            }
        }
    }

    /// The entries of the tunnel device.
    pub(super) fn entries(&self) -> impl Iterator<Item = Entry> {
        let (mac, gateway) = (self.peer.mac(), self.peer.gateway(self.range));
        let entries = [Entry::Forwarding(mac, self.remote), Entry::Neighbour(mac, gateway)];
        (self.mode == Mode::Vxlan).then_some(entries).into_iter().flatten()
    }

    fn node_address(&self) -> Option<IpNet> {
        Family::of(self.range.addr()).first(&self.peer.confirmed).map(IpNet::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Name, addresses, pod CIDRs and MTU; then `off` for a node without host routes.
    fn peer(text: &str) -> Peer {
        let words: Vec<&str> = text.split(' ').collect();
        let ranges = |list: &str| list.split(',').map(|range| range.parse().unwrap()).collect();
        Peer {
            name: words[0].into(),
            addresses: ranges(words[1]),
            pod_cidrs: ranges(words[2]),
            mtu: words[3].parse().unwrap(),
            host_routes: if words.len() == 4 { HostRoutes::On } else { HostRoutes::Off },
            ..Peer::default()
        }
    }

    fn shown(own: &Peer, peers: &[Peer]) -> Vec<String> {
        let is_routed = |address: IpAddr| !address.to_string().starts_with("203.");
        let plan = plan(own, peers, &["10.244.0.0/16".parse().unwrap()], &|address| {
            is_routed(address).then_some(Uplink { link: 2, mtu: own.mtu })
        });
        plan.paths.iter().map(|path| format!("{:?} {}", path.mode, path.mtu)).chain(plan.problems).collect()
    }

    #[test]
    fn both_ends_choose_the_same_mode_and_mtu() {
        let v4 = "a 192.0.2.1/24 10.244.0.0/24 1500";
        let both = "a 192.0.2.1/24,2001:db8::1/64 10.244.0.0/24,fd00:0::/64 1500";
        for (one, other, expected) in [
            (v4, "b 192.0.2.2/24 10.244.1.0/24 9000", "HostRoute 1500"),
            (v4, "b 192.0.2.2/24 10.244.1.0/24 1500 off", "Vxlan 1450"),
            (v4, "b 192.0.2.2/32 10.244.1.0/24 1500", "Vxlan 1450"),
            (v4, "b 198.51.100.2/24 10.244.1.0/24 1400", "Vxlan 1350"),
            (
                both,
                "b 192.0.2.2/24,2001:db8:1::2/64 10.244.1.0/24,fd00:1::/64 1500",
                "HostRoute 1500, Vxlan 1450",
            ),
            ("a 2001:db8::1/64 fd00:0::/64 1500", "b 2001:db8:1::2/64 fd00:1::/64 1500", "Vxlan 1430"),
        ] {
            for (own, other) in [(one, other), (other, one)] {
                assert_eq!(shown(&peer(own), &[peer(other)]).join(", "), expected, "{own} to {other}");
            }
        }
    }

    #[test]
    fn a_peer_without_a_path_is_named_and_costs_no_other_its_own() {
        let good = peer("b 192.0.2.2/24 10.244.1.0/24 1500");
        for (bad, reason) in [
            ("c 192.0.2.3/24 10.244.1.0/24 1500", "it overlaps 10.244.1.0/24 of the node b"),
            ("c 192.0.2.3/24 10.244.1.128/25 1500", "it overlaps 10.244.1.0/24 of the node b"),
            ("c 192.0.2.3/24 10.96.0.0/24 1500", "it lies outside --cluster-cidr"),
            ("c 10.244.1.3/24 10.244.2.0/24 1500", "its address 10.244.1.3 lies in a range of pods"),
            ("c 192.0.2.3/24 10.244.0.0/16 1500", "it overlaps this node's 10.244.0.0/24"),
            ("c 192.0.2.3/24 192.0.2.0/25 1500", "it contains the node address 192.0.2.1"),
            ("c 2001:db8::3/64 10.244.2.0/24 1500", "VXLAN needs an IPv4 address on both nodes"),
            ("c 203.0.113.3/24 10.244.2.0/24 1500", "this machine has no route to 203.0.113.3"),
        ] {
            let shown = shown(&peer("a 192.0.2.1/24 10.244.0.0/24 1500"), &[good.clone(), peer(bad)]);
            assert!(
                matches!(&shown[..], [path, problem] if path == "HostRoute 1500" && problem.contains(reason)),
                "{shown:?}"
            );
        }
    }

    #[test]
    fn of_overlapping_ranges_the_older_nodes_is_routed() {
        let made =
            |text, at| Peer { created: Some(keelson_client::Timestamp::from_seconds(at)), ..peer(text) };
        let peers =
            [made("b 192.0.2.2/24 10.244.2.0/23 576", 2), made("c 192.0.2.3/24 10.244.3.0/24 1500", 1)];
        let shown = shown(&peer("a 192.0.2.1/24 10.244.0.0/24 1500"), &peers);
        assert!(
            matches!(&shown[..], [path, problem] if path == "HostRoute 1500" && problem.starts_with("10.244.2.0/23"))
        );
    }
}
