//! Defaults of pod-level resources, from those of the containers.
//!
//! # Invariants
//! - Values that are set do not change.
//! - A pod without pod-level resources gets none.
//!
//! Source: k8s.io/kubernetes `pkg/api/pod/util.go` (`DefaultPodLevelResources`).

use keelson_schema::{Object, Text, Value};

use crate::quota::Quantity;
use crate::quota::pod_resources::{aggregate_containers, is_pod_level_resource};
use crate::validate::resource_names::is_huge_pages;

pub(super) fn set_defaults(pod: &mut Object) {
    let Some(spec) = pod.object("spec") else { return };
    let Some(resources) = spec.object("resources") else { return };
    let said = |list| resources.object(list).cloned().unwrap_or_default();
    let (mut requests, mut limits) = (said("requests"), said("limits"));
    if requests.is_empty() && limits.is_empty() {
        return;
    }
    let summed_limits = aggregate_containers(pod, "limits");
    for (name, amount) in summed_limits.iter().filter(|(name, _)| is_huge_pages(name)) {
        if requests.get(name).is_none() && limits.get(name).is_none() {
            limits.set(name, Value::from(amount.text().as_str()));
        }
    }
    for (name, amount) in aggregate_containers(pod, "requests").iter() {
        if requests.get(name).is_none() && is_pod_level_resource(name) && !is_huge_pages(name) {
            requests.set(name, Value::from(amount.text().as_str()));
        }
    }
    for (name, limit) in limits.iter().filter(|(name, _)| is_pod_level_resource(name)) {
        if requests.get(name).is_none() {
            requests.set(name.clone(), limit.clone());
        }
    }
    for (name, request) in requests.iter().filter(|(name, _)| is_pod_level_resource(name)) {
        let limited = |container: &Object| container.at(&["resources", "limits", name]).is_some();
        let all = ["containers", "initContainers", "ephemeralContainers"];
        let mut containers = all.iter().flat_map(|list| spec.list(list)).filter_map(Value::as_object);
        let (None, true) = (limits.get(name), containers.all(limited)) else { continue };
        let Some(sum) = summed_limits.get(name) else { continue };
        let limit = if Quantity::of(Some(request)) > sum {
            request.clone()
        } else {
            Value::from(sum.text().as_str())
        };
        limits.set(name.clone(), limit);
    }
    let resources = pod.child("spec").child("resources");
    for (list, values) in [("requests", requests), ("limits", limits)] {
        if !values.is_empty() {
            resources.set(Text::fixed(list), Value::Object(values));
        }
    }
}
