//! The pods that take their share of a node.
//!
//! # Invariants
//! - Each is once among the residents of its node, in the index, in every tally, and among the users of its claims.

use std::sync::Arc;
use std::time::Duration;

use keelson_client::views::{NamespacedName, Pod, Uid};

use super::Core;
use crate::nodes::{Resident, Slot};
use crate::plugins::volume_restrictions::claims_used;
use crate::requests::Usage;

/// A pod that takes its share of a node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Assigned {
    pub(super) slot: Slot,
    /// Its place among the node's residents.
    pub(super) place: usize,
    /// Its binding is on the way.
    pub(super) is_assumed: bool,
}

impl Core {
    /// Gives a pod its share of a node, and takes back what it had.
    pub(super) fn assign(&mut self, pod: &Arc<Pod>, node: &Arc<str>, is_assumed: bool, now: Duration) {
        let uid = &pod.metadata.uid;
        if let Some(held) = self.assigned.get_mut(uid)
            && self.nodes.name[held.slot] == *node
            && self.nodes.residents[held.slot][held.place].follow(pod)
        {
            held.is_assumed = is_assumed;
            return;
        }
        // The new share goes first: the node keeps its slot, and terms keep their ids.
        let resident = self.resident(pod);
        let (slot, place) = self.nodes.add_pod(node, resident.clone());
        self.count(slot, &resident, 1);
        self.volumes.add_user(&claims(pod));
        if let Some(old) = self.assigned.insert(uid.clone(), Assigned { slot, place, is_assumed }) {
            self.release(old, now);
        }
        self.retry_after_addition(slot, &resident, now);
    }

    pub(super) fn unassign(&mut self, uid: &Uid, now: Duration) {
        if let Some(old) = self.assigned.remove(uid) {
            self.release(old, now);
        }
    }

    /// Gives other pods the share and the claims that a pod had.
    fn release(&mut self, Assigned { slot, place, .. }: Assigned, now: Duration) {
        let resident = self.nodes.remove_pod(slot, place);
        if let Some(moved) = self.nodes.residents[slot].get(place) {
            self.assigned.get_mut(&moved.pod.metadata.uid).expect("a resident is assigned").place = place;
        }
        self.count(slot, &resident, -1);
        self.index.release(&resident.terms);
        self.retry_after_removal(slot, &resident, now);
        let claims = claims(&resident.pod);
        self.volumes.remove_user(&claims);
        claims.iter().for_each(|claim| self.retry_claimants(claim, Some(&resident.pod.metadata.uid), now));
    }

    fn count(&mut self, slot: Slot, resident: &Resident, sign: i64) {
        self.index.count(slot, resident, sign);
        self.classes.count(slot, resident, sign);
    }

    /// A pod with its usage, and with its terms held.
    pub(super) fn resident(&mut self, pod: &Arc<Pod>) -> Resident {
        Resident { pod: Arc::clone(pod), usage: self.usage(pod), terms: self.index.hold(pod) }
    }

    /// The usage of a pod, shared with equal ones.
    fn usage(&mut self, pod: &Arc<Pod>) -> Arc<Usage> {
        if let Some((last, usage)) = &self.last_usage
            && Usage::has_same_inputs(last, pod)
        {
            return Arc::clone(usage);
        }
        let usage = self.share(Usage::of(pod));
        self.last_usage = Some((Arc::clone(pod), Arc::clone(&usage)));
        usage
    }

    fn share(&mut self, usage: Usage) -> Arc<Usage> {
        if let Some(known) = self.usages.get(&usage) {
            return Arc::clone(known);
        }
        if self.usages.len() >= self.usages_swept_at {
            self.usages.retain(|known| Arc::strong_count(known) > 1);
            self.usages_swept_at = (self.usages.len() * 2).max(1024);
        }
        let new = Arc::new(usage);
        self.usages.insert(Arc::clone(&new));
        new
    }
}

fn claims(pod: &Pod) -> Vec<NamespacedName> {
    claims_used(pod).collect()
}
