//! NodeResourcesFit: rejects nodes without room, and prefers those with the most (LeastAllocated).

use std::borrow::Cow;

use super::SCORE_MAX;
use crate::nodes::{Nodes, Slot};
use crate::requests::PodRequests;

/// Its share in the sum of scores.
pub(crate) const WEIGHT: i64 = 1;

/// Whether a node has room.
pub(crate) fn fits(wanted: &PodRequests, nodes: &Nodes, slot: Slot) -> bool {
    let PodRequests { resource, .. } = wanted;
    let (allocatable, requested) = (&nodes.allocatable, &nodes.requested);
    let fits = |wanted: i64, all: &[i64], taken: &[i64]| {
        wanted <= 0 || wanted <= all[slot].wrapping_sub(taken[slot])
    };
    nodes.pods[slot] < nodes.pods_max[slot]
        && fits(resource.cpu, &allocatable.cpu, &requested.cpu)
        && fits(resource.memory, &allocatable.memory, &requested.memory)
        && fits(resource.ephemeral_storage, &allocatable.ephemeral_storage, &requested.ephemeral_storage)
        && resource.scalars.iter().all(|(name, wanted)| {
            *wanted <= 0
                || *wanted <= allocatable.scalar(slot, name).wrapping_sub(requested.scalar(slot, name))
        })
}

/// Why a node has no room.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Insufficient {
    /// A reason for each resource that is short.
    pub(crate) reasons: Vec<Cow<'static, str>>,
    /// The pod would not even fit an empty node.
    pub(crate) is_unresolvable: bool,
}

/// The resources that a node lacks; none if it has room.
pub(crate) fn insufficient(wanted: &PodRequests, nodes: &Nodes, slot: Slot) -> Insufficient {
    let mut found = Insufficient::default();
    if nodes.pods[slot] >= nodes.pods_max[slot] {
        found.reasons.push("Too many pods".into());
    }
    let resource = &wanted.resource;
    if resource.is_empty() {
        return found;
    }
    let mut compare = |wanted: i64, all: i64, taken: i64, reason: &dyn Fn() -> Cow<'static, str>| {
        if wanted > 0 && wanted > all.wrapping_sub(taken) {
            found.reasons.push(reason());
            found.is_unresolvable |= wanted > all;
        }
    };
    let (all, taken) = (&nodes.allocatable, &nodes.requested);
    compare(resource.cpu, all.cpu[slot], taken.cpu[slot], &|| "Insufficient cpu".into());
    compare(resource.memory, all.memory[slot], taken.memory[slot], &|| "Insufficient memory".into());
    let (storage, taken_storage) = (all.ephemeral_storage[slot], taken.ephemeral_storage[slot]);
    compare(resource.ephemeral_storage, storage, taken_storage, &|| "Insufficient ephemeral-storage".into());
    for (name, wanted) in &resource.scalars {
        compare(*wanted, all.scalar(slot, name), taken.scalar(slot, name), &|| {
            format!("Insufficient {name}").into()
        });
    }
    found
}

/// Score: the mean share of cores and memory that stays free.
pub(crate) fn score(wanted: &PodRequests, nodes: &Nodes, slot: Slot) -> i64 {
    let [cpu, memory] = wanted.non_zero;
    let shares = [
        (nodes.allocatable.cpu[slot], nodes.non_zero_cpu[slot].wrapping_add(cpu)),
        (nodes.allocatable.memory[slot], nodes.non_zero_memory[slot].wrapping_add(memory)),
    ];
    let (mut sum, mut count) = (0, 0);
    for (all, taken) in shares.into_iter().filter(|(all, _)| *all != 0) {
        let free = if taken > all { 0 } else { all.wrapping_sub(taken).wrapping_mul(SCORE_MAX) / all };
        (sum, count) = (sum + free, count + 1);
    }
    if count == 0 { 0 } else { sum / count }
}
