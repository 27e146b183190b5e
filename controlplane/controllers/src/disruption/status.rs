//! The status of a PodDisruptionBudget.
//!
//! # Invariants
//! - Pure.
//! - Reasons and texts are upstream's.
//!
//! Source: k8s.io/kubernetes `pkg/controller/disruption` (`updatePdbStatus`, `buildDisruptedPodMap`), k8s.io/component-helpers
//! `apps/poddisruptionbudget`.

use std::fmt::Write;
use std::sync::Arc;

use keelson_client::Timestamp;
use keelson_client::views::Pod;
use serde_json::{Map, Value, json};

use super::DELETION_TIMEOUT;
use super::expected::Expected;

/// Evicted pods that are not terminating yet.
#[derive(Debug, Default)]
pub(super) struct DisruptedPods<'a> {
    /// By pod name.
    pub(super) evicted_at: Map<String, Value>,
    /// Pods past the deletion timeout.
    pub(super) not_deleted: Vec<&'a Arc<Pod>>,
    /// The next timeout.
    pub(super) recheck_at: Option<Timestamp>,
}

pub(super) fn disrupted_pods<'a>(budget: &Value, pods: &'a [Arc<Pod>], now: Timestamp) -> DisruptedPods<'a> {
    let mut disrupted = DisruptedPods::default();
    for pod in pods.iter().filter(|pod| !pod.metadata.is_deleting()) {
        let name = &*pod.metadata.name;
        let since = &budget["status"]["disruptedPods"][name];
        let Some(late) = since.as_str().and_then(Timestamp::parse).map(|since| since + DELETION_TIMEOUT)
        else {
            continue;
        };
        if late < now {
            disrupted.not_deleted.push(pod);
        } else {
            disrupted.recheck_at = Some(disrupted.recheck_at.map_or(late, |until| until.min(late)));
            disrupted.evicted_at.insert(name.to_owned(), since.clone());
        }
    }
    disrupted
}

pub(super) fn computed(
    budget: &Value,
    pods: &[Arc<Pod>],
    expected: &Expected,
    evicted_at: Map<String, Value>,
    now: Timestamp,
) -> Value {
    let is_there =
        |pod: &&Arc<Pod>| !pod.metadata.is_deleting() && !evicted_at.contains_key(&*pod.metadata.name);
    let healthy = pods.iter().filter(is_there).filter(|pod| pod.is_ready()).count() as i64;
    let spare = healthy - expected.desired_healthy;
    let allowed = if expected.pods <= 0 { 0 } else { spare.max(0) };
    let generation = &budget["metadata"]["generation"];
    let (state, reason) =
        if allowed > 0 { ("True", "SufficientPods") } else { ("False", "InsufficientPods") };
    let mut status = json!({
        "currentHealthy": healthy,
        "desiredHealthy": expected.desired_healthy,
        "expectedPods": expected.pods,
        "disruptionsAllowed": allowed,
        "observedGeneration": generation,
        "conditions": conditions(budget, state, reason, "", generation, now),
    });
    if !evicted_at.is_empty() {
        status["disruptedPods"] = Value::Object(evicted_at);
    }
    status
}

/// The fail-safe status after an error: no disruption is allowed.
pub(super) fn failed(budget: &Value, why: &str, now: Timestamp) -> Value {
    let mut status = budget["status"].clone();
    let observed = status["observedGeneration"].clone();
    for name in ["currentHealthy", "desiredHealthy", "expectedPods"] {
        if status[name].is_null() {
            status[name] = 0.into();
        }
    }
    status["disruptionsAllowed"] = 0.into();
    status["conditions"] = conditions(budget, "False", "SyncFailed", why, &observed, now);
    status
}

fn conditions(
    budget: &Value,
    state: &str,
    reason: &str,
    message: &str,
    observed: &Value,
    now: Timestamp,
) -> Value {
    let mut all = budget["status"]["conditions"].as_array().cloned().unwrap_or_default();
    let position = all.iter().position(|condition| condition["type"] == "DisruptionAllowed");
    let position = position.unwrap_or_else(|| {
        all.push(json!({ "type": "DisruptionAllowed" }));
        all.len() - 1
    });
    let condition = &mut all[position];
    if condition["status"] != state {
        condition["lastTransitionTime"] = now.to_string().into();
    }
    for (name, value) in [("status", state), ("reason", reason), ("message", message)] {
        condition[name] = value.into();
    }
    if observed.as_i64().unwrap_or_default() != 0 {
        condition["observedGeneration"] = observed.clone();
    }
    all.into()
}

/// A LabelSelector as Go prints one.
pub(crate) fn selector(selector: &Value) -> String {
    if selector.is_null() {
        return "nil".to_owned();
    }
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut out = "&LabelSelector{MatchLabels:map[string]string{".to_owned();
    for (key, value) in selector["matchLabels"].as_object().into_iter().flatten() {
        write!(out, "{key}: {},", text(value)).expect("writing to a string");
    }
    out.push_str("},MatchExpressions:[]LabelSelectorRequirement{");
    for one in selector["matchExpressions"].as_array().into_iter().flatten() {
        let values: Vec<String> = one["values"].as_array().into_iter().flatten().map(text).collect();
        let (key, operator, values) = (text(&one["key"]), text(&one["operator"]), values.join(" "));
        write!(out, "LabelSelectorRequirement{{Key:{key},Operator:{operator},Values:[{values}],}},")
            .expect("writing to a string");
    }
    out.push_str("},}");
    out
}
