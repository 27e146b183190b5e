//! Views of PersistentVolumeClaims and PersistentVolumes.
//!
//! Source: k8s.io/api `core/v1`.

use std::sync::Arc;

use serde::Deserialize;

use super::affinity::NodeSelector;
use super::common::ResourceList;
use super::metadata::Metadata;
use super::network::ObjectReference;
use super::pod::ResourceRequirements;
use crate::interned::name;

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct PersistentVolumeClaim {
    pub metadata: Metadata,
    pub spec: PersistentVolumeClaimSpec,
    pub status: PersistentVolumeClaimStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PersistentVolumeClaimSpec {
    /// The volume that is bound to it; empty for none.
    pub volume_name: Box<str>,
    pub storage_class_name: Option<Arc<str>>,
    pub volume_attributes_class_name: Option<Arc<str>>,
    pub access_modes: Vec<Arc<str>>,
    pub resources: ResourceRequirements,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PersistentVolumeClaimStatus {
    /// `Pending`, `Bound` or `Lost`.
    #[serde(deserialize_with = "name")]
    pub phase: Arc<str>,
    pub capacity: ResourceList,
    /// How much is set aside for it, while it grows.
    pub allocated_resources: ResourceList,
    pub current_volume_attributes_class_name: Option<Arc<str>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct PersistentVolume {
    pub metadata: Metadata,
    pub spec: PersistentVolumeSpec,
    pub status: PersistentVolumeStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PersistentVolumeSpec {
    pub claim_ref: Option<ObjectReference>,
    #[serde(deserialize_with = "name")]
    pub storage_class_name: Arc<str>,
    pub volume_attributes_class_name: Option<Arc<str>>,
    pub capacity: ResourceList,
    /// The nodes from which it can be reached; none for all.
    pub node_affinity: Option<VolumeNodeAffinity>,
}

/// Which nodes reach a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default)]
pub struct VolumeNodeAffinity {
    pub required: Option<Arc<NodeSelector>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct PersistentVolumeStatus {
    /// `Pending`, `Available`, `Bound`, `Released` or `Failed`.
    #[serde(deserialize_with = "name")]
    pub phase: Arc<str>,
}
