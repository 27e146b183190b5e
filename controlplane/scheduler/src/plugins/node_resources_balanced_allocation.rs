//! NodeResourcesBalancedAllocation: prefers nodes whose used shares of some resources come closer to each other.

use std::sync::Arc;

use smallvec::SmallVec;

use super::SCORE_MAX;
use crate::nodes::{Nodes, Slot};
use crate::requests::{PodRequests, ResourceName};

/// The balanced resources, with a pod's amounts.
#[derive(Debug)]
pub(crate) struct BalancedAllocation(Vec<(ResourceName, i64)>);

impl BalancedAllocation {
    /// None for a pod that requests none of the resources: no node is scored.
    pub(crate) fn new(requests: &PodRequests, resources: &[Arc<str>]) -> Option<BalancedAllocation> {
        let amounts =
            resources.iter().map(ResourceName::new).map(|name| (requests.resource.get(&name), name));
        let scored: Vec<_> = amounts
            .filter(|(amount, name)| name.is_scored(*amount))
            .map(|(amount, name)| (name, amount))
            .collect();
        scored.iter().any(|(_, amount)| *amount != 0).then_some(BalancedAllocation(scored))
    }

    /// Score: 75 where the balance stays as it is, more where it improves.
    pub(crate) fn score(&self, nodes: &Nodes, slot: Slot) -> i64 {
        let (mut before, mut after) = (SmallVec::<[f64; 4]>::new(), SmallVec::<[f64; 4]>::new());
        for (name, amount) in &self.0 {
            let (all, taken) = (nodes.allocatable.get(slot, name), nodes.requested.get(slot, name));
            if all != 0 {
                before.push((taken as f64 / all as f64).min(1.0));
                after.push((taken.wrapping_add(*amount) as f64 / all as f64).min(1.0));
            }
        }
        SCORE_MAX / 2 + (SCORE_MAX / 2).wrapping_add(balance(&after)).wrapping_sub(balance(&before)) / 2
    }
}

/// 100 where all shares are equal. The order of operations is upstream's: another one rounds differently.
fn balance(shares: &[f64]) -> i64 {
    let deviation = match shares {
        [] | [_] => 0.0,
        [one, other] => ((one - other) / 2.0).abs(),
        _ => {
            let count = shares.len() as f64;
            let mean = shares.iter().sum::<f64>() / count;
            (shares.iter().map(|share| (share - mean) * (share - mean)).sum::<f64>() / count).sqrt()
        }
    };
    ((1.0 - deviation) * SCORE_MAX as f64) as i64
}
