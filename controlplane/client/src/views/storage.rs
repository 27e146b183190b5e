//! Storage of pods.
//!
//! Source: k8s.io/api `core/v1`.

use std::sync::Arc;

use serde::Deserialize;

use super::affinity::NodeSelector;
use super::metadata::Metadata;
use super::network::ObjectReference;
use super::parts::ResourceList;
use super::pod::Requirements;
use crate::interned::name;

/// Storage that somebody wants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct PersistentVolumeClaim {
    /// What all objects have.
    pub metadata: Metadata,
    /// What is wanted.
    pub spec: PersistentVolumeClaimSpec,
    /// What there is.
    pub status: PersistentVolumeClaimStatus,
}

/// See [`PersistentVolumeClaim`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PersistentVolumeClaimSpec {
    /// The volume that is bound to it; empty for none.
    pub volume_name: Box<str>,
    /// Its StorageClass.
    pub storage_class_name: Option<Arc<str>>,
    /// The attributes that its volume is to have.
    pub volume_attributes_class_name: Option<Arc<str>>,
    /// How it can be mounted.
    pub access_modes: Vec<Arc<str>>,
    /// How much.
    pub resources: Requirements,
}

/// See [`PersistentVolumeClaim`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PersistentVolumeClaimStatus {
    /// `Pending`, `Bound` or `Lost`.
    #[serde(deserialize_with = "name")]
    pub phase: Arc<str>,
    /// How much it has.
    pub capacity: ResourceList,
    /// How much is set aside for it, while it grows.
    pub allocated_resources: ResourceList,
    /// The attributes that its volume has.
    pub current_volume_attributes_class_name: Option<Arc<str>>,
}

/// Storage that there is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct PersistentVolume {
    /// What all objects have.
    pub metadata: Metadata,
    /// What it is.
    pub spec: PersistentVolumeSpec,
    /// How far it is.
    pub status: PersistentVolumeStatus,
}

/// See [`PersistentVolume`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PersistentVolumeSpec {
    /// Who has it.
    pub claim_ref: Option<ObjectReference>,
    /// Its StorageClass.
    #[serde(deserialize_with = "name")]
    pub storage_class_name: Arc<str>,
    /// The attributes that it is to have.
    pub volume_attributes_class_name: Option<Arc<str>>,
    /// How much.
    pub capacity: ResourceList,
    /// The nodes from which it can be reached; none for all.
    pub node_affinity: Option<VolumeNodeAffinity>,
}

/// Which nodes reach a volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default)]
pub struct VolumeNodeAffinity {
    /// None demands nothing.
    pub required: Option<Arc<NodeSelector>>,
}

/// See [`PersistentVolume`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct PersistentVolumeStatus {
    /// `Pending`, `Available`, `Bound`, `Released` or `Failed`.
    #[serde(deserialize_with = "name")]
    pub phase: Arc<str>,
}
