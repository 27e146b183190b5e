//! Services, and where they lead.
//!
//! Source: k8s.io/api `core/v1`, `discovery/v1`.

use std::sync::Arc;

use keelson_kinds::selector::labels::Selector;
use serde::Deserialize;

use super::metadata::Metadata;
use super::parts::{label_map, list};
use crate::interned::name;

/// A name and addresses for some pods.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Service {
    /// What all objects have.
    pub metadata: Metadata,
    /// What it is.
    pub spec: ServiceSpec,
}

/// See [`Service`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ServiceSpec {
    /// `ClusterIP`, `NodePort`, `LoadBalancer` or `ExternalName`.
    #[serde(rename = "type", deserialize_with = "name")]
    pub kind: Arc<str>,
    /// Which pods; without one others say where it leads.
    #[serde(deserialize_with = "label_map")]
    pub selector: Option<Arc<Selector>>,
    /// Its addresses, one per family; `None` for one without any.
    #[serde(rename = "clusterIPs")]
    pub cluster_ips: Box<[Box<str>]>,
    /// `IPv4`, `IPv6`.
    pub ip_families: Box<[Box<str>]>,
    /// Further addresses that lead to it.
    #[serde(rename = "externalIPs")]
    pub external_ips: Box<[Box<str>]>,
    /// Where it listens.
    pub ports: Box<[ServicePort]>,
    /// The name for which it stands, if it is of that type.
    pub external_name: Box<str>,
    /// Whether it leads to pods that are not ready, too.
    pub publish_not_ready_addresses: bool,
    /// `None` or `ClientIP`.
    #[serde(deserialize_with = "name")]
    pub session_affinity: Arc<str>,
    /// `Cluster` or `Local`, for who comes from outside.
    #[serde(deserialize_with = "name")]
    pub external_traffic_policy: Arc<str>,
    /// The same for who comes from inside.
    #[serde(deserialize_with = "name")]
    pub internal_traffic_policy: Arc<str>,
    /// What is to be near.
    #[serde(deserialize_with = "name")]
    pub traffic_distribution: Arc<str>,
    /// Where load balancers ask whether a node has pods of it.
    pub health_check_node_port: u16,
}

/// A port of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ServicePort {
    /// Empty if it is the only one.
    #[serde(deserialize_with = "name")]
    pub name: Arc<str>,
    /// `TCP`, `UDP` or `SCTP`.
    #[serde(deserialize_with = "name")]
    pub protocol: Arc<str>,
    /// What is spoken there.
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

/// Where a service leads, all in one object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Endpoints {
    /// What all objects have.
    pub metadata: Metadata,
    /// Addresses that have the same ports.
    pub subsets: Box<[EndpointSubset]>,
}

/// See [`Endpoints`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct EndpointSubset {
    /// Those that take requests.
    pub addresses: Box<[EndpointAddress]>,
    /// Those that do not yet.
    pub not_ready_addresses: Box<[EndpointAddress]>,
    /// Where they listen.
    pub ports: Box<[EndpointPort]>,
}

/// See [`Endpoints`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct EndpointAddress {
    /// The address.
    pub ip: Box<str>,
    /// Its name below that of the service.
    pub hostname: Box<str>,
    /// The node that has it.
    pub node_name: Option<Arc<str>>,
    /// What has it, mostly a pod.
    pub target_ref: Option<ObjectReference>,
}

/// An object that another names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct ObjectReference {
    /// Its kind.
    #[serde(deserialize_with = "name")]
    pub kind: Arc<str>,
    /// Its namespace.
    #[serde(deserialize_with = "name")]
    pub namespace: Arc<str>,
    /// Its name.
    pub name: Box<str>,
    /// The very object.
    pub uid: super::Uid,
}

/// Where a part of a service leads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct EndpointSlice {
    /// What all objects have; the label `kubernetes.io/service-name` says whose it is.
    pub metadata: Metadata,
    /// `IPv4`, `IPv6` or `FQDN`.
    #[serde(deserialize_with = "name")]
    pub address_type: Arc<str>,
    /// Who answers.
    #[serde(deserialize_with = "list")]
    pub endpoints: Box<[Endpoint]>,
    /// Where all of them listen.
    #[serde(deserialize_with = "list")]
    pub ports: Box<[EndpointPort]>,
}

/// See [`EndpointSlice`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Endpoint {
    /// Its addresses; only the first is used.
    pub addresses: Box<[Box<str>]>,
    /// Whether it takes requests.
    pub conditions: EndpointConditions,
    /// Its name below that of the service.
    pub hostname: Option<Box<str>>,
    /// The node that has it.
    pub node_name: Option<Arc<str>>,
    /// The zone of that.
    pub zone: Option<Arc<str>>,
    /// What has it, mostly a pod.
    pub target_ref: Option<ObjectReference>,
    /// Who should use it.
    pub hints: Option<EndpointHints>,
}

/// Who should use an endpoint. See [`Endpoint`].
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
    /// Its name.
    #[serde(deserialize_with = "name")]
    pub name: Arc<str>,
}

/// See [`Endpoint`]; none where nobody says.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct EndpointConditions {
    /// It takes requests.
    pub ready: Option<bool>,
    /// It does, though it may be on its way out.
    pub serving: Option<bool>,
    /// It is on its way out.
    pub terminating: Option<bool>,
}

/// A port of those behind a service.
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
    /// What is spoken there.
    #[serde(deserialize_with = "name")]
    pub app_protocol: Arc<str>,
}
