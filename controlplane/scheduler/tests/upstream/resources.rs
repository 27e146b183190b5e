//! Nodes and pods that differ in all that one node alone decides: resources, taints, labels, ports and images.
//!
//! # Invariants
//! - Objects are such as an API server accepts and completes. A pod names one node at most, since upstream searches several in
//!   random order.

use serde_json::{Value, json};

use crate::upstream::random::Random;

pub(crate) const ZONE: &str = "topology.kubernetes.io/zone";
const REGION: &str = "topology.kubernetes.io/region";
pub(crate) const GPU: &str = "example.com/gpu";
pub(crate) const IMAGES: [&str; 6] =
    ["nginx", "redis:7", "registry.example.com:5000/team/app", "busybox:1.36", "quay.io/a/b:v2", "postgres"];
const MIB: u64 = 1 << 20;

/// The name of the node with this number.
pub(crate) fn name(node: u64) -> String {
    format!("node-{node}")
}

/// A node of any size.
pub(crate) fn node(random: &mut Random, number: u64) -> Value {
    let mut labels = json!({ "kubernetes.io/hostname": name(number) });
    if random.percent(70) {
        labels[ZONE] = random.pick(&["a", "b", "c"]).into();
        labels[REGION] = random.pick(&["x", "x", "y"]).into();
    }
    if random.percent(5) {
        labels["failure-domain.beta.kubernetes.io/zone"] = "older".into();
    }
    if random.percent(60) {
        labels["disk"] = random.pick(&["ssd", "hdd"]).into();
    }
    if random.percent(40) {
        labels["generation"] = random.pick(&["1", "2", "3", "x"]).into();
    }
    let mut allocatable = json!({
        "cpu": random.pick(&["0", "500m", "1", "1930m", "2", "4", "4", "8", "64"]),
        "memory": random.pick(&["512Mi", "2Gi", "3977Mi", "8Gi", "16384Ki", "32Gi", "1000000000", "0"]),
        "pods": random.pick(&["1", "3", "110", "110", "110"]),
    });
    if random.percent(50) {
        allocatable["ephemeral-storage"] = random.pick(&["1Gi", "100Gi"]).into();
    }
    if random.percent(20) {
        allocatable[GPU] = random.pick(&["1", "8"]).into();
    }
    if random.percent(10) {
        allocatable["hugepages-2Mi"] = random.pick(&["0", "64Mi"]).into();
    }
    let taints = if random.percent(70) { Vec::new() } else { random.some(4, taint) };
    json!({
        "kind": "Node",
        "metadata": { "name": name(number), "labels": labels },
        "spec": { "unschedulable": random.percent(8), "taints": taints },
        "status": { "allocatable": allocatable, "images": images(random) },
    })
}

/// The `status.images` of a node.
pub(crate) fn images(random: &mut Random) -> Vec<Value> {
    random.some(6, |random| {
        let image = random.pick(&IMAGES);
        // Nodes list images with their tag.
        let tagged = if image.rfind(':') > image.rfind('/') { image.to_owned() } else { format!("{image}:latest") };
        json!({ "names": [tagged, format!("{image}@sha256:0")], "sizeBytes": random.pick(&[5, 22, 24, 187, 640, 1500]) * MIB + 12_345 })
    })
}

fn taint(random: &mut Random) -> Value {
    json!({
        "key": random.pick(&["dedicated", "gpu", "node.kubernetes.io/not-ready"]),
        "value": random.pick(&["", "a", "b"]),
        "effect": random.pick(&["NoSchedule", "PreferNoSchedule", "PreferNoSchedule", "NoExecute"]),
    })
}

/// The `spec` of a pod in a cluster of so many nodes.
pub(crate) fn spec(random: &mut Random, nodes: u64) -> Value {
    let containers: Vec<Value> =
        (0..random.pick(&[1, 1, 1, 2, 3])).map(|number| container(random, number)).collect();
    let mut spec = json!({
        "schedulerName": "default-scheduler",
        "priority": random.pick(&[0, 0, 0, 0, 5, -5]),
        "preemptionPolicy": if random.percent(5) { "Never" } else { "PreemptLowerPriority" },
        "containers": containers,
    });
    if random.percent(15) {
        let before = (10..11 + random.below(3)).map(|number| {
            let mut container = container(random, number);
            if random.percent(40) {
                container["restartPolicy"] = "Always".into();
            }
            container
        });
        spec["initContainers"] = before.collect::<Vec<_>>().into();
    }
    if random.percent(5) {
        spec["overhead"] = json!({ "cpu": "120m", "memory": "120Mi" });
    }
    if random.percent(5) {
        let (name, amount) = random.pick(&[("cpu", "3"), ("memory", "3Gi")]);
        spec["resources"] = json!({ "requests": { name: amount } });
    }
    if random.percent(20) {
        spec["nodeSelector"] = json!({ "disk": random.pick(&["ssd", "hdd"]) });
    }
    if random.percent(40) {
        spec["tolerations"] = random.some(3, toleration).into();
    }
    let mut rules = json!({});
    if random.percent(15) {
        let terms: Vec<Value> = random.some(2, term);
        rules["requiredDuringSchedulingIgnoredDuringExecution"] = json!({ "nodeSelectorTerms": terms });
    } else if random.percent(5) {
        let field =
            json!({ "key": "metadata.name", "operator": "In", "values": [name(random.below(nodes + 1))] });
        let mut fields = vec![field];
        if random.percent(20) {
            fields.push(json!({ "key": "metadata.name", "operator": "In", "values": [name(0)] }));
        }
        rules["requiredDuringSchedulingIgnoredDuringExecution"] =
            json!({ "nodeSelectorTerms": [{ "matchFields": fields }] });
    }
    if random.percent(25) {
        let preferred =
            random.some(3, |random| json!({ "weight": 1 + random.below(100), "preference": term(random) }));
        rules["preferredDuringSchedulingIgnoredDuringExecution"] = preferred.into();
    }
    if rules != json!({}) {
        spec["affinity"] = json!({ "nodeAffinity": rules });
    }
    spec
}

fn container(random: &mut Random, number: u64) -> Value {
    let mut requests = json!({});
    if random.percent(75) {
        requests["cpu"] = random.pick(&["1m", "100m", "250m", "500m", "1", "2", "0", "1500m"]).into();
    }
    if random.percent(75) {
        requests["memory"] = random.pick(&["1", "64Mi", "128Mi", "500M", "1Gi", "3Gi", "0"]).into();
    }
    if random.percent(8) {
        requests["ephemeral-storage"] = random.pick(&["100Mi", "5Gi"]).into();
    }
    if random.percent(5) {
        requests[GPU] = random.pick(&["1", "2"]).into();
    }
    if random.percent(3) {
        requests["hugepages-2Mi"] = "32Mi".into();
    }
    let mut container = json!({
        "name": format!("c{number}"),
        "image": random.pick(&IMAGES),
        "resources": { "requests": requests },
    });
    if random.percent(12) {
        container["ports"] = random
            .some(2, |random| {
                let port = random.pick(&[80, 443, 9100]);
                json!({
                    "containerPort": port,
                    "hostPort": if random.percent(80) { port } else { 0 },
                    "protocol": random.pick(&["TCP", "TCP", "UDP"]),
                    "hostIP": random.pick(&["", "", "10.0.0.1", "0.0.0.0"]),
                })
            })
            .into();
    }
    container
}

fn toleration(random: &mut Random) -> Value {
    let operator = random.pick(&["Exists", "Equal"]);
    json!({
        "key": if operator == "Exists" && random.percent(10) { "" } else { random.pick(&["dedicated", "gpu", "node.kubernetes.io/unschedulable"]) },
        "operator": operator,
        "value": if operator == "Exists" { "" } else { random.pick(&["", "a", "b"]) },
        "effect": random.pick(&["", "", "NoSchedule", "PreferNoSchedule", "NoExecute"]),
    })
}

/// A term of a node selector.
pub(crate) fn term(random: &mut Random) -> Value {
    let expressions: Vec<Value> = (0..1 + random.below(2))
        .map(|_| {
            let (key, values) = random.pick(&[
                (ZONE, ["a", "b"].as_slice()),
                (ZONE, ["c"].as_slice()),
                ("disk", ["ssd"].as_slice()),
                ("kubernetes.io/hostname", ["node-0", "node-3"].as_slice()),
            ]);
            match random.below(6) {
                0 => json!({ "key": key, "operator": "NotIn", "values": values }),
                1 => json!({ "key": key, "operator": random.pick(&["Exists", "DoesNotExist"]) }),
                2 => json!({ "key": "generation", "operator": random.pick(&["Gt", "Lt"]), "values": ["2"] }),
                _ => json!({ "key": key, "operator": "In", "values": values }),
            }
        })
        .collect();
    json!({ "matchExpressions": expressions })
}
