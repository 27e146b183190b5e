//! Labels, and the rules and objects that select by them: affinity between pods, spreading, services, owners and budgets.
//!
//! Keys and values are few, so that selectors match often.

use serde_json::{Value, json};

use crate::upstream::random::Random;
use crate::upstream::resources::ZONE;

pub(crate) const HOSTNAME: &str = "kubernetes.io/hostname";
pub(crate) const RACK: &str = "example.com/rack";
pub(crate) const NAMESPACES: [&str; 3] = ["default", "shop", "lab"];
pub(crate) const APPS: [&str; 3] = ["web", "db", "cache"];
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";
/// The kinds of controllers, with their API versions. Spreading ignores the last.
const OWNERS: [(&str, &str); 4] = [
    ("ReplicaSet", "apps/v1"),
    ("StatefulSet", "apps/v1"),
    ("ReplicationController", "v1"),
    ("Job", "batch/v1"),
];

/// The name of a namespace; most often the same one.
pub(crate) fn namespace_name(random: &mut Random) -> &'static str {
    if random.percent(60) { NAMESPACES[0] } else { random.pick(&NAMESPACES) }
}

/// A namespace with new labels.
pub(crate) fn namespace(random: &mut Random, name: &str) -> Value {
    let mut labels = json!({ "kubernetes.io/metadata.name": name });
    if random.percent(70) {
        labels["team"] = random.pick(&["red", "blue"]).into();
    }
    json!({ "kind": "Namespace", "metadata": { "name": name, "labels": labels } })
}

/// The labels of a node. Each may be missing, and the zone and the rack may be empty.
pub(crate) fn node_labels(random: &mut Random, name: &str) -> Value {
    let mut labels = json!({});
    if random.percent(95) {
        // Two nodes may claim one host.
        labels[HOSTNAME] = if random.percent(4) { "node-0" } else { name }.into();
    }
    if random.percent(88) {
        labels[ZONE] = if random.percent(6) { "" } else { random.pick(&["a", "a", "b", "c"]) }.into();
    }
    if random.percent(70) {
        labels[RACK] = random.pick(&["r1", "r2", "r3", "r4", ""]).into();
    }
    if random.percent(80) {
        labels["disk"] = random.pick(&["ssd", "ssd", "hdd"]).into();
    }
    labels
}

/// The labels of a pod.
pub(crate) fn pod_labels(random: &mut Random) -> Value {
    let mut labels = json!({});
    if random.percent(92) {
        labels["app"] = random.pick(&APPS).into();
    }
    if random.percent(50) {
        labels["tier"] = random.pick(&["front", "back", ""]).into();
    }
    if random.percent(60) {
        labels["version"] = random.pick(&["v1", "v2"]).into();
    }
    labels
}

/// A selector of pods; often of those with the same `app` as these labels. It may be null or empty.
fn selector(random: &mut Random, own: &Value) -> Value {
    let app = own["app"].as_str().filter(|_| random.percent(55)).unwrap_or_else(|| random.pick(&APPS));
    let expression = |key: &str, operator: &str, values: &[&str]| json!({ "key": key, "operator": operator, "values": values });
    match random.below(20) {
        0 => Value::Null,
        1 => json!({}),
        2 | 3 => json!({ "matchExpressions": [expression("app", "In", &[app, random.pick(&APPS)])] }),
        4 => json!({ "matchExpressions": [expression("app", "NotIn", &[app])] }),
        5 => {
            json!({ "matchExpressions": [expression("tier", random.pick(&["Exists", "DoesNotExist"]), &[])] })
        }
        6 => {
            json!({ "matchLabels": { "app": app }, "matchExpressions": [expression("version", "NotIn", &["v1"])] })
        }
        7 => json!({ "matchLabels": { "tier": random.pick(&["front", ""]) } }),
        8 => json!({ "matchLabels": { "app": app, "version": random.pick(&["v1", "v2"]) } }),
        _ => json!({ "matchLabels": { "app": app } }),
    }
}

fn topology_key(random: &mut Random) -> &'static str {
    if random.percent(2) {
        "example.com/nowhere"
    } else {
        random.pick(&[HOSTNAME, HOSTNAME, ZONE, ZONE, RACK])
    }
}

fn term(random: &mut Random, own: &Value) -> Value {
    let mut term = json!({ "topologyKey": topology_key(random) });
    let selector = selector(random, own);
    if !selector.is_null() {
        term["labelSelector"] = selector;
    }
    if random.percent(20) {
        term["namespaces"] = random.some(2, |random| random.pick(&NAMESPACES)).into();
    }
    if random.percent(25) {
        term["namespaceSelector"] = match random.below(5) {
            0 => json!({}),
            1 => json!({ "matchExpressions": [{ "key": "team", "operator": "DoesNotExist" }] }),
            2 => json!({ "matchExpressions": [{ "key": "team", "operator": "NotIn", "values": ["red"] }] }),
            _ => json!({ "matchLabels": { "team": random.pick(&["red", "blue"]) } }),
        };
    }
    term
}

/// Gives a pod required and preferred terms, of affinity and of anti-affinity.
pub(crate) fn add_affinity(random: &mut Random, pod: &mut Value) {
    let own = pod["metadata"]["labels"].clone();
    for (rules, chance) in [("podAffinity", 25), ("podAntiAffinity", 35)] {
        if random.percent(chance) {
            let terms: Vec<Value> = (0..random.pick(&[1, 1, 1, 2])).map(|_| term(random, &own)).collect();
            pod["spec"]["affinity"][rules][REQUIRED] = terms.into();
        }
        if random.percent(35) {
            let weighted =
                |_| json!({ "weight": random.pick(&[1, 7, 50, 100]), "podAffinityTerm": term(random, &own) });
            pod["spec"]["affinity"][rules][PREFERRED] = (0..2).map(weighted).collect();
            if random.percent(60) {
                pod["spec"]["affinity"][rules][PREFERRED].as_array_mut().expect("terms").pop();
            }
        }
    }
}

/// Constraints without selectors, as a profile lists them. No two have the same key and action.
pub(crate) fn constraints(random: &mut Random) -> Vec<Value> {
    let mut constraints: Vec<Value> = Vec::new();
    for _ in 0..random.pick(&[1, 1, 2, 2, 3]) {
        let (key, action) = (topology_key(random), random.pick(&["DoNotSchedule", "ScheduleAnyway"]));
        if constraints.iter().any(|other| other["topologyKey"] == key && other["whenUnsatisfiable"] == action)
        {
            continue;
        }
        let mut constraint = json!({ "topologyKey": key, "whenUnsatisfiable": action, "maxSkew": random.pick(&[1, 1, 1, 2, 5]) });
        if action == "DoNotSchedule" && random.percent(25) {
            constraint["minDomains"] = random.pick(&[1, 2, 3, 4, 9]).into();
        }
        for policy in ["nodeAffinityPolicy", "nodeTaintsPolicy"] {
            if random.percent(40) {
                constraint[policy] = random.pick(&["Honor", "Ignore"]).into();
            }
        }
        constraints.push(constraint);
    }
    constraints
}

/// Gives a pod constraints of its own.
pub(crate) fn add_spreading(random: &mut Random, pod: &mut Value) {
    let mut constraints = constraints(random);
    for constraint in &mut constraints {
        let selector = selector(random, &pod["metadata"]["labels"]);
        if selector.is_null() {
            continue;
        }
        // As in a pod that was stored before API servers merged these keys into the selector, or that got its label later.
        if random.percent(25) {
            let keys = random.pick(&[["version"].as_slice(), &["version", "tier"], &["absent"]]);
            if !keys.iter().any(|key| selector.to_string().contains(key)) {
                constraint["matchLabelKeys"] = keys.into();
            }
        }
        constraint["labelSelector"] = selector;
    }
    pod["spec"]["topologySpreadConstraints"] = constraints.into();
}

/// The `ownerReferences` of a pod. The owner may be missing, and may not be its controller.
pub(crate) fn owner_references(random: &mut Random, pod: &Value) -> Value {
    let (kind, version) = random.pick(&OWNERS);
    let name = pod["metadata"]["labels"]["app"].as_str().unwrap_or(APPS[0]);
    let uid = format!("{kind}-{name}");
    json!([{ "apiVersion": version, "kind": kind, "name": name, "uid": uid, "controller": random.percent(92) }])
}

/// A service or a controller, whose selector the default constraints take.
pub(crate) fn group(random: &mut Random) -> Value {
    let kind = random.pick(&["Service", "Service", OWNERS[0].0, OWNERS[1].0, OWNERS[2].0]);
    let name = random.pick(&APPS);
    let mut labels = json!({ "app": name });
    if random.percent(25) {
        labels["version"] = random.pick(&["v1", "v2"]).into();
    }
    let mut spec = match (kind, random.below(8)) {
        ("Service", 0) => json!({}),
        ("Service", 1) => json!({ "selector": { "tier": "front" } }),
        ("Service" | "ReplicationController", _) => json!({ "selector": labels }),
        (_, 0 | 1) => {
            let expression = json!({ "key": "app", "operator": "In", "values": [name, random.pick(&APPS)] });
            json!({ "selector": { "matchExpressions": [expression] } })
        }
        _ => json!({ "selector": { "matchLabels": labels } }),
    };
    if kind != "Service" {
        spec["replicas"] = 1.into();
        spec["template"] = json!({ "metadata": { "labels": labels }, "spec": { "containers": [{ "name": "c", "image": "nginx" }] } });
    }
    let metadata =
        json!({ "name": name, "namespace": namespace_name(random), "uid": format!("{kind}-{name}") });
    json!({ "kind": kind, "metadata": metadata, "spec": spec })
}

/// A disruption budget, which may count one of the first pods as disrupted already.
pub(crate) fn budget(random: &mut Random) -> Value {
    let mut budget = json!({
        "kind": "PodDisruptionBudget",
        "metadata": { "name": random.pick(&["b1", "b2", "b3"]), "namespace": namespace_name(random) },
        "spec": { "minAvailable": 1 },
        "status": { "disruptionsAllowed": random.pick(&[0, 0, 1, 1, 2]) },
    });
    let selector = selector(random, &Value::Null);
    if !selector.is_null() {
        budget["spec"]["selector"] = selector;
    }
    for pod in random.some(3, |random| format!("p{}", random.below(12))) {
        budget["status"]["disruptedPods"][pod] = "2026-01-02T00:00:00Z".into();
    }
    budget
}
