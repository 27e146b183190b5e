//! NodeVolumeLimits: rejects nodes on which a CSI driver would have more volumes than its CSINode allows, or is missing.
//!
//! # Invariants
//! - A volume counts once on a node, however many pods mount it.
//! - A VolumeAttachment counts until it is gone, also for the pod that is to mount its volume.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/framework/plugins/nodevolumelimits`.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use keelson_client::views::{Node, Pod};

use super::volume_binding::PodVolumes;
use crate::hash::HashSet;
use crate::volumes::{Handle, VolumeId, Volumes};

/// Reason of a rejection for the number of volumes.
pub(crate) const REASON: &str = "node(s) exceed max volume count";

/// The volumes of one driver that a pod needs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct DriverVolumes {
    pub(crate) driver: Arc<str>,
    /// The number of those that no other pod mounts. They have no names here, so pods with a volume each are of one class.
    pub(crate) own: usize,
    /// The others.
    pub(crate) shared: Vec<Handle>,
    /// Whether all are of in-tree types, which need the driver only on a node with a CSINode.
    pub(crate) is_migrated: bool,
}

/// The distinct volumes of a node's pods, once a node near its limit has needed them. All classes share them.
pub(crate) type Mounted = OnceLock<Box<[VolumeId]>>;

/// Whether a pod has volumes that count.
pub(crate) fn applies(wanted: &PodVolumes) -> bool {
    !wanted.drivers.is_empty()
}

/// Whether a node with these pods can attach a pod's volumes.
pub(crate) fn fits<'a>(
    wanted: &PodVolumes,
    volumes: &Volumes,
    node: &Node,
    pods: impl Iterator<Item = &'a Pod> + Clone,
    mounted: &Mounted,
) -> bool {
    missing_driver(wanted, volumes, node).is_none() && has_room(wanted, volumes, node, &pods, mounted)
}

/// The reason against a node with these pods; none if it fits.
pub(crate) fn rejection<'a>(
    wanted: &PodVolumes,
    volumes: &Volumes,
    node: &Node,
    pods: impl Iterator<Item = &'a Pod> + Clone,
    mounted: &Mounted,
) -> Option<Cow<'static, str>> {
    match missing_driver(wanted, volumes, node) {
        Some(driver) => Some(format!("{driver} CSI driver is not installed on the node").into()),
        None => (!has_room(wanted, volumes, node, &pods, mounted)).then_some(REASON.into()),
    }
}

/// The first driver that asks for nodes on which it is installed, and is not.
fn missing_driver<'a>(wanted: &'a PodVolumes, volumes: &Volumes, node: &Node) -> Option<&'a str> {
    let is_missing = |needed: &&DriverVolumes| {
        volumes.must_be_installed(&needed.driver)
            && match volumes.csi_node(&node.metadata.name) {
                Some(installed) => !installed.spec.drivers.iter().any(|one| one.name == needed.driver),
                None => !needed.is_migrated,
            }
    };
    wanted.drivers.iter().find(is_missing).map(|needed| &*needed.driver)
}

fn has_room<'a>(
    wanted: &PodVolumes,
    volumes: &Volumes,
    node: &Node,
    pods: &(impl Iterator<Item = &'a Pod> + Clone),
    mounted: &Mounted,
) -> bool {
    let name = &node.metadata.name;
    let Some(installed) = volumes.csi_node(name) else { return true };
    wanted.drivers.iter().all(|needed| {
        let driver = installed.spec.drivers.iter().find(|one| one.name == needed.driver);
        let Some(limit) = driver.and_then(|driver| driver.allocatable?.count) else { return true };
        let limit = usize::try_from(limit).unwrap_or_default();
        // Two upper bounds spare most nodes the look-up of their pods' claims: one in constant time, one from the pods alone.
        let others = needed.own + needed.shared.len() + volumes.attachment_count(name);
        let is_below = |mounts: usize| mounts.saturating_add(others) <= limit;
        if pods.size_hint().1.is_some_and(|count| is_below(count.saturating_mul(volumes.most_mounts()))) {
            return true;
        }
        let mounts: usize = pods.clone().map(|pod| pod.claims.len() + pod.spec.disks.len()).sum();
        if is_below(mounts) {
            return true;
        }
        let distinct = || {
            let mut ids: Vec<VolumeId> = pods.clone().flat_map(|pod| volumes.ids(pod)).collect();
            ids.sort_unstable();
            ids.dedup();
            ids.into_boxed_slice()
        };
        let all = mounted.get_or_init(distinct);
        debug_assert_eq!(*all, distinct(), "the kept volumes of a node are current");
        let from = &all[all.partition_point(|id| id.driver < needed.driver)..];
        let held = &from[..from.partition_point(|id| id.driver == needed.driver)];
        let is_new = |handle: &Handle| held.binary_search_by(|id| id.handle.cmp(handle)).is_err();
        let new = needed.own + needed.shared.iter().filter(|handle| is_new(handle)).count();
        let attached: HashSet<Handle> = volumes.attached(name, &needed.driver).filter(is_new).collect();
        new == 0 || held.len() + attached.len() + new <= limit
    })
}
