//! The order in which pods are deleted on scale-down.
//!
//! # Invariants
//! - Pure.
//! - The least useful pods are deleted first, in upstream's order.
//! - The order is total, which upstream's is not where some pods became ready at the same time and others nearly so.
//!
//! Source: k8s.io/kubernetes `pkg/controller/controller_utils.go` (`ActivePodsWithRanks`).

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;

use keelson_client::Timestamp;
use keelson_client::views::{Pod, PodPhase, Uid};

const DELETION_COST: &str = "controller.kubernetes.io/pod-deletion-cost";

/// Takes `count` pods out of `pods`. `related` are those of all sets of the same owner: where several share a node, one of them
/// can be spared first.
pub(super) fn pods_to_delete(
    mut pods: Vec<Arc<Pod>>,
    related: &[Arc<Pod>],
    count: usize,
    now: Timestamp,
) -> Vec<Arc<Pod>> {
    if count < pods.len() {
        let mut on_node: HashMap<&Option<Arc<str>>, usize> = HashMap::new();
        for pod in related.iter().filter(|pod| pod.is_active()) {
            *on_node.entry(&pod.node_name).or_default() += 1;
        }
        let ranks: HashMap<Uid, Rank> = ranks(&pods, &on_node, now);
        pods.sort_by_cached_key(|pod| ranks[&pod.metadata.uid].clone());
    }
    pods.truncate(count);
    pods
}

/// The binary logarithm of a duration in nanoseconds. `None` sorts first.
type Age = Option<i64>;

/// Lower ranks are deleted first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    has_node: bool,
    phase: u8,
    is_ready: bool,
    cost: i32,
    colocated: Reverse<usize>,
    ready_for: Age,
    /// The least id among the pods that became ready at the same moment: it decides between moments.
    moment: Uid,
    restarts: Reverse<[u32; 2]>,
    age: Age,
    uid: Uid,
}

fn ranks(
    pods: &[Arc<Pod>],
    on_node: &HashMap<&Option<Arc<str>>, usize>,
    now: Timestamp,
) -> HashMap<Uid, Rank> {
    let mut moments: HashMap<Option<Timestamp>, &Uid> = HashMap::new();
    for pod in pods {
        let least = moments.entry(ready_since(pod)).or_insert(&pod.metadata.uid);
        *least = (*least).min(&pod.metadata.uid);
    }
    let rank = |pod: &Arc<Pod>| Rank {
        has_node: pod.node_name.is_some(),
        phase: match pod.status.phase {
            PodPhase::Pending => 0,
            PodPhase::Unknown => 1,
            _ => 2,
        },
        is_ready: pod.is_ready(),
        cost: deletion_cost(pod),
        colocated: Reverse(on_node.get(&pod.node_name).copied().unwrap_or_default()),
        ready_for: age(ready_since(pod), now),
        moment: moments[&ready_since(pod)].clone(),
        restarts: Reverse(pod.status.restarts),
        age: age(pod.metadata.creation_timestamp, now),
        uid: pod.metadata.uid.clone(),
    };
    pods.iter().map(|pod| (pod.metadata.uid.clone(), rank(pod))).collect()
}

fn ready_since(pod: &Pod) -> Option<Timestamp> {
    pod.condition("Ready").filter(|ready| ready.is_true())?.last_transition_time
}

fn age(since: Option<Timestamp>, now: Timestamp) -> Age {
    since.map(|since| now.since(since).as_nanos().checked_ilog2().map_or(-1, i64::from))
}

/// The `pod-deletion-cost` annotation; 0 if it is absent or invalid by upstream's rules.
fn deletion_cost(pod: &Pod) -> i32 {
    let cost = pod.metadata.annotations.get(DELETION_COST).unwrap_or_default();
    let is_plain =
        cost == "0" || cost.starts_with(|first: char| first == '-' || ('1'..='9').contains(&first));
    cost.parse().ok().filter(|_| is_plain).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// A pod that runs, is ready and lies on a node, but for what is said. Times are seconds before `now`.
    fn pod(name: &str, more: Value) -> Arc<Pod> {
        let time = |field: &str, usual: i64| {
            let ago = more[field].as_i64().unwrap_or(usual);
            Timestamp::from_seconds(NOW - ago).to_string()
        };
        let text = |field: &str, usual: &str| more[field].as_str().unwrap_or(usual).to_owned();
        let annotations = more["cost"].as_str().map(|cost| json!({ DELETION_COST: cost }));
        let ready = json!({ "type": "Ready", "status": text("ready", "True"), "lastTransitionTime": time("since", 1000) });
        let pod = json!({
            "metadata": {
                "name": name, "uid": text("uid", name), "annotations": annotations.unwrap_or_default(),
                "creationTimestamp": time("made", 1000),
            },
            "spec": { "nodeName": text("node", "a") },
            "status": {
                "phase": text("phase", "Running"), "conditions": [ready],
                "containerStatuses": [{ "name": "c", "restartCount": more["restarts"].as_u64().unwrap_or_default() }],
            },
        });
        Arc::new(serde_json::from_str(&pod.to_string()).unwrap())
    }

    const NOW: i64 = 1_000_000_000;

    fn order(pods: &[Arc<Pod>], related: &[Arc<Pod>]) -> Vec<String> {
        // One that stays whatever happens, so that they are sorted.
        let mut all = pods.to_vec();
        all.push(pod("~", json!({ "cost": "2147483647" })));
        let gone = pods_to_delete(all, related, pods.len(), Timestamp::from_seconds(NOW));
        gone.iter().map(|pod| pod.metadata.name.to_string()).collect()
    }

    #[test]
    fn those_of_least_use_go_first() {
        // Each has one reason to go before all that follow.
        let pods = [
            pod("no-node", json!({ "node": "", "phase": "Pending", "ready": "False" })),
            pod("pending", json!({ "phase": "Pending", "ready": "False", "cost": "9" })),
            pod("unknown", json!({ "phase": "Unknown", "ready": "False" })),
            pod("not-ready", json!({ "ready": "False", "cost": "9" })),
            pod("cheap", json!({ "cost": "-5" })),
            pod("crowded", json!({ "node": "b" })),
            pod("ready-late", json!({ "since": 10, "uid": "z" })),
            pod("restarted", json!({ "restarts": 3, "uid": "y" })),
            pod("young", json!({ "made": 10, "uid": "x" })),
            pod("first-id", json!({ "uid": "c" })),
            pod("last-id", json!({ "uid": "d" })),
            pod("dear", json!({ "cost": "7" })),
        ];
        let related = [pods[5].clone(), pods[5].clone(), pods[6].clone()];
        let names: Vec<String> = pods.iter().map(|pod| pod.metadata.name.to_string()).collect();
        assert_eq!(order(&pods, &related), names);
        let backwards: Vec<_> = pods.iter().rev().cloned().collect();
        assert_eq!(order(&backwards, &related), names);
    }

    #[test]
    fn times_count_by_their_magnitude() {
        // 600 and 900 seconds have one logarithm, 2000 has another.
        let pods = [
            pod("a", json!({ "since": 2000, "uid": "1" })),
            pod("b", json!({ "since": 900, "uid": "2" })),
            pod("c", json!({ "since": 600, "uid": "3" })),
        ];
        assert_eq!(order(&pods, &[]), ["b", "c", "a"]);
    }

    #[test]
    fn costs_are_read_as_upstream_reads_them() {
        let costs =
            [("5", 5), ("-5", -5), ("0", 0), ("+5", 0), ("05", 0), ("x", 0), ("", 0), ("3000000000", 0)];
        for (text, cost) in costs {
            assert_eq!(deletion_cost(&pod("a", json!({ "cost": text }))), cost, "{text}");
        }
    }
}
