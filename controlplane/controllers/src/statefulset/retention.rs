//! `persistentVolumeClaimRetentionPolicy`: the owner references by which the garbage collector deletes a StatefulSet's claims.
//!
//! # Invariants
//! - Pure.
//! - The controller never deletes a claim itself.
//! - A claim that another controller owns gets no reference; one that a former set or pod of the same name owns is left as it is.
//!
//! Source: k8s.io/kubernetes `pkg/controller/statefulset/stateful_set_utils.go`.

use std::sync::Arc;

use keelson_client::views::{Metadata, OwnerReference, StatefulSet};

use super::plan::ordinals;
use crate::controller_ref::reference;

/// The policy of a set for the claims of one pod.
pub(super) struct Retention {
    set: OwnerReference,
    pod: OwnerReference,
    is_deleted_with_set: bool,
    is_deleted_when_scaled: bool,
    is_scaled_down: bool,
}

impl Retention {
    /// `pod` has no UID before it is created.
    pub(super) fn new(set: &StatefulSet, pod: &Metadata, ordinal: i64) -> Retention {
        let policy = &set.spec.persistent_volume_claim_retention_policy;
        let (name, uid) = (Arc::clone(&pod.name), pod.uid.clone());
        Retention {
            set: reference(set),
            pod: OwnerReference { api_version: "v1".into(), kind: "Pod".into(), name, uid, ..reference(set) },
            is_deleted_with_set: &*policy.when_deleted == "Delete",
            is_deleted_when_scaled: &*policy.when_scaled == "Delete",
            is_scaled_down: !ordinals(set).contains(&ordinal),
        }
    }

    /// The owners that a claim should have instead of `held`; none if those are right.
    pub(super) fn corrected(&self, held: &[OwnerReference]) -> Option<Vec<OwnerReference>> {
        if held.iter().any(|owner| self.is_stale(owner)) {
            return None;
        }
        let (own, mut owners): (Vec<_>, Vec<_>) = held.iter().cloned().partition(|owner| self.is_own(owner));
        let wanted = match self {
            _ if self.is_overruled(held) => None,
            Retention { is_deleted_when_scaled: true, is_scaled_down: true, pod, .. } => Some(pod),
            Retention { is_deleted_with_set: true, set, .. } => Some(set),
            _ => None,
        };
        let essence = |owner: &OwnerReference| (owner.uid.clone(), owner.controller);
        if own.iter().map(essence).eq(wanted.map(essence)) {
            return None;
        }
        owners.extend(wanted.cloned());
        Some(owners)
    }

    /// Whether the policy deletes claims, and cannot apply to one with these owners.
    pub(super) fn is_overruled(&self, held: &[OwnerReference]) -> bool {
        let is_foreign = |owner: &OwnerReference| owner.controller == Some(true) && !self.is_own(owner);
        (self.is_deleted_with_set || self.is_deleted_when_scaled)
            && held.iter().any(|owner| self.is_stale(owner) || is_foreign(owner))
    }

    /// Whether a claim is about to be collected with a scaled-down pod of the same name.
    pub(super) fn is_doomed(&self, held: &[OwnerReference]) -> bool {
        self.is_deleted_when_scaled
            && held.iter().any(|owner| is_namesake(owner, &self.pod) && self.is_stale(owner))
    }

    fn is_own(&self, owner: &OwnerReference) -> bool {
        owner.uid == self.set.uid || owner.uid == self.pod.uid
    }

    fn is_stale(&self, owner: &OwnerReference) -> bool {
        (is_namesake(owner, &self.set) || is_namesake(owner, &self.pod)) && !self.is_own(owner)
    }
}

fn is_namesake(one: &OwnerReference, other: &OwnerReference) -> bool {
    one.api_version == other.api_version && one.kind == other.kind && one.name == other.name
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::live::Live;

    /// Ordinal 0 is wanted, and 1 is scaled down.
    fn retention([when_deleted, when_scaled]: [&str; 2], ordinal: i64) -> Retention {
        let policy = json!({ "whenDeleted": when_deleted, "whenScaled": when_scaled });
        let spec = json!({ "replicas": 1, "persistentVolumeClaimRetentionPolicy": policy });
        let set = Live::new(json!({ "metadata": { "name": "web", "uid": "set" }, "spec": spec })).unwrap();
        let pod =
            Metadata { name: format!("web-{ordinal}").into(), uid: "pod".into(), ..Metadata::default() };
        Retention::new(&set.view, &pod, ordinal)
    }

    fn uids(owners: Option<Vec<OwnerReference>>) -> Option<String> {
        owners.map(|owners| owners.iter().map(|owner| owner.uid.to_string()).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn the_policy_names_one_owner_at_most() {
        for (policy, expected) in [
            (["Retain", "Retain"], ["", ""]),
            (["Delete", "Retain"], ["set", "set"]),
            (["Retain", "Delete"], ["", "pod"]),
            (["Delete", "Delete"], ["set", "pod"]),
        ] {
            for (ordinal, expected) in (0..).zip(expected) {
                let retention = retention(policy, ordinal);
                let corrected = retention.corrected(&[retention.set.clone(), retention.pod.clone()]);
                assert_eq!(retention.corrected(corrected.as_ref().unwrap()), None);
                assert_eq!(uids(corrected).as_deref(), Some(expected), "{policy:?} {ordinal}");
            }
        }
    }

    #[test]
    fn other_owners_stay_and_another_controller_overrules() {
        let retention = retention(["Delete", "Delete"], 0);
        let plain = OwnerReference { uid: "other".into(), ..OwnerReference::default() };
        let controller = OwnerReference { controller: Some(true), ..plain.clone() };
        let of_old_version = OwnerReference { controller: None, ..retention.set.clone() };
        assert_eq!(uids(retention.corrected(&[plain])).as_deref(), Some("other set"));
        assert_eq!(
            retention.corrected(std::slice::from_ref(&of_old_version)),
            Some(vec![retention.set.clone()])
        );
        let held = [controller, of_old_version];
        assert!(retention.is_overruled(&held));
        assert_eq!(uids(retention.corrected(&held)).as_deref(), Some("other"));
    }

    #[test]
    fn the_claim_of_a_former_pod_is_left_to_the_garbage_collector() {
        let retention = retention(["Delete", "Delete"], 0);
        let held = [OwnerReference { uid: "former".into(), ..retention.pod.clone() }];
        assert!(retention.is_doomed(&held) && retention.corrected(&held).is_none());
        assert!(!retention.is_doomed(std::slice::from_ref(&retention.pod)));
    }
}
