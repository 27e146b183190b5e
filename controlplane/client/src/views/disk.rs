//! The in-tree volume sources that name a disk, in pods and in PersistentVolumes.
//!
//! Source: k8s.io/api `core/v1`.

use serde::Deserialize;

/// A disk that a pod names in its own spec.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Disk {
    AwsElasticBlockStore(VolumeIdSource),
    AzureDisk(AzureDiskSource),
    Cinder(VolumeIdSource),
    GcePersistentDisk(GcePersistentDiskSource),
    Iscsi(IscsiSource),
    Portworx(VolumeIdSource),
    Rbd(RbdSource),
}

/// A disk of AWS, Cinder or Portworx.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default)]
pub struct VolumeIdSource {
    #[serde(rename = "volumeID")]
    pub volume_id: Box<str>,
}

/// A disk of Azure.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default)]
pub struct AzureDiskSource {
    #[serde(rename = "diskURI")]
    pub disk_uri: Box<str>,
    /// `Shared`, `Dedicated` or `Managed`.
    pub kind: Option<Box<str>>,
}

/// A disk of Google Compute Engine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct GcePersistentDiskSource {
    pub pd_name: Box<str>,
    pub read_only: bool,
}

/// An iSCSI target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct IscsiSource {
    /// The qualified name of the target.
    pub iqn: Box<str>,
    pub read_only: bool,
}

/// A block device of Ceph.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RbdSource {
    #[serde(deserialize_with = "super::common::list")]
    pub monitors: Box<[Box<str>]>,
    pub pool: Box<str>,
    pub image: Box<str>,
    pub read_only: bool,
}
