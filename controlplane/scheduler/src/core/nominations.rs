//! The core's handling of preemption: nominated nodes, and the time between the choice of victims and their end.
//!
//! # Invariants
//! - A nominated pod holds its room against pods of at most its priority.
//! - A preemptor is not tried while its victims are being deleted, and preempts no others while they terminate.
//! - Preemptions for one pod are bounded, so a second scheduler that refills the room causes no endless evictions.
//! - Once the core has nominated a node for a pod, the pod's status is only an echo, and may be a late one.

use std::sync::Arc;
use std::time::Duration;

use keelson_client::views::{Pod, Uid};

use super::Core;
use crate::class::FitError;
use crate::framework::Victims;
use crate::nodes::{Nodes, Slot};
use crate::preemption::{Barred, Preemptor, is_preempted};

/// Preemptions for one pod on one node, and on all nodes, within [`REMEMBERED_FOR`].
const PER_NODE_MAX: usize = 3;
const PER_POD_MAX: usize = 9;
const REMEMBERED_FOR: Duration = Duration::from_secs(60 * 60);

/// Pods that are to make room for another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Preemption {
    /// The preemptor.
    pub pod: Arc<Pod>,
    /// Name of its nominated node.
    pub node: Arc<str>,
    /// The pods to delete, the most important one first. Some may be terminating already.
    pub victims: Vec<Arc<Pod>>,
    /// Pods of lower priority that were nominated for the node, and are no longer.
    pub displaced: Vec<Arc<Pod>>,
}

#[derive(Debug, Default)]
pub(super) struct Nomination {
    /// The slot among whose nominees the pod is.
    slot: Option<Slot>,
    /// The pods that were deleted for it there; the cache may not show that yet.
    victims: Vec<Uid>,
    /// Whether they are being deleted.
    is_in_flight: bool,
    /// Whether the core has ever chosen victims for it.
    is_own: bool,
    /// Nodes and times of its preemptions.
    history: Vec<(Arc<str>, Duration)>,
}

impl Core {
    /// The next victims to delete. It must end with [`Self::preempted`].
    pub fn next_preemption(&mut self) -> Option<Preemption> {
        while let Some(preemption) = self.preemptions.pop_front() {
            // The preemptor may have been deleted since.
            if self.is_preempting(&preemption.pod.metadata.uid) {
                return Some(preemption);
            }
        }
        None
    }

    /// The victims of a pod were deleted, or with an error not all of them: then it is tried again after its back-off.
    pub fn preempted(&mut self, pod: &Uid, result: Result<(), String>, now: Duration) {
        let Some(nomination) = self.nominations.get_mut(pod).filter(|it| it.is_in_flight) else { return };
        nomination.is_in_flight = false;
        if let Err(error) = result {
            nomination.history.pop();
            return self.fail(pod, format!("running PostFilter plugin \"DefaultPreemption\": {error}"), now);
        }
        let queued = self.queue.get(pod).expect("a preemptor is in the queue");
        let (current, class) = (Arc::clone(&queued.pod), queued.class);
        self.queue.add_unschedulable(pod, now);
        self.relay(class, now);
        // It may have changed while it was in flight.
        self.apply_pod(&current, now);
    }

    pub(super) fn is_preempting(&self, pod: &Uid) -> bool {
        self.nominations.get(pod).is_some_and(|nomination| nomination.is_in_flight)
    }

    /// The name of a pod's nominated node.
    pub(super) fn nominated_node(&self, pod: &Uid) -> Option<Arc<str>> {
        Some(Arc::clone(&self.nodes.name[self.nominated_slot(pod)?]))
    }

    pub(super) fn nominated_slot(&self, pod: &Uid) -> Option<Slot> {
        self.nominations.get(pod)?.slot
    }

    /// A pod's part in earlier preemptions; for a pod that is not queued, by its status. Without `now` nothing has expired.
    pub(super) fn preemptor(&self, pod: &Pod, now: Option<Duration>) -> Preemptor {
        let uid = &pod.metadata.uid;
        let nomination = self.nominations.get(uid);
        let slot = match nomination {
            None if self.queue.get(uid).is_some() => None,
            None => pod.status.nominated_node_name.as_deref().and_then(|name| self.nodes.slot(name)),
            Some(nomination) => nomination.slot,
        };
        let nominated = slot.filter(|slot| self.nodes.node[*slot].is_some());
        let history = nomination.iter().flat_map(|nomination| &nomination.history);
        let recent: Vec<&Arc<str>> = history
            .filter(|(_, at)| now.is_none_or(|now| now < *at + REMEMBERED_FOR))
            .map(|(node, _)| node)
            .collect();
        let is_worn = |node: &&&Arc<str>| recent.iter().filter(|other| other == node).count() >= PER_NODE_MAX;
        let worn: Vec<Arc<str>> = recent.iter().filter(is_worn).map(|node| Arc::clone(node)).collect();
        Preemptor {
            nominated,
            awaits_victims: nominated
                .is_some_and(|slot| awaits_victims(&self.nodes, slot, nomination, pod.spec.priority)),
            barred: match worn.is_empty() {
                _ if recent.len() >= PER_POD_MAX => Barred::All,
                true => Barred::None,
                false => Barred::Some(worn),
            },
            offset: self.preemption_offset,
        }
    }

    /// Nominates a node for a pod in flight, and has its victims deleted.
    pub(super) fn preempt(&mut self, pod: Arc<Pod>, victims: Victims, fit_error: FitError, now: Duration) {
        let (uid, Victims { node, pods: victims, .. }) = (pod.metadata.uid.clone(), victims);
        self.nominate(&pod, Some(&node), now);
        let nomination = self.nominations.get_mut(&uid).expect("the pod is nominated");
        nomination.victims = victims.iter().map(|victim| victim.metadata.uid.clone()).collect();
        nomination.history.retain(|(_, at)| now < *at + REMEMBERED_FOR);
        nomination.history.push((Arc::clone(&node), now));
        (nomination.is_in_flight, nomination.is_own) = (true, true);

        let nominated = nomination.slot;
        let nominees = &self.nodes.nominees[nominated.expect("the pod is nominated")];
        let lower = nominees.iter().filter(|nominee| nominee.usage.priority < pod.spec.priority);
        let displaced: Vec<Arc<Pod>> = lower.map(|nominee| Arc::clone(&nominee.pod)).collect();
        for other in &displaced {
            self.nominate(other, None, now);
            self.not_reported(&other.metadata.uid);
        }
        // Events during the deletions clear the error of the pod's own class, as they do for a waiting one.
        let (_, class) = self.refresh_class(&uid, now);
        self.classes.set_fit_error(class, Some(FitError { version: None, nominated, ..fit_error }));
        // A pod that waits for its claims does not run yet, so it only goes back to the queue.
        let (waiting, victims): (Vec<_>, _) =
            victims.into_iter().partition(|victim| self.prebinds.node_of(&victim.metadata.uid).is_some());
        for victim in waiting {
            self.claims_not_written(&victim.metadata.uid, "preempted", now);
        }
        self.preemptions.push_back(Preemption { pod, node, victims, displaced });
    }

    /// Takes the nomination in the status of a pending pod if it is new, and the pod as it is now.
    pub(super) fn observe_nomination(&mut self, pod: &Arc<Pod>, now: Duration) {
        let (uid, observed) = (&pod.metadata.uid, &pod.status.nominated_node_name);
        let previous = self.queue.get(uid).and_then(|queued| queued.pod.status.nominated_node_name.as_ref());
        let is_own = self.nominations.get(uid).is_some_and(|nomination| nomination.is_own);
        let node = if !is_own && previous != observed.as_ref() {
            observed.clone()
        } else {
            self.nominated_node(uid)
        };
        self.nominate(pod, node.as_ref(), now);
    }

    /// Gives a pod a nominated node, or none.
    pub(super) fn nominate(&mut self, pod: &Arc<Pod>, node: Option<&Arc<str>>, now: Duration) {
        let uid = &pod.metadata.uid;
        let old = self.nominated_slot(uid);
        let is_same_node = old.map(|slot| &self.nodes.name[slot]) == node;
        if is_same_node && old.is_none_or(|slot| self.nodes.nominee(slot, uid).follow(pod)) {
            return;
        }
        let new = node.map(|node| (node, self.resident(pod)));
        self.withdraw(uid, now);
        let nomination = self.nominations.entry(uid.clone()).or_default();
        nomination.slot = new.map(|(node, nominee)| self.nodes.add_nominee(node, nominee));
        if !is_same_node {
            nomination.victims.clear();
        }
        if nomination.slot.is_none() && !nomination.is_own {
            self.nominations.remove(uid);
        }
        // Its last attempt rested on the previous nomination.
        if let Some(class) = self.class_of(uid).filter(|class| self.classes.get(*class).nominee().is_some()) {
            self.classes.set_fit_error(class, None);
            self.queue.wake(class, now);
        }
    }

    /// Forgets the nomination and the preemptions of a pod that is no longer pending.
    pub(super) fn forget_nomination(&mut self, pod: &Uid, now: Duration) {
        self.withdraw(pod, now);
        self.nominations.remove(pod);
    }

    /// Gives other pods the room that a pod was nominated for.
    fn withdraw(&mut self, pod: &Uid, now: Duration) {
        let Some(slot) = self.nominations.get_mut(pod).and_then(|nomination| nomination.slot.take()) else {
            return;
        };
        let nominee = self.nodes.remove_nominee(slot, pod);
        self.index.release(&nominee.terms);
        self.retry_after_removal(slot, &nominee, now);
    }
}

/// Whether a node still has pods below a priority that were preempted.
pub(super) fn awaits_victims(
    nodes: &Nodes,
    slot: Slot,
    nomination: Option<&Nomination>,
    priority: i32,
) -> bool {
    let is_own =
        |pod: &Pod| nomination.is_some_and(|nomination| nomination.victims.contains(&pod.metadata.uid));
    nodes.below(slot, priority).any(|resident| is_preempted(&resident.pod) || is_own(&resident.pod))
}
