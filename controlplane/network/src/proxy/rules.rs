//! The layout of the proxy's table: a fixed skeleton of chains, and map elements for each frontend.
//!
//! | map or set | key | value |
//! |---|---|---|
//! | `services` | address, protocol, port | the picking chain of a ClusterIP |
//! | `externals`, `local-externals` | the same, of the other frontends, by traffic policy | |
//! | `cluster-picks`, `local-picks` | the same | the picking chain of an external frontend, by traffic policy |
//! | `endpoints`, `local-endpoints` | the same and an index | address and port |
//! | `refused` | address, protocol, port | `refuse` without any endpoint, drop without a local one |
//! | `source-ranges` | the same | the chain of a load balancer's allowed clients |
//! | `cluster-ips`, `hairpin` | address; the same address twice | |
//!
//! # Invariants
//! - All frontends with N endpoints share the chain `pick-N`. The kernel checks each new rule against every map, so a chain per
//!   Service would make loading quadratic. Only session affinity and source ranges need chains of their own.
//! - Those chains are named after their content, so they are never changed.
//! - No verdict map leads to another. Older kernels walk every path at each change, which would take quadratic time.
//!
//! Source: Kubernetes `pkg/proxy/nftables`, for the hooks, their priorities and the masquerade mark.

use std::net::SocketAddr;

use ipnet::IpNet;

use super::Host;
use super::frontends::{Affinity, Frontend, Kind};
use crate::ip::{Family, Protocol};
use crate::netlink::route::LOOPBACK;
use crate::nftables::Side::{Destination, Source};
use crate::nftables::{
    Data, Field, Item, Name, Point, Rule, SetKind, State, Tuple, Verdict, digest, priority,
};

/// The bit of the packet mark that asks for masquerading.
const MASQUERADE: u32 = 1 << 14;

const KEY: &[Field] = &[Field::Address(Destination), Field::Protocol, Field::Port];
const INDEXED_KEY: &[Field] = &indexed_key(1);
const CLIENT: &[Field] = &[Field::Address(Source)];
const SERVER: &[Field] = &[Field::Address(Destination)];
const BOTH_ENDS: &[Field] = &[Field::Address(Source), Field::Address(Destination)];

/// A map of endpoints, and the prefix of the chains that pick from it.
type Pool = (&'static str, &'static str);
const CLUSTER: Pool = ("endpoints", "pick");
const LOCAL: Pool = ("local-endpoints", "pick-local");

const fn indexed_key(count: u32) -> [Field; 4] {
    [Field::Address(Destination), Field::Protocol, Field::Port, Field::Random(count)]
}

/// The items that do not depend on Services.
pub(super) fn skeleton(family: Family, host: &Host) -> Vec<Item> {
    let maps = ["services", "cluster-picks", "local-picks", "refused", "source-ranges"];
    let mut items = Vec::from(maps.map(|name| Item::set(name, KEY, SetKind::Verdicts)));
    items.extend([
        Item::set("externals", KEY, SetKind::Keys),
        Item::set("local-externals", KEY, SetKind::Keys),
        Item::set("cluster-ips", SERVER, SetKind::Keys),
        Item::set("hairpin", BOTH_ENDS, SetKind::Keys),
    ]);
    for pool in [CLUSTER, LOCAL] {
        items.extend([Item::set(pool.0, INDEXED_KEY, SetKind::Targets), pick_chain(family, pool, 1).1]);
    }
    items.extend(translation(family, host));
    items.extend(filters(family));
    items
}

fn translation(family: Family, host: &Host) -> [Item; 6] {
    let rule = || Rule::new(family);
    let pods = || family.ranges(&host.pod_ranges);
    let mut services = Vec::new();
    if pods().next().is_some() {
        // An endpoint on another node would answer an outside client directly.
        services
            .push(rule().member(SERVER, "cluster-ips").outside(Source, pods()).set_mark(MASQUERADE, true));
    }
    services.extend([
        rule().dispatch(KEY, "services"),
        rule().member(KEY, "externals").then(Verdict::Goto("external".into())),
        rule().member(KEY, "local-externals").then(Verdict::Goto("external-local".into())),
    ]);

    // This node's clients are not subject to the external traffic policy. A pod of another node is: an endpoint on a third one
    // would answer it directly.
    let from_pod = |range| rule().within(Source, range).dispatch(KEY, "cluster-picks");
    let mut external_local: Vec<Rule> = family.ranges(&host.own_pod_ranges).map(from_pod).collect();
    external_local.push(rule().local(true, Source).then(Verdict::Goto("external".into())));
    external_local.push(rule().dispatch(KEY, "local-picks"));

    let postrouting = vec![
        // The node's connection to an endpoint on its own address comes back anyway.
        rule().leaves_by(true, LOOPBACK).marked(MASQUERADE).set_mark(MASQUERADE, false),
        rule().marked(MASQUERADE).set_mark(MASQUERADE, false).masquerade(),
        rule().leaves_by(false, LOOPBACK).translated().member(BOTH_ENDS, "hairpin").masquerade(),
    ];
    let enter = || vec![rule().then(Verdict::Jump("services".into()))];
    [
        Item::chain("services", services),
        Item::chain("external", vec![rule().set_mark(MASQUERADE, true).dispatch(KEY, "cluster-picks")]),
        Item::chain("external-local", external_local),
        Item::nat("nat-prerouting", Point::Prerouting, priority::DSTNAT, enter()),
        Item::nat("nat-output", Point::Output, priority::DSTNAT, enter()),
        Item::nat("nat-postrouting", Point::Postrouting, priority::SRCNAT, postrouting),
    ]
}

fn filters(family: Family) -> [Item; 7] {
    let rule = || Rule::new(family);
    let untranslated = vec![
        rule().dispatch(KEY, "refused"),
        rule().member(SERVER, "cluster-ips").then(Verdict::Goto("refuse".into())),
    ];
    let check = || vec![rule().state(State::New).then(Verdict::Jump("untranslated".into()))];
    let check_source = || vec![rule().state(State::New).dispatch(KEY, "source-ranges")];
    [
        // The kernel limits the rate of ICMP errors, but not that of resets.
        Item::chain("refuse", vec![rule().protocol(Protocol::Tcp).reset(), rule().reject()]),
        Item::chain("untranslated", untranslated),
        Item::filter("filter-input", Point::Input, priority::FILTER, check()),
        Item::filter("filter-forward", Point::Forward, priority::FILTER, check()),
        Item::filter("filter-output", Point::Output, priority::FILTER, check()),
        Item::filter("sources-prerouting", Point::Prerouting, priority::DSTNAT - 10, check_source()),
        Item::filter("sources-output", Point::Output, priority::DSTNAT - 10, check_source()),
    ]
}

/// The items of one frontend.
pub(super) fn items(frontend: &Frontend) -> Vec<Item> {
    let Frontend { key, kind, is_local, source_ranges, backends } = frontend;
    let address = key.address.ip();
    let mut out = Items {
        family: Family::of(address),
        frontend,
        key: Tuple::default().address(address).protocol(key.protocol).port(key.address.port()),
        items: Vec::new(),
    };
    let (cluster, local) = (&backends.cluster, &backends.local);
    match (kind, is_local) {
        _ if cluster.is_empty() => out.verdict("refused", Verdict::Goto("refuse".into())),
        (Kind::ClusterIp, false) => out.pick("services", CLUSTER, cluster),
        (Kind::ClusterIp, true) => out.pick("services", LOCAL, local),
        (_, false) => {
            out.member("externals");
            out.pick("cluster-picks", CLUSTER, cluster);
        }
        (_, true) => {
            out.member("local-externals");
            out.pick("cluster-picks", CLUSTER, cluster);
            out.pick("local-picks", LOCAL, local);
        }
    }
    if let Some(ranges) = source_ranges {
        out.restrict(ranges);
    }
    if *kind == Kind::ClusterIp {
        out.items.push(Item::element("cluster-ips", Tuple::default().address(address), Data::None));
        let twice = backends.hairpin.iter().map(|pod| Tuple::default().address(*pod).address(*pod));
        out.items.extend(twice.map(|key| Item::element("hairpin", key, Data::None)));
    }
    out.items
}

struct Items<'a> {
    family: Family,
    frontend: &'a Frontend,
    key: Tuple,
    items: Vec<Item>,
}

impl Items<'_> {
    fn member(&mut self, set: &'static str) {
        self.items.push(Item::element(set, self.key.clone(), Data::None));
    }

    fn verdict(&mut self, map: &'static str, verdict: Verdict) {
        self.items.push(Item::element(map, self.key.clone(), Data::Verdict(verdict)));
    }

    /// Makes `map` lead to one of `endpoints`.
    fn pick(&mut self, map: &'static str, pool: Pool, endpoints: &[SocketAddr]) {
        if endpoints.is_empty() {
            // Other nodes have endpoints, and a load balancer will find one of them.
            return self.verdict("refused", Verdict::Drop);
        }
        let chain = if let Some(affinity) = &self.frontend.backends.affinity {
            self.affinity_chain(affinity, endpoints)
        } else {
            for (index, endpoint) in (0..).zip(endpoints) {
                let target = Tuple::default().address(endpoint.ip()).port(endpoint.port());
                self.items.push(Item::element(pool.0, self.key.clone().index(index), Data::Value(target)));
            }
            let (name, chain) = pick_chain(self.family, pool, endpoints.len() as u32);
            self.items.push(chain);
            name
        };
        self.verdict(map, Verdict::Goto(chain));
    }

    /// Each endpoint has a set of its clients, which lives as long as the endpoint is in use.
    fn affinity_chain(&mut self, affinity: &Affinity, endpoints: &[SocketAddr]) -> Name {
        let rule = Rule::new(self.family).protocol(self.frontend.key.protocol);
        let (mut known, mut new) = (Vec::new(), Vec::new());
        for (index, &endpoint) in endpoints.iter().enumerate() {
            let identity = format!("{} {endpoint} {}", affinity.service_port, affinity.seconds);
            let set = format!("clients-{}", digest([identity.as_bytes()]));
            known.push(rule.clone().member(CLIENT, &set).remember(CLIENT, &set).dnat(endpoint));
            new.push(
                rule.clone().one_in((endpoints.len() - index) as u32).remember(CLIENT, &set).dnat(endpoint),
            );
            self.items.push(Item::set(set, CLIENT, SetKind::Expiring(affinity.seconds)));
        }
        // A rule ends early if its set is full.
        self.named_chain("affinity", [known, new, vec![rule.dnat(endpoints[0])]].concat())
    }

    fn restrict(&mut self, ranges: &[IpNet]) {
        let rule = || Rule::new(self.family);
        let allowed = ranges.iter().map(|range| rule().within(Source, *range).then(Verdict::Return));
        let rules = allowed.chain([rule().then(Verdict::Drop)]).collect();
        let chain = self.named_chain("sources", rules);
        self.verdict("source-ranges", Verdict::Goto(chain));
    }

    fn named_chain(&mut self, prefix: &str, rules: Vec<Rule>) -> Name {
        let name = format!("{prefix}-{}", digest(rules.iter().map(Rule::bytes)));
        self.items.push(Item::chain(name.clone(), rules));
        name.into()
    }
}

fn pick_chain(family: Family, (map, prefix): Pool, count: u32) -> (Name, Item) {
    // nft cannot load a listing again in which a port is translated without a protocol.
    let pick = |protocol| Rule::new(family).protocol(protocol).dnat_by(&indexed_key(count), map);
    let mut rules = Vec::from(Protocol::ALL.map(pick));
    if count > 1 {
        // For a packet that came here just before a transaction removed the endpoint that it picks.
        rules.push(Rule::new(family).then(Verdict::Goto(format!("{prefix}-1").into())));
    }
    let name = format!("{prefix}-{count}");
    (name.clone().into(), Item::chain(name, rules))
}
