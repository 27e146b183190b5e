//! The pure core of the service proxy: Services and their EndpointSlices in, the wanted tables out.
//!
//! # Invariants
//! - An update costs time in proportion to its Service, whatever the number of others.
//! - The tables depend on the objects, not on the order of their updates.
//!
//! Source: Kubernetes `pkg/proxy`.

mod frontends;
pub(crate) mod health;
mod objects;
mod rules;

#[cfg(test)]
mod proxy_test;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use frontends::{Frontend, Kind};
pub(crate) use frontends::{Key, cluster_ips, is_excluded};
use health::HealthCheck;
use ipnet::IpNet;
use keelson_client::views::{EndpointSlice, NamespacedName, Service};
pub(crate) use objects::Objects;

use crate::dns;
use crate::ip::{Family, Protocol};
use crate::nftables::Table;

/// The table of services and of the cluster DNS address.
pub(crate) const TABLE: &str = "keelson";

/// The facts about the node that the rules depend on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Host {
    pub(crate) name: String,
    pub(crate) zone: String,
    /// The families whose Services are served; none if the proxy is off.
    pub(crate) families: Vec<Family>,
    pub(crate) node_ips: Vec<IpAddr>,
    pub(crate) node_port_addresses: Vec<IpAddr>,
    /// The addresses of pods; if a family has none, no client of a ClusterIP is masqueraded.
    pub(crate) pod_ranges: Vec<IpNet>,
    /// Those of this node's pods, as far as they are known apart.
    pub(crate) own_pod_ranges: Vec<IpNet>,
    pub(crate) is_user_namespace: bool,
    /// The local cluster DNS server.
    pub(crate) dns: Option<SocketAddr>,
}

pub(crate) struct Proxy {
    host: Host,
    /// By family.
    tables: [Table; 2],
    /// The keys that each Service claims.
    keys: BTreeMap<NamespacedName, Vec<Key>>,
    /// The claims to each key, in order of precedence: the first is served.
    claims: BTreeMap<Key, Vec<(NamespacedName, Frontend)>>,
    /// The Service that has taken over the DNS address.
    foreign_dns: Option<NamespacedName>,
    /// UDP frontends that have changed, with the servers whose flows may go on.
    changed_udp: BTreeMap<SocketAddr, Vec<SocketAddr>>,
    /// The served ClusterIPs, each with the number of its frontends.
    cluster_ips: BTreeMap<IpAddr, usize>,
    /// Those that have come (true) or gone.
    changed_ips: BTreeMap<IpAddr, bool>,
    health_checks: BTreeMap<NamespacedName, HealthCheck>,
    /// The served Services of the type LoadBalancer.
    balancers: BTreeSet<NamespacedName>,
}

impl Proxy {
    pub(crate) fn new(host: Host) -> Proxy {
        let mut proxy = Proxy {
            tables: Family::ALL.map(|family| {
                let skeleton = host.families.contains(&family).then(|| rules::skeleton(family, &host));
                skeleton.into_iter().flatten().collect()
            }),
            host,
            keys: BTreeMap::new(),
            claims: BTreeMap::new(),
            foreign_dns: None,
            changed_udp: BTreeMap::new(),
            cluster_ips: BTreeMap::new(),
            changed_ips: BTreeMap::new(),
            health_checks: BTreeMap::new(),
            balancers: BTreeSet::new(),
        };
        if let Some(server) = proxy.host.dns {
            let chains = dns::chains(server, proxy.host.is_user_namespace);
            proxy.table(Family::of(server.ip())).add(chains);
        }
        proxy
    }

    pub(crate) fn host(&self) -> &Host {
        &self.host
    }

    pub(crate) fn table(&mut self, family: Family) -> &mut Table {
        &mut self.tables[family as usize]
    }

    pub(crate) fn health_checks(&self) -> impl Iterator<Item = &HealthCheck> {
        self.health_checks.values()
    }

    /// Whether a load balancer may ask for the proxy's health. Without one the port is left to the machine.
    pub(crate) fn has_balancers(&self) -> bool {
        !self.balancers.is_empty()
    }

    pub(crate) fn cluster_ips(&self) -> impl Iterator<Item = IpAddr> {
        self.cluster_ips.keys().copied()
    }

    /// The ClusterIPs that have come (true) or gone since the last call.
    pub(crate) fn take_changed_ips(&mut self) -> BTreeMap<IpAddr, bool> {
        std::mem::take(&mut self.changed_ips)
    }

    /// The UDP frontends that have changed since the last call, each with the servers whose flows may go on.
    pub(crate) fn take_changed_udp(&mut self) -> BTreeMap<SocketAddr, Vec<SocketAddr>> {
        std::mem::take(&mut self.changed_udp)
    }

    /// The same for all UDP frontends.
    pub(crate) fn udp_frontends(&self) -> impl Iterator<Item = (SocketAddr, Vec<SocketAddr>)> {
        let served = self.claims.values().map(|claims| &claims[0].1);
        let udp = served.filter(|frontend| frontend.key.protocol == Protocol::Udp && !frontend.keeps_flows());
        udp.map(|frontend| (frontend.key.address, frontend.backends.serving.clone()))
    }

    /// Replaces the frontends of a Service, none if it is gone. An external address is not served where `is_taken` says that a
    /// process of the node listens, or a Service could cut off ssh; those keys are returned.
    pub(crate) fn update(
        &mut self,
        name: &NamespacedName,
        service: Option<&Arc<Service>>,
        slices: &[Arc<EndpointSlice>],
        is_taken: &dyn Fn(Key) -> bool,
    ) -> Vec<Key> {
        let mut wanted =
            service.map_or(Vec::new(), |service| frontends::frontends(service, slices, &self.host));
        if let Some(server) = self.host.dns {
            let has_address = service.filter(|service| cluster_ips(service).any(|own| own == server.ip()));
            let is_foreign = has_address.is_some_and(|service| service.spec.selector.is_some())
                && frontends::ready_addresses(slices, None) > 0;
            self.set_foreign_dns(server, name, is_foreign);
            wanted.retain(|frontend| is_foreign || frontend.key.address.ip() != server.ip());
        }
        let is_refused =
            |frontend: &mut Frontend| frontend.kind >= Kind::LoadBalancer && is_taken(frontend.key);
        let refused = wanted.extract_if(.., is_refused).map(|frontend| frontend.key).collect();

        let mut claims: BTreeMap<Key, Option<Frontend>> =
            self.keys.remove(name).into_iter().flatten().map(|key| (key, None)).collect();
        if !wanted.is_empty() {
            self.keys.insert(name.clone(), wanted.iter().map(|frontend| frontend.key).collect());
        }
        for frontend in wanted {
            claims.entry(frontend.key).or_default().get_or_insert(frontend);
        }
        claims.into_iter().for_each(|(key, frontend)| self.claim(key, name, frontend));

        if service.is_some_and(|service| &*service.spec.kind == "LoadBalancer")
            && self.keys.contains_key(name)
        {
            self.balancers.insert(name.clone());
        } else {
            self.balancers.remove(name);
        }
        let checked = service.filter(|service| service.spec.health_check_node_port != 0);
        match checked.filter(|_| self.keys.contains_key(name)) {
            Some(service) => {
                let local_endpoints = frontends::ready_addresses(slices, Some(&self.host.name));
                self.health_checks.insert(
                    name.clone(),
                    HealthCheck::Service { service: Arc::clone(service), local_endpoints },
                )
            }
            None => self.health_checks.remove(name),
        };
        refused
    }

    fn claim(&mut self, key: Key, name: &NamespacedName, frontend: Option<Frontend>) {
        let mut claims = self.claims.remove(&key).unwrap_or_default();
        let old = claims.first().map(|(_, frontend)| frontend.clone());
        claims.retain(|(owner, _)| owner != name);
        claims.extend(frontend.map(|frontend| (name.clone(), frontend)));
        claims.sort_by(|(a, first), (b, second)| (first.kind, a).cmp(&(second.kind, b)));
        let new = claims.first().map(|(_, frontend)| frontend);
        if old.as_ref() != new {
            let table = self.table(Family::of(key.address.ip()));
            table.add(new.into_iter().flat_map(rules::items));
            table.remove(old.iter().flat_map(rules::items));
            let [was, is] =
                [old.as_ref(), new].map(|served| served.is_some_and(|served| served.kind == Kind::ClusterIp));
            if was != is {
                self.count_frontend(key.address.ip(), is);
            }
            if key.protocol == Protocol::Udp && !new.is_some_and(Frontend::keeps_flows) {
                let serving = new.map(|frontend| frontend.backends.serving.clone());
                self.changed_udp.insert(key.address, serving.unwrap_or_default());
            }
        }
        if !claims.is_empty() {
            claims.shrink_to_fit();
            self.claims.insert(key, claims);
        }
    }

    fn count_frontend(&mut self, cluster_ip: IpAddr, is_added: bool) {
        let before = self.cluster_ips.remove(&cluster_ip).unwrap_or(0);
        let count = if is_added { before + 1 } else { before - 1 };
        self.cluster_ips.extend((count > 0).then_some((cluster_ip, count)));
        self.changed_ips.insert(cluster_ip, count > 0);
    }

    /// The local server steps aside while pods behind a Service with its address are ready.
    fn set_foreign_dns(&mut self, server: SocketAddr, name: &NamespacedName, is_foreign: bool) {
        let table = &mut self.tables[Family::of(server.ip()) as usize];
        if is_foreign && self.foreign_dns.replace(name.clone()).is_none() {
            table.remove(dns::chains(server, self.host.is_user_namespace));
        } else if !is_foreign && self.foreign_dns.take_if(|owner| owner == name).is_some() {
            table.add(dns::chains(server, self.host.is_user_namespace));
        }
    }
}
