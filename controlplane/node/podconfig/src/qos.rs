//! The QoS class of a pod, and the rank of its containers for the kernel's OOM killer.
//!
//! Source: kubernetes `pkg/apis/core/v1/helper/qos`, `pkg/kubelet/qos`.

use serde::Deserialize;

use crate::pod::{ContainerSpec, Resources};
use crate::resources::{containers_total, has_pod_level_resources};
use crate::{Node, Pod};

/// `oom_score_adj` of Guaranteed and node-critical pods: just above the sandboxes and the agent.
const PROTECTED: i64 = -997;
/// `oom_score_adj` of BestEffort pods, and the scale of the kernel's scores.
const UNPROTECTED: i64 = 1000;

/// A pod's quality of service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub enum QosClass {
    /// CPU and memory are limited to their requests throughout.
    Guaranteed,
    /// Between the other two.
    Burstable,
    /// Neither CPU nor memory has a request or a limit.
    BestEffort,
}

impl QosClass {
    /// The name in `status.qosClass`.
    pub fn as_str(self) -> &'static str {
        match self {
            QosClass::Guaranteed => "Guaranteed",
            QosClass::Burstable => "Burstable",
            QosClass::BestEffort => "BestEffort",
        }
    }
}

/// The class that the API server gave the pod; without one, the class of its resources.
pub fn qos_class(pod: &Pod) -> QosClass {
    pod.status.qos_class.unwrap_or_else(|| {
        if has_pod_level_resources(pod) {
            class_of(&pod.spec.resources)
        } else {
            common(pod.planned_containers().map(|container| class_of(&container.resources)))
        }
    })
}

fn class_of(resources: &Resources) -> QosClass {
    common(["cpu", "memory"].into_iter().map(|name| {
        match (resources.requests.get(name).milli_value(), resources.limits.get(name).milli_value()) {
            (0, 0) => QosClass::BestEffort,
            (request, limit) if request == limit => QosClass::Guaranteed,
            _ => QosClass::Burstable,
        }
    }))
}

fn common(classes: impl Iterator<Item = QosClass>) -> QosClass {
    classes.reduce(|a, b| if a == b { a } else { QosClass::Burstable }).unwrap_or(QosClass::BestEffort)
}

/// The more of the machine's memory a Burstable container requests, the later it is killed.
pub(crate) fn oom_score_adj(pod: &Pod, node: &Node, container: &ContainerSpec) -> i64 {
    match qos_class(pod) {
        _ if pod.spec.priority_class_name == "system-node-critical" => return PROTECTED,
        QosClass::Guaranteed => return PROTECTED,
        QosClass::BestEffort => return UNPROTECTED,
        QosClass::Burstable => {}
    }
    let mut request = container.resources.requests.memory_bytes();
    if pod.is_sidecar(container) {
        // A sidecar is not killed before the containers that it serves.
        let served = pod.spec.containers.iter().map(|main| main.resources.requests.memory_bytes());
        request = request.max(served.min().unwrap_or_default());
    }
    let claimed = containers_total(pod, |resources| &resources.requests).memory_bytes();
    let unclaimed = (pod.spec.resources.requests.memory_bytes() - claimed).max(0);
    let request = request.saturating_add(unclaimed / pod.planned_containers().count().max(1) as i64);
    let share = request.saturating_mul(UNPROTECTED) / node.memory_capacity_bytes.max(1);
    (UNPROTECTED - share).clamp(UNPROTECTED + PROTECTED, UNPROTECTED - 1)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{node, pod};

    fn requesting(name: &str, memory: &str) -> Value {
        json!({"name": name, "restartPolicy": "Always", "resources": {"requests": {"memory": memory}}})
    }

    fn score(spec: Value, name: &str) -> i64 {
        let pod = pod(spec);
        oom_score_adj(&pod, &node(), pod.container(name).unwrap())
    }

    #[test]
    fn the_class_follows_all_containers_or_the_pod_level() {
        let both = json!({"cpu": "1", "memory": "1Gi"});
        let full = json!({"requests": both, "limits": both});
        let class = |spec| qos_class(&pod(spec));
        assert_eq!(class(json!({"containers": [{}]})), QosClass::BestEffort);
        assert_eq!(class(json!({"containers": [{"resources": full}]})), QosClass::Guaranteed);
        assert_eq!(
            class(json!({"initContainers": [{}], "containers": [{"resources": full}]})),
            QosClass::Burstable
        );
        assert_eq!(class(json!({"resources": full, "containers": [{}]})), QosClass::Guaranteed);
    }

    #[test]
    fn a_burstable_score_stays_between_the_other_classes() {
        for (memory, expected) in [("1Mi", 999), ("1Gi", 750), ("4Gi", 3), ("7Ei", 3)] {
            assert_eq!(score(json!({"containers": [requesting("c", memory)]}), "c"), expected, "{memory}");
        }
        assert_eq!(score(json!({"containers": [{"name": "c"}]}), "c"), 1000);
        let critical = json!({"priorityClassName": "system-node-critical", "containers": [{"name": "c"}]});
        assert_eq!(score(critical, "c"), -997);
    }

    #[test]
    fn a_sidecar_ranks_with_the_smallest_main_container() {
        let containers = [requesting("a", "2Gi"), requesting("b", "1Gi")];
        assert_eq!(
            score(json!({"initContainers": [requesting("s", "1Mi")], "containers": containers}), "s"),
            750
        );
    }

    #[test]
    fn unclaimed_memory_of_the_pod_is_shared_evenly() {
        let containers = [requesting("a", "1Gi"), json!({"name": "b"})];
        let spec = json!({"resources": {"requests": {"memory": "3Gi"}}, "containers": containers});
        assert_eq!((score(spec.clone(), "a"), score(spec, "b")), (500, 750));
    }
}
