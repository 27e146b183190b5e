//! The blocking half of [`Network`](crate::Network): it brings the kernel and the CNI configuration in line with the objects.
//!
//! # Invariants
//! - The CNI configuration is written last, so that no pod starts before the rules of Services exist.
//! - UDP flows are deleted after the rules have changed; before, their next packet would bring them back.
//! - A sync can be repeated after an error at any step.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use ipnet::IpNet;
use keelson_client::Event;
use keelson_client::views::{Node, Object, Service};
use serde_json::Value;

use crate::error::{Context, Error};
use crate::host::{self, Changes, firewall, sysctl};
use crate::ip::{Family, parse_ranges};
use crate::netlink::conntrack;
use crate::netlink::route::{self, LOOPBACK, Route, Routing};
use crate::nftables::{Nftables, TableId};
use crate::nodes::probe::Finding;
use crate::nodes::{Kernel, Nodes, Peer};
use crate::options::{Options, Switch};
use crate::pods::{Pods, ROUTE_METRIC, Settings, conflist};
use crate::proxy::health::HealthCheck;
use crate::proxy::{self, Host, Key, Objects, Proxy};

const MTU_DEFAULT: u32 = 1500;

/// The extent of a sync; each includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Depth {
    /// The changed Services.
    Services,
    /// Addresses, routes, settings, foreign rules, the pod network and the other nodes.
    Machine,
    /// Each element of the proxy's tables.
    Everything,
}

/// A problem that the user should know of.
#[derive(Debug)]
pub(crate) struct Warning {
    pub(crate) about: Object,
    pub(crate) reason: &'static str,
    pub(crate) message: String,
}

pub(crate) struct Dataplane {
    options: Options,
    routing: Routing,
    nftables: Nftables,
    changes: Changes,
    objects: Objects,
    /// Its last known state, which outlives a deletion.
    node: Option<Arc<Node>>,
    nodes: Nodes,
    /// This node as the others shall see it; none before the first sync.
    own: Option<Peer>,
    service_ranges: Vec<IpNet>,
    /// The depth that the next sync needs.
    depth: Depth,
    /// The machine's addresses, each with the index of its link.
    addresses: BTreeMap<IpAddr, u32>,
    /// The plug-in's settings, without pod CIDRs while the pod network is off.
    settings: Settings,
    proxy: Option<Proxy>,
    /// UDP frontends whose flows have yet to be checked.
    changed_udp: BTreeMap<SocketAddr, Vec<SocketAddr>>,
    /// The messages that were logged or recorded and still hold.
    notices: BTreeSet<String>,
    warnings: Vec<Warning>,
}

/// The result of looking at the machine.
struct Survey {
    host: Host,
    own: Peer,
    /// Whether our CNI configuration is wanted.
    has_pod_network: bool,
}

impl Dataplane {
    /// Connects to the calling thread's network namespace.
    pub(crate) fn open(options: Options) -> Result<Dataplane, Error> {
        let nodes = Nodes::new(&options);
        Ok(Dataplane {
            routing: Routing::open().context("open an rtnetlink socket")?,
            nftables: Nftables::open().context("open a netfilter socket")?,
            changes: Changes::open(&options.paths.state_dir)?,
            options,
            objects: Objects::default(),
            node: None,
            nodes,
            own: None,
            service_ranges: Vec::new(),
            depth: Depth::Everything,
            addresses: BTreeMap::new(),
            settings: Settings::default(),
            proxy: None,
            changed_udp: BTreeMap::new(),
            notices: BTreeSet::new(),
            warnings: Vec::new(),
        })
    }

    /// The netlink ports that notifications name as the cause of our own changes: to nftables, and to routes.
    pub(crate) fn ports(&self) -> [u32; 2] {
        [self.nftables.socket().port(), self.routing.port()]
    }

    /// Takes a change of a Service, an EndpointSlice or the own Node.
    pub(crate) fn observe(&mut self, event: &Event) {
        self.objects.observe(event);
        let Event::Applied { new: Object::Node(node), .. } = event else { return };
        let old = self.node.replace(Arc::clone(node));
        let is_same = |old: &Node| facts(old) == facts(node) && old.spec.provider_id == node.spec.provider_id;
        if self.nodes.observe_own(old.as_deref(), node) || !old.as_deref().is_some_and(is_same) {
            self.require(Depth::Machine);
        }
    }

    /// Takes an event of the watch of all Nodes.
    pub(crate) fn observe_nodes(&mut self, event: &Event) {
        if self.nodes.observe(event) {
            self.require(Depth::Machine);
        }
    }

    /// Takes an echo from an address that a peer announces.
    pub(crate) fn hear(&mut self, address: IpAddr) {
        if self.nodes.hear(address) {
            self.require(Depth::Machine);
        }
    }

    /// Takes a failed probe.
    pub(crate) fn learn(&mut self, finding: &Finding) {
        let warning = self.nodes.learn(finding, self.options.host_routes).zip(self.node.clone());
        self.warnings.extend(warning.map(|((reason, message), node)| Warning {
            about: Object::Node(node),
            reason,
            message,
        }));
        self.require(Depth::Machine);
    }

    /// Takes the end of a period, after which the machine is looked at again.
    pub(crate) fn end_period(&mut self) {
        self.nodes.end_period();
        self.require(Depth::Machine);
    }

    pub(crate) fn nodes(&self) -> &Nodes {
        &self.nodes
    }

    /// Whether the built-in service proxy is on.
    pub(crate) fn has_proxy(&self) -> bool {
        self.proxy.as_ref().is_some_and(|proxy| !proxy.host().families.is_empty())
    }

    /// The merge patch that the annotations of the own Node need.
    pub(crate) fn annotations(&self) -> Option<Value> {
        self.own.as_ref()?.patch(&self.options, self.node.as_ref()?)
    }

    pub(crate) fn service_ranges(&self) -> &[IpNet] {
        &self.service_ranges
    }

    pub(crate) fn set_service_ranges(&mut self, ranges: Vec<IpNet>) {
        if ranges != self.service_ranges {
            self.service_ranges = ranges;
            self.require(Depth::Machine);
        }
    }

    /// Makes the next sync at least this deep.
    pub(crate) fn require(&mut self, depth: Depth) {
        self.depth = self.depth.max(depth);
    }

    pub(crate) fn take_warnings(&mut self) -> Vec<Warning> {
        std::mem::take(&mut self.warnings)
    }

    /// The ports of health checks, and the addresses to serve them on.
    pub(crate) fn health_checks(&self) -> (Vec<HealthCheck>, Vec<IpAddr>) {
        let of = |proxy: &Proxy| {
            let own = self.node.clone().filter(|_| proxy.has_balancers()).map(HealthCheck::Proxy);
            (proxy.health_checks().cloned().chain(own).collect(), proxy.host().node_port_addresses.clone())
        };
        self.proxy.as_ref().map(of).unwrap_or_default()
    }

    /// Gives the reason why pods cannot start yet, if there is one. Services and EndpointSlices must have been listed.
    pub(crate) fn sync(&mut self) -> Result<Option<String>, Error> {
        let name = self.options.node_name.clone();
        let Some(node) = self.node.clone() else {
            return Ok(Some(format!("the Node {name} is not registered yet")));
        };
        if self.depth == Depth::Services {
            self.sync_services(&node, false)?;
            return Ok(self.missing_pod_cidr());
        }
        let Survey { host, own, has_pod_network } = self.survey(&node)?;
        let forwarded = [&host.families[..], &families(&self.settings.pod_cidrs)].concat();
        forwarded.iter().try_for_each(|family| self.changes.enable_forwarding(*family, &self.routing))?;
        let dns: Vec<IpAddr> = self.options.dns.iter().map(SocketAddr::ip).collect();
        self.changes.set_addresses(&dns, &self.routing)?;

        let is_new = self.proxy.as_ref().is_none_or(|proxy| *proxy.host() != host);
        if is_new {
            self.proxy = Some(Proxy::new(host));
            self.objects.touch(|_| true);
        } else if self.depth == Depth::Everything {
            // A process of the node may have opened or closed one of their ports.
            self.objects.touch(|service| {
                !service.spec.external_ips.is_empty() || &*service.spec.kind == "LoadBalancer"
            });
        }
        self.sync_services(&node, !is_new && self.depth == Depth::Everything)?;
        if self.has_proxy() {
            // The rules have loaded conntrack's module.
            self.changes.set_conntrack_timeouts()?;
        }
        self.sync_nodes(&node, own)?;
        let has_pods = self.sync_pods()?;

        let paths = &self.options.paths;
        if has_pod_network && !self.settings.pod_cidrs.is_empty() {
            conflist::install(paths, &self.options.program, &self.settings)?;
        } else {
            conflist::withdraw(paths)?;
        }
        if self.options.pod_network == Switch::Off && !has_pods {
            conflist::remove_links(paths)?;
        }
        self.depth = Depth::Services;
        Ok(self.missing_pod_cidr())
    }

    fn missing_pod_cidr(&self) -> Option<String> {
        let is_missing = self.settings.pod_cidrs.is_empty() && self.wants_pod_network();
        is_missing.then(|| {
            format!(
                "the Node {} has no spec.podCIDR; check that the node-ipam controller runs and that its cluster CIDR is not used up",
                self.options.node_name
            )
        })
    }

    fn wants_pod_network(&self) -> bool {
        match self.options.pod_network {
            Switch::Auto => conflist::foreign(&self.options.paths).is_none(),
            switch => switch == Switch::On,
        }
    }

    /// Reads the machine's addresses and foreign parts, and decides which of ours are on.
    fn survey(&mut self, node: &Arc<Node>) -> Result<Survey, Error> {
        let subnets = self.routing.subnets().context("list addresses")?;
        self.addresses = subnets.iter().map(|(subnet, link)| (subnet.addr(), *link)).collect();
        let chains = self.nftables.chains().context("list nftables chains")?;
        let has_pod_network = self.wants_pod_network();
        let has_proxy = match self.options.service_proxy {
            Switch::Auto => {
                !firewall::has_kube_proxy(&chains, self.proxy.as_ref().is_some_and(Proxy::has_balancers))
            }
            switch => switch == Switch::On,
        };

        let (pod_cidrs, internal_ips, zone) = facts(node);
        let is_usable = |address: &IpAddr| self.addresses.contains_key(address) && !address.is_loopback();
        let internal_ips: Vec<IpAddr> = internal_ips.into_iter().filter(is_usable).collect();
        let node_ips: Vec<IpAddr> =
            Family::ALL.iter().filter_map(|family| family.first(&internal_ips)).collect();
        let uplink = node_ips.first().map(|address| self.addresses[address]).filter(|link| *link != LOOPBACK);
        let links = self.routing.links().context("list links")?;
        let Options { cluster_cidrs, node_port_addresses: port_ranges, .. } = &self.options;
        self.settings = Settings {
            state_dir: std::path::absolute(&self.options.paths.state_dir).context("find the state folder")?,
            pod_cidrs: if has_pod_network { pod_cidrs.clone() } else { Vec::new() },
            non_masquerade_cidrs: cluster_cidrs.clone(),
            node_ips: node_ips.clone(),
            mtu: links.iter().find(|link| Some(link.index) == uplink).map_or(MTU_DEFAULT, |link| link.mtu),
        };

        let subnet = |address: &IpAddr| {
            subnets.iter().map(|(subnet, _)| *subnet).find(|subnet| subnet.addr() == *address)
        };
        let own = Peer {
            name: Arc::clone(&node.metadata.name),
            addresses: node_ips.iter().filter(|_| has_pod_network || has_proxy).filter_map(subnet).collect(),
            mtu: self.settings.mtu,
            pod_cidrs: self.settings.pod_cidrs.clone(),
            host_routes: self.nodes.host_routes(self.options.host_routes, node),
            ..Peer::default()
        };

        let is_served = |family: &Family| {
            *family == Family::V4
                || family.first(&node_ips).is_some()
                || family.ranges(&pod_cidrs).next().is_some()
        };
        let dns = self.options.dns;
        let has_node_ports = |address: &IpAddr| {
            let is_selected = port_ranges.iter().any(|range| range.contains(address));
            let is_link_local = matches!(address, IpAddr::V6(address) if address.is_unicast_link_local());
            let is_ours = dns.is_some_and(|dns| dns.ip() == *address);
            if port_ranges.is_empty() {
                node_ips.contains(address)
            } else {
                is_selected && !is_link_local && !is_ours
            }
        };
        let host = Host {
            name: self.options.node_name.clone(),
            zone,
            families: Family::ALL.into_iter().filter(|family| has_proxy && is_served(family)).collect(),
            node_port_addresses: self
                .addresses
                .keys()
                .copied()
                .filter(is_usable)
                .filter(has_node_ports)
                .collect(),
            node_ips,
            pod_ranges: IpNet::aggregate(&[&self.settings.pod_cidrs[..], cluster_cidrs].concat()),
            own_pod_ranges: if own.pod_cidrs.is_empty() { cluster_cidrs } else { &own.pod_cidrs }.clone(),
            is_user_namespace: host::is_user_namespace(),
            dns,
        };

        let mut aside = Vec::new();
        if let (Switch::Auto, Some(path)) = (self.options.pod_network, conflist::foreign(&self.options.paths))
        {
            aside.push(format!(
                "the built-in pod network is off, since {} configures another",
                path.display()
            ));
        }
        if self.options.service_proxy == Switch::Auto && !has_proxy {
            aside.push(
                "the built-in service proxy is off, since a kube-proxy runs on this machine".to_owned(),
            );
        }
        let firewalls = firewall::obstacles(&self.nftables, &chains, &self.settings.pod_cidrs);
        let mut obstacles: Vec<_> =
            firewalls.into_iter().map(|message| ("FirewallPolicy", message)).collect();
        let services = if has_proxy { &self.service_ranges[..] } else { &[] };
        let pods = if has_pod_network { &host.pod_ranges[..] } else { &[] };
        let overlaps = host::overlaps_in(&self.routing, services, pods)?;
        obstacles.extend(
            overlaps
                .iter()
                .map(|overlap| ("RangeOverlap", format!("{}; {}", overlap.problem, overlap.remedy))),
        );
        obstacles.extend(host::conntrack_pressure(sysctl::read).map(|message| ("ConntrackFull", message)));
        aside
            .iter()
            .filter(|notice| !self.notices.contains(*notice))
            .for_each(|notice| tracing::info!("{notice}"));
        for (reason, message) in
            obstacles.iter().filter(|(_, message)| !self.notices.contains(message)).cloned()
        {
            self.warnings.push(Warning { about: Object::Node(Arc::clone(node)), reason, message });
        }
        self.notices = aside.into_iter().chain(obstacles.into_iter().map(|(_, message)| message)).collect();
        Ok(Survey { host, own, has_pod_network })
    }

    /// With `verify`, the kernel's tables are read and repaired as well.
    fn sync_services(&mut self, node: &Arc<Node>, verify: bool) -> Result<(), Error> {
        let Some(proxy) = &mut self.proxy else { return Ok(()) };
        let is_taken = |Key { address, protocol }| {
            self.addresses.contains_key(&address.ip()) && host::is_listening(address, protocol)
        };
        for name in self.objects.take_changed() {
            let (service, slices) = self.objects.get(&name);
            for key in proxy.update(&name, service, slices, &is_taken) {
                self.warnings.extend(service.map(|service| port_in_use(service, key, node)));
            }
        }
        self.changed_udp.extend(proxy.take_changed_udp());

        let mut is_repaired = false;
        for family in Family::ALL {
            let (id, table) = (TableId { family, name: proxy::TABLE }, proxy.table(family));
            let had_changes = table.has_changes();
            if verify {
                table.distrust();
            }
            let written =
                self.nftables.sync(id, table).context(format!("write the nftables table {}", id.name))?;
            is_repaired |= verify && written && !had_changes;
        }
        if is_repaired {
            let message = format!(
                "another program has changed or deleted the nftables table {}; it was restored",
                proxy::TABLE
            );
            self.warnings.push(Warning {
                about: Object::Node(Arc::clone(node)),
                reason: "RulesRestored",
                message,
            });
        }
        if verify {
            // Flows that began while rules were missing are not translated.
            self.changed_udp.extend(proxy.udp_frontends());
        }

        let is_stale = |flow: &conntrack::Flow| {
            self.changed_udp.get(&flow.destination).is_some_and(|serving| !serving.contains(&flow.server))
        };
        for family in Family::ALL {
            if self.changed_udp.keys().any(|address| Family::of(address.ip()) == family) {
                conntrack::delete_udp(self.nftables.socket(), family, is_stale)
                    .context("delete conntrack entries")?;
            }
        }
        self.changed_udp.clear();
        self.sync_service_routes()
    }

    /// Writes the routes to other nodes, and gives new pods the MTU that this machine's links allow on them.
    fn sync_nodes(&mut self, node: &Arc<Node>, own: Peer) -> Result<(), Error> {
        let kernel = Kernel { routing: &self.routing, nftables: &self.nftables };
        for message in self.nodes.sync(&own, &|address| self.addresses.contains_key(&address), &kernel)? {
            self.warnings.push(Warning {
                about: Object::Node(Arc::clone(node)),
                reason: "RouteFailed",
                message,
            });
        }
        self.settings.mtu = self.settings.mtu.min(self.nodes.mtu().unwrap_or(u32::MAX));
        self.own = Some(own);
        Ok(())
    }

    /// Writes the pod network's rules and the routes within this node; true if any sandbox is attached.
    fn sync_pods(&self) -> Result<bool, Error> {
        let pods = Pods { settings: &self.settings, routing: &self.routing, nftables: &self.nftables };
        // The lock keeps the plug-in from adding a route between the listing and the deletions.
        let allocations = pods.allocations()?;
        pods.sync_rules(&allocations)?;
        let mut ranges = self.settings.pod_cidrs.clone();
        ranges.extend(allocations.addresses().map(|(address, _)| IpNet::from(address)));
        let chains = self.nftables.chains().context("list nftables chains")?;
        let routes = self.routing.routes().context("list routes")?;
        let (remote, local): (Vec<Route>, _) = routes.into_iter().partition(|route| route.gateway.is_some());
        let remote = remote.iter().filter(|route| route.table != route::TABLE).map(|route| route.destination);
        firewall::admit(
            &self.nftables,
            &chains,
            &IpNet::aggregate(&ranges),
            &IpNet::aggregate(&remote.collect()),
        )?;

        let mut wanted: BTreeSet<Route> =
            allocations.addresses().map(|(address, link)| pods.route(address, link)).collect();
        wanted.extend(
            self.proxy.iter().flat_map(Proxy::cluster_ips).filter_map(|address| self.service_route(address)),
        );
        let destinations: BTreeSet<IpNet> = wanted.iter().map(|route| route.destination).collect();
        for route in local {
            if !wanted.remove(&route) && !destinations.contains(&route.destination) {
                self.routing
                    .delete_route(&route)
                    .context(format!("delete the route to {}", route.destination))?;
            }
        }
        for route in wanted {
            match self.routing.add_route(&route) {
                // Its link has just gone, or was left down by a plug-in that was killed.
                Err(error) if matches!(error.raw_os_error(), Some(libc::ENODEV | libc::ENETDOWN)) => {}
                other => other.context(format!("add the route to {}", route.destination))?,
            }
        }
        Ok(allocations.iter().next().is_some())
    }

    /// A packet needs a route before it is translated, and the machine may have no default route. The rest of the Service range may
    /// hold other people's hosts.
    fn service_route(&self, cluster_ip: IpAddr) -> Option<Route> {
        let family = Family::of(cluster_ip);
        let source = family.first(&self.settings.node_ips);
        // The kernel takes an IPv6 route to `lo` for an unreachable one.
        let link = family.choose(Some(LOOPBACK), source.map(|source| self.addresses[&source]))?;
        Some(Route { source, metric: ROUTE_METRIC, ..Route::new(cluster_ip.into(), link) })
    }

    /// Writes the routes of the ClusterIPs that have come or gone. A deeper sync compares all routes instead.
    fn sync_service_routes(&mut self) -> Result<(), Error> {
        let changed =
            self.proxy.as_mut().map(Proxy::take_changed_ips).filter(|_| self.depth == Depth::Services);
        for (address, is_served) in changed.into_iter().flatten() {
            let Some(route) = self.service_route(address) else { continue };
            let written =
                if is_served { self.routing.add_route(&route) } else { self.routing.delete_route(&route) };
            written.context(format!("change the route to {address}"))?;
        }
        Ok(())
    }
}

/// The pod CIDRs, InternalIPs and zone of a Node.
fn facts(node: &Node) -> (Vec<IpNet>, Vec<IpAddr>, String) {
    let internal = node.status.addresses.iter().filter(|address| &*address.kind == "InternalIP");
    (
        parse_ranges(&node.spec.pod_cidrs),
        internal.filter_map(|address| address.address.parse().ok()).collect(),
        node.metadata.labels.get("topology.kubernetes.io/zone").unwrap_or_default().to_owned(),
    )
}

fn families(ranges: &[IpNet]) -> Vec<Family> {
    ranges.iter().map(|range| Family::of(range.addr())).collect()
}

fn port_in_use(service: &Arc<Service>, key: Key, node: &Node) -> Warning {
    let node = &node.metadata.name;
    let message = format!(
        "{key} is not served on the node {node}: a process of the node listens there; choose another port"
    );
    Warning { about: Object::Service(Arc::clone(service)), reason: "PortInUse", message }
}
