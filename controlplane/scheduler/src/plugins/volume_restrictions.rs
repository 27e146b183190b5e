//! VolumeRestrictions: a claim with the access mode `ReadWriteOncePod` serves one pod at a time, and a disk that a pod names in
//! its spec serves one writer on a node.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/framework/plugins/volumerestrictions`.

use std::sync::Arc;

use keelson_client::views::{Disk, NamespacedName, PersistentVolumeClaim, Pod};

use super::volume_binding::PodVolumes;

/// Reason of a rejection for a claim.
pub(crate) const REASON: &str = "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod";
/// Reason of a rejection for a disk; it goes before [`REASON`].
pub(crate) const DISK_REASON: &str = "node(s) had no available disk";

/// Whether a claim is for one pod alone.
pub(crate) fn is_exclusive(claim: &PersistentVolumeClaim) -> bool {
    claim.spec.access_modes.iter().any(|mode| &**mode == "ReadWriteOncePod")
}

/// The claims that a pod with a node keeps from others, if they are exclusive: all but those of its ephemeral volumes.
pub(crate) fn claims_used(pod: &Pod) -> impl Iterator<Item = NamespacedName> {
    let named = pod.claims.iter().filter(|claim| !claim.is_ephemeral);
    named.map(|claim| NamespacedName {
        namespace: Arc::clone(&pod.metadata.namespace),
        name: Arc::clone(&claim.name),
    })
}

/// Whether a disk is of a type that can conflict.
pub(crate) fn is_restricted(disk: &Disk) -> bool {
    matches!(disk, Disk::AwsElasticBlockStore(_) | Disk::GcePersistentDisk(_) | Disk::Iscsi(_) | Disk::Rbd(_))
}

/// Whether a pod has disks that can conflict.
pub(crate) fn has_disks(volumes: &PodVolumes) -> bool {
    !volumes.disks.is_empty()
}

/// Whether the pods on a node leave a pod its disks.
pub(crate) fn disks_fit<'a>(volumes: &PodVolumes, pods: impl Iterator<Item = &'a Pod>) -> bool {
    let mut held = pods.flat_map(|pod| &pod.spec.disks);
    !has_disks(volumes) || !held.any(|held| volumes.disks.iter().any(|wanted| conflict(wanted, held)))
}

fn conflict(one: &Disk, other: &Disk) -> bool {
    match (one, other) {
        (Disk::AwsElasticBlockStore(one), Disk::AwsElasticBlockStore(other)) => one == other,
        (Disk::GcePersistentDisk(one), Disk::GcePersistentDisk(other)) => {
            one.pd_name == other.pd_name && !(one.read_only && other.read_only)
        }
        (Disk::Iscsi(one), Disk::Iscsi(other)) => one.iqn == other.iqn && !(one.read_only && other.read_only),
        (Disk::Rbd(one), Disk::Rbd(other)) => {
            (&one.pool, &one.image) == (&other.pool, &other.image)
                && one.monitors.iter().any(|monitor| other.monitors.contains(monitor))
                && !(one.read_only && other.read_only)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    #[test]
    fn a_disk_has_one_writer_on_a_node() {
        let aws = |id: &str| json!({ "awsElasticBlockStore": { "volumeID": id, "readOnly": true } });
        let gce =
            |name: &str, read: bool| json!({ "gcePersistentDisk": { "pdName": name, "readOnly": read } });
        let iscsi = |iqn: &str, read: bool| json!({ "iscsi": { "iqn": iqn, "readOnly": read } });
        let rbd = |monitors: &[&str], image: &str, read: bool| json!({ "rbd": { "monitors": monitors, "pool": "p", "image": image, "readOnly": read } });
        let cinder = json!({ "cinder": { "volumeID": "a" } });
        let pod = |volume: &Value| from_value::<Pod>(json!({ "spec": { "volumes": [volume] } })).unwrap();
        for (wanted, held, is_fitting) in [
            (aws("a"), aws("a"), false),
            (aws("a"), aws("b"), true),
            (aws("a"), cinder.clone(), true),
            (cinder.clone(), cinder, true),
            (gce("a", true), gce("a", false), false),
            (gce("a", true), gce("a", true), true),
            (gce("a", false), gce("b", false), true),
            (iscsi("a", false), iscsi("a", true), false),
            (iscsi("a", true), iscsi("a", true), true),
            (rbd(&["m", "n"], "i", false), rbd(&["n"], "i", true), false),
            (rbd(&["m"], "i", false), rbd(&["n"], "i", false), true),
            (rbd(&["m"], "i", false), rbd(&["m"], "j", false), true),
            (rbd(&["m"], "i", true), rbd(&["m"], "i", true), true),
        ] {
            let volumes = PodVolumes { disks: pod(&wanted).spec.disks.clone(), ..PodVolumes::default() };
            assert_eq!(disks_fit(&volumes, [&pod(&held)].into_iter()), is_fitting, "{wanted} beside {held}");
        }
    }
}
