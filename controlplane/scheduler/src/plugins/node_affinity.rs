//! NodeAffinity: `nodeSelector`, required and preferred node affinity.
//!
//! Source: also k8s.io/component-helpers `scheduling/corev1/nodeaffinity`.

use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) use keelson_client::views::NodeSelectorTerms;
use keelson_client::views::{
    Labels, Node, NodeSelector, NodeSelectorTerm, ParsedTerm, PreferredSchedulingTerm, Rules,
};

/// Reason of a rejection.
pub(crate) const REASON: &str = "node(s) didn't match Pod's node affinity/selector";
/// The same by the profile's `addedAffinity`.
pub(crate) const ENFORCED: &str = "node(s) didn't match scheduler-enforced node affinity";
/// Reason where the terms of a pod exclude each other.
pub(crate) const CONFLICT: &str = "pod affinity terms conflict";

const NAME: &str = "metadata.name";

#[derive(Debug, Default)]
pub(crate) struct NodeAffinity {
    selector: Labels,
    required: Option<NodeSelectorTerms>,
    preferred: Vec<(ParsedTerm, i64)>,
    /// The only nodes that the required terms allow, if they name nodes.
    pub(crate) names: Option<BTreeSet<Arc<str>>>,
}

impl NodeAffinity {
    /// The terms of a pod or a profile.
    pub(crate) fn new(
        selector: &Labels,
        rules: Option<&Rules<NodeSelector, PreferredSchedulingTerm>>,
    ) -> NodeAffinity {
        let required = rules.and_then(|rules| rules.required.as_ref());
        let preferred = rules.map(|rules| rules.preferred.as_slice()).unwrap_or_default();
        let preferred = preferred.iter().filter(|term| term.weight != 0);
        NodeAffinity {
            selector: selector.clone(),
            required: required.map(NodeSelectorTerms::new),
            preferred: preferred
                .filter_map(|term| Some((ParsedTerm::new(&term.preference)?, term.weight.into())))
                .collect(),
            names: required.and_then(names),
        }
    }

    /// Whether a pod may run on a node.
    pub(crate) fn fits(&self, node: &Node) -> bool {
        self.selector.iter().all(|(key, value)| node.metadata.labels.get(key) == Some(value))
            && self.required.as_ref().is_none_or(|terms| terms.matches(node))
    }

    /// Whether nodes are scored.
    pub(crate) fn has_preferred(&self) -> bool {
        !self.preferred.is_empty()
    }

    /// Raw score: the sum of the weights of preferred terms that match.
    pub(crate) fn score(&self, node: &Node) -> i64 {
        self.preferred.iter().filter(|(term, _)| term.matches(node)).map(|(_, weight)| weight).sum()
    }
}

/// Nodes that every term names; none if a term allows others. Source: `NodeAffinity.PreFilter`.
fn names(selector: &NodeSelector) -> Option<BTreeSet<Arc<str>>> {
    let named = |term: &NodeSelectorTerm| -> Option<BTreeSet<Arc<str>>> {
        let names = term.match_fields.iter().filter(|one| &*one.key == NAME && &*one.operator == "In");
        let names =
            names.map(|one| one.values.iter().map(|name| Arc::from(&**name)).collect::<BTreeSet<_>>());
        names.reduce(|one, next| &one & &next)
    };
    let terms: Option<Vec<_>> = selector.node_selector_terms.iter().map(named).collect();
    terms.filter(|terms| !terms.is_empty()).map(|terms| terms.into_iter().flatten().collect())
}

#[cfg(test)]
mod tests {
    use keelson_client::views::Affinity;
    use serde_json::{Value, json};

    use super::*;

    fn node(name: &str, labels: &Value) -> Node {
        serde_json::from_value(json!({ "metadata": { "name": name, "labels": labels } })).expect("a node")
    }

    fn required(terms: &Value) -> NodeAffinity {
        let rules =
            json!({ "requiredDuringSchedulingIgnoredDuringExecution": { "nodeSelectorTerms": terms } });
        let affinity: Affinity =
            serde_json::from_value(json!({ "nodeAffinity": rules })).expect("an affinity");
        NodeAffinity::new(&Labels::default(), Some(&affinity.node_affinity))
    }

    #[test]
    fn terms_match_as_upstreams() {
        let node = node("a", &json!({ "zone": "x", "size": "7" }));
        let term = |key: &str, operator: &str, values: &[&str]| json!([{ "matchExpressions": [{ "key": key, "operator": operator, "values": values }] }]);
        for (terms, expected) in [
            (term("zone", "In", &["y", "x"]), true),
            (term("zone", "In", &[]), false),
            (term("zone", "NotIn", &["x"]), false),
            (term("other", "NotIn", &["x"]), true),
            (term("zone", "Exists", &[]), true),
            (term("zone", "Exists", &["x"]), false),
            (term("zone", "DoesNotExist", &[]), false),
            (term("size", "Gt", &["6"]), true),
            (term("size", "Gt", &["7"]), false),
            (term("size", "Lt", &["8"]), true),
            (term("zone", "Gt", &["1"]), false),
            (term("zone", "Near", &["x"]), false),
            (json!([]), false),
            (json!([{}]), false),
            (json!([{}, { "matchExpressions": [{ "key": "zone", "operator": "Exists" }] }]), true),
        ] {
            assert_eq!(required(&terms).fits(&node), expected, "{terms}");
        }
    }

    #[test]
    fn terms_that_name_nodes_allow_no_others() {
        let name =
            |operator: &str, name: &str| json!({ "key": NAME, "operator": operator, "values": [name] });
        let names = |terms: &Value| {
            required(terms).names.map(|names| names.iter().map(|name| name.to_string()).collect::<Vec<_>>())
        };
        assert_eq!(names(&json!([{ "matchFields": [name("In", "a")] }])), Some(vec!["a".to_owned()]));
        assert_eq!(names(&json!([{ "matchFields": [name("In", "a"), name("In", "b")] }])), Some(vec![]));
        assert_eq!(
            names(&json!([{ "matchFields": [name("In", "a")] }, { "matchFields": [name("NotIn", "b")] }])),
            None
        );
        let both = json!([{ "matchFields": [name("In", "b")] }, { "matchFields": [name("In", "a")] }]);
        assert_eq!(names(&both), Some(vec!["a".to_owned(), "b".to_owned()]));
        let affinity = required(&both);
        assert!(affinity.fits(&node("a", &json!({}))) && !affinity.fits(&node("c", &json!({}))));
    }

    #[test]
    fn the_score_is_the_sum_of_weights() {
        let term = |weight: i32, key: &str| json!({ "weight": weight, "preference": { "matchExpressions": [{ "key": key, "operator": "Exists" }] } });
        let preferred = json!([term(5, "a"), term(7, "b"), term(9, "c")]);
        let rules =
            json!({ "nodeAffinity": { "preferredDuringSchedulingIgnoredDuringExecution": preferred } });
        let affinity: Affinity = serde_json::from_value(rules).expect("an affinity");
        let affinity = NodeAffinity::new(&Labels::default(), Some(&affinity.node_affinity));
        assert_eq!(affinity.score(&node("a", &json!({ "a": "", "c": "" }))), 14);
    }
}
