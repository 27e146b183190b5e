//! The taints that follow from a node's conditions.
//!
//! # Invariants
//! - Pure.
//! - Other taints are left alone, and an existing one keeps its `timeAdded`, from which evictions are timed.
//!
//! Source: k8s.io/kubernetes `pkg/controller/nodelifecycle` (`doNoScheduleTaintingPass`), `pkg/util/taints`.

use keelson_client::Timestamp;
use keelson_client::views::Node;
use serde_json::{Value, json};

pub(super) const NOT_READY: &str = "node.kubernetes.io/not-ready";
pub(super) const UNREACHABLE: &str = "node.kubernetes.io/unreachable";
const UNSCHEDULABLE: &str = "node.kubernetes.io/unschedulable";
const NO_SCHEDULE: &str = "NoSchedule";
pub(super) const NO_EXECUTE: &str = "NoExecute";

/// Type and status of a condition, and the taint that says so.
const OF_CONDITIONS: [(&str, &str, &str); 6] = [
    ("Ready", "False", NOT_READY),
    ("Ready", "Unknown", UNREACHABLE),
    ("MemoryPressure", "True", "node.kubernetes.io/memory-pressure"),
    ("DiskPressure", "True", "node.kubernetes.io/disk-pressure"),
    ("NetworkUnavailable", "True", "node.kubernetes.io/network-unavailable"),
    ("PIDPressure", "True", "node.kubernetes.io/pid-pressure"),
];

/// Taints of one effect to be added and removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TaintSwap {
    effect: &'static str,
    add: Vec<&'static str>,
    remove: Vec<&'static str>,
}

impl TaintSwap {
    /// The change of `NoSchedule` taints that the conditions need, if any.
    pub(super) fn of_conditions(node: &Node) -> Option<TaintSwap> {
        let conditions = node.status.conditions.iter();
        let taint = |kind: &str, status: &str| {
            let known = OF_CONDITIONS.iter().find(|known| (known.0, known.1) == (kind, status));
            known.map(|(_, _, taint)| *taint)
        };
        let mut wanted: Vec<_> =
            conditions.filter_map(|condition| taint(condition.kind(), condition.status())).collect();
        wanted.extend(node.spec.unschedulable.then_some(UNSCHEDULABLE));
        let known = OF_CONDITIONS.iter().map(|(_, _, taint)| *taint).chain([UNSCHEDULABLE]);
        let remove = known.filter(|taint| !wanted.contains(taint) && has(node, taint, NO_SCHEDULE)).collect();
        wanted.retain(|taint| !has(node, taint, NO_SCHEDULE));
        TaintSwap { effect: NO_SCHEDULE, add: wanted, remove }.some()
    }

    /// The change of `NoExecute` taints that a status of `Ready` needs, if any.
    pub(super) fn of_ready(node: &Node, status: &str) -> Option<TaintSwap> {
        let (add, remove) = match status {
            "True" => (vec![], vec![UNREACHABLE, NOT_READY]),
            "False" => (vec![NOT_READY], vec![UNREACHABLE]),
            _ => (vec![UNREACHABLE], vec![NOT_READY]),
        };
        let add = add.into_iter().filter(|taint| !has(node, taint, NO_EXECUTE)).collect();
        let remove = remove.into_iter().filter(|taint| has(node, taint, NO_EXECUTE)).collect();
        TaintSwap { effect: NO_EXECUTE, add, remove }.some()
    }

    fn some(self) -> Option<TaintSwap> {
        Some(self).filter(|swap| !swap.add.is_empty() || !swap.remove.is_empty())
    }

    /// Whether it removes a taint, so that the node's pods are being evicted already.
    pub(super) fn is_replacement(&self) -> bool {
        !self.remove.is_empty()
    }

    /// The taints of a node after the change.
    pub(super) fn apply(&self, taints: &Value, now: Timestamp) -> Value {
        let mut taints = taints.as_array().cloned().unwrap_or_default();
        let is = |taint: &Value, key: &str| taint["key"] == key && taint["effect"] == self.effect;
        taints.retain(|taint| !self.remove.iter().any(|key| is(taint, key)));
        for key in &self.add {
            if !taints.iter().any(|taint| is(taint, key)) {
                taints.push(json!({ "key": key, "effect": self.effect, "timeAdded": now }));
            }
        }
        taints.into()
    }
}

fn has(node: &Node, key: &str, effect: &str) -> bool {
    node.spec.taints.iter().any(|taint| &*taint.key == key && &*taint.effect == effect)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(conditions: &[(&str, &str)], taints: &[(&str, &str)]) -> Node {
        let conditions: Value =
            conditions.iter().map(|(kind, status)| json!({ "type": kind, "status": status })).collect();
        let taints: Value =
            taints.iter().map(|(key, effect)| json!({ "key": key, "effect": effect })).collect();
        let object = json!({ "spec": { "taints": taints }, "status": { "conditions": conditions } });
        serde_json::from_value(object).unwrap()
    }

    #[test]
    fn conditions_keep_pods_away() {
        let swap = TaintSwap::of_conditions(&node(
            &[("Ready", "Unknown"), ("DiskPressure", "True"), ("PIDPressure", "False")],
            &[(NOT_READY, NO_SCHEDULE), (NOT_READY, NO_EXECUTE), ("example.com/mine", NO_SCHEDULE)],
        ));
        let expected = TaintSwap {
            effect: NO_SCHEDULE,
            add: vec![UNREACHABLE, "node.kubernetes.io/disk-pressure"],
            remove: vec![NOT_READY],
        };
        assert_eq!(swap, Some(expected));
        assert_eq!(TaintSwap::of_conditions(&node(&[("Ready", "True")], &[])), None);
        let mut cordoned = node(&[], &[]);
        cordoned.spec.unschedulable = true;
        assert_eq!(TaintSwap::of_conditions(&cordoned).unwrap().add, [UNSCHEDULABLE]);
    }

    #[test]
    fn a_taint_takes_the_place_of_its_opposite_and_others_stay() {
        let silent = node(&[], &[(NOT_READY, NO_EXECUTE)]);
        let swap = TaintSwap::of_ready(&silent, "Unknown").unwrap();
        assert!(swap.is_replacement());
        let now = Timestamp::parse("2026-01-02T03:04:05Z").unwrap();
        let mine = json!({ "key": "mine", "effect": NO_EXECUTE });
        let taints = json!([{ "key": NOT_READY, "effect": NO_EXECUTE }, mine, { "key": NOT_READY, "effect": NO_SCHEDULE }]);
        let added = json!({ "key": UNREACHABLE, "effect": NO_EXECUTE, "timeAdded": "2026-01-02T03:04:05Z" });
        let expected = json!([mine, { "key": NOT_READY, "effect": NO_SCHEDULE }, added]);
        assert_eq!(swap.apply(&taints, now), expected);
        assert_eq!(
            swap.apply(&expected, now + std::time::Duration::from_secs(9)),
            expected,
            "its time stays"
        );
        assert!(!TaintSwap::of_ready(&node(&[], &[]), "False").unwrap().is_replacement());
        assert_eq!(TaintSwap::of_ready(&node(&[], &[]), "True"), None);
        assert_eq!(TaintSwap::of_ready(&silent, "False"), None);
    }
}
