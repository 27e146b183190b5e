//! Quota usage and constraints of pods.
//!
//! # Invariants
//! - A pod that is terminal, or past its deletion grace period, counts only toward `count/pods`.
//!
//! Source: k8s.io/kubernetes `pkg/quota/v1/evaluator/core/pods.go`.

use std::collections::{BTreeMap, BTreeSet};

use keelson_schema::special::time::{self, Precision};
use keelson_schema::{Object, Value};

use super::{Quantity, ResourceList, pod_resources};
use crate::tree::text;
use crate::validate::resource_names::{is_extended, is_huge_pages, is_native};

const REQUESTS: &str = "requests.";
/// The prefix of a device class's implicit extended resource.
pub(super) const DEVICES: &str = "deviceclass.resource.kubernetes.io/";
const COMPUTE_RESOURCES: [&str; 3] = ["cpu", "memory", "ephemeral-storage"];
/// Resources that every container must specify if a quota limits them. Others were never added, on purpose.
const REQUIRED: [&str; 6] =
    ["cpu", "memory", "requests.cpu", "requests.memory", "limits.cpu", "limits.memory"];

pub(super) fn tracks(name: &str) -> bool {
    let bare = name.strip_prefix(REQUESTS);
    matches!(name, "count/pods" | "pods")
        || COMPUTE_RESOURCES.contains(&bare.or_else(|| name.strip_prefix("limits.")).unwrap_or(name))
        || is_huge_pages(bare.unwrap_or(name))
        || is_extended_request(name)
}

/// Whether a quota resource limits requests for an extended resource.
pub(super) fn is_extended_request(name: &str) -> bool {
    name.strip_prefix(REQUESTS).is_some_and(|bare| !is_native(name) || bare.starts_with(DEVICES))
}

pub(super) fn usage(pod: &Object, now: &str) -> ResourceList {
    let mut sum = ResourceList::default();
    if consumes_quota(pod, now) {
        sum = counted(&pod_resources::requests(pod), &pod_resources::limits(pod));
    }
    sum.set("count/pods", Quantity::count(1));
    sum
}

/// Whether the pod is neither terminal nor past its deletion grace period.
pub(super) fn consumes_quota(pod: &Object, now: &str) -> bool {
    if matches!(text(pod, &["status", "phase"]), "Failed" | "Succeeded") {
        return false;
    }
    let seconds = |text: &str| time::parse(text, Precision::Second).ok().map(|instant| instant.seconds);
    let grace = pod.at(&["metadata", "deletionGracePeriodSeconds"]).and_then(Value::as_i64);
    let end = seconds(text(pod, &["metadata", "deletionTimestamp"])).zip(grace);
    end.is_none_or(|(end, grace)| seconds(now).is_none_or(|now| now <= end.saturating_add(grace)))
}

/// Requests and limits under the names that quotas have for them.
fn counted(requests: &ResourceList, limits: &ResourceList) -> ResourceList {
    let mut sum = ResourceList::default();
    sum.set("pods", Quantity::count(1));
    for (name, amount) in requests.iter() {
        let is_plain = COMPUTE_RESOURCES.contains(&name) || is_huge_pages(name);
        if is_plain {
            sum.set(name, amount);
        }
        if is_plain || is_extended(name) || name.starts_with(DEVICES) {
            sum.set(format!("{REQUESTS}{name}"), amount);
        }
    }
    for (name, amount) in limits.iter().filter(|(name, _)| COMPUTE_RESOURCES.contains(name)) {
        sum.set(format!("limits.{name}"), amount);
    }
    sum
}

/// The error for containers that omit a required request or limit.
pub(super) fn constraints(pod: &Object, limited: &[&str]) -> Option<String> {
    if pod_resources::has_pod_level_resources(pod) {
        return None;
    }
    let spec = pod.object("spec")?;
    let mut missing: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let containers = spec.list("containers").iter().chain(spec.list("initContainers"));
    for container in containers.filter_map(Value::as_object) {
        let specified = |list| ResourceList::read(container.at(&["resources", list]));
        let specified = counted(&specified("requests"), &specified("limits"));
        for name in
            REQUIRED.into_iter().filter(|name| limited.contains(name) && specified.get(name).is_none())
        {
            missing.entry(name).or_default().insert(text(container, &["name"]));
        }
    }
    let each = |(name, containers): (&str, BTreeSet<&str>)| {
        format!("{name} for: {}", Vec::from_iter(containers).join(","))
    };
    let missing: Vec<String> = missing.into_iter().map(each).collect();
    (!missing.is_empty()).then(|| format!("must specify {}", missing.join("; ")))
}
