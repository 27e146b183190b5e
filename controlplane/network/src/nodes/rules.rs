//! The table of the traffic between nodes: exceptions from masquerading, the MSS of TCP, and the tunnel's port.
//!
//! # Invariants
//! - The number of rules does not grow with the nodes: ranges are elements of one set for each prefix length.
//! - It is a table of its own, since the plug-in writes that of the pods and knows no other node.

use std::collections::BTreeSet;

use super::peer::Peer;
use super::plan::Path;
use super::{TUNNEL_GROUP, TUNNEL_PORT};
use crate::ip::{Family, Protocol};
use crate::nftables::Side::{Destination, Source};
use crate::nftables::{Data, Field, Item, Point, Rule, SetKind, State, Table, Tuple, Verdict, priority};
use crate::pods::LINK_GROUP;

const ADDRESS: &[Field] = &[Field::Address(Destination)];

/// Empty if there is no path.
pub(super) fn table(family: Family, own: &Peer, paths: &[Path<'_>]) -> Table {
    let mut table = Table::default();
    if let Some(address) =
        own.underlay().filter(|address| Family::of(*address) == family && !paths.is_empty())
    {
        // VXLAN has no authentication, and a packet from the tunnel is taken for one of a pod.
        let tunnel = || Rule::new(family).protocol(Protocol::Udp).port(Destination, TUNNEL_PORT);
        let from_peer =
            tunnel().within(Destination, address.into()).member(&[Field::Address(Source)], "peers");
        let rules = vec![from_peer.then(Verdict::Accept), tunnel().then(Verdict::Drop)];
        table.add([
            Item::set("peers", ADDRESS, SetKind::Keys),
            Item::filter("tunnel", Point::Input, priority::FILTER, rules),
        ]);
        let peers = paths.iter().filter_map(|path| path.peer.subnet(family));
        table
            .add(peers.map(|peer| Item::element("peers", Tuple::default().address(peer.addr()), Data::None)));
    }

    let (mut lengths, mut pod_lengths) = (BTreeSet::new(), BTreeSet::new());
    for path in paths.iter().filter(|path| Family::of(path.range.addr()) == family) {
        pod_lengths.insert(path.range.prefix_len());
        for range in path.destinations() {
            lengths.insert(range.prefix_len());
            table.add([Item::element(
                set(range.prefix_len()),
                Tuple::default().address(range.addr()),
                Data::None,
            )]);
        }
    }
    if lengths.is_empty() {
        return table;
    }
    let rule = || Rule::new(family);
    let mut kept = Vec::new();
    for &length in &lengths {
        table.add([Item::set(set(length), ADDRESS, SetKind::Keys)]);
        let to_peer = |pods| rule().within(Source, pods).prefix_member(Destination, length, &set(length));
        kept.extend(family.ranges(&own.pod_cidrs).map(|pods| to_peer(pods).keep_source()));
    }
    // An invalid segment is not translated back, and its receiver would answer with a reset that ends the connection.
    let invalid = pod_lengths.iter().map(|&length| {
        let from_pod = rule().state(State::Invalid).prefix_member(Source, length, &set(length));
        from_pod.protocol(Protocol::Tcp).then(Verdict::Drop)
    });
    // For pods that are older than the smallest MTU, and for clients of node ports, where ICMP is filtered.
    let clamped = [LINK_GROUP, TUNNEL_GROUP].into_iter().flat_map(|group| {
        [Source, Destination]
            .map(|side| rule().protocol(Protocol::Tcp).syn().link_group(side, group).clamp_mss())
    });
    table.add([
        // After the masquerading that a service proxy asks for, and before that of the pods' table.
        Item::nat("nat-postrouting", Point::Postrouting, priority::SRCNAT + 5, kept),
        Item::filter("invalid", Point::Prerouting, priority::DSTNAT - 10, invalid.collect()),
        Item::filter("mss", Point::Forward, priority::MANGLE, clamped.collect()),
    ]);
    table
}

fn set(prefix_length: u8) -> String {
    format!("cluster-{prefix_length}")
}
