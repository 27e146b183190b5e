//! Availability of pods, and patches of their conditions.
//!
//! Source: k8s.io/kubernetes `pkg/util/pod` (`PatchPodStatus`), `pkg/api/v1/pod` (`IsPodAvailable`).

use std::sync::Arc;

use keelson_client::Timestamp;
use keelson_client::views::Pod;
use serde_json::{Value, json};

/// Whether a pod has been ready for so long.
pub(crate) fn is_available(pod: &Pod, min_ready_seconds: u32, now: Timestamp) -> bool {
    match min_ready_seconds {
        0 => pod.is_ready(),
        seconds => pod.available_at(seconds).is_some_and(|at| at <= now),
    }
}

/// The next moment at which a ready pod becomes available.
pub(crate) fn next_available(pods: &[Arc<Pod>], min_ready_seconds: u32, now: Timestamp) -> Option<Timestamp> {
    let waiting = pods.iter().filter(|pod| !is_available(pod, min_ready_seconds, now));
    waiting.filter_map(|pod| pod.available_at(min_ready_seconds)).min()
}

/// A strategic merge patch of a status that sets one condition. It names the order of all: without that the server puts what a
/// patch has before what is there.
pub(crate) fn with_condition(pod: &Pod, condition: Value) -> Value {
    let kind = condition["type"].as_str().unwrap_or_default();
    let held = pod.status.conditions.iter().map(|held| held.kind());
    let mut order: Vec<&str> = held.collect();
    if !order.contains(&kind) {
        order.push(kind);
    }
    let order: Value = order.into_iter().map(|kind| json!({ "type": kind })).collect();
    json!({ "$setElementOrder/conditions": order, "conditions": [condition] })
}
