//! The meaning of a Service for this node: the addresses and ports that it is served on, and the endpoints behind each.
//!
//! Source: Kubernetes `pkg/proxy` (`serviceport.go`, `endpointslicecache.go`, `topology.go`).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use ipnet::IpNet;
use keelson_client::views::{Endpoint, EndpointHints, EndpointSlice, Hint, Metadata, Service, ServicePort};

use super::Host;
use crate::ip::{Family, Protocol, parse_ranges};

/// The label of a Service that is left to another proxy.
const OTHER_PROXY: &str = "service.kubernetes.io/service-proxy-name";
/// The label of an EndpointSlice that is left to DNS.
const HEADLESS: &str = "service.kubernetes.io/headless";
const AFFINITY_SECONDS_DEFAULT: u32 = 10_800;

/// The destination of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub(crate) address: SocketAddr,
    pub(crate) protocol: Protocol,
}

/// In order of precedence, where Services claim the same key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    ClusterIp,
    NodePort,
    LoadBalancer,
    ExternalIp,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Frontend {
    pub(crate) key: Key,
    pub(crate) kind: Kind,
    /// Whether the traffic policy for its kind is `Local`.
    pub(crate) is_local: bool,
    /// The allowed clients; none for all.
    pub(crate) source_ranges: Option<Vec<IpNet>>,
    pub(crate) backends: Arc<Backends>,
}

/// The endpoints of one port of a Service in one family, each list in order.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Backends {
    /// Those in use under the traffic policy `Cluster`.
    pub(crate) cluster: Vec<SocketAddr>,
    /// Those in use under the traffic policy `Local`.
    pub(crate) local: Vec<SocketAddr>,
    /// Those whose UDP flows may go on.
    pub(crate) serving: Vec<SocketAddr>,
    /// Those that may be pods of this node, and so their own clients.
    pub(crate) hairpin: Vec<IpAddr>,
    pub(crate) affinity: Option<Affinity>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Affinity {
    /// `namespace/name:port`
    pub(crate) service_port: String,
    pub(crate) seconds: u32,
}

impl Frontend {
    /// Whether its UDP flows stay as they are, as kube-proxy leaves those of a node port without a serving endpoint.
    pub(super) fn keeps_flows(&self) -> bool {
        self.kind == Kind::NodePort && self.backends.serving.is_empty()
    }
}

impl fmt::Display for Key {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}/{}", self.address, self.protocol.name())
    }
}

pub(super) fn frontends(service: &Service, slices: &[Arc<EndpointSlice>], host: &Host) -> Vec<Frontend> {
    let spec = &service.spec;
    let mut all = Vec::new();
    for cluster_ip in cluster_ips(service).filter(|address| host.families.contains(&Family::of(*address))) {
        let family = Family::of(cluster_ip);
        let usable = |text: &str| {
            let address: IpAddr = text.parse().ok()?;
            (Family::of(address) == family && !address.is_loopback() && !address.is_unspecified())
                .then_some(address)
        };
        let ingress =
            service.status.load_balancer.ingress.iter().filter(|ingress| &*ingress.ip_mode != "Proxy");
        let balancers: Vec<IpAddr> = ingress.filter_map(|ingress| usable(&ingress.ip)).collect();
        for port in &spec.ports {
            let Some(protocol) = Protocol::parse(&port.protocol) else { continue };
            let backends = Arc::new(backends(service, port, &endpoints(slices, family, port), host));
            let mut add = |kind, address, port| {
                let policy = match kind {
                    Kind::ClusterIp => &spec.internal_traffic_policy,
                    _ => &spec.external_traffic_policy,
                };
                all.push(Frontend {
                    key: Key { address: SocketAddr::new(address, port), protocol },
                    kind,
                    is_local: &**policy == "Local",
                    source_ranges: source_ranges(service, address, host)
                        .filter(|_| kind == Kind::LoadBalancer),
                    backends: Arc::clone(&backends),
                });
            };
            add(Kind::ClusterIp, cluster_ip, port.port);
            for &address in host.node_port_addresses.iter().filter(|_| port.node_port != 0) {
                if Family::of(address) == family {
                    add(Kind::NodePort, address, port.node_port);
                }
            }
            balancers.iter().for_each(|address| add(Kind::LoadBalancer, *address, port.port));
            for address in spec.external_ips.iter().filter_map(|text| usable(text)) {
                add(Kind::ExternalIp, address, port.port);
            }
        }
    }
    all
}

/// The addresses of a Service that a proxy serves.
pub(crate) fn cluster_ips(service: &Service) -> impl Iterator<Item = IpAddr> {
    let is_served =
        service.metadata.labels.get(OTHER_PROXY).is_none() && &*service.spec.kind != "ExternalName";
    service.spec.cluster_ips.iter().filter(move |_| is_served).filter_map(|text| text.parse().ok())
}

/// The number of distinct addresses that are ready, on one node or on any.
pub(super) fn ready_addresses(slices: &[Arc<EndpointSlice>], node: Option<&str>) -> usize {
    let in_family = |family| {
        let endpoints = slices_of(slices, family).flat_map(|slice| &slice.endpoints);
        let ready =
            endpoints.filter(|endpoint| is_ready(endpoint) && node.is_none_or(|node| is_on(endpoint, node)));
        ready.filter_map(|endpoint| endpoint.addresses.first()).collect::<BTreeSet<_>>().len()
    };
    in_family(Family::V4).max(in_family(Family::V6))
}

fn source_ranges(service: &Service, balancer: IpAddr, host: &Host) -> Option<Vec<IpNet>> {
    let family = Family::of(balancer);
    let mut ranges: Vec<IpNet> =
        family.ranges(&parse_ranges(&service.spec.load_balancer_source_ranges)).collect();
    if ranges.is_empty() || ranges.contains(&family.everything()) {
        return None;
    }
    // A node that has the load balancer's address uses it as its source, too.
    if host.node_ips.iter().any(|own| ranges.iter().any(|range| range.contains(own))) {
        ranges.push(balancer.into());
    }
    Some(ranges)
}

fn endpoints<'a>(
    slices: &'a [Arc<EndpointSlice>],
    family: Family,
    port: &ServicePort,
) -> BTreeMap<SocketAddr, &'a Endpoint> {
    let mut all = BTreeMap::new();
    for slice in slices_of(slices, family) {
        let is_same =
            |name: &str, protocol| name == &*port.name && protocol == Protocol::parse(&port.protocol);
        let target =
            slice.ports.iter().find(|target| is_same(&target.name, Protocol::parse(&target.protocol)));
        let Some(number) = target.and_then(|target| u16::try_from(target.port?).ok()) else { continue };
        for endpoint in &slice.endpoints {
            let address = endpoint.addresses.first().and_then(|text| text.parse().ok());
            let Some(address) = address.filter(|address| Family::of(*address) == family) else { continue };
            let known = all.entry(SocketAddr::new(address, number)).or_insert(endpoint);
            // A new pod can have the address of a terminating one.
            if is_terminating(known) {
                *known = endpoint;
            }
        }
    }
    all
}

fn backends(
    service: &Service,
    port: &ServicePort,
    all: &BTreeMap<SocketAddr, &Endpoint>,
    host: &Host,
) -> Backends {
    let select = |accepts: &dyn Fn(&Endpoint) -> bool| -> Vec<SocketAddr> {
        all.iter().filter(|(_, endpoint)| accepts(endpoint)).map(|(address, _)| *address).collect()
    };
    let usable = |preferred: &dyn Fn(&Endpoint) -> bool, eligible: &dyn Fn(&Endpoint) -> bool| {
        let ready = select(&|endpoint| is_ready(endpoint) && eligible(endpoint) && preferred(endpoint));
        if !ready.is_empty() {
            return ready;
        }
        select(&|endpoint| is_serving(endpoint) && is_terminating(endpoint) && eligible(endpoint))
    };

    type Hints = fn(&EndpointHints) -> &[Hint];
    let hints_of =
        |endpoint: &Endpoint, of: Hints| endpoint.hints.as_ref().map_or(0, |hints| of(hints).len());
    let names = |endpoint: &Endpoint, (of, name): (Hints, &str)| {
        endpoint.hints.iter().flat_map(of).any(|hint| &*hint.name == name)
    };
    let ready = || all.values().filter(|endpoint| is_ready(endpoint));
    let levels: [(Hints, &str); 2] =
        [(|hints| &hints.for_nodes, &host.name), (|hints| &hints.for_zones, &host.zone)];
    let level = levels.into_iter().find(|level| {
        ready().all(|endpoint| hints_of(endpoint, level.0) > 0)
            && ready().any(|endpoint| names(endpoint, *level))
    });

    let may_be_here = |endpoint: &Endpoint| endpoint.node_name.is_none() || is_on(endpoint, &host.name);
    let seconds = service.spec.session_affinity_config.client_ip.timeout_seconds;
    Backends {
        cluster: usable(&|endpoint| level.is_none_or(|level| names(endpoint, level)), &|_| true),
        local: usable(&|_| true, &|endpoint| is_on(endpoint, &host.name)),
        serving: select(&|endpoint| is_serving(endpoint) || is_ready(endpoint)),
        hairpin: select(&may_be_here).iter().map(SocketAddr::ip).collect(),
        affinity: (&*service.spec.session_affinity == "ClientIP").then(|| Affinity {
            service_port: format!("{}:{}", service.metadata.key(), port.name),
            seconds: seconds.unwrap_or(AFFINITY_SECONDS_DEFAULT).max(1),
        }),
    }
}

fn slices_of(slices: &[Arc<EndpointSlice>], family: Family) -> impl Iterator<Item = &Arc<EndpointSlice>> {
    slices.iter().filter(move |slice| {
        &*slice.address_type == family.choose("IPv4", "IPv6") && slice.metadata.labels.get(HEADLESS).is_none()
    })
}

/// Whether an EndpointSlice, by the labels that it has from its Service, is left to another proxy or to none.
pub(crate) fn is_excluded(metadata: &Metadata) -> bool {
    [OTHER_PROXY, HEADLESS].iter().any(|label| metadata.labels.get(label).is_some())
}

fn is_on(endpoint: &Endpoint, node: &str) -> bool {
    endpoint.node_name.as_deref() == Some(node)
}

fn is_ready(endpoint: &Endpoint) -> bool {
    endpoint.conditions.ready != Some(false)
}

fn is_serving(endpoint: &Endpoint) -> bool {
    endpoint.conditions.serving != Some(false)
}

fn is_terminating(endpoint: &Endpoint) -> bool {
    endpoint.conditions.terminating == Some(true)
}
