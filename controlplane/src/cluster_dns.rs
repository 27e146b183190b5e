//! The Service `kube-dns` of the agents' built-in DNS: it reserves the address, and lets foreign service proxies find the agents.
//!
//! # Invariants
//! - It is created once two Nodes announce the built-in DNS, and not again after a deletion until the next start. Otherwise the name
//!   and the address are free for the Service of another DNS.
//! - Its EndpointSlice exists only while the Service is ours and has no selector, so CoreDNS's manifests can be applied over it.
//! - The wanted slice follows from the Nodes alone, so all servers keep it side by side without a leader.
//!
//! Source: kubeadm `phases/addons/dns`, for the name, labels and ports.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use keelson_apiserver::streams::is_global_unicast;
use keelson_client::views::{EndpointSlice, Node, Service, View};
use keelson_client::{
    ApiError, Cache, Client, Clock, DeleteOptions, Event, IgnoreNotFound, Informers, Selection,
};
use serde_json::{Value, json};
use tokio::sync::Notify;

use crate::components::Component;

const NAMESPACE: &str = "kube-system";
const SERVICE: &str = "kube-dns";
const SLICE: &str = "kube-dns-keelson";
/// The annotation of a Node with the cluster address of its DNS server; on the Service it marks it as ours.
const CLUSTER_DNS: &str = "network.keelson.dev/cluster-dns";
/// The annotation with the address at which that server answers other nodes.
const ENDPOINT: &str = "network.keelson.dev/cluster-dns-endpoint";
/// The port of every agent's endpoint.
const PORT: u16 = 10053;
/// The size of the slices of upstream's controller.
const ENDPOINTS_MAX: usize = 100;
/// Every heartbeat of a Node asks for a pass, and a failed one is repeated.
const PASS_INTERVAL: Duration = Duration::from_secs(1);

/// The keeper of the Service and its EndpointSlice.
pub struct ClusterDns {
    pub(crate) client: Client,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) informers: Arc<Informers>,
    /// The ClusterIP.
    pub(crate) address: IpAddr,
}

#[derive(Debug, PartialEq)]
enum Step {
    CreateService,
    ApplySlice(Value),
    DeleteSlice,
}

#[async_trait]
impl Component for ClusterDns {
    async fn run(&self) {
        futures::future::join(self.informers.run(), self.keep()).await;
    }

    async fn resign(&self) {}
}

impl ClusterDns {
    async fn keep(&self) {
        let nodes: Cache<Node> = self.informers.cache();
        let services: Cache<Service> = self.informers.cache_of(Selection::one(NAMESPACE, SERVICE));
        let slices: Cache<EndpointSlice> = self.informers.cache_of(Selection::one(NAMESPACE, SLICE));
        let changed = Arc::new(Notify::new());
        let wake = {
            let changed = Arc::clone(&changed);
            move |_: &Event| changed.notify_one()
        };
        let subscriptions =
            [nodes.subscribe(wake.clone()), services.subscribe(wake.clone()), slices.subscribe(wake)];
        for subscription in &subscriptions {
            subscription.synced().await;
        }
        let (mut may_create, mut last_error) = (true, None);
        loop {
            let (service, slice) = (services.get(NAMESPACE, SERVICE), slices.get(NAMESPACE, SLICE));
            may_create &= service.is_none();
            let next = next_step(self.address, &nodes.list(), service.as_deref(), slice.as_deref());
            let result = match next {
                Some(Step::CreateService) if !may_create => Ok(()),
                Some(step) => self.take(step).await,
                None => Ok(()),
            };
            match result {
                Ok(()) => changed.notified().await,
                // Another Service has the address.
                Err(error) if error.code == 422 && may_create => {
                    tracing::info!(%error, "not creating the Service {NAMESPACE}/{SERVICE}");
                    may_create = false;
                }
                Err(error) => {
                    if last_error.replace(error.code) != Some(error.code) {
                        tracing::warn!(%error, "cannot write the Service {NAMESPACE}/{SERVICE} or its EndpointSlice; retrying");
                    }
                }
            }
            self.clock.sleep(PASS_INTERVAL).await;
        }
    }

    async fn take(&self, step: Step) -> Result<(), ApiError> {
        let slice = EndpointSlice::path(NAMESPACE, SLICE);
        match step {
            Step::CreateService => {
                match self.client.create(&Service::path(NAMESPACE, ""), &service(self.address)).await {
                    Err(error) if !error.is_already_exists() => Err(error),
                    _ => Ok(()),
                }
            }
            Step::ApplySlice(wanted) => self.client.apply(&slice, "keelson", wanted.to_string().into()).await,
            Step::DeleteSlice => {
                self.client.delete(&slice, &DeleteOptions::default()).await.ignore_not_found().map(drop)
            }
        }
    }
}

fn next_step(
    address: IpAddr,
    nodes: &[Arc<Node>],
    service: Option<&Service>,
    slice: Option<&EndpointSlice>,
) -> Option<Step> {
    let cluster_ip = address.to_string();
    let mut servers = Vec::new();
    for node in nodes.iter().filter(|node| node.metadata.annotations.get(CLUSTER_DNS) == Some(&*cluster_ip)) {
        let endpoint =
            node.metadata.annotations.get(ENDPOINT).and_then(|text| text.parse::<SocketAddr>().ok());
        let endpoint =
            endpoint.filter(|endpoint| is_usable(*endpoint) && endpoint.is_ipv4() == address.is_ipv4());
        servers.extend(endpoint.map(|endpoint| (!node.is_ready(), &*node.metadata.name, endpoint)));
    }
    servers.sort_unstable();
    let is_ours = |service: &Service| {
        service.metadata.annotations.get(CLUSTER_DNS).is_some() && service.spec.selector.is_none()
    };
    match service {
        Some(service) if is_ours(service) && !servers.is_empty() => {}
        _ if slice.is_some() => return Some(Step::DeleteSlice),
        None if servers.len() > 1 => return Some(Step::CreateService),
        _ => return None,
    }
    let endpoints = servers.iter().take(ENDPOINTS_MAX).map(
        |(is_down, name, endpoint)| json!({ "addresses": [endpoint.ip()], "nodeName": name, "conditions": { "ready": !is_down } }),
    );
    let labels = json!({ "kubernetes.io/service-name": SERVICE, "endpointslice.kubernetes.io/managed-by": "network.keelson.dev" });
    let wanted = json!({
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": { "namespace": NAMESPACE, "name": SLICE, "labels": labels },
        "addressType": if address.is_ipv4() { "IPv4" } else { "IPv6" },
        "endpoints": endpoints.collect::<Value>(),
        "ports": [{ "name": "dns", "protocol": "UDP", "port": PORT }, { "name": "dns-tcp", "protocol": "TCP", "port": PORT }],
    });
    let view: EndpointSlice = serde_json::from_value(wanted.clone()).expect("it is a slice");
    let is_current =
        slice.is_some_and(|slice| slice.endpoints == view.endpoints && slice.ports == view.ports);
    (!is_current).then_some(Step::ApplySlice(wanted))
}

/// Whether the slice can hold an endpoint. A node writes its own, and an invalid one would cost all the others theirs.
fn is_usable(endpoint: SocketAddr) -> bool {
    let address = endpoint.ip();
    endpoint.port() == PORT && address == address.to_canonical() && is_global_unicast(address)
}

fn service(address: IpAddr) -> Value {
    let port =
        |name: &str, protocol: &str, port: u16| json!({ "name": name, "protocol": protocol, "port": port });
    let labels = json!({ "k8s-app": SERVICE, "kubernetes.io/cluster-service": "true", "kubernetes.io/name": "CoreDNS" });
    json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": { "name": SERVICE, "labels": labels, "annotations": { CLUSTER_DNS: address } },
        "spec": { "clusterIP": address, "ports": [port("dns", "UDP", 53), port("dns-tcp", "TCP", 53), port("metrics", "TCP", 9153)] },
    })
}

#[cfg(test)]
mod tests {
    use serde_json::from_value;

    use super::*;

    const ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 96, 0, 10));

    fn node(number: u8, cluster_dns: &str, ready: &str) -> Arc<Node> {
        let annotations = json!({ CLUSTER_DNS: cluster_dns, ENDPOINT: format!("192.0.2.{number}:10053") });
        let status = json!({ "conditions": [{ "type": "Ready", "status": ready }] });
        let node = json!({ "metadata": { "name": format!("n{number}"), "annotations": annotations }, "status": status });
        Arc::new(from_value(node).unwrap())
    }

    #[test]
    fn the_slice_follows_the_nodes_until_the_service_gets_a_selector() {
        let nodes =
            [node(1, "10.96.0.10", "False"), node(2, "10.96.0.10", "True"), node(3, "10.96.0.53", "True")];
        assert_eq!(next_step(ADDRESS, &nodes[1..], None, None), None);
        assert_eq!(next_step(ADDRESS, &nodes, None, None), Some(Step::CreateService));

        let mut object = service(ADDRESS);
        let ours: Service = from_value(object.clone()).unwrap();
        let Some(Step::ApplySlice(wanted)) = next_step(ADDRESS, &nodes, Some(&ours), None) else {
            panic!("no slice")
        };
        let endpoint = |number: u8, ready: bool| json!({ "addresses": [format!("192.0.2.{number}")], "nodeName": format!("n{number}"), "conditions": { "ready": ready } });
        assert_eq!(wanted["endpoints"], json!([endpoint(2, true), endpoint(1, false)]));
        let slice: EndpointSlice = from_value(wanted).unwrap();
        assert_eq!(next_step(ADDRESS, &nodes, Some(&ours), Some(&slice)), None);
        assert!(matches!(
            next_step(ADDRESS, &nodes[1..], Some(&ours), Some(&slice)),
            Some(Step::ApplySlice(_))
        ));

        object["spec"]["selector"] = json!({ "k8s-app": "kube-dns" });
        for foreign in [from_value(object).unwrap(), Service::default()] {
            assert_eq!(next_step(ADDRESS, &nodes, Some(&foreign), Some(&slice)), Some(Step::DeleteSlice));
            assert_eq!(next_step(ADDRESS, &nodes, Some(&foreign), None), None);
        }
    }

    #[test]
    fn an_odd_endpoint_of_one_node_leaves_the_slice_as_it_is() {
        let ours: Service = from_value(service(ADDRESS)).unwrap();
        let honest = [node(2, "10.96.0.10", "False")];
        for endpoint in ["192.0.2.1:53", "127.0.0.1:10053"] {
            let annotations = json!({ CLUSTER_DNS: "10.96.0.10", ENDPOINT: endpoint });
            let odd = from_value(json!({ "metadata": { "name": "a", "annotations": annotations } })).unwrap();
            let both = [Arc::new(odd), Arc::clone(&honest[0])];
            assert_eq!(
                next_step(ADDRESS, &both, Some(&ours), None),
                next_step(ADDRESS, &honest, Some(&ours), None)
            );
        }
    }
}
