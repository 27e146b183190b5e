//! The volumes that count against the limits of nodes: their ids, the pods that share them, and their attachments.
//!
//! # Invariants
//! - A volume is a pod's own only if no other known pod can reach it: by its claim, by another claim or PersistentVolume, or as
//!   a disk in its spec.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/framework/plugins/nodevolumelimits`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use keelson_client::views::{
    CSINode, Disk, NamespacedName, PersistentVolume, PersistentVolumeClaim, Pod, Uid, VolumeAttachment,
};

use super::migration::{self, InTree, UNCOUNTED};
use super::{Affected, Volumes, index, set};
use crate::hash::HashMap;
use crate::plugins::node_volume_limits::DriverVolumes;

/// A volume among those of all drivers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct VolumeId {
    pub(crate) driver: Arc<str>,
    pub(crate) handle: Handle,
}

/// A volume among those of one driver.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Handle {
    /// By the driver's name for it.
    Existing(Box<str>),
    /// By the claim for which it is to be provisioned.
    Claimed(NamespacedName),
}

/// An object that names a volume by its handle.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Volume(Arc<str>),
    Pod(Uid),
}

/// The indexes of [`Volumes`] for the limits of nodes.
#[derive(Debug, Default)]
pub(super) struct Attachable {
    csi_nodes: HashMap<Arc<str>, Arc<CSINode>>,
    attachments: HashMap<Arc<str>, Arc<VolumeAttachment>>,
    /// The names of the attachments, by node.
    on_node: HashMap<Arc<str>, BTreeSet<Arc<str>>>,
    /// The nodes of the attachments with their names, by PersistentVolume.
    of_volume: HashMap<Box<str>, BTreeSet<[Arc<str>; 2]>>,
    /// The pods that have not ended, with or without a node, by their claims.
    mounts: HashMap<NamespacedName, BTreeSet<Uid>>,
    sources: HashMap<VolumeId, BTreeSet<Source>>,
    /// The highest number of claims and disks that any pod has had.
    most_mounts: usize,
}

impl VolumeId {
    fn migrated((plugin, handle): (&InTree, Box<str>)) -> VolumeId {
        VolumeId { driver: plugin.driver.into(), handle: Handle::Existing(handle) }
    }

    fn of_disk(disk: &Disk) -> Option<VolumeId> {
        migration::of_disk(disk).map(VolumeId::migrated)
    }

    fn of_volume(volume: &PersistentVolume) -> Option<VolumeId> {
        let Some(csi) = &volume.spec.csi else { return migration::of_volume(volume).map(VolumeId::migrated) };
        let handle = Handle::Existing(csi.volume_handle.clone());
        (!csi.volume_handle.is_empty()).then(|| VolumeId { driver: Arc::clone(&csi.driver), handle })
    }
}

impl Volumes {
    /// Takes a pod as it is now, or removes it. Its claims and disks never change.
    pub(super) fn on_pod(&mut self, pod: &Pod, is_present: bool) -> Affected {
        let (uid, is_present) = (&pod.metadata.uid, is_present && !pod.is_terminal());
        let mut affected = Affected::default();
        let most = &mut self.attachable.most_mounts;
        *most = (pod.claims.len() + pod.spec.disks.len()).max(*most);
        for claim in pod.claim_keys() {
            // The second pod makes the volume a shared one.
            if index(&mut self.attachable.mounts, claim.clone(), uid, is_present) == Some(2) && is_present {
                affected.claims.push(claim);
            }
        }
        for id in pod.spec.disks.iter().filter_map(VolumeId::of_disk) {
            affected.claims.extend(self.index_source(id, &Source::Pod(uid.clone()), is_present));
        }
        affected
    }

    /// Follows a PersistentVolume from one state to the next; none is its absence.
    pub(super) fn on_source(
        &mut self,
        name: &Arc<str>,
        [old, new]: [Option<&PersistentVolume>; 2],
        affected: &mut Affected,
    ) {
        let ids = [old, new].map(|volume| VolumeId::of_volume(volume?));
        if old.is_some() == new.is_some() && ids[0] == ids[1] {
            return;
        }
        for (id, is_present) in ids.into_iter().zip([false, true]) {
            let Some(id) = id else { continue };
            affected.claims.extend(self.index_source(id, &Source::Volume(Arc::clone(name)), is_present));
        }
        affected.recounted.extend(self.claims_of(name).cloned());
        let attachments = self.attachable.of_volume.get(&**name).into_iter().flatten();
        affected.nodes.extend(attachments.map(|[node, _]| Arc::clone(node)));
    }

    /// Returns the claims whose volume becomes a shared one.
    fn index_source(&mut self, id: VolumeId, source: &Source, is_present: bool) -> Vec<NamespacedName> {
        if index(&mut self.attachable.sources, id.clone(), source, is_present) != Some(2) || !is_present {
            return Vec::new();
        }
        let volumes = self.attachable.sources[&id].iter().filter_map(|source| match source {
            Source::Volume(name) => Some(name),
            Source::Pod(_) => None,
        });
        volumes.flat_map(|name| self.claims_of(name)).cloned().collect()
    }

    pub(super) fn on_csi_node(&mut self, node: &Arc<CSINode>, is_present: bool) -> Affected {
        let name = &node.metadata.name;
        let old = set(&mut self.attachable.csi_nodes, Arc::clone(name), node, is_present);
        let is_same = is_present
            && old.is_some_and(|old| {
                old.spec == node.spec && old.metadata.annotations == node.metadata.annotations
            });
        Affected { nodes: (!is_same).then(|| Arc::clone(name)).into_iter().collect(), ..Affected::default() }
    }

    pub(super) fn on_attachment(&mut self, attachment: &Arc<VolumeAttachment>, is_present: bool) -> Affected {
        let Attachable { attachments, on_node, of_volume, .. } = &mut self.attachable;
        let name = &attachment.metadata.name;
        let old = set(attachments, Arc::clone(name), attachment, is_present);
        let (old, new) = (old.as_ref().map(|old| &old.spec), is_present.then_some(&attachment.spec));
        let mut affected = Affected::default();
        for (spec, is_present) in [(old, false), (new, true)] {
            let Some(spec) = spec.filter(|_| old != new) else { continue };
            let place = [Arc::clone(&spec.node_name), Arc::clone(name)];
            index(on_node, Arc::clone(&spec.node_name), name, is_present);
            index(of_volume, spec.source.persistent_volume_name.clone(), &place, is_present);
            affected.nodes.push(Arc::clone(&spec.node_name));
        }
        affected
    }

    pub(crate) fn csi_node(&self, name: &str) -> Option<&CSINode> {
        self.attachable.csi_nodes.get(name).map(|node| &**node)
    }

    /// Whether the pods of a driver stay off nodes that lack it.
    pub(crate) fn must_be_installed(&self, driver: &str) -> bool {
        self.drivers.get(driver).is_some_and(|driver| driver.spec.prevent_pod_scheduling_if_missing)
    }

    /// An upper bound for the number of volumes of a pod.
    pub(crate) fn most_mounts(&self) -> usize {
        self.attachable.most_mounts
    }

    /// The pods that mount a claim and have not ended.
    pub(crate) fn pods_of(&self, claim: &NamespacedName) -> impl Iterator<Item = &Uid> + use<'_> {
        self.attachable.mounts.get(claim).into_iter().flatten()
    }

    /// The number of a node's VolumeAttachments.
    pub(crate) fn attachment_count(&self, node: &str) -> usize {
        self.attachable.on_node.get(node).map_or(0, BTreeSet::len)
    }

    /// The CSI volumes that a driver is asked to attach to a node.
    pub(crate) fn attached(&self, node: &str, driver: &str) -> impl Iterator<Item = Handle> {
        let names = self.attachable.on_node.get(node).into_iter().flatten();
        names.filter_map(move |name| {
            let spec = &self.attachable.attachments[name].spec;
            let csi = self.volumes.get(&*spec.source.persistent_volume_name)?.spec.csi.as_ref()?;
            (*spec.attacher == *driver).then(|| Handle::Existing(csi.volume_handle.clone()))
        })
    }

    /// The volumes of a pod that count on a node with a CSINode; one that it mounts twice comes twice.
    pub(crate) fn ids(&self, pod: &Pod) -> impl Iterator<Item = VolumeId> {
        let claimed = pod.claim_keys().filter_map(|key| Some(self.id_of(self.claims.get(&key)?)?.0));
        claimed.chain(pod.spec.disks.iter().filter_map(VolumeId::of_disk))
    }

    /// The volume that a claim has, or will get from its class, and whether that is of an in-tree type.
    pub(super) fn id_of(&self, claim: &PersistentVolumeClaim) -> Option<(VolumeId, bool)> {
        if let Some(volume) = self.volumes.get(&*claim.spec.volume_name) {
            return Some((VolumeId::of_volume(volume)?, volume.spec.csi.is_none()));
        }
        let provisioner = &*self.classes.get(claim.class()?)?.provisioner;
        let plugin = InTree::named(provisioner);
        let driver = plugin.map_or(provisioner, |plugin| plugin.driver).into();
        let id = VolumeId { driver, handle: Handle::Claimed(claim.metadata.key()) };
        (!provisioner.is_empty() && !UNCOUNTED.contains(&provisioner)).then_some((id, plugin.is_some()))
    }

    /// The volumes that a pod with these claims needs, by driver.
    pub(super) fn by_driver(&self, pod: &Pod, claims: &[&PersistentVolumeClaim]) -> Vec<DriverVolumes> {
        let claimed = claims.iter().filter_map(|claim| {
            let (id, is_migrated) = self.id_of(claim)?;
            let is_shared = self.pods_of(&claim.metadata.key()).any(|other| *other != pod.metadata.uid)
                || self.claims_of(&claim.spec.volume_name).nth(1).is_some()
                || self.attachable.sources.get(&id).is_some_and(|sources| sources.len() > 1);
            Some((id, is_migrated, is_shared))
        });
        let disks = pod.spec.disks.iter().filter_map(VolumeId::of_disk).map(|id| (id, true, true));
        let mut distinct: BTreeMap<VolumeId, (bool, bool)> = BTreeMap::new();
        for (id, is_migrated, is_shared) in claimed.chain(disks) {
            let known = distinct.entry(id).or_insert((true, false));
            *known = (known.0 && is_migrated, known.1 || is_shared);
        }
        let mut drivers: Vec<DriverVolumes> = Vec::new();
        for (VolumeId { driver, handle }, (is_migrated, is_shared)) in distinct {
            if drivers.last().is_none_or(|last| last.driver != driver) {
                drivers.push(DriverVolumes { driver, own: 0, shared: Vec::new(), is_migrated });
            }
            let needed = drivers.last_mut().expect("the driver has an entry");
            needed.is_migrated &= is_migrated;
            if is_shared { needed.shared.push(handle) } else { needed.own += 1 }
        }
        drivers
    }
}

#[cfg(test)]
#[path = "attachable_test.rs"]
mod tests;
