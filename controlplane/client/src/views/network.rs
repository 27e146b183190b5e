//! Views of Services, Endpoints and EndpointSlices.
//!
//! Source: k8s.io/api `core/v1`, `discovery/v1`.

use std::sync::Arc;

use keelson_schema::selector::labels::Selector;
use serde::Deserialize;

use super::common::{label_map, list};
use super::metadata::Metadata;
use crate::interned::name;

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Service {
    pub metadata: Metadata,
    pub spec: ServiceSpec,
    pub status: ServiceStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ServiceSpec {
    /// `ClusterIP`, `NodePort`, `LoadBalancer` or `ExternalName`.
    #[serde(rename = "type", deserialize_with = "name")]
    pub kind: Arc<str>,
    /// Without a selector, the user manages the endpoints.
    #[serde(deserialize_with = "label_map")]
    pub selector: Option<Arc<Selector>>,
    /// Its addresses, one per family; `None` for one without any.
    #[serde(rename = "clusterIPs")]
    pub cluster_ips: Box<[Box<str>]>,
    /// `IPv4`, `IPv6`.
    pub ip_families: Box<[Box<str>]>,
    #[serde(rename = "externalIPs")]
    pub external_ips: Box<[Box<str>]>,
    pub ports: Box<[ServicePort]>,
    pub external_name: Box<str>,
    pub publish_not_ready_addresses: bool,
    /// `None` or `ClientIP`.
    #[serde(deserialize_with = "name")]
    pub session_affinity: Arc<str>,
    /// `Cluster` or `Local`.
    #[serde(deserialize_with = "name")]
    pub external_traffic_policy: Arc<str>,
    /// `Cluster` or `Local`.
    #[serde(deserialize_with = "name")]
    pub internal_traffic_policy: Arc<str>,
    #[serde(deserialize_with = "name")]
    pub traffic_distribution: Arc<str>,
    /// Where load balancers ask whether a node has pods of it.
    pub health_check_node_port: u16,
    pub session_affinity_config: SessionAffinityConfig,
    /// CIDRs of the clients that may use the load balancer's addresses; empty for all.
    #[serde(deserialize_with = "list")]
    pub load_balancer_source_ranges: Box<[Box<str>]>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct SessionAffinityConfig {
    #[serde(rename = "clientIP")]
    pub client_ip: ClientIpConfig,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ClientIpConfig {
    /// The lifetime of an affinity, from the client's last new connection.
    pub timeout_seconds: Option<u32>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ServiceStatus {
    pub load_balancer: LoadBalancerStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct LoadBalancerStatus {
    #[serde(deserialize_with = "list")]
    pub ingress: Box<[LoadBalancerIngress]>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct LoadBalancerIngress {
    /// Empty if the load balancer has only a host name.
    pub ip: Box<str>,
    /// `VIP` or `Proxy`; empty means `VIP`.
    pub ip_mode: Box<str>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ServicePort {
    /// Empty if it is the only one.
    #[serde(deserialize_with = "name")]
    pub name: Arc<str>,
    /// `TCP`, `UDP` or `SCTP`.
    #[serde(deserialize_with = "name")]
    pub protocol: Arc<str>,
    #[serde(deserialize_with = "name")]
    pub app_protocol: Arc<str>,
    /// At the service's addresses.
    pub port: u16,
    /// At the pods.
    pub target_port: IntOrString,
    /// At every node; 0 for none.
    pub node_port: u16,
}

/// A port by its number or by its name.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(untagged)]
pub enum IntOrString {
    /// Its number.
    Int(i32),
    /// Its name in the pod, which can mean another number in each.
    String(Box<str>),
}

impl Default for IntOrString {
    fn default() -> IntOrString {
        IntOrString::Int(0)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Endpoints {
    pub metadata: Metadata,
    /// Addresses that have the same ports.
    pub subsets: Box<[EndpointSubset]>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct EndpointSubset {
    pub addresses: Box<[EndpointAddress]>,
    pub not_ready_addresses: Box<[EndpointAddress]>,
    pub ports: Box<[EndpointPort]>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct EndpointAddress {
    pub ip: Box<str>,
    pub hostname: Box<str>,
    pub node_name: Option<Arc<str>>,
    pub target_ref: Option<ObjectReference>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct ObjectReference {
    #[serde(deserialize_with = "name")]
    pub kind: Arc<str>,
    #[serde(deserialize_with = "name")]
    pub namespace: Arc<str>,
    pub name: Box<str>,
    pub uid: super::Uid,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct EndpointSlice {
    /// The label `kubernetes.io/service-name` says whose it is.
    pub metadata: Metadata,
    /// `IPv4`, `IPv6` or `FQDN`.
    #[serde(deserialize_with = "name")]
    pub address_type: Arc<str>,
    #[serde(deserialize_with = "list")]
    pub endpoints: Box<[Endpoint]>,
    #[serde(deserialize_with = "list")]
    pub ports: Box<[EndpointPort]>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Endpoint {
    /// Its addresses; only the first is used.
    pub addresses: Box<[Box<str>]>,
    pub conditions: EndpointConditions,
    pub hostname: Option<Box<str>>,
    pub node_name: Option<Arc<str>>,
    pub zone: Option<Arc<str>>,
    pub target_ref: Option<ObjectReference>,
    pub hints: Option<EndpointHints>,
}

/// Topology hints of an endpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct EndpointHints {
    /// Clients in these zones.
    pub for_zones: Box<[Hint]>,
    /// Clients on these nodes.
    pub for_nodes: Box<[Hint]>,
}

/// A zone or a node that [`EndpointHints`] name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Hint {
    #[serde(deserialize_with = "name")]
    pub name: Arc<str>,
}

/// `None` means unset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct EndpointConditions {
    pub ready: Option<bool>,
    /// Like `ready`, but regardless of termination.
    pub serving: Option<bool>,
    pub terminating: Option<bool>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct EndpointPort {
    /// That of the service's port.
    #[serde(deserialize_with = "name")]
    pub name: Arc<str>,
    /// `TCP`, `UDP` or `SCTP`.
    #[serde(deserialize_with = "name")]
    pub protocol: Arc<str>,
    /// Its number; none for all.
    pub port: Option<i32>,
    #[serde(deserialize_with = "name")]
    pub app_protocol: Arc<str>,
}
