//! The failed checks of all nodes, grouped into reasons with their nearest misses.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use keelson_client::views::{
    Node, NodeSelectorRequirement, NodeSelectorTerm, ParsedTerm, Pod, PodAffinityTerm, Taint,
};

use super::answer::{Nearest, Reason};
use super::change::{CORDON, is_of_lifecycle, taint_text};
use super::text::{listed, quantity};
use crate::core::Core;
use crate::framework::Miss;
use crate::plugins::Plugin;

/// A node and its obstacles for one pod.
pub(super) struct Missed {
    pub(super) node: Arc<Node>,
    /// Empty if it fits.
    pub(super) misses: Vec<Miss>,
    /// The texts of the misses, each once, with the place of its first miss.
    pub(super) reasons: Vec<(String, usize)>,
}

/// Every node, the closest to fitting first; or the reason that holds for all.
pub(super) fn survey(core: &Core, pod: &Pod) -> Result<Vec<Missed>, String> {
    let missed = |(node, mut misses): (Arc<Node>, Vec<Miss>)| {
        // The pod of a DaemonSet is meant for one node, so the obstacles of the others are beside the point.
        if !misses.is_empty() && named_nodes(pod).is_some_and(|names| !names.contains(&&*node.metadata.name))
        {
            misses = vec![Miss::NodeName];
        }
        let mut reasons: Vec<(String, usize)> = Vec::new();
        for (at, miss) in misses.iter().enumerate() {
            let text = reason(miss, pod);
            if reasons.iter().all(|(known, _)| *known != text) {
                reasons.push((text, at));
            }
        }
        Missed { node, misses, reasons }
    };
    let mut all: Vec<Missed> = core.misses(pod)?.into_iter().map(missed).collect();
    all.sort_by_cached_key(|one| {
        let distance = one.misses.iter().map(distance).fold(0, i64::saturating_add);
        (one.reasons.len(), distance, Arc::clone(&one.node.metadata.name))
    });
    Ok(all)
}

/// The reasons of a survey, the most frequent first.
pub(super) fn reasons(survey: &[Missed], pod: &Pod) -> Vec<Reason> {
    let mut found: BTreeMap<&str, Reason> = BTreeMap::new();
    for Missed { node, misses, reasons } in survey {
        for (text, at) in reasons {
            let first = || Reason {
                plugin: plugin(&misses[*at]).name(),
                reason: text.clone(),
                nodes: 0,
                nearest: Nearest {
                    node: node.metadata.name.to_string(),
                    detail: detail(&misses[*at], pod, node),
                    other_reasons: reasons.len() - 1,
                },
            };
            found.entry(text).or_insert_with(first).nodes += 1;
        }
    }
    let mut found: Vec<Reason> = found.into_values().collect();
    found.sort_by_key(|one| Reverse(one.nodes));
    found
}

/// The size of a miss, in millionths of the whole request.
fn distance(miss: &Miss) -> i64 {
    const WHOLE: i64 = 1_000_000;
    match miss {
        Miss::Resource { wanted, free, .. } => {
            let share =
                (i128::from(*wanted) - i128::from(*free)) * i128::from(WHOLE) / i128::from(*wanted).max(1);
            i64::try_from(share).unwrap_or(i64::MAX)
        }
        Miss::Skew { skew, max_skew, .. } => (skew - max_skew).saturating_mul(WHOLE),
        _ => WHOLE,
    }
}

fn plugin(miss: &Miss) -> Plugin {
    match miss {
        Miss::Unschedulable => Plugin::NodeUnschedulable,
        Miss::Taint(_) => Plugin::TaintToleration,
        Miss::NodeName | Miss::NodeAffinity => Plugin::NodeAffinity,
        Miss::Port(_) => Plugin::NodePorts,
        Miss::Resource { .. } => Plugin::NodeResourcesFit,
        Miss::PodAffinity { .. } | Miss::PodAntiAffinity { .. } | Miss::ExistingAntiAffinity { .. } => {
            Plugin::InterPodAffinity
        }
        Miss::MissingLabel { .. } | Miss::Skew { .. } => Plugin::PodTopologySpread,
        Miss::Other { plugin, .. } => *plugin,
    }
}

/// The text under which nodes are counted.
fn reason(miss: &Miss, pod: &Pod) -> String {
    let selector = |term: Option<&PodAffinityTerm>| {
        term.and_then(|term| term.label_selector.as_ref()).map(ToString::to_string).unwrap_or_default()
    };
    match miss {
        Miss::NodeName => "the pod names another node".to_owned(),
        Miss::Unschedulable => "cordoned".to_owned(),
        Miss::Taint(taint) if &*taint.key == CORDON => "cordoned".to_owned(),
        Miss::Taint(taint) if is_of_lifecycle(taint) => format!("node condition {}", condition(taint)),
        Miss::Taint(taint) => format!("taint {}", taint_text(taint)),
        Miss::NodeAffinity => "node selector or affinity".to_owned(),
        Miss::Port(port) => format!("host port {}/{} in use", port.port, port.protocol),
        Miss::Resource { name, .. } if &**name == "pods" => "too many pods".to_owned(),
        Miss::Resource { name, .. } => format!("too little {name}"),
        Miss::PodAffinity { term } => format!("affinity to pods {}", selector(own_term(pod, false, *term))),
        Miss::PodAntiAffinity { term, .. } => {
            format!("anti-affinity to pods {}", selector(own_term(pod, true, *term)))
        }
        Miss::ExistingAntiAffinity { .. } => "anti-affinity of other pods".to_owned(),
        Miss::MissingLabel { topology_key } => format!("no label {topology_key} to spread by"),
        Miss::Skew { topology_key, .. } => format!("skew by {topology_key}"),
        Miss::Other { reason, .. } => reason.trim_start_matches("node(s) ").to_owned(),
    }
}

/// The miss of one node, as a predicate of its name.
fn detail(miss: &Miss, pod: &Pod, node: &Node) -> String {
    let place = |key: &str| match node.metadata.labels.get(key) {
        Some(value) if value != &*node.metadata.name => format!("shares {key}={value} with"),
        _ => "runs".to_owned(),
    };
    let names = |pods: &[Arc<Pod>]| listed(pods.iter().map(|other| name_for(other, pod)));
    match miss {
        Miss::NodeAffinity => unmet(pod, node),
        Miss::Resource { name, allocatable, .. } if &**name == "pods" => {
            format!("has its maximum of {allocatable}")
        }
        Miss::Resource { name, allocatable: 0, .. } => format!("has no {name}"),
        Miss::Resource { name, wanted, free, allocatable } => {
            let lack = format!("lacks {} {name}", quantity(name, wanted.saturating_sub(*free)));
            if wanted > allocatable {
                format!("{lack}, and has only {}", quantity(name, *allocatable))
            } else {
                lack
            }
        }
        Miss::PodAffinity { term } => own_term(pod, false, *term).map_or_else(String::new, |term| {
            let key = &term.topology_key;
            match node.metadata.labels.get(key) {
                None => format!("lacks the label {key}"),
                Some(value) if value == &*node.metadata.name => "runs no such pod".to_owned(),
                Some(value) => format!("has no such pod in {key}={value}"),
            }
        }),
        Miss::PodAntiAffinity { term, pods } => own_term(pod, true, *term)
            .map_or_else(String::new, |term| format!("{} {}", place(&term.topology_key), names(pods))),
        Miss::ExistingAntiAffinity { topology_key, pods } => {
            format!("{} {}", place(topology_key), names(pods))
        }
        Miss::Skew { skew, max_skew, .. } => format!("would make it {skew}, maxSkew is {max_skew}"),
        _ => String::new(),
    }
}

/// The name of another pod, with its namespace if that differs.
pub(super) fn name_for(other: &Pod, pod: &Pod) -> String {
    match other.metadata.namespace == pod.metadata.namespace {
        true => other.metadata.name.to_string(),
        false => other.metadata.key().to_string(),
    }
}

/// The condition that a taint of the node's lifecycle stands for, such as `not-ready`.
pub(super) fn condition(taint: &Taint) -> &str {
    taint.key.rsplit('/').next().unwrap_or_default()
}

/// A required term of the pod's affinity or anti-affinity.
pub(super) fn own_term(pod: &Pod, is_anti: bool, at: usize) -> Option<&PodAffinityTerm> {
    let affinity = pod.affinity.as_deref()?;
    let rules = if is_anti { &affinity.pod_anti_affinity } else { &affinity.pod_affinity };
    rules.required.as_ref()?.get(at)
}

/// The required terms of the pod's node affinity.
pub(super) fn node_terms(pod: &Pod) -> Option<&[NodeSelectorTerm]> {
    Some(&pod.affinity.as_deref()?.node_affinity.required.as_ref()?.node_selector_terms)
}

/// The nodes that the pod is tied to by name; none if it may take others.
pub(super) fn named_nodes(pod: &Pod) -> Option<Vec<&str>> {
    let mut names = Vec::new();
    for term in node_terms(pod)? {
        let field = term.match_fields.iter().find(|field| &*field.operator == "In")?;
        names.extend(field.values.iter().map(|name| &**name));
    }
    Some(names)
}

/// The entries of the pod's node selector that a node does not have.
pub(super) fn unmet_selector<'a>(pod: &'a Pod, node: &'a Node) -> impl Iterator<Item = (&'a str, &'a str)> {
    pod.spec.node_selector.iter().filter(|(key, value)| node.metadata.labels.get(key) != Some(value))
}

/// The requirements that a node fails, of the term of the pod's node affinity that has the fewest such.
pub(super) fn unmet_requirements<'a>(pod: &'a Pod, node: &Node) -> Vec<&'a NodeSelectorRequirement> {
    let fails = |one: &&NodeSelectorRequirement| {
        let term = NodeSelectorTerm { match_expressions: vec![(*one).clone()], match_fields: Vec::new() };
        !ParsedTerm::new(&term).is_some_and(|term| term.matches(node))
    };
    let terms = node_terms(pod).unwrap_or_default().iter();
    let failed = terms.map(|term| term.match_expressions.iter().filter(fails).collect::<Vec<_>>());
    failed.min_by_key(Vec::len).unwrap_or_default()
}

/// The first label that keeps the pod off a node.
fn unmet(pod: &Pod, node: &Node) -> String {
    let (key, wanted) = match (unmet_selector(pod, node).next(), unmet_requirements(pod, node).first()) {
        (Some((key, value)), _) => (key, format!("{key}={value}")),
        (None, Some(one)) => {
            let wanted = match (&*one.operator, one.values.as_slice()) {
                ("In", [value]) => format!("{}={value}", one.key),
                (operator, []) => format!("{} {operator}", one.key),
                (operator, values) => format!("{} {operator} ({})", one.key, listed(values)),
            };
            (&*one.key, wanted)
        }
        (None, None) => return "fails matchFields, or the profile's addedAffinity".to_owned(),
    };
    match node.metadata.labels.get(key) {
        Some(value) => format!("has {key}={value}, not {wanted}"),
        None => format!("lacks the label {wanted}"),
    }
}
