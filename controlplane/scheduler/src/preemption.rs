//! DefaultPreemption: the search for pods of lower priority whose removal makes room.
//!
//! # Invariants
//! - No victim could stay: all pods of lower priority are taken away, then put back one by one.
//! - Disruption budgets are respected where that is possible, not at any price.
//! - With at most `minCandidateNodesAbsolute` candidates the choice is upstream's, but for ties. Beyond that upstream begins its
//!   search at a random node, and this one after the nodes of the last search.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/framework/preemption`, `framework/plugins/defaultpreemption`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use keelson_client::Timestamp;
use keelson_client::views::{Pod, PodDisruptionBudget};

use crate::framework::{Filter, Histogram, Reason, Trial, Victims};
use crate::hash::HashMap;
use crate::nodes::{Nodes, Resident, Slot};
use crate::profile::DefaultPreemptionArgs;
use crate::topology::selects;

const NOT_HELPFUL: &str = "Preemption is not helpful for scheduling";
const NO_VICTIMS: &str = "No preemption victims found for incoming pod";
/// Reason against a node of [`Preemptor::barred`].
const REFILLED: &str =
    "node(s) were refilled after repeated preemptions for this pod (check for a second scheduler)";

/// A pod's part in earlier preemptions.
#[derive(Debug, Default)]
pub(crate) struct Preemptor {
    /// Its nominated node, if that exists.
    pub(crate) nominated: Option<Slot>,
    /// Whether victims are still leaving that node.
    pub(crate) awaits_victims: bool,
    /// The nodes on which it may not preempt again.
    pub(crate) barred: Barred,
    /// The place among the resolvable nodes at which the search begins.
    pub(crate) offset: usize,
}

/// See [`Preemptor::barred`].
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) enum Barred {
    #[default]
    None,
    Some(Vec<Arc<str>>),
    All,
}

/// The end of a search for victims.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// There was none, and a nomination stays.
    NotEligible,
    /// A nomination ends.
    NoCandidate,
    /// With the place of the best candidate.
    Found { candidates: Vec<Candidate>, chosen: usize },
}

/// A node on which preemption makes room.
#[derive(Debug)]
pub(crate) struct Candidate {
    slot: Slot,
    /// The most important one first.
    pods: Vec<Arc<Pod>>,
    violations: usize,
}

impl Candidate {
    pub(crate) fn victims(&self, nodes: &Nodes) -> Victims {
        Victims {
            node: Arc::clone(&nodes.name[self.slot]),
            pods: self.pods.clone(),
            violations: self.violations,
        }
    }

    /// Lower is better. Source: `pickOneNodeForPreemption`.
    fn harm(&self) -> impl Ord + use<> {
        // The offset makes every victim count, also those of negative priority.
        let sum: i64 = self.pods.iter().map(|pod| i64::from(pod.spec.priority) + (1 << 31)).sum();
        let (Reverse(priority), started) = importance(&self.pods[0]);
        (self.violations, priority, sum, self.pods.len(), Reverse(started))
    }
}

/// Lower is more important: by priority, then by age. A pod that has not started is the youngest.
fn importance(pod: &Pod) -> (Reverse<i32>, (bool, Option<Timestamp>)) {
    (Reverse(pod.spec.priority), (pod.status.start_time.is_none(), pod.status.start_time))
}

/// PodDisruptionBudgets by namespace and name.
#[derive(Debug, Default)]
pub(crate) struct Budgets(HashMap<Arc<str>, BTreeMap<Arc<str>, Arc<PodDisruptionBudget>>>);

impl Budgets {
    /// Takes a budget as it is now, or removes it.
    pub(crate) fn on_event(&mut self, budget: &Arc<PodDisruptionBudget>, is_present: bool) {
        let metadata = &budget.metadata;
        let budgets = self.0.entry(Arc::clone(&metadata.namespace)).or_default();
        match is_present {
            true => budgets.insert(Arc::clone(&metadata.name), Arc::clone(budget)),
            false => budgets.remove(&metadata.name),
        };
        if budgets.is_empty() {
            self.0.remove(&metadata.namespace);
        }
    }

    /// Whether the removal of a pod, after those that `spent` has counted, is more than one of its budgets allows.
    fn is_violated<'a>(&'a self, pod: &Pod, spent: &mut Vec<(&'a PodDisruptionBudget, i32)>) -> bool {
        let metadata = &pod.metadata;
        let budgets = self.0.get(&metadata.namespace).filter(|_| !metadata.labels.is_empty());
        budgets.into_iter().flat_map(BTreeMap::values).any(|budget| {
            let selector = budget.spec.selector.as_deref().filter(|selector| !selector.is_empty());
            // A disrupted pod has been taken off the budget already.
            if !selects(selector, &metadata.labels) || budget.status.disrupted_pods.contains(&*metadata.name)
            {
                return false;
            }
            let at = spent.iter().position(|(held, _)| std::ptr::eq(*held, &**budget)).unwrap_or_else(|| {
                spent.push((budget, 0));
                spent.len() - 1
            });
            spent[at].1 += 1;
            spent[at].1 > budget.status.disruptions_allowed
        })
    }
}

/// Whether a pod terminates because it was preempted.
pub(crate) fn is_preempted(pod: &Pod) -> bool {
    pod.metadata.is_deleting()
        && pod
            .condition("DisruptionTarget")
            .is_some_and(|it| it.is_true() && it.reason() == "PreemptionByScheduler")
}

/// Looks for victims on the nodes whose rejection is resolvable. The text is upstream's part of the message.
pub(crate) fn evaluate(
    filter: &Filter<'_>,
    args: &DefaultPreemptionArgs,
    budgets: &Budgets,
    preemptor: &Preemptor,
    resolvable: &[Slot],
) -> (Outcome, String) {
    if !filter.class.may_preempt() {
        return (Outcome::NotEligible, "not eligible due to preemptionPolicy=Never.".to_owned());
    }
    if preemptor.awaits_victims && preemptor.nominated.is_some_and(|slot| resolvable.contains(&slot)) {
        return (
            Outcome::NotEligible,
            "not eligible due to a terminating pod on the nominated node.".to_owned(),
        );
    }
    let (nodes, count) = (filter.nodes, resolvable.len());
    let wanted =
        (count * args.min_candidate_nodes_percentage / 100).max(args.min_candidate_nodes_absolute).min(count);
    let (mut candidates, mut violating, mut histogram) = (Vec::new(), Vec::new(), Histogram::default());
    let (before, after) = resolvable.split_at(preemptor.offset.checked_rem(count).unwrap_or(0));
    for &slot in after.iter().chain(before) {
        match select_victims(filter, budgets, &preemptor.barred, slot, &mut histogram) {
            Some(candidate) if candidate.violations == 0 => candidates.push(candidate),
            Some(candidate) if violating.len() < wanted => violating.push(candidate),
            _ => continue,
        }
        if !candidates.is_empty() && candidates.len() + violating.len() >= wanted {
            break;
        }
    }
    candidates.append(&mut violating);
    let Some(chosen) = (0..candidates.len()).min_by_key(|at| candidates[*at].harm()) else {
        let total = nodes.order().len();
        histogram.add(&NOT_HELPFUL.into(), total - count);
        return (
            Outcome::NoCandidate,
            format!("0/{total} nodes are available: {}.", histogram.text(filter.class, None)),
        );
    };
    let Candidate { slot, pods, .. } = &candidates[chosen];
    let text = format!(
        "found a potential placement for pod on node {}, preempting {} victims",
        nodes.name[*slot],
        pods.len()
    );
    (Outcome::Found { candidates, chosen }, text)
}

/// The fewest and least important pods whose removal lets the pod fit a node. Without any, the reasons go to `histogram`.
fn select_victims(
    filter: &Filter<'_>,
    budgets: &Budgets,
    barred: &Barred,
    slot: Slot,
    histogram: &mut Histogram,
) -> Option<Candidate> {
    let (class, nodes) = (filter.class, filter.nodes);
    let is_barred = match barred {
        Barred::None => false,
        Barred::Some(names) => names.contains(&nodes.name[slot]),
        Barred::All => true,
    };
    let has_lower = nodes.has_below(slot, class.spec.priority);
    if !has_lower || is_barred {
        histogram.add(&Reason::from(if has_lower { REFILLED } else { NO_VICTIMS }), 1);
        return None;
    }
    let mut lower: Vec<&Resident> = nodes.below(slot, class.spec.priority).collect();
    let mut trial = Trial::default();
    lower.iter().for_each(|resident| trial.remove(class, resident));
    if let Some(rejection) = filter.rejection(slot, &trial) {
        rejection.reasons.iter().for_each(|reason| histogram.add(reason, 1));
        return None;
    }
    lower.sort_by_key(|resident| importance(&resident.pod));
    let mut spent = Vec::new();
    let mut reprieved: Vec<(bool, &Resident)> = lower
        .into_iter()
        .map(|resident| (budgets.is_violated(&resident.pod, &mut spent), resident))
        .collect();
    // Pods whose budget is spent get the first chance to stay.
    reprieved.sort_by_key(|(is_violated, _)| !is_violated);
    let (mut pods, mut violations) = (Vec::new(), 0);
    for (is_violated, resident) in reprieved {
        trial.restore(class, resident);
        if filter.rejection(slot, &trial).is_some() {
            trial.remove(class, resident);
            pods.push(Arc::clone(&resident.pod));
            violations += usize::from(is_violated);
        }
    }
    assert!(!pods.is_empty(), "a rejected node does not fit with all its pods");
    pods.sort_by_key(|pod| importance(pod));
    Some(Candidate { slot, pods, violations })
}
