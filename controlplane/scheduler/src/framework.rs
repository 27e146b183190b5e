//! The scheduling cycle: prefilter, filter, score, select. An [`Explanation`] has each plugin's result.
//!
//! # Invariants
//! - Filters run in upstream's order and the first rejection of a node counts.
//! - Scores are whole numbers, summed by weight.
//! - Of equal nodes the one is chosen that a heap of upstream's would give.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/schedule_one.go`, `framework/sorted_nodes.go`.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use crate::class::{Class, Columns};
use crate::nodes::{Nodes, Slot};
use crate::plugins::{
    Plugin, image_locality, node_affinity, node_name, node_ports, node_resources_balanced_allocation,
    node_resources_fit, node_unschedulable, normalized, taint_toleration, volume_binding,
    volume_restrictions,
};

/// In clusters with fewer nodes all are searched.
const FEASIBLE_MIN: usize = 100;
/// The adaptive percentage of nodes never falls below this.
const PERCENTAGE_MIN: usize = 5;

/// Plugins that score, with their weights.
pub(crate) const SCORERS: [(Plugin, i64); 6] = [
    (Plugin::TaintToleration, taint_toleration::WEIGHT),
    (Plugin::NodeAffinity, node_affinity::WEIGHT),
    (Plugin::NodeResourcesFit, node_resources_fit::WEIGHT),
    (Plugin::NodeResourcesBalancedAllocation, node_resources_balanced_allocation::WEIGHT),
    (Plugin::ImageLocality, image_locality::WEIGHT),
    (Plugin::VolumeBinding, volume_binding::WEIGHT),
];

/// How a pod would be decided on, node by node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The chosen node, or the message of the condition.
    pub decision: Result<Arc<str>, String>,
    /// Every node, in the order of the search.
    pub nodes: Vec<NodeExplanation>,
}

/// What plugins say of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeExplanation {
    /// Name of the node.
    pub name: Arc<str>,
    /// Rejection or scores.
    pub verdict: Verdict,
}

/// See [`NodeExplanation`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The pod names other nodes, so no filter runs.
    Ineligible,
    /// A plugin rejects the node.
    Rejected {
        /// The first that does.
        plugin: Plugin,
        /// Its reasons.
        reasons: Vec<Cow<'static, str>>,
    },
    /// The node is feasible.
    Scored {
        /// Normalised scores, 0 to 100.
        scores: [(Plugin, i64); SCORERS.len()],
        /// Their sum by weight.
        total: i64,
    },
}

/// One search for a node.
pub(crate) struct Search<'a> {
    pub(crate) nodes: &'a Nodes,
    pub(crate) class: &'a Class,
    /// Those of the class, as of now.
    pub(crate) columns: &'a Columns,
    /// `percentageOfNodesToScore`: the search ends when that many nodes are feasible; 0 adapts it to the number of nodes.
    pub(crate) percentage: usize,
}

/// The highest raw scores of feasible nodes.
#[derive(Clone, Copy, Default)]
struct Highest {
    taints: i64,
    affinity: i64,
}

impl Search<'_> {
    /// Finds the best node. The search begins at place `start` of the order, which moves on by the number of nodes looked at.
    ///
    /// # Errors
    /// The message of the condition, if no node fits.
    pub(crate) fn run(&self, start: &mut usize, nominated: Option<&str>) -> Result<Slot, String> {
        let order = self.nodes.order();
        if order.is_empty() {
            return Err("no nodes available to schedule pods".to_owned());
        }
        let total = order.len();
        if let Some(reason) = &self.class.blocked {
            return Err(format!("0/{total} nodes are available: {reason}.{}", self.preemption(&[])));
        }
        let eligible = self
            .eligible()
            .map_err(|reason| format!("0/{total} nodes are available: {reason}.{}", self.preemption(&[])))?;
        let is_here = |slot: &Slot| {
            self.nodes.node[*slot].is_some() && eligible.as_ref().is_none_or(|slots| slots.contains(slot))
        };
        if let Some(slot) = nominated.and_then(|name| self.nodes.slot(name)).filter(is_here)
            && self.fits(slot)
        {
            return Ok(slot);
        }
        let searched = eligible.as_deref().unwrap_or(order);
        let wanted = number_to_find(searched.len(), self.percentage);
        let (mut feasible, mut rejected) = (Vec::with_capacity(wanted), 0);
        for at in 0..searched.len() {
            let slot = searched[(*start + at) % searched.len()];
            if !self.fits(slot) {
                rejected += 1;
            } else if feasible.len() < wanted {
                feasible.push(slot);
            } else {
                break;
            }
        }
        *start = (*start + feasible.len() + rejected) % total;
        match feasible.as_slice() {
            [] => Err(self.message(searched)),
            [only] => Ok(*only),
            _ => Ok(self.choose(&feasible)),
        }
    }

    /// The nodes that the pod names; none if it names none. Source: `RunPreFilterPlugins`.
    fn eligible(&self) -> Result<Option<Vec<Slot>>, String> {
        let slot = |name: &Arc<str>| self.nodes.slot(name).filter(|slot| self.nodes.node[*slot].is_some());
        let named = match (&self.class.node_name, &self.class.node_affinity.names) {
            (_, Some(names)) if names.is_empty() => return Err(node_affinity::CONFLICT.to_owned()),
            (None, None) => return Ok(None),
            (Some(name), None) => BTreeSet::from([Arc::clone(name)]),
            (None, Some(names)) => names.clone(),
            (Some(name), Some(names)) if names.contains(name) => BTreeSet::from([Arc::clone(name)]),
            _ => {
                return Err(
                    "node(s) didn't satisfy plugin(s) [NodeAffinity NodeName] simultaneously".to_owned()
                );
            }
        };
        Ok(Some(named.iter().filter_map(slot).collect()))
    }

    /// Whether a node passes all filters.
    fn fits(&self, slot: Slot) -> bool {
        self.columns.rejected_by[slot].is_none() && self.class.has_room(self.nodes, slot)
    }

    /// The first plugin that rejects a node, its reasons, and whether fewer pods on the node could change that.
    fn rejection(&self, slot: Slot) -> Option<(Plugin, Vec<Cow<'static, str>>, bool)> {
        let fixed = |plugin, reason: &'static str| Some((plugin, vec![reason.into()], false));
        match self.columns.rejected_by[slot] {
            Some(Plugin::NodeName) => return fixed(Plugin::NodeName, node_name::REASON),
            Some(Plugin::NodeUnschedulable) => {
                return fixed(Plugin::NodeUnschedulable, node_unschedulable::REASON);
            }
            Some(Plugin::TaintToleration) => return fixed(Plugin::TaintToleration, taint_toleration::REASON),
            Some(Plugin::NodeAffinity) => return fixed(Plugin::NodeAffinity, node_affinity::REASON),
            _ => {}
        }
        if !node_ports::fits(&self.class.requests.ports, &self.nodes.ports[slot]) {
            return Some((Plugin::NodePorts, vec![node_ports::REASON.into()], true));
        }
        let short = node_resources_fit::insufficient(&self.class.requests, self.nodes, slot);
        if !short.reasons.is_empty() {
            return Some((Plugin::NodeResourcesFit, short.reasons, !short.is_unresolvable));
        }
        match (self.columns.rejected_by[slot]?, self.nodes.node[slot].as_ref()?) {
            (plugin @ Plugin::VolumeRestrictions, _) => {
                Some((plugin, vec![volume_restrictions::REASON.into()], true))
            }
            (plugin, node) => {
                Some((plugin, self.class.volumes.reasons(node).map(Cow::from).collect(), false))
            }
        }
    }

    /// Why none of the searched nodes fits. Source: `FitError.Error`.
    fn message(&self, searched: &[Slot]) -> String {
        let total = self.nodes.order().len();
        let mut counts: HashMap<Cow<'static, str>, usize> = HashMap::new();
        let mut resolvable = Vec::new();
        for &slot in searched {
            let (_, reasons, is_resolvable) =
                self.rejection(slot).expect("a node that is not feasible is refused");
            reasons.into_iter().for_each(|reason| *counts.entry(reason).or_default() += 1);
            resolvable.extend(is_resolvable.then_some(slot));
        }
        if searched.len() < total {
            let plugins = match (&self.class.node_name, &self.class.node_affinity.names) {
                (Some(_), Some(_)) => "NodeAffinity NodeName",
                (Some(_), None) => "NodeName",
                _ => "NodeAffinity",
            };
            counts.insert(
                format!("node(s) didn't satisfy plugin(s) [{plugins}]").into(),
                total - searched.len(),
            );
        }
        let reasons = histogram(counts);
        format!("0/{total} nodes are available: {reasons}.{}", self.preemption(&resolvable))
    }

    /// What upstream's preemption would add to the message. Nothing where it could evict pods: that is not built yet.
    ///
    /// Source: `plugins/defaultpreemption`.
    fn preemption(&self, resolvable: &[Slot]) -> String {
        let priority = self.class.spec.priority;
        if &*self.class.spec.preemption_policy == "Never" {
            return " preemption: not eligible due to preemptionPolicy=Never.".to_owned();
        }
        if resolvable.iter().any(|slot| self.nodes.has_below(*slot, priority)) {
            return String::new();
        }
        let total = self.nodes.order().len();
        let counts = [
            ("No preemption victims found for incoming pod", resolvable.len()),
            ("Preemption is not helpful for scheduling", total - resolvable.len()),
        ];
        let counts = counts.into_iter().filter(|(_, count)| *count > 0);
        let reasons = histogram(counts.map(|(reason, count)| (reason.into(), count)).collect());
        format!(" preemption: 0/{total} nodes are available: {reasons}.")
    }

    fn highest(&self, feasible: &[Slot]) -> Highest {
        let max =
            |column: &[i32]| feasible.iter().map(|slot| i64::from(column[*slot])).max().unwrap_or_default();
        Highest { taints: max(&self.columns.taints), affinity: max(&self.columns.affinity) }
    }

    /// Normalised scores of a feasible node, in the order of [`SCORERS`].
    fn scores(&self, slot: Slot, highest: Highest) -> [i64; SCORERS.len()] {
        let (columns, wanted) = (self.columns, &self.class.requests);
        let is_balanced = node_resources_balanced_allocation::is_scored(wanted);
        let affinity = normalized(columns.affinity[slot].into(), highest.affinity.max(0), false);
        [
            normalized(columns.taints[slot].into(), highest.taints, true),
            if self.class.node_affinity.has_preferred() { affinity } else { 0 },
            node_resources_fit::score(wanted, self.nodes, slot),
            if is_balanced { node_resources_balanced_allocation::score(wanted, self.nodes, slot) } else { 0 },
            columns.image[slot].into(),
            columns.volumes[slot].into(),
        ]
    }

    /// The feasible node with the highest score.
    fn choose(&self, feasible: &[Slot]) -> Slot {
        let highest = self.highest(feasible);
        let mut best = (i64::MIN, 0);
        for (at, &slot) in feasible.iter().enumerate() {
            let total = total(self.scores(slot, highest));
            if total > best.0 || total == best.0 && is_before(at, best.1) {
                best = (total, at);
            }
        }
        feasible[best.1]
    }

    /// The same decision with what every plugin says of every node.
    pub(crate) fn explain(&self, mut start: usize, nominated: Option<&str>) -> Explanation {
        let decision = self.run(&mut start, nominated).map(|slot| Arc::clone(&self.nodes.name[slot]));
        let eligible = self.eligible().unwrap_or_default();
        let is_eligible = |slot: &Slot| eligible.as_ref().is_none_or(|eligible| eligible.contains(slot));
        let order = self.nodes.order();
        let feasible: Vec<Slot> =
            order.iter().copied().filter(|slot| is_eligible(slot) && self.fits(*slot)).collect();
        let highest = self.highest(&feasible);
        let verdict = |slot: Slot| match self.rejection(slot) {
            _ if !is_eligible(&slot) => Verdict::Ineligible,
            Some((plugin, reasons, _)) => Verdict::Rejected { plugin, reasons },
            None => {
                let scores = self.scores(slot, highest);
                let mut named = SCORERS;
                named.iter_mut().zip(scores).for_each(|((_, held), score)| *held = score);
                Verdict::Scored { scores: named, total: total(scores) }
            }
        };
        let nodes = order.iter().map(|&slot| NodeExplanation {
            name: Arc::clone(&self.nodes.name[slot]),
            verdict: verdict(slot),
        });
        Explanation { decision, nodes: nodes.collect() }
    }
}

fn total(scores: [i64; SCORERS.len()]) -> i64 {
    scores.iter().zip(SCORERS).map(|(score, (_, weight))| score * weight).sum()
}

/// How many feasible nodes end a search. Source: `numFeasibleNodesToFind`.
fn number_to_find(nodes: usize, percentage: usize) -> usize {
    if nodes < FEASIBLE_MIN {
        return nodes;
    }
    let percentage = match percentage {
        0 => 50_usize.saturating_sub(nodes / 125).max(PERCENTAGE_MIN),
        percentage => percentage,
    };
    (nodes * percentage / 100).max(FEASIBLE_MIN)
}

/// Whether a place of a binary heap comes before another in pre-order: a node, its left half, its right half.
///
/// Upstream makes a heap of the feasible nodes and takes its top. A child replaces its parent only if it is better, and the right
/// one only if it is better than the left one; so of equal nodes the first in this order wins.
fn is_before(one: usize, other: usize) -> bool {
    // Counted from 1, the digits of a place are the way to it from the top.
    let (one, other) = (one + 1, other + 1);
    let (depth, other_depth) = (one.ilog2(), other.ilog2());
    let common = depth.min(other_depth);
    let (ancestor, other_ancestor) = (one >> (depth - common), other >> (other_depth - common));
    if ancestor == other_ancestor { depth < other_depth } else { ancestor < other_ancestor }
}

/// Reasons with their numbers, sorted as text: `10 x` before `2 y`.
fn histogram(counts: HashMap<Cow<'static, str>, usize>) -> String {
    let mut reasons: Vec<String> = counts.iter().map(|(reason, count)| format!("{count} {reason}")).collect();
    reasons.sort();
    reasons.join(", ")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn places_come_in_pre_order() {
        let mut places: Vec<usize> = (0..10).collect();
        places.sort_by(|one, other| {
            if is_before(*one, *other) { std::cmp::Ordering::Less } else { std::cmp::Ordering::Greater }
        });
        assert_eq!(places, [0, 1, 3, 7, 8, 4, 9, 2, 5, 6]);
    }

    #[test]
    fn large_clusters_are_sampled_as_upstreams() {
        for (nodes, percentage, expected) in [
            (99, 10, 99),
            (100, 10, 100),
            (1000, 0, 420),
            (5000, 0, 500),
            (15000, 0, 750),
            (6000, 100, 6000),
            (6000, 30, 1800),
        ] {
            assert_eq!(number_to_find(nodes, percentage), expected, "{nodes} {percentage}");
        }
    }

    /// Go's `heap.Init` and a look at the top.
    fn heap_top(scores: &[i64]) -> usize {
        let mut heap: Vec<usize> = (0..scores.len()).collect();
        for root in (0..heap.len() / 2).rev() {
            let mut at = root;
            while 2 * at + 1 < heap.len() {
                let (left, right) = (2 * at + 1, 2 * at + 2);
                let is_right = right < heap.len() && scores[heap[right]] > scores[heap[left]];
                let child = if is_right { right } else { left };
                if scores[heap[child]] <= scores[heap[at]] {
                    break;
                }
                heap.swap(at, child);
                at = child;
            }
        }
        heap[0]
    }

    proptest! {
        #[test]
        fn the_first_of_the_best_is_the_top_of_the_heap(scores in proptest::collection::vec(0_i64..4, 1..200)) {
            let mut best = 0;
            for at in 1..scores.len() {
                if scores[at] > scores[best] || scores[at] == scores[best] && is_before(at, best) {
                    best = at;
                }
            }
            prop_assert_eq!(best, heap_top(&scores));
        }
    }
}
