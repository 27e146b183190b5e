//! Views of PersistentVolumeClaims, PersistentVolumes, and the kinds of `storage.k8s.io`.
//!
//! Source: k8s.io/api `core/v1`, `storage/v1`; k8s.io/component-helpers `storage/volume`.

use std::sync::Arc;

use keelson_schema::resource::Quantity;
use keelson_schema::selector::labels::Selector;
use serde::{Deserialize, Deserializer};

use super::affinity::NodeSelector;
use super::common::{ResourceList, list, selector};
use super::disk::{AzureDiskSource, GcePersistentDiskSource, VolumeIdSource};
use super::metadata::{Metadata, NamespacedName};
use super::network::ObjectReference;
use super::pod::ResourceRequirements;
use crate::interned::{name, text};

/// The predecessor of `storageClassName`, which still takes precedence.
const BETA_CLASS: &str = "volume.beta.kubernetes.io/storage-class";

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
    pub volume_mode: VolumeMode,
    /// The labels that its volume must have; none for any.
    #[serde(deserialize_with = "selector")]
    pub selector: Option<Arc<Selector>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PersistentVolumeClaimStatus {
    /// `Pending`, `Bound` or `Lost`.
    #[serde(deserialize_with = "name")]
    pub phase: Arc<str>,
    pub access_modes: Vec<Arc<str>>,
    pub capacity: ResourceList,
    /// How much is set aside for it, while it grows.
    pub allocated_resources: ResourceList,
    pub current_volume_attributes_class_name: Option<Arc<str>>,
}

impl PersistentVolumeClaim {
    /// The name of its StorageClass: empty if it asks for none, absent if the default applies.
    pub fn class(&self) -> Option<&str> {
        self.metadata.annotations.get(BETA_CLASS).or(self.spec.storage_class_name.as_deref())
    }

    /// The requested size in bytes.
    pub fn request(&self) -> i64 {
        self.spec.resources.requests.get("storage").unwrap_or_default()
    }

    /// Whether its phase is `Bound`, which is the last write of a binding.
    pub fn is_bound(&self) -> bool {
        &*self.status.phase == "Bound"
    }
}

/// The form in which pods see a volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub enum VolumeMode {
    Block,
    #[default]
    #[serde(other)]
    Filesystem,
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
    pub access_modes: Vec<Arc<str>>,
    pub volume_mode: VolumeMode,
    /// `Retain`, `Delete` or `Recycle`.
    #[serde(rename = "persistentVolumeReclaimPolicy", deserialize_with = "name")]
    pub reclaim_policy: Arc<str>,
    pub csi: Option<Box<CsiVolumeSource>>,
    /// The in-tree sources that are attached to nodes, or counted against a CSI driver's limit.
    pub aws_elastic_block_store: Option<Box<VolumeIdSource>>,
    pub azure_disk: Option<Box<AzureDiskSource>>,
    pub cinder: Option<Box<VolumeIdSource>>,
    pub fc: Option<Present>,
    pub gce_persistent_disk: Option<Box<GcePersistentDiskSource>>,
    pub iscsi: Option<Present>,
    pub portworx_volume: Option<Box<VolumeIdSource>>,
    pub vsphere_volume: Option<Present>,
}

/// An object whose fields nobody reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Present {}

impl PersistentVolumeSpec {
    /// The field of its source, if that is an in-tree type which is attached to nodes.
    pub fn attachable_in_tree_source(&self) -> Option<&'static str> {
        let sources = [
            ("awsElasticBlockStore", self.aws_elastic_block_store.is_some()),
            ("azureDisk", self.azure_disk.is_some()),
            ("cinder", self.cinder.is_some()),
            ("fc", self.fc.is_some()),
            ("gcePersistentDisk", self.gce_persistent_disk.is_some()),
            ("iscsi", self.iscsi.is_some()),
            ("vsphereVolume", self.vsphere_volume.is_some()),
        ];
        sources.into_iter().find_map(|(field, is_present)| is_present.then_some(field))
    }
}

/// A volume of a CSI driver.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct CsiVolumeSource {
    #[serde(deserialize_with = "name")]
    pub driver: Arc<str>,
    /// The driver's name of the volume.
    pub volume_handle: Box<str>,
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

impl PersistentVolume {
    /// The name of its StorageClass; empty for none.
    pub fn class(&self) -> &str {
        self.metadata.annotations.get(BETA_CLASS).unwrap_or(&self.spec.storage_class_name)
    }

    /// Its size in bytes.
    pub fn capacity(&self) -> i64 {
        self.spec.capacity.get("storage").unwrap_or_default()
    }

    /// The claim that `claimRef` names.
    pub fn claim_key(&self) -> Option<NamespacedName> {
        self.spec.claim_ref.as_ref().map(|claim| NamespacedName::new(&claim.namespace, &claim.name))
    }

    /// The nodes that reach it; none for all.
    pub fn required_nodes(&self) -> Option<&Arc<NodeSelector>> {
        self.spec.node_affinity.as_ref()?.required.as_ref()
    }
}

/// A kind of storage, and its provisioner.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct StorageClass {
    pub metadata: Metadata,
    pub provisioner: Box<str>,
    /// `Immediate` or `WaitForFirstConsumer`.
    pub volume_binding_mode: Box<str>,
    /// The nodes for which volumes can be provisioned: those that match one term; empty for all.
    pub allowed_topologies: Vec<TopologySelectorTerm>,
}

impl StorageClass {
    /// Whether its claims are bound only when a pod is scheduled.
    pub fn waits_for_first_consumer(&self) -> bool {
        &*self.volume_binding_mode == "WaitForFirstConsumer"
    }

    /// Whether it is marked as the class of claims that name none.
    pub fn is_default(&self) -> bool {
        ["storageclass.kubernetes.io/is-default-class", "storageclass.beta.kubernetes.io/is-default-class"]
            .iter()
            .any(|key| self.metadata.annotations.get(key) == Some("true"))
    }
}

/// Requirements that must all hold; an empty term matches no node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TopologySelectorTerm {
    pub match_label_expressions: Vec<TopologySelectorLabelRequirement>,
}

/// A label that must have one of some values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default)]
pub struct TopologySelectorLabelRequirement {
    pub key: Box<str>,
    pub values: Vec<Box<str>>,
}

/// The needs of a CSI driver. Upstream's spelling, since a view's name is its kind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct CSIDriver {
    pub metadata: Metadata,
    pub spec: CsiDriverSpec,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct CsiDriverSpec {
    /// Whether its volumes need VolumeAttachments; they do if it is absent.
    pub attach_required: Option<bool>,
    /// Whether it publishes [`CSIStorageCapacity`] objects for the scheduler.
    pub storage_capacity: bool,
    /// Whether pods with its volumes stay off the nodes whose [`CSINode`] does not list it.
    pub prevent_pod_scheduling_if_missing: bool,
}

/// The CSI drivers on the node of the same name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct CSINode {
    pub metadata: Metadata,
    pub spec: CsiNodeSpec,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct CsiNodeSpec {
    #[serde(deserialize_with = "list")]
    pub drivers: Box<[CsiNodeDriver]>,
}

/// A driver that is installed on a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct CsiNodeDriver {
    #[serde(deserialize_with = "name")]
    pub name: Arc<str>,
    pub allocatable: Option<VolumeNodeResources>,
}

/// The limits of a driver on a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct VolumeNodeResources {
    /// The highest number of distinct volumes; none for any.
    pub count: Option<i32>,
}

/// The free space of a StorageClass on some nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct CSIStorageCapacity {
    pub metadata: Metadata,
    #[serde(deserialize_with = "name")]
    pub storage_class_name: Arc<str>,
    /// The nodes that reach the space; none for no node.
    #[serde(deserialize_with = "selector")]
    pub node_topology: Option<Arc<Selector>>,
    /// In bytes.
    #[serde(deserialize_with = "bytes")]
    pub capacity: Option<i64>,
    /// In bytes.
    #[serde(deserialize_with = "bytes")]
    pub maximum_volume_size: Option<i64>,
}

/// The request to a CSI driver to attach a volume to a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct VolumeAttachment {
    pub metadata: Metadata,
    pub spec: VolumeAttachmentSpec,
    pub status: VolumeAttachmentStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct VolumeAttachmentSpec {
    /// The name of the driver.
    #[serde(deserialize_with = "name")]
    pub attacher: Arc<str>,
    #[serde(deserialize_with = "name")]
    pub node_name: Arc<str>,
    pub source: VolumeAttachmentSource,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct VolumeAttachmentSource {
    /// Empty for an inline volume of a migrated in-tree type.
    pub persistent_volume_name: Box<str>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct VolumeAttachmentStatus {
    pub attached: bool,
    pub attach_error: Option<VolumeError>,
}

/// The last error of a driver's attacher.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct VolumeError {
    pub message: Box<str>,
}

/// Decodes a quantity as bytes, rounded up; null is none.
fn bytes<'de, D: Deserializer<'de>>(from: D) -> Result<Option<i64>, D::Error> {
    let whole = |amount: Quantity| i64::try_from(amount.value()).unwrap_or(i64::MAX);
    text(from, |text| Some(Quantity::parse(text).map(whole)))
}
