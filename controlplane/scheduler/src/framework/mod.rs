//! The scheduling cycle: prefilter, filter, score and select, or else look for victims.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/schedule_one.go`.

mod explain;
mod filter;
mod misses;
mod score;

use std::collections::BTreeSet;
use std::sync::Arc;

use keelson_client::views::Uid;

pub use self::explain::{Explanation, NodeExplanation, Verdict, Victims};
pub(crate) use self::filter::{Filter, Reason, Trial};
pub(crate) use self::misses::{Miss, Misses};
use crate::class::Class;
use crate::columns::Columns;
use crate::nodes::{Nodes, Slot};
use crate::plugins::{Plugin, node_affinity};
use crate::preemption::{self, Budgets, Outcome, Preemptor};
use crate::volumes::Volumes;

/// In clusters with fewer nodes all are searched.
const FEASIBLE_MIN: usize = 100;
/// The adaptive percentage of nodes never falls below this.
const PERCENTAGE_MIN: usize = 5;

/// One attempt to find a node for a pod.
pub(crate) struct Search<'a> {
    pub(crate) nodes: &'a Nodes,
    pub(crate) volumes: &'a Volumes,
    pub(crate) budgets: &'a Budgets,
    pub(crate) class: &'a Class,
    pub(crate) pod: &'a Uid,
    pub(crate) preemptor: &'a Preemptor,
}

/// An attempt that found no node.
#[derive(Debug)]
pub(crate) struct Failure {
    /// Message of the condition.
    pub(crate) message: String,
    /// By slot, whether other pods' topology was the reason; empty if it never was.
    pub(crate) by_topology: Box<[bool]>,
    pub(crate) preemption: Outcome,
}

impl Search<'_> {
    /// Finds the best node. The search begins at place `start` of the order, which moves on by the number of nodes looked at.
    pub(crate) fn run(&self, columns: &mut Columns, start: &mut usize) -> Result<Slot, Failure> {
        let (nodes, class, total) = (self.nodes, self.class, self.nodes.order().len());
        if total == 0 {
            let message = "no nodes available to schedule pods".to_owned();
            return Err(Failure { message, by_topology: Box::default(), preemption: Outcome::NoCandidate });
        }
        let eligible = self.eligible().map_err(|reason| self.fail(&self.filter(columns), reason, &[]))?;
        let nominated = self.preemptor.nominated;
        if let Some(slot) = nominated {
            columns.refresh(class, nodes, self.volumes, &[slot]);
            if self.filter(columns).fits(slot) {
                return Ok(slot);
            }
        }
        let searched = eligible.as_deref().unwrap_or(nodes.order());
        columns.refresh(class, nodes, self.volumes, searched);
        let filter = self.filter(columns);
        let wanted = match class.profile.scores.is_empty() {
            true => 1,
            false => number_to_find(searched.len(), class.profile.percentage_of_nodes_to_score),
        };
        let (before, after) = searched.split_at(start.checked_rem(searched.len()).unwrap_or(0));
        let (mut feasible, mut rejected) = (Vec::with_capacity(wanted), 0);
        'search: for part in [after, before] {
            for &slot in part {
                if !filter.fits(slot) {
                    rejected += 1;
                } else if feasible.len() < wanted {
                    feasible.push(slot);
                } else {
                    break 'search;
                }
            }
        }
        let looked_at = feasible.len() + rejected;
        let is_looked_at = |slot: &Slot| after.iter().chain(before).take(looked_at).any(|one| one == slot);
        let beside = nominated.filter(|slot| !is_looked_at(slot));
        *start = (*start + looked_at + usize::from(beside.is_some())) % total;
        match feasible.as_slice() {
            [] => Err(self.diagnose(&filter, searched.iter().copied().chain(beside))),
            [only] => Ok(*only),
            _ => {
                columns.refresh_images(class, nodes);
                Ok(score::choose(class, columns, &feasible))
            }
        }
    }

    fn filter<'a>(&'a self, columns: &'a Columns) -> Filter<'a> {
        Filter::new(self.nodes, self.volumes, self.class, columns, self.pod)
    }

    /// The nodes that the pod names, and the plugins by which it does.
    fn named(&self) -> Option<(BTreeSet<Arc<str>>, &'static str)> {
        let class = self.class;
        let name = class.node_name.as_ref().filter(|_| class.filters.contains(Plugin::NodeName));
        let names =
            class.node_affinity.names.as_ref().filter(|_| class.filters.contains(Plugin::NodeAffinity));
        match (name, names) {
            (None, None) => None,
            (Some(name), None) => Some((BTreeSet::from([Arc::clone(name)]), "NodeName")),
            (Some(name), Some(names)) if !names.is_empty() => {
                Some((names.get(name).cloned().into_iter().collect(), "NodeAffinity NodeName"))
            }
            (_, Some(names)) => Some((names.clone(), "NodeAffinity")),
        }
    }

    /// The slots of the nodes that the pod names; none if it names none. Source: `RunPreFilterPlugins`.
    ///
    /// # Errors
    /// The reason that holds for all nodes.
    fn eligible(&self) -> Result<Option<Vec<Slot>>, String> {
        match (self.named(), self.class.blocked()) {
            (Some((names, "NodeAffinity")), _) if names.is_empty() => Err(node_affinity::CONFLICT.to_owned()),
            (Some((names, plugins)), _) if names.is_empty() => {
                Err(format!("node(s) didn't satisfy plugin(s) [{plugins}] simultaneously"))
            }
            (_, Some(reason)) => Err(reason.to_owned()),
            (named, None) => {
                Ok(named
                    .map(|(names, _)| names.iter().filter_map(|name| self.nodes.existing(name)).collect()))
            }
        }
    }

    /// The failure of a pod that all of these nodes reject. Source: `FitError.Error`.
    fn diagnose(&self, filter: &Filter<'_>, rejected: impl Iterator<Item = Slot>) -> Failure {
        let (mut histogram, mut resolvable, mut by_topology) = (Histogram::default(), Vec::new(), Vec::new());
        let (mut unnamed, trial) = (self.nodes.order().len(), Trial::default());
        for slot in rejected {
            let rejection = filter.rejection(slot, &trial).expect("a node that is not feasible is refused");
            rejection.reasons.iter().for_each(|reason| histogram.add(reason, 1));
            resolvable.extend(rejection.is_resolvable.then_some(slot));
            if matches!(rejection.plugin, Plugin::PodTopologySpread | Plugin::InterPodAffinity) {
                by_topology.resize(self.nodes.len(), false);
                by_topology[slot] = true;
            }
            unnamed -= 1;
        }
        let others = self.named().filter(|_| unnamed > 0);
        let others =
            others.map(|(_, plugins)| format!("{unnamed} node(s) didn't satisfy plugin(s) [{plugins}]"));
        let failure = self.fail(filter, histogram.text(self.class, others), &resolvable);
        Failure { by_topology: by_topology.into(), ..failure }
    }

    /// The failure for these reasons, after a search for victims on the nodes whose rejection is resolvable.
    fn fail(&self, filter: &Filter<'_>, reasons: String, resolvable: &[Slot]) -> Failure {
        let mut message = format!("0/{} nodes are available: {reasons}.", self.nodes.order().len());
        let mut preemption = Outcome::NoCandidate;
        if let Some(args) = &self.class.profile.preemption {
            let (outcome, text) =
                preemption::evaluate(filter, args, self.budgets, self.preemptor, resolvable);
            message.push_str(" preemption: ");
            message.push_str(&text);
            preemption = outcome;
        }
        Failure { message, by_topology: Box::default(), preemption }
    }
}

/// The number of nodes by reason.
#[derive(Debug, Default)]
pub(crate) struct Histogram(Vec<(Reason, usize)>);

impl Histogram {
    pub(crate) fn add(&mut self, reason: &Reason, nodes: usize) {
        match self.0.iter_mut().find(|(held, _)| held == reason) {
            Some((_, count)) => *count += nodes,
            None if nodes > 0 => self.0.push((reason.clone(), nodes)),
            None => {}
        }
    }

    /// The reasons and another entry, sorted as text: `10 x` before `2 y`.
    pub(crate) fn text(&self, class: &Class, other: Option<String>) -> String {
        let entries = self.0.iter().map(|(reason, count)| format!("{count} {}", reason.text(class)));
        let mut entries: Vec<String> = entries.chain(other).collect();
        entries.sort();
        entries.join(", ")
    }
}

/// How many feasible nodes end a search. Source: `numFeasibleNodesToFind`.
fn number_to_find(nodes: usize, percentage: usize) -> usize {
    if nodes < FEASIBLE_MIN {
        return nodes;
    }
    let adaptive = 50_usize.saturating_sub(nodes / 125).max(PERCENTAGE_MIN);
    let percentage = if percentage == 0 { adaptive } else { percentage.min(100) };
    (nodes * percentage / 100).max(FEASIBLE_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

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
}
