//! Matching of node selector terms, for the scheduler and the DaemonSet controller.
//!
//! Source: k8s.io/component-helpers `scheduling/corev1/nodeaffinity`.

use keelson_schema::selector::labels::{Operator, Requirement, Selector};

use super::affinity::{NodeSelector, NodeSelectorRequirement, NodeSelectorTerm};
use super::node::Node;

const NAME: &str = "metadata.name";

/// Terms of which one must match. A term that cannot be read matches nothing.
#[derive(Debug)]
pub struct NodeSelectorTerms(Vec<ParsedTerm>);

impl NodeSelectorTerms {
    /// The terms of a selector.
    pub fn new(selector: &NodeSelector) -> NodeSelectorTerms {
        NodeSelectorTerms(selector.node_selector_terms.iter().filter_map(ParsedTerm::new).collect())
    }

    /// Whether one of them matches a node.
    pub fn matches(&self, node: &Node) -> bool {
        self.0.iter().any(|term| term.matches(node))
    }
}

/// One term, ready for matching.
#[derive(Debug)]
pub struct ParsedTerm {
    labels: Selector,
    fields: Vec<Field>,
}

/// A condition on a field of the node.
#[derive(Debug)]
struct Field {
    is_name: bool,
    value: Box<str>,
    is_negated: bool,
}

impl ParsedTerm {
    /// None for an empty term, and for one with an error.
    pub fn new(term: &NodeSelectorTerm) -> Option<ParsedTerm> {
        if term.match_expressions.is_empty() && term.match_fields.is_empty() {
            return None;
        }
        let labels: Option<Vec<_>> = term.match_expressions.iter().map(requirement).collect();
        let fields: Option<Vec<_>> = term.match_fields.iter().map(field).collect();
        Some(ParsedTerm { labels: Selector::of(labels?), fields: fields? })
    }

    /// Whether a node meets all its requirements.
    pub fn matches(&self, node: &Node) -> bool {
        let field = |field: &Field| {
            let held = if field.is_name { &*node.metadata.name } else { "" };
            (*held == *field.value) != field.is_negated
        };
        self.labels.matches(|key| node.metadata.labels.get(key)) && self.fields.iter().all(field)
    }
}

fn requirement(written: &NodeSelectorRequirement) -> Option<Requirement> {
    let count = written.values.len();
    let (operator, is_counted) = match &*written.operator {
        "In" => (Operator::In, count > 0),
        "NotIn" => (Operator::NotIn, count > 0),
        "Exists" => (Operator::Exists, count == 0),
        "DoesNotExist" => (Operator::DoesNotExist, count == 0),
        "Gt" => (Operator::GreaterThan, count == 1),
        "Lt" => (Operator::LessThan, count == 1),
        _ => return None,
    };
    let mut values: Vec<String> = written.values.iter().map(|value| value.to_string()).collect();
    values.sort();
    Requirement::new(written.key.to_string(), operator, values).ok().filter(|_| is_counted)
}

fn field(written: &NodeSelectorRequirement) -> Option<Field> {
    let is_negated = match &*written.operator {
        "In" => false,
        "NotIn" => true,
        _ => return None,
    };
    let [value] = written.values.as_slice() else { return None };
    Some(Field { is_name: &*written.key == NAME, value: value.clone(), is_negated })
}
