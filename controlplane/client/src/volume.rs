//! The rules by which claims and volumes match, and the annotations of a binding; the binder and the scheduler share them.
//!
//! Source: k8s.io/component-helpers `storage/volume`.

use serde_json::Value;

use crate::recorder::Regarding;
use crate::views::{PersistentVolume, PersistentVolumeClaim};

/// On a claim whose binding has been written.
pub const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";
/// On a claim or volume whose counterpart was not chosen by the user.
pub const BOUND_BY_CONTROLLER: &str = "pv.kubernetes.io/bound-by-controller";
/// On a claim: the node for which the scheduler wants a volume provisioned.
pub const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// On a claim: the provisioner that the binder waits for.
pub const STORAGE_PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";
/// On a volume: the provisioner that made it and deletes it.
pub const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";

/// The protocol between the local-path provisioner and the node agents, in annotations of Nodes: a node may change its own Node,
/// but may not watch volumes.
pub mod local_path {
    /// The domain of the keys below.
    pub const DOMAIN: &str = "local-path.keelson.dev";
    /// On a Node: the directory that has the folders of its volumes.
    pub const DIRECTORY: &str = "local-path.keelson.dev/directory";
    /// On a volume: the node that has its folder. It tells the built-in provisioner's volumes from those of Rancher's.
    pub const NODE: &str = "local-path.keelson.dev/node";
    /// On a Node, followed by the name of a volume: the state of the deletion of its folder.
    pub const DELETION_PREFIX: &str = "deletion.local-path.keelson.dev/";
    /// The state that the provisioner writes.
    pub const REQUESTED: &str = "Requested";
    /// The state that the node writes when the folder is gone.
    pub const DELETED: &str = "Deleted";
    /// The beginning of the state that the node writes after a failure; the cause follows. The node keeps trying.
    pub const FAILED_PREFIX: &str = "Failed: ";
}

/// Whether a volume's `claimRef` names a claim; one without a uid names any claim of that name.
pub fn is_reserved_for(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> bool {
    volume.spec.claim_ref.as_ref().is_some_and(|held| {
        *held.name == *claim.metadata.name
            && held.namespace == claim.metadata.namespace
            && (held.uid.is_empty() || held.uid == claim.metadata.uid)
    })
}

/// Whether a volume has every access mode of a claim.
pub fn has_access_modes(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> bool {
    claim.spec.access_modes.iter().all(|mode| volume.spec.access_modes.contains(mode))
}

/// Whether a volume and a claim name the same VolumeAttributesClass, or none.
pub fn has_attributes_class(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> bool {
    volume.spec.volume_attributes_class_name.as_deref().unwrap_or_default()
        == claim.spec.volume_attributes_class_name.as_deref().unwrap_or_default()
}

/// The way in which a volume suits a claim; the better one is less.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Match {
    /// Its `claimRef` names the claim, so class and selector do not count.
    Reserved,
    /// It is free, and has the class and labels that the claim asks for.
    Available,
}

/// Whether a volume can be bound to a claim, regardless of nodes.
pub fn matches(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> Option<Match> {
    let is_usable = !volume.metadata.is_deleting()
        && volume.capacity() >= claim.request()
        && volume.spec.volume_mode == claim.spec.volume_mode
        && has_access_modes(volume, claim)
        && has_attributes_class(volume, claim);
    if !is_usable {
        return None;
    }
    if volume.spec.claim_ref.is_some() {
        return is_reserved_for(volume, claim).then_some(Match::Reserved);
    }
    let labels = &volume.metadata.labels;
    let is_wanted = &*volume.status.phase == "Available"
        && volume.class() == claim.class().unwrap_or_default()
        && claim.spec.selector.as_ref().is_none_or(|selector| selector.matches(|key| labels.get(key)));
    is_wanted.then_some(Match::Available)
}

/// Points the `claimRef` of a whole volume object at a claim, which is the first step of a binding; `view` is the same volume.
/// Returns whether the object changed.
pub fn reserve(volume: &mut Value, view: &PersistentVolume, claim: &PersistentVolumeClaim) -> bool {
    if !is_reserved_for(view, claim) {
        volume["metadata"]["annotations"][BOUND_BY_CONTROLLER] = "yes".into();
    } else if view.spec.claim_ref.as_ref().is_some_and(|held| !held.uid.is_empty()) {
        return false;
    }
    volume["spec"]["claimRef"] = claim.reference();
    true
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;
    use serde_json::json;

    use super::*;

    fn claim() -> PersistentVolumeClaim {
        let spec = json!({
            "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } },
            "storageClassName": "fast", "selector": { "matchLabels": { "a": "b" } },
        });
        let claim = json!({ "metadata": { "name": "c", "namespace": "n", "uid": "u" }, "spec": spec });
        PersistentVolumeClaim::deserialize(claim).unwrap()
    }

    fn volume(changes: &[(&str, &str, Value)]) -> Value {
        let mut volume = json!({
            "metadata": { "name": "v", "labels": { "a": "b" } },
            "spec": {
                "accessModes": ["ReadOnlyMany", "ReadWriteOnce"], "capacity": { "storage": "1Gi" },
                "storageClassName": "fast",
            },
            "status": { "phase": "Available" },
        });
        for (part, field, value) in changes {
            volume[*part][*field] = value.clone();
        }
        volume
    }

    #[test]
    fn each_rule_excludes_a_volume() {
        let check = |changes: &[(&str, &str, Value)]| {
            matches(&PersistentVolume::deserialize(volume(changes)).unwrap(), &claim())
        };
        assert_eq!(check(&[]), Some(Match::Available));
        for change in [
            ("spec", "capacity", json!({ "storage": "1G" })),
            ("spec", "accessModes", json!(["ReadOnlyMany"])),
            ("spec", "volumeMode", json!("Block")),
            ("spec", "volumeAttributesClassName", json!("gold")),
            ("spec", "storageClassName", json!("slow")),
            ("spec", "claimRef", json!({ "namespace": "n", "name": "c", "uid": "earlier" })),
            ("metadata", "annotations", json!({ "volume.beta.kubernetes.io/storage-class": "slow" })),
            ("metadata", "labels", json!({})),
            ("metadata", "deletionTimestamp", json!("2026-01-02T03:04:05Z")),
            ("status", "phase", json!("Released")),
        ] {
            assert_eq!(check(std::slice::from_ref(&change)), None, "{change:?}");
        }
        let reserved = ("spec", "claimRef", json!({ "namespace": "n", "name": "c" }));
        assert_eq!(check(&[reserved, ("spec", "storageClassName", json!("slow"))]), Some(Match::Reserved));
    }

    #[test]
    fn only_a_choice_that_was_not_the_users_is_annotated() {
        let by_user = [("spec", "claimRef", json!({ "namespace": "n", "name": "c" }))];
        for (mut object, annotation) in [(volume(&[]), json!("yes")), (volume(&by_user), Value::Null)] {
            for is_changed in [true, false] {
                let view = PersistentVolume::deserialize(&object).unwrap();
                assert_eq!(reserve(&mut object, &view, &claim()), is_changed);
            }
            assert_eq!(object["spec"]["claimRef"]["uid"], "u");
            assert_eq!(object["metadata"]["annotations"][BOUND_BY_CONTROLLER], annotation);
        }
    }
}
