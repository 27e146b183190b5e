//! The strategy of Pods: initial status, QoS class, `matchLabelKeys`, grace period.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/pod/strategy.go`, `pkg/apis/core/helper/qos`.

use keelson_schema::{Object, Text, Value};

use super::{StrategyContext, copy_field, pod_resources};
use crate::quota::pod_resources::is_pod_level_resource;
use crate::tree::{is_empty, items, object_at_mut, text};

pub(super) fn create(pod: &mut Object, context: StrategyContext<'_>) {
    let gated = !is_empty(pod.at(&["spec", "schedulingGates"]));
    merge_match_label_keys(pod);
    pod_resources::set_defaults(pod);
    let quality = qos_class(pod);
    let status = pod.child("status");
    status.set(Text::fixed("phase"), Value::from("Pending"));
    status.set(Text::fixed("qosClass"), Value::from(quality));
    if gated {
        let mut condition = Object::new();
        let fields = [
            ("type", "PodScheduled"),
            ("status", "False"),
            ("reason", "SchedulingGated"),
            ("message", "Scheduling is blocked due to non-empty scheduling gates"),
            ("lastTransitionTime", context.now),
        ];
        for (field, value) in fields {
            condition.set(Text::fixed(field), Value::from(value));
        }
        status.set(Text::fixed("conditions"), Value::List(vec![Value::Object(condition)]));
    }
}

pub(super) fn update(pod: &mut Object, old: &Object, _: StrategyContext<'_>) {
    if pod.at(&["spec", "resources"]).is_none()
        && let Some(spec) = old.object("spec")
    {
        copy_field(pod.child("spec"), spec, "resources");
    }
}

/// A writer that does not know a field leaves it as it was.
pub(super) fn status(pod: &mut Object, old: &Object, _: StrategyContext<'_>) {
    let previous = old.object("status").cloned().unwrap_or_default();
    let status = pod.child("status");
    for field in [
        "qosClass",
        "resourceClaimStatuses",
        "extendedResourceClaimStatus",
        "nodeAllocatableResourceClaimStatuses",
        "observedGeneration",
    ] {
        if status.get(field).is_none() {
            copy_field(status, &previous, field);
        }
    }
    let mut known: Vec<&Object> = previous.list("conditions").iter().filter_map(Value::as_object).collect();
    for condition in items(status, "conditions") {
        // Conditions of one type may be several, and are matched in their order.
        let Some(at) = known.iter().position(|known| known.get("type") == condition.get("type")) else {
            continue;
        };
        let before = known.remove(at);
        if condition.get("observedGeneration").is_none() {
            copy_field(condition, before, "observedGeneration");
        }
    }
    if status.is_empty() {
        pod.remove("status");
    }
}

/// The grace period in seconds: 0 for a pod that is unscheduled or has finished (upstream's `CheckGracefulDelete`).
pub(super) fn grace_period(pod: &Object, requested: Option<i64>) -> i64 {
    let own = pod.at(&["spec", "terminationGracePeriodSeconds"]).and_then(Value::as_i64);
    let runs = !text(pod, &["spec", "nodeName"]).is_empty()
        && !matches!(text(pod, &["status", "phase"]), "Failed" | "Succeeded");
    if runs { requested.or(own).unwrap_or_default().max(0) } else { 0 }
}

/// The QoS class, from the pod-level resources, or else from those of all containers.
pub fn qos_class(pod: &Object) -> &'static str {
    let Some(spec) = pod.object("spec") else { return "BestEffort" };
    if let Some(resources) = spec.object("resources").filter(|resources| has_pod_level_resources(resources)) {
        return qos_class_of(resources);
    }
    let containers = spec.list("initContainers").iter().chain(spec.list("containers"));
    let none = Object::new();
    let mut found: Vec<_> = containers
        .filter_map(Value::as_object)
        .map(|container| qos_class_of(container.object("resources").unwrap_or(&none)))
        .collect();
    found.dedup();
    match found[..] {
        [] => "BestEffort",
        [one] => one,
        _ => "Burstable",
    }
}

/// Whether pod-level resources name CPU, memory or huge pages.
fn has_pod_level_resources(resources: &Object) -> bool {
    ["requests", "limits"]
        .iter()
        .filter_map(|list| resources.object(list))
        .flat_map(Object::iter)
        .any(|(name, _)| is_pod_level_resource(name))
}

fn qos_class_of(resources: &Object) -> &'static str {
    let (requests, limits) = (resources.object("requests"), resources.object("limits"));
    if requests.is_none_or(Object::is_empty) && limits.is_none_or(Object::is_empty) {
        return "BestEffort";
    }
    let amount = |list: Option<&Object>, name| {
        list.and_then(|list| list.str(name)).filter(|amount| *amount != "0").map(str::to_owned)
    };
    let qualities = ["cpu", "memory"].map(|name| match (amount(requests, name), amount(limits, name)) {
        (None, None) => "BestEffort",
        (request, limit) if request == limit => "Guaranteed",
        _ => "Burstable",
    });
    if qualities[0] == qualities[1] { qualities[0] } else { "Burstable" }
}

/// Merges `matchLabelKeys` and `mismatchLabelKeys`, with the pod's label values, into the selectors beside them.
fn merge_match_label_keys(pod: &mut Object) {
    let labels = pod.object("metadata").and_then(|metadata| metadata.object("labels")).cloned();
    let (Some(labels), Some(spec)) = (labels, object_at_mut(pod, &["spec"])) else { return };
    for constraint in items(spec, "topologySpreadConstraints") {
        extend_selector(constraint, &labels);
    }
    for kind in ["podAffinity", "podAntiAffinity"] {
        let Some(affinity) = object_at_mut(spec, &["affinity", kind]) else { continue };
        for term in items(affinity, "requiredDuringSchedulingIgnoredDuringExecution") {
            extend_selector(term, &labels);
        }
        for weighted in items(affinity, "preferredDuringSchedulingIgnoredDuringExecution") {
            if let Some(term) = object_at_mut(weighted, &["podAffinityTerm"]) {
                extend_selector(term, &labels);
            }
        }
    }
}

fn extend_selector(term: &mut Object, labels: &Object) {
    let mut more = Vec::new();
    for (list, operator) in [("matchLabelKeys", "In"), ("mismatchLabelKeys", "NotIn")] {
        for key in term.list(list).iter().filter_map(Value::as_str) {
            let Some(value) = labels.get(key) else { continue };
            let mut requirement = Object::new();
            requirement.set(Text::fixed("key"), Value::from(key));
            requirement.set(Text::fixed("operator"), Value::from(operator));
            requirement.set(Text::fixed("values"), Value::List(vec![value.clone()]));
            more.push(Value::Object(requirement));
        }
    }
    let Some(selector) = object_at_mut(term, &["labelSelector"]).filter(|_| !more.is_empty()) else { return };
    let mut all = selector.list("matchExpressions").to_vec();
    all.extend(more);
    selector.set(Text::fixed("matchExpressions"), Value::List(all));
}
