//! Kubelet admission: whether a bound pod fits its node.
//!
//! # Invariants
//! - The node checks every pod, however it was bound.
//! - The checks run in the kubelet's order, so the first failure is the same.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/lifecycle/predicate.go`, `pkg/scheduler/eventhandlers.go` (`AdmissionCheck`);
//! k8s.io/component-helpers `scheduling/corev1`.

use std::collections::BTreeMap;
use std::sync::Arc;

use keelson_client::views::{
    Container, ContainerPort, Node, NodeSelectorRequirement, NodeSelectorTerm, Pod, ResourceList,
    ResourceRequirements, Taint, Toleration,
};

use super::manifest::Manifest;

/// Why a node does not run a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// In one word: `OutOfcpu`, `NodePorts`, ...
    pub reason: String,
    pub message: String,
}

/// Admits a pod; `others` are the node's admitted pods that have not terminated.
///
/// # Errors
/// It does not fit.
pub fn admit(node: &Node, manifest: &Manifest, pod: &Pod, others: &[Arc<Pod>]) -> Result<(), Rejection> {
    let reject = |reason: &str, message: &str| {
        Err(Rejection { reason: reason.to_owned(), message: message.to_owned() })
    };
    let failed = |name: &str, why: &str| reject(name, &format!("Predicate {name} failed: {why}"));
    if pod.metadata.labels.get("kubernetes.io/os").is_some_and(|os| os != "linux") {
        let message = "Failed to admit pod as the `kubernetes.io/os` label doesn't match node label";
        return reject("PodOSSelectorNodeLabelDoesNotMatch", message);
    }
    if manifest.spec.os.as_ref().is_some_and(|os| os.name != "linux") {
        return reject("PodOSNotSupported", "Failed to admit pod as the OS field doesn't match node OS");
    }
    if let Some(InsufficientResource { name, requested, used, capacity }) =
        insufficient_resource(node, pod, others)
    {
        let message = format!(
            "Node didn't have enough resource: {name}, requested: {requested}, used: {used}, capacity: {capacity}"
        );
        return reject(&format!("OutOf{name}"), &message);
    }
    if !matches_node_affinity(node, pod) {
        return failed("NodeAffinity", "node(s) didn't match Pod's node affinity/selector");
    }
    let taken: Vec<&ContainerPort> = others.iter().flat_map(|other| host_ports(other)).collect();
    if host_ports(pod).any(|port| taken.iter().any(|held| ports_conflict(port, held))) {
        return failed("NodePorts", "node(s) didn't have free ports for the requested pod ports");
    }
    let evicts = |taint: &&Taint| &*taint.effect == "NoExecute";
    let is_tolerated =
        |taint: &Taint| pod.spec.tolerations.iter().any(|toleration| tolerates(toleration, taint));
    if node.spec.taints.iter().filter(evicts).any(|taint| !is_tolerated(taint)) {
        return failed("TaintToleration", "node(s) had taints that the pod didn't tolerate");
    }
    Ok(())
}

struct InsufficientResource {
    name: Arc<str>,
    requested: i64,
    used: i64,
    capacity: i64,
}

type Requests = BTreeMap<Arc<str>, i64>;

fn insufficient_resource(node: &Node, pod: &Pod, others: &[Arc<Pod>]) -> Option<InsufficientResource> {
    let capacity = |name: &str| node.status.allocatable.get(name);
    let (pods, count) = (capacity("pods").unwrap_or(0), i64::try_from(others.len()).unwrap_or(i64::MAX));
    if count >= pods {
        return Some(InsufficientResource { name: "pods".into(), requested: 1, used: count, capacity: pods });
    }
    let mut used = Requests::new();
    others.iter().for_each(|other| add(&mut used, &requests(other)));
    let rank = |name: &str| match name {
        "cpu" => 0,
        "memory" => 1,
        "ephemeral-storage" => 2,
        _ => 3,
    };
    let mut wanted: Vec<(Arc<str>, i64)> = requests(pod).into_iter().collect();
    wanted.sort_by_key(|(name, _)| rank(name));
    wanted.into_iter().find_map(|(name, requested)| {
        let capacity = match capacity(&name) {
            Some(capacity) => capacity,
            // Extended resources that the node lacks are cluster-level, and not checked here.
            None if name.contains('/') && !name.contains("kubernetes.io/") => return None,
            None => 0,
        };
        let used = used.get(&name).copied().unwrap_or(0);
        (requested > 0 && requested > capacity - used).then_some(InsufficientResource {
            name,
            requested,
            used,
            capacity,
        })
    })
}

/// A pod's effective requests, with its overhead.
pub(super) fn requests(pod: &Pod) -> Requests {
    let mut sum = effective(pod, |resources| &resources.requests);
    add(&mut sum, &amounts(&pod.spec.overhead));
    sum
}

fn amounts(list: &ResourceList) -> Requests {
    list.iter().map(|(name, amount)| (Arc::clone(name), amount)).collect()
}

/// A pod's requests or limits: the sum of its containers and sidecars, or the peak during initialization.
pub(super) fn effective(pod: &Pod, list: fn(&ResourceRequirements) -> &ResourceList) -> Requests {
    let of = |resources| amounts(list(resources));
    let (mut sum, mut sidecars, mut most) = (Requests::new(), Requests::new(), Requests::new());
    pod.spec.containers.iter().for_each(|container| add(&mut sum, &of(&container.resources)));
    for container in &pod.spec.init_containers {
        let mut needed = of(&container.resources);
        if is_sidecar(container) {
            add(&mut sum, &needed);
            add(&mut sidecars, &needed);
            needed.clone_from(&sidecars);
        } else {
            add(&mut needed, &sidecars);
        }
        raise(&mut most, needed);
    }
    raise(&mut sum, most);
    sum.extend(of(&pod.spec.resources));
    sum
}

fn add(sum: &mut Requests, more: &Requests) {
    for (name, amount) in more {
        *sum.entry(Arc::clone(name)).or_default() += amount;
    }
}

fn raise(sum: &mut Requests, least: Requests) {
    for (name, amount) in least {
        let held = sum.entry(name).or_default();
        *held = amount.max(*held);
    }
}

fn is_sidecar(container: &Container) -> bool {
    &*container.restart_policy == "Always"
}

fn matches_node_affinity(node: &Node, pod: &Pod) -> bool {
    let label = |key: &str| node.metadata.labels.get(key);
    let selected = pod.spec.node_selector.iter().all(|(key, value)| label(key) == Some(value));
    let meets = |wanted: &NodeSelectorRequirement, value: Option<&str>| {
        let is_one = || value.is_some_and(|value| wanted.values.iter().any(|one| **one == *value));
        let number = |text: &str| text.parse::<i64>().ok();
        let compared = || value.and_then(number).zip(wanted.values.first().and_then(|value| number(value)));
        match &*wanted.operator {
            "In" => is_one(),
            "NotIn" => !is_one(),
            "Exists" => value.is_some(),
            "DoesNotExist" => value.is_none(),
            "Gt" => compared().is_some_and(|(value, least)| value > least),
            "Lt" => compared().is_some_and(|(value, most)| value < most),
            _ => false,
        }
    };
    let fits = |term: &NodeSelectorTerm| {
        let field = |key: &str| (key == "metadata.name").then_some(&*node.metadata.name);
        !(term.match_expressions.is_empty() && term.match_fields.is_empty())
            && term.match_expressions.iter().all(|wanted| meets(wanted, label(&wanted.key)))
            && term.match_fields.iter().all(|wanted| meets(wanted, field(&wanted.key)))
    };
    let required = pod.affinity.as_ref().and_then(|affinity| affinity.node_affinity.required.as_ref());
    selected && required.is_none_or(|required| required.node_selector_terms.iter().any(fits))
}

/// Whether a pod needs a port of its node.
pub fn has_host_ports(pod: &Pod) -> bool {
    host_ports(pod).next().is_some()
}

fn host_ports(pod: &Pod) -> impl Iterator<Item = &ContainerPort> {
    let sidecars = pod.spec.init_containers.iter().filter(|container| is_sidecar(container));
    let ports = sidecars.chain(&pod.spec.containers).flat_map(|container| &container.ports);
    ports.filter(|port| port.host_port > 0)
}

fn ports_conflict(a: &ContainerPort, b: &ContainerPort) -> bool {
    let protocol = |port: &ContainerPort| match &*port.protocol {
        "" => "TCP".to_owned(),
        named => named.to_owned(),
    };
    let is_all = |ip: &str| matches!(ip, "" | "0.0.0.0");
    let same_ip = a.host_ip == b.host_ip || is_all(&a.host_ip) || is_all(&b.host_ip);
    a.host_port == b.host_port && protocol(a) == protocol(b) && same_ip
}

fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let covers = |own: &str, of_taint: &str| own.is_empty() || own == of_taint;
    covers(&toleration.effect, &taint.effect)
        && covers(&toleration.key, &taint.key)
        && match &*toleration.operator {
            "" | "Equal" => toleration.value == taint.value,
            operator => operator == "Exists",
        }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn pod(spec: Value) -> (Manifest, Pod) {
        let text = json!({ "metadata": { "name": "p" }, "spec": spec }).to_string();
        (serde_json::from_str(&text).unwrap(), serde_json::from_str(&text).unwrap())
    }

    fn check(spec: Value, others: &[Value]) -> String {
        let node = json!({
            "metadata": { "name": "n", "labels": { "disk": "ssd", "size": "7" } },
            "spec": { "taints": [{ "key": "gone", "effect": "NoExecute" }, { "key": "full", "effect": "NoSchedule" }] },
            "status": { "allocatable": { "cpu": "2", "memory": "1Gi", "pods": "3" } },
        });
        let node: Node = serde_json::from_str(&node.to_string()).unwrap();
        let others: Vec<_> = others.iter().map(|spec| Arc::new(pod(spec.clone()).1)).collect();
        let (manifest, pod) = pod(spec);
        admit(&node, &manifest, &pod, &others)
            .map_or_else(|no| format!("{}: {}", no.reason, no.message), |()| String::new())
    }

    fn spec(more: Value) -> Value {
        let mut spec = json!({ "tolerations": [{ "operator": "Exists" }], "containers": [{ "name": "c" }] });
        spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        spec
    }

    fn asking(cpu: &str) -> Value {
        spec(json!({ "containers": [{ "name": "c", "resources": { "requests": { "cpu": cpu } } }] }))
    }

    fn at_port(port: Value) -> Value {
        spec(json!({ "containers": [{ "name": "c", "ports": [port] }] }))
    }

    #[test]
    fn rejections_have_the_kubelets_messages() {
        assert_eq!(check(asking("1"), &[asking("1")]), "");
        assert_eq!(
            check(asking("1500m"), &[asking("600m")]),
            "OutOfcpu: Node didn't have enough resource: cpu, requested: 1500, used: 600, capacity: 2000"
        );
        assert_eq!(
            check(asking("3"), &[spec(json!({})), spec(json!({})), spec(json!({}))]),
            "OutOfpods: Node didn't have enough resource: pods, requested: 1, used: 3, capacity: 3"
        );
        let affinity =
            "NodeAffinity: Predicate NodeAffinity failed: node(s) didn't match Pod's node affinity/selector";
        assert_eq!(check(spec(json!({ "nodeSelector": { "disk": "hdd" } })), &[]), affinity);
        for (operator, values, expected) in [
            ("In", json!(["ssd", "nvme"]), ""),
            ("NotIn", json!(["ssd"]), affinity),
            ("Exists", json!([]), ""),
            ("DoesNotExist", json!([]), affinity),
        ] {
            let term =
                json!({ "matchExpressions": [{ "key": "disk", "operator": operator, "values": values }] });
            let required = json!({ "nodeSelectorTerms": [term] });
            let affinity =
                json!({ "nodeAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": required } });
            assert_eq!(check(spec(json!({ "affinity": affinity })), &[]), expected, "{operator}");
        }
        let ports = "NodePorts: Predicate NodePorts failed: node(s) didn't have free ports for the requested pod ports";
        let held = at_port(json!({ "hostPort": 80, "protocol": "TCP" }));
        assert_eq!(check(held.clone(), std::slice::from_ref(&held)), ports);
        assert_eq!(check(at_port(json!({ "hostPort": 80, "protocol": "UDP" })), &[held]), "");
        let taints = "TaintToleration: Predicate TaintToleration failed: node(s) had taints that the pod didn't tolerate";
        assert_eq!(check(spec(json!({ "tolerations": [] })), &[]), taints);
        assert!(check(spec(json!({ "os": { "name": "windows" } })), &[]).starts_with("PodOSNotSupported: "));
    }

    #[test]
    fn init_containers_count_where_they_request_more() {
        let container = |cpu: &str, policy: Value| json!({ "name": cpu, "restartPolicy": policy, "resources": { "requests": { "cpu": cpu } } });
        let init = [container("1", "Always".into()), container("3", Value::Null)];
        let (_, pod) = pod(json!({ "initContainers": init, "containers": [container("2", Value::Null)] }));
        assert_eq!(requests(&pod).get("cpu"), Some(&4000));
    }
}
