//! The scores of feasible nodes, and the choice among them.
//!
//! # Invariants
//! - Scores are whole numbers, normalised over the feasible nodes and summed by weight.
//! - Of equal nodes the one is chosen that a heap of upstream's would give.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/schedule_one.go`, `framework/sorted_nodes.go`.

use crate::class::Class;
use crate::columns::{Columns, Row};
use crate::nodes::Slot;
use crate::plugins::{Plugin, inter_pod_affinity, memoized, normalized, pod_topology_spread};

/// The plugins whose score of a node does not depend on other nodes.
const UNNORMALIZED: [Plugin; 4] = [
    Plugin::NodeResourcesFit,
    Plugin::NodeResourcesBalancedAllocation,
    Plugin::ImageLocality,
    Plugin::VolumeBinding,
];

/// Their scores, in that order.
fn unnormalized(row: &Row) -> [i64; 4] {
    [row.fit.into(), row.balanced.into(), row.image.into(), row.volumes.into()]
}

/// One plugin's scores of the feasible nodes; none if it skips the pod.
pub(crate) fn scores(
    plugin: Plugin,
    class: &Class,
    columns: &Columns,
    feasible: &[Slot],
) -> Option<Vec<i64>> {
    let rows = || feasible.iter().map(|slot| &columns.rows[*slot]);
    let by_highest = |raw: fn(&Row) -> i32, is_reversed: bool| {
        let highest = rows().map(raw).max().unwrap_or_default().max(0);
        let mut share = memoized(|raw| normalized(raw, highest.into(), is_reversed));
        rows().map(|row| share(raw(row).into())).collect()
    };
    let (rules, counts) = (&class.relations().soft, &columns.tally.soft);
    match plugin {
        Plugin::TaintToleration => Some(by_highest(|row| row.taints, true)),
        Plugin::NodeAffinity => (class.node_affinity.has_preferred() || class.added_affinity.has_preferred())
            .then(|| by_highest(|row| row.affinity, false)),
        Plugin::PodTopologySpread => pod_topology_spread::scores(rules, counts, feasible),
        Plugin::InterPodAffinity => inter_pod_affinity::scores(rules, counts, feasible),
        _ => {
            let at = UNNORMALIZED.iter().position(|one| *one == plugin)?;
            Some(rows().map(|row| unnormalized(row)[at]).collect())
        }
    }
}

/// The feasible node with the highest sum of scores.
pub(crate) fn choose(class: &Class, columns: &Columns, feasible: &[Slot]) -> Slot {
    let [fit, balanced, image, volumes] = UNNORMALIZED.map(|plugin| class.profile.weight(plugin));
    let mut taints = 0;
    let total = |slot: &Slot| {
        let row = &columns.rows[*slot];
        let scores = unnormalized(row);
        taints |= row.taints;
        scores[0] * fit + scores[1] * balanced + scores[2] * image + scores[3] * volumes
    };
    let mut totals: Vec<i64> = feasible.iter().map(total).collect();
    for &(plugin, weight) in &class.profile.scores {
        // Without soft taints all nodes score the same.
        if UNNORMALIZED.contains(&plugin) || plugin == Plugin::TaintToleration && taints == 0 {
            continue;
        }
        let scores = scores(plugin, class, columns, feasible).unwrap_or_default();
        totals.iter_mut().zip(scores).for_each(|(total, score)| *total += score * weight);
    }
    feasible[first_best(&totals)]
}

/// The place of the highest total that comes first in the pre-order of a binary heap: 0, 1, 3, 7, ..., 2, ...
///
/// A heap moves a node up only if it is better, and takes the right child only if it is better than the left one.
fn first_best(totals: &[i64]) -> usize {
    let highest = *totals.iter().max().expect("a node is feasible");
    // Counted from 1, the children of a place are its double and the next.
    let mut place = 1_usize;
    while totals[place - 1] != highest {
        if 2 * place <= totals.len() {
            place *= 2;
            continue;
        }
        // The next right sibling, of this place or of an ancestor.
        while place % 2 == 1 || place == totals.len() {
            place /= 2;
        }
        place += 1;
    }
    place - 1
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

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

    #[test]
    fn a_single_best_is_found_at_any_place() {
        for (length, at) in (1..40).flat_map(|length| (0..length).map(move |at| (length, at))) {
            let totals: Vec<i64> = (0..length).map(|place| (place == at).into()).collect();
            assert_eq!(first_best(&totals), at);
        }
    }

    proptest! {
        #[test]
        fn the_first_of_the_best_is_the_top_of_the_heap(scores in proptest::collection::vec(0_i64..20, 1..200)) {
            prop_assert_eq!(first_best(&scores), heap_top(&scores));
        }
    }
}
