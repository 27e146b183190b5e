//! NodeResourcesFit: rejects nodes without room, and scores the others by their use.

use super::SCORE_MAX;
use crate::nodes::{Nodes, Slot};
use crate::profile::{NodeResourcesFitArgs, ScoringStrategy};
use crate::requests::{PodRequests, ResourceName};

/// Reason of a rejection by the number of pods.
pub(crate) const TOO_MANY_PODS: &str = "Too many pods";

/// The requests of a pod, as the plugin's arguments see them.
#[derive(Debug, Default)]
pub(crate) struct Fit {
    /// The amounts that a node must have free.
    pub(crate) wanted: Vec<(ResourceName, i64)>,
    /// The scored resources, with the pod's amount and their weight.
    scored: Vec<(ResourceName, i64, i64)>,
}

impl Fit {
    pub(crate) fn new(requests: &PodRequests, args: &NodeResourcesFitArgs) -> Fit {
        let is_ignored = |name: &ResourceName| {
            let Some((group, _)) = name.as_str().split_once('/') else { return false };
            !name.as_str().contains("kubernetes.io/")
                && (args.ignored_resources.iter().any(|ignored| **ignored == *name.as_str())
                    || args.ignored_resource_groups.iter().any(|ignored| **ignored == *group))
        };
        let scored = args.resources.iter().filter_map(|(name, weight)| {
            let name = ResourceName::new(name);
            let amount = match name {
                ResourceName::Cpu => requests.non_zero[0],
                ResourceName::Memory => requests.non_zero[1],
                _ => requests.resource.get(&name),
            };
            name.is_scored(amount).then_some((name, amount, *weight))
        });
        let wanted = requests.resource.iter().filter(|(name, amount)| *amount > 0 && !is_ignored(name));
        Fit { wanted: wanted.collect(), scored: scored.collect() }
    }

    /// Whether a node has room.
    pub(crate) fn fits(&self, nodes: &Nodes, slot: Slot) -> bool {
        nodes.free_pods(slot) > 0
            && self.wanted.iter().all(|(name, amount)| *amount <= nodes.free(slot, name))
    }

    /// Score: the weighted mean of the scores of the resources that the node has.
    pub(crate) fn score(&self, strategy: &ScoringStrategy, nodes: &Nodes, slot: Slot) -> i64 {
        let (mut sum, mut weights) = (0, 0);
        for (name, amount, weight) in &self.scored {
            let all = nodes.allocatable.get(slot, name);
            if all == 0 {
                continue;
            }
            let taken = match name {
                ResourceName::Cpu => nodes.non_zero_cpu[slot],
                ResourceName::Memory => nodes.non_zero_memory[slot],
                _ => nodes.requested.get(slot, name),
            };
            let taken = taken.wrapping_add(*amount).min(all);
            let share = |part: i64| part.wrapping_mul(SCORE_MAX) / all;
            let score = match strategy {
                ScoringStrategy::LeastAllocated => share(all.wrapping_sub(taken)),
                ScoringStrategy::MostAllocated => share(taken),
                ScoringStrategy::RequestedToCapacityRatio(shape) => match shape.score(share(taken)) {
                    0 => continue,
                    score => score,
                },
            };
            (sum, weights) = (score.wrapping_mul(*weight).wrapping_add(sum), weights + weight);
        }
        match strategy {
            _ if weights == 0 => 0,
            ScoringStrategy::RequestedToCapacityRatio(_) => (sum as f64 / weights as f64).round() as i64,
            _ => sum / weights,
        }
    }
}
