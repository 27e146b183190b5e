//! The refusal of in-place resizes on a real node.
//!
//! # Invariants
//! - A pod keeps the resources with which it was admitted, in its containers and in its status.
//! - A spec that asks for others gives the condition `PodResizePending`.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/allocation`.

use serde_json::Value;

const LISTS: [(&str, &str); 2] =
    [("initContainers", "initContainerStatuses"), ("containers", "containerStatuses")];

/// Puts the allocated resources into a pod's spec: those of the `previous` object, or else those of its status. Returns whether
/// the spec asked for others.
pub fn keep_allocated(pod: &mut Value, previous: Option<&Value>) -> bool {
    let status = &pod["status"];
    let mut conditions = status["conditions"].as_array().into_iter().flatten();
    // A kubelet rounds the resources in the status, so they count only after a change of the spec.
    let may_differ = status["observedGeneration"] != pod["metadata"]["generation"]
        || conditions.any(|condition| condition["type"] == "PodResizePending");
    let mut allocated = Vec::new();
    for (list, statuses) in LISTS {
        for (at, container) in pod["spec"][list].as_array().into_iter().flatten().enumerate() {
            let resources = match previous {
                Some(previous) => previous["spec"][list][at].get("resources"),
                None => {
                    let mut shown = status[statuses].as_array().into_iter().flatten();
                    shown
                        .find(|shown| may_differ && shown["name"] == container["name"])
                        .and_then(|shown| shown.get("resources"))
                }
            };
            let other = resources.filter(|resources| **resources != container["resources"]);
            allocated.extend(other.map(|resources| (list, at, resources.clone())));
        }
    }
    let mut is_refused = !allocated.is_empty();
    for (list, at, resources) in allocated {
        pod["spec"][list][at]["resources"] = resources;
    }
    if let Some(previous) =
        previous.filter(|previous| previous["spec"]["resources"] != pod["spec"]["resources"])
    {
        pod["spec"]["resources"] = previous["spec"]["resources"].clone();
        is_refused = true;
    }
    is_refused
}
