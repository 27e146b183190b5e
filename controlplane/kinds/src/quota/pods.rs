//! Quota usage and constraints of pods.
//!
//! # Invariants
//! - A pod that is terminal, or past its deletion grace period, counts only toward `count/pods`.
//!
//! Source: k8s.io/kubernetes `pkg/quota/v1/evaluator/core/pods.go`.

use std::collections::{BTreeMap, BTreeSet};

use keelson_schema::special::time::{self, Precision};
use keelson_schema::{Object, Value};

use super::{Amount, Amounts, footprint};
use crate::tree::text;
use crate::validate::resource_names::{is_extended, is_native, is_pages};

const REQUESTS: &str = "requests.";
/// The prefix of a device class's implicit extended resource.
pub(super) const DEVICES: &str = "deviceclass.resource.kubernetes.io/";
const COMPUTED: [&str; 3] = ["cpu", "memory", "ephemeral-storage"];
/// Resources that every container must specify if a quota limits them. Others were never added, on purpose.
const REQUIRED: [&str; 6] =
    ["cpu", "memory", "requests.cpu", "requests.memory", "limits.cpu", "limits.memory"];

pub(super) fn tracks(name: &str) -> bool {
    let bare = name.strip_prefix(REQUESTS);
    matches!(name, "count/pods" | "pods")
        || COMPUTED.contains(&bare.or_else(|| name.strip_prefix("limits.")).unwrap_or(name))
        || is_pages(bare.unwrap_or(name))
        || is_of_devices(name)
}

/// Whether a quota resource limits requests for an extended resource.
pub(super) fn is_of_devices(name: &str) -> bool {
    name.strip_prefix(REQUESTS).is_some_and(|bare| !is_native(name) || bare.starts_with(DEVICES))
}

pub(super) fn usage(pod: &Object, now: &str) -> Amounts {
    let mut sum = Amounts::default();
    if takes_something(pod, now) {
        sum = counted(&footprint::requests(pod), &footprint::limits(pod));
    }
    sum.set("count/pods", Amount::count(1));
    sum
}

/// Whether the pod is neither terminal nor past its deletion grace period.
pub(super) fn takes_something(pod: &Object, now: &str) -> bool {
    if matches!(text(pod, &["status", "phase"]), "Failed" | "Succeeded") {
        return false;
    }
    let seconds = |text: &str| time::parse(text, Precision::Second).ok().map(|instant| instant.seconds);
    let grace = pod.at(&["metadata", "deletionGracePeriodSeconds"]).and_then(Value::as_i64);
    let end = seconds(text(pod, &["metadata", "deletionTimestamp"])).zip(grace);
    end.is_none_or(|(end, grace)| seconds(now).is_none_or(|now| now <= end.saturating_add(grace)))
}

/// Requests and limits under the names that quotas have for them.
fn counted(requests: &Amounts, limits: &Amounts) -> Amounts {
    let mut sum = Amounts::default();
    sum.set("pods", Amount::count(1));
    for (name, amount) in requests.iter() {
        let is_plain = COMPUTED.contains(&name) || is_pages(name);
        if is_plain {
            sum.set(name, amount);
        }
        if is_plain || is_extended(name) || name.starts_with(DEVICES) {
            sum.set(format!("{REQUESTS}{name}"), amount);
        }
    }
    for (name, amount) in limits.iter().filter(|(name, _)| COMPUTED.contains(name)) {
        sum.set(format!("limits.{name}"), amount);
    }
    sum
}

/// The error for containers that omit a required request or limit.
pub(super) fn lacks(pod: &Object, limited: &[&str]) -> Option<String> {
    if footprint::has_own(pod) {
        return None;
    }
    let spec = pod.object("spec")?;
    let mut missing: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let containers = spec.list("containers").iter().chain(spec.list("initContainers"));
    for container in containers.filter_map(Value::as_object) {
        let said = |list| Amounts::read(container.at(&["resources", list]));
        let said = counted(&said("requests"), &said("limits"));
        for name in REQUIRED.into_iter().filter(|name| limited.contains(name) && said.get(name).is_none()) {
            missing.entry(name).or_default().insert(text(container, &["name"]));
        }
    }
    let each = |(name, containers): (&str, BTreeSet<&str>)| {
        format!("{name} for: {}", Vec::from_iter(containers).join(","))
    };
    let missing: Vec<String> = missing.into_iter().map(each).collect();
    (!missing.is_empty()).then(|| format!("must specify {}", missing.join("; ")))
}
