//! Nodes.
//!
//! Source: k8s.io/api `core/v1`.

use std::sync::Arc;

use serde::{Deserialize, Deserializer};

use super::common::{self, Condition, ResourceList, condition};
use super::metadata::Metadata;
use crate::client::null_as_empty;
use crate::clock::Timestamp;
use crate::interned::{intern, interned, name, shared};

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Node {
    pub metadata: Metadata,
    pub spec: NodeSpec,
    pub status: NodeStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct NodeSpec {
    pub unschedulable: bool,
    #[serde(deserialize_with = "shared")]
    pub taints: Arc<Vec<Taint>>,
    #[serde(rename = "podCIDRs")]
    pub pod_cidrs: Box<[Box<str>]>,
    #[serde(rename = "providerID")]
    pub provider_id: Box<str>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "RawNodeStatus")]
pub struct NodeStatus {
    pub allocatable: Arc<ResourceList>,
    /// Whether `capacity` has extended resources that `allocatable` lacks.
    pub has_unallocatable: bool,
    pub conditions: Box<[Condition]>,
    /// That of the `Ready` condition, by the node's own clock.
    pub last_heartbeat_time: Option<Timestamp>,
    pub addresses: Box<[NodeAddress]>,
    /// Interned, since many nodes have the same.
    pub images: Box<[Arc<ContainerImage>]>,
    /// The unique names of the attachable volumes that the node has mounted, or is about to.
    pub volumes_in_use: Box<[Box<str>]>,
    pub volumes_attached: Box<[AttachedVolume]>,
    /// The names of the optional features that its agent has.
    pub declared_features: Arc<Vec<Box<str>>>,
}

/// A volume that the node may mount.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct AttachedVolume {
    /// Its unique name, such as `kubernetes.io/csi/DRIVER^HANDLE`.
    pub name: Box<str>,
    pub device_path: Box<str>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct RawNodeStatus {
    #[serde(deserialize_with = "shared")]
    allocatable: Arc<ResourceList>,
    #[serde(deserialize_with = "shared")]
    capacity: Arc<ResourceList>,
    conditions: Vec<common::RawCondition>,
    addresses: Box<[NodeAddress]>,
    #[serde(deserialize_with = "images")]
    images: Box<[Arc<ContainerImage>]>,
    #[serde(rename = "volumesInUse")]
    in_use: Box<[Box<str>]>,
    #[serde(rename = "volumesAttached")]
    attached: Box<[AttachedVolume]>,
    #[serde(rename = "declaredFeatures", deserialize_with = "shared")]
    features: Arc<Vec<Box<str>>>,
}

impl From<RawNodeStatus> for NodeStatus {
    fn from(written: RawNodeStatus) -> NodeStatus {
        let RawNodeStatus {
            allocatable,
            capacity,
            conditions,
            addresses,
            images,
            in_use,
            attached,
            features,
        } = written;
        let is_extended =
            |(name, amount): (&Arc<str>, i64)| name.contains('/') && allocatable.get(name) != Some(amount);
        let ready = conditions.iter().find(|condition| &*condition.kind == "Ready");
        NodeStatus {
            has_unallocatable: capacity.iter().any(is_extended),
            allocatable,
            last_heartbeat_time: ready.and_then(|ready| ready.last_heartbeat_time),
            conditions: conditions.into_iter().map(Condition::from).collect(),
            addresses,
            images,
            volumes_in_use: in_use,
            volumes_attached: attached,
            declared_features: features,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct NodeAddress {
    /// `InternalIP`, `ExternalIP`, `Hostname`, ...
    #[serde(rename = "type", deserialize_with = "name")]
    pub kind: Arc<str>,
    /// An address or a name.
    pub address: Box<str>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Taint {
    #[serde(deserialize_with = "name")]
    pub key: Arc<str>,
    /// Its value, often empty.
    #[serde(deserialize_with = "name")]
    pub value: Arc<str>,
    /// `NoSchedule`, `PreferNoSchedule` or `NoExecute`.
    #[serde(deserialize_with = "name")]
    pub effect: Arc<str>,
    /// Set for `NoExecute`.
    pub time_added: Option<Timestamp>,
}

/// An image on a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ContainerImage {
    /// May be empty.
    #[serde(deserialize_with = "null_as_empty")]
    pub names: Vec<Box<str>>,
    pub size_bytes: i64,
}

interned!(Vec<Taint>, ContainerImage);

impl Node {
    /// The condition of a type, if it is there.
    pub fn condition(&self, kind: &str) -> Option<&Condition> {
        condition(&self.status.conditions, kind)
    }

    pub fn is_ready(&self) -> bool {
        self.condition("Ready").is_some_and(Condition::is_true)
    }

    /// The taint of a name, if it has one.
    pub fn taint(&self, key: &str) -> Option<&Taint> {
        self.spec.taints.iter().find(|taint| &*taint.key == key)
    }
}

fn images<'de, D: Deserializer<'de>>(from: D) -> Result<Box<[Arc<ContainerImage>]>, D::Error> {
    Ok(Vec::<ContainerImage>::deserialize(from)?.into_iter().map(intern).collect())
}
