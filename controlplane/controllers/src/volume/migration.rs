//! The in-tree provisioners that CSI drivers have replaced.
//!
//! Source: k8s.io/csi-translation-lib `plugins`.

/// On a claim or volume of such a provisioner: the driver that serves it.
pub(super) const MIGRATED_TO: &str = "pv.kubernetes.io/migrated-to";

/// An in-tree plugin, and its successor.
pub(super) struct Migrated {
    pub(super) plugin: &'static str,
    /// The field of its source in a PersistentVolume's spec.
    pub(super) source: &'static str,
    pub(super) driver: &'static str,
}

const fn migrated(plugin: &'static str, source: &'static str, driver: &'static str) -> Migrated {
    Migrated { plugin, source, driver }
}

pub(super) const MIGRATED: [Migrated; 7] = [
    migrated("kubernetes.io/aws-ebs", "awsElasticBlockStore", "ebs.csi.aws.com"),
    migrated("kubernetes.io/azure-disk", "azureDisk", "disk.csi.azure.com"),
    migrated("kubernetes.io/azure-file", "azureFile", "file.csi.azure.com"),
    migrated("kubernetes.io/cinder", "cinder", "cinder.csi.openstack.org"),
    migrated("kubernetes.io/gce-pd", "gcePersistentDisk", "pd.csi.storage.gke.io"),
    migrated("kubernetes.io/portworx-volume", "portworxVolume", "pxd.portworx.com"),
    migrated("kubernetes.io/vsphere-volume", "vsphereVolume", "csi.vsphere.vmware.com"),
];

/// The driver that has replaced a provisioner.
pub(super) fn driver_of(provisioner: &str) -> Option<&'static str> {
    MIGRATED.iter().find(|known| known.plugin == provisioner).map(|known| known.driver)
}
