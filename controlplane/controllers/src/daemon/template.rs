//! The pods of a DaemonSet's template, and the nodes that fit them.
//!
//! # Invariants
//! - Pure.
//! - The scheduler places a pod: its required node affinity is replaced by the name of its node, which was checked here.
//!
//! Source: k8s.io/kubernetes `pkg/controller/daemon/util`, `pkg/controller/daemon` (`NodeShouldRunDaemonPod`).

use keelson_client::ApiError;
use keelson_client::views::{DaemonSet, Node, NodeSelectorTerms, Pod};
use serde_json::{Value, json};

use crate::controller_ref::reference;
use crate::history::REVISION_LABEL;
use crate::live::Live;
use crate::pod_control::pod_from_template;

/// The annotation in which the API server counts the changes of a template, and the label of a pod that has that count.
const GENERATION_ANNOTATION: &str = "deprecated.daemonset.template.generation";
const GENERATION_LABEL: &str = "pod-template-generation";
const NODE_NAME_FIELD: &str = "metadata.name";
/// The taints that every daemon tolerates.
const TOLERATED: [(&str, &str); 6] = [
    ("node.kubernetes.io/not-ready", "NoExecute"),
    ("node.kubernetes.io/unreachable", "NoExecute"),
    ("node.kubernetes.io/disk-pressure", "NoSchedule"),
    ("node.kubernetes.io/memory-pressure", "NoSchedule"),
    ("node.kubernetes.io/pid-pressure", "NoSchedule"),
    ("node.kubernetes.io/unschedulable", "NoSchedule"),
];
const TOLERATED_WITH_HOST_NETWORK: (&str, &str) = ("node.kubernetes.io/network-unavailable", "NoSchedule");

/// The relation of a node to a template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fit {
    /// It gets a pod.
    Eligible,
    /// It keeps a pod and gets none, for a `NoSchedule` taint.
    Closed,
    /// It loses its pods.
    Excluded,
}

/// A set's pod for no node yet.
pub(super) struct Template {
    pod: Live<Pod>,
    required: Option<NodeSelectorTerms>,
}

impl Template {
    /// `hash` is that of the set's latest revision.
    pub(super) fn new(set: &Live<DaemonSet>, hash: &str) -> Result<Template, ApiError> {
        let mut pod = pod_from_template(set.template(), &set.view.metadata.name, &reference(&set.view));
        pod["metadata"]["labels"][REVISION_LABEL] = hash.into();
        if let Some(generation) =
            set.annotation(GENERATION_ANNOTATION).and_then(|text| text.parse::<i64>().ok())
        {
            pod["metadata"]["labels"][GENERATION_LABEL] = generation.to_string().into();
        }
        add_tolerations(&mut pod["spec"]);
        let pod = Live::<Pod>::new(pod)?;
        let required =
            pod.view.affinity.as_ref().and_then(|affinity| affinity.node_affinity.required.as_ref());
        Ok(Template { required: required.map(NodeSelectorTerms::new), pod })
    }

    pub(super) fn fit(&self, node: &Node) -> Fit {
        let Pod { spec, node_name, .. } = &self.pod.view;
        let is_selected = node_name.as_ref().is_none_or(|name| *name == node.metadata.name)
            && spec.node_selector.iter().all(|(key, value)| node.metadata.labels.get(key) == Some(value))
            && self.required.as_ref().is_none_or(|terms| terms.matches(node));
        let repels = |effect: &str| {
            let mut taints = node.spec.taints.iter().filter(|taint| *taint.effect == *effect);
            taints.any(|taint| !spec.tolerations.iter().any(|toleration| toleration.tolerates(taint)))
        };
        if !is_selected || repels("NoExecute") {
            Fit::Excluded
        } else if repels("NoSchedule") {
            Fit::Closed
        } else {
            Fit::Eligible
        }
    }

    /// Whether a pod is of this template, by either label.
    pub(super) fn is_updated(&self, pod: &Pod) -> bool {
        [REVISION_LABEL, GENERATION_LABEL].into_iter().any(|label| {
            let own = self.pod.view.metadata.labels.get(label);
            own.is_some() && pod.metadata.labels.get(label) == own
        })
    }

    /// The pod for a node.
    pub(super) fn pod_for(&self, node: &str) -> Value {
        let term = json!({ "matchFields": [{ "key": NODE_NAME_FIELD, "operator": "In", "values": [node] }] });
        let mut pod = self.pod.whole.clone();
        pod["spec"]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
            json!({ "nodeSelectorTerms": [term] });
        pod
    }
}

/// The node that a pod is bound to or meant for.
pub(super) fn target_node(pod: &Pod) -> Option<&str> {
    if let Some(node) = &pod.node_name {
        return Some(node);
    }
    let required = pod.affinity.as_ref()?.node_affinity.required.as_ref()?;
    let mut fields = required.node_selector_terms.iter().flat_map(|term| &term.match_fields);
    match fields.find(|field| &*field.key == NODE_NAME_FIELD && &*field.operator == "In")?.values.as_slice() {
        [node] => Some(node),
        _ => None,
    }
}

/// Adds the tolerations of every daemon. One that is there already loses its `tolerationSeconds`.
fn add_tolerations(spec: &mut Value) {
    let mut tolerations = spec["tolerations"].as_array().cloned().unwrap_or_default();
    let with_host_network = (spec["hostNetwork"] == true).then_some(TOLERATED_WITH_HOST_NETWORK);
    for (key, effect) in TOLERATED.into_iter().chain(with_host_network) {
        let toleration = json!({ "key": key, "operator": "Exists", "effect": effect });
        let is_same =
            |held: &Value| ["key", "operator", "effect"].iter().all(|field| held[field] == toleration[field]);
        match tolerations.iter().position(is_same) {
            Some(at) => tolerations[at] = toleration,
            None => tolerations.push(toleration),
        }
    }
    spec["tolerations"] = tolerations.into();
}

#[cfg(test)]
mod tests {
    use super::*;

    fn template(spec: Value) -> Template {
        let metadata = json!({ "name": "d", "annotations": { GENERATION_ANNOTATION: "7" } });
        let set =
            Live::new(json!({ "metadata": metadata, "spec": { "template": { "spec": spec } } })).unwrap();
        Template::new(&set, "new").unwrap()
    }

    fn fit(spec: Value, taints: &[(&str, &str)]) -> Fit {
        let taints: Value =
            taints.iter().map(|(key, effect)| json!({ "key": key, "effect": effect })).collect();
        let node =
            json!({ "metadata": { "name": "a", "labels": { "disk": "ssd" } }, "spec": { "taints": taints } });
        template(spec).fit(&Live::new(node).unwrap().view)
    }

    fn affinity(operator: &str) -> Value {
        let terms = json!([{ "matchExpressions": [{ "key": "disk", "operator": operator }] }]);
        let rules =
            json!({ "requiredDuringSchedulingIgnoredDuringExecution": { "nodeSelectorTerms": terms } });
        json!({ "affinity": { "nodeAffinity": rules } })
    }

    #[test]
    fn name_selector_and_affinity_choose_nodes() {
        for spec in
            [json!({ "nodeName": "a" }), json!({ "nodeSelector": { "disk": "ssd" } }), affinity("Exists")]
        {
            assert_eq!(fit(spec, &[]), Fit::Eligible);
        }
        for spec in [
            json!({ "nodeName": "b" }),
            json!({ "nodeSelector": { "disk": "hdd" } }),
            affinity("DoesNotExist"),
        ] {
            assert_eq!(fit(spec, &[]), Fit::Excluded);
        }
    }

    #[test]
    fn only_no_execute_takes_a_pod_away() {
        assert_eq!(fit(json!({}), &TOLERATED), Fit::Eligible);
        assert_eq!(fit(json!({}), &[("mine", "PreferNoSchedule")]), Fit::Eligible);
        assert_eq!(fit(json!({}), &[("mine", "NoSchedule")]), Fit::Closed);
        assert_eq!(fit(json!({}), &[("mine", "NoSchedule"), ("mine", "NoExecute")]), Fit::Excluded);
        assert_eq!(
            fit(json!({ "tolerations": [{ "operator": "Exists" }] }), &[("mine", "NoExecute")]),
            Fit::Eligible
        );
        assert_eq!(fit(json!({}), &[TOLERATED_WITH_HOST_NETWORK]), Fit::Closed);
        assert_eq!(fit(json!({ "hostNetwork": true }), &[TOLERATED_WITH_HOST_NETWORK]), Fit::Eligible);
    }

    #[test]
    fn a_pod_names_its_node_and_is_updated_by_either_label() {
        let template = template(affinity("Exists"));
        let labeled = |hash: &str, generation: &str| {
            let mut pod = template.pod_for("a");
            pod["metadata"]["labels"] = json!({ REVISION_LABEL: hash, GENERATION_LABEL: generation });
            Live::<Pod>::new(pod).unwrap().view
        };
        assert_eq!(target_node(&labeled("new", "7")), Some("a"));
        assert_eq!(target_node(&template.pod.view), None);
        let pods = [labeled("new", "1"), labeled("old", "7"), labeled("old", "6")];
        assert_eq!(pods.map(|pod| template.is_updated(&pod)), [true, true, false]);
    }
}
