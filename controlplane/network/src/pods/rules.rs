//! The table of the pod network: masquerading, host ports, and filters for packets that no pod may send.
//!
//! # Invariants
//! - It does not depend on the service proxy, so either can be replaced alone.
//!
//! Source: the behaviour of the CNI plug-ins `portmap` and `bridge` with `ipMasq`.

use std::collections::BTreeMap;

use ipnet::IpNet;

use super::{Attachment, LINK_GROUP, Settings};
use crate::ip::{Family, Protocol};
use crate::nftables::Side::{Destination, Source};
use crate::nftables::{Data, Field, Item, Point, Rule, SetKind, State, Table, Tuple, Verdict, priority};

const ANY_ADDRESS: &[Field] = &[Field::Protocol, Field::Port];
const ONE_ADDRESS: &[Field] = &[Field::Address(Destination), Field::Protocol, Field::Port];
const BOTH_ENDS: &[Field] = &[Field::Address(Source), Field::Address(Destination)];

/// Empty if no pod has or can get an address of the family.
pub(super) fn table<'a>(
    family: Family,
    settings: &Settings,
    attachments: impl Iterator<Item = &'a Attachment> + Clone,
) -> Table {
    let mut ranges: Vec<IpNet> = family.ranges(&settings.pod_cidrs).collect();
    // Pods outlive a change of the Node's pod CIDR.
    for address in attachments.clone().filter_map(|attachment| family.first(&attachment.addresses)) {
        if !ranges.iter().any(|range| range.contains(&address)) {
            ranges.push(address.into());
        }
    }
    if ranges.is_empty() {
        return Table::default();
    }
    let mut table = Table::from_iter(filters(family));
    table.add(masquerading(family, &ranges, settings));
    table.add(host_port_chains(family));
    table.add(host_ports(family, attachments));
    table
}

fn filters(family: Family) -> [Item; 2] {
    let from_pod = || Rule::new(family).link_group(Source, LINK_GROUP);
    let drop = |rule: Rule| rule.then(Verdict::Drop);
    // `rp_filter` is IPv4 only, and `all.rp_filter=2` makes it loose on every link.
    let forged = vec![drop(from_pod().spoofed()), drop(from_pod().within(Destination, family.loopback()))];
    // An invalid segment is not translated back, and its receiver would answer with a reset that ends the connection.
    let invalid = vec![drop(from_pod().protocol(Protocol::Tcp).state(State::Invalid))];
    [
        Item::filter("forged", Point::Prerouting, priority::RAW, forged),
        Item::filter("invalid", Point::Prerouting, priority::DSTNAT - 10, invalid),
    ]
}

fn masquerading(family: Family, ranges: &[IpNet], settings: &Settings) -> [Item; 2] {
    let rule = || Rule::new(family);
    let to_pod = || rule().link_group(Destination, LINK_GROUP);
    let mut rules = vec![
        // A pod cannot answer its own address or the node's 127.0.0.1 through the node.
        to_pod().member(BOTH_ENDS, "hairpin").masquerade(),
        to_pod().within(Source, family.loopback()).masquerade(),
        to_pod().then(Verdict::Return),
    ];
    let kept = family.ranges(&settings.non_masquerade_cidrs).chain([family.multicast()]);
    rules.extend(kept.map(|range| rule().within(Destination, range).then(Verdict::Return)));
    rules.extend(ranges.iter().map(|range| rule().within(Source, *range).masquerade()));
    [
        Item::set("hairpin", BOTH_ENDS, SetKind::Keys),
        Item::nat("nat-postrouting", Point::Postrouting, priority::SRCNAT + 10, rules),
    ]
}

fn host_port_chains(family: Family) -> [Item; 5] {
    let enter = |excluded: Option<IpNet>| {
        let rule = Rule::new(family).outside(Destination, excluded).local(true, Destination);
        vec![rule.then(Verdict::Jump("host-ports".into()))]
    };
    let look_up =
        |(key, map)| Protocol::ALL.map(|protocol| Rule::new(family).protocol(protocol).dnat_by(key, map));
    let rules = [(ONE_ADDRESS, "host-ip-ports"), (ANY_ADDRESS, "host-ports")].into_iter().flat_map(look_up);
    let (loopback, after_services) = (Some(family.loopback()), priority::DSTNAT + 10);
    [
        Item::set("host-ports", ANY_ADDRESS, SetKind::Targets),
        Item::set("host-ip-ports", ONE_ADDRESS, SetKind::Targets),
        Item::chain("host-ports", rules.collect()),
        // A neighbour can send packets to 127.0.0.1.
        Item::nat("nat-prerouting", Point::Prerouting, after_services, enter(loopback)),
        // IPv6 has no `route_localnet`.
        Item::nat("nat-output", Point::Output, after_services, enter(family.choose(None, loopback))),
    ]
}

fn host_ports<'a>(family: Family, attachments: impl Iterator<Item = &'a Attachment>) -> Vec<Item> {
    // The newest sandbox takes a port from one that has not been detached yet.
    let mut elements = BTreeMap::new();
    for attachment in attachments {
        let Some(address) = family.first(&attachment.addresses) else { continue };
        for port in &attachment.ports {
            let (map, key) = match port.host_ip {
                Some(host_ip) if Family::of(host_ip) != family => continue,
                Some(host_ip) if !host_ip.is_unspecified() => {
                    ("host-ip-ports", Tuple::default().address(host_ip))
                }
                _ => ("host-ports", Tuple::default()),
            };
            let target = Tuple::default().address(address).port(port.container_port);
            elements.insert((map, key.protocol(port.protocol).port(port.host_port)), Data::Value(target));
            elements.insert(("hairpin", Tuple::default().address(address).address(address)), Data::None);
        }
    }
    elements.into_iter().map(|((set, key), data)| Item::element(set, key, data)).collect()
}
