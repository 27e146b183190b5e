//! Decides which pod goes to which node.
//!
//! Informer events go in; bindings and reports come out.
//!
//! # Invariants
//! - Time is given with each call; there is no IO and no randomness.
//! - A pod takes its share of a node from the decision on, until it is gone or its binding fails.
//! - A class with a fit error fits no node: whenever a node gets room, the classes that fit it now are retried.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler` (`schedule_one.go`, `eventhandlers.go`).

mod claims;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use keelson_client::Event;
use keelson_client::views::{NamespacedName, Node, Object, Pod, Uid};

use crate::class::{Class, ClassId, Classes, Columns, FitError, demands};
use crate::framework::{Explanation, Search};
use crate::nodes::{Nodes, Slot};
use crate::plugins::scheduling_gates::is_gated;
use crate::prebind::Prebinds;
use crate::queue::Queue;
use crate::requests::Usage;
use crate::volumes::{ClaimBinding, Volumes};

/// Pods with another `schedulerName` are none of ours.
const SCHEDULER_NAME: &str = "default-scheduler";
/// An unchanged message is reported again after this time, since Events expire after an hour.
const REPEATED_AFTER: Duration = Duration::from_secs(30 * 60);
/// After so many unschedulable pods in a row other tasks get to run, such as the renewal of the leader lease.
const FAILURES_PER_YIELD: usize = 64;

/// A pod and the node that was chosen for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Binding {
    /// The pod.
    pub pod: Arc<Pod>,
    /// Name of the node.
    pub node: Arc<str>,
    /// The choices for claims that wait for their first consumer. If there are any, they are to be written instead of the
    /// binding, which comes again without them once the claims are bound.
    pub claims: Vec<ClaimBinding>,
}

/// Why a pod waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The pod.
    pub pod: Arc<Pod>,
    /// Reason of the condition: `Unschedulable` or `SchedulerError`.
    pub reason: &'static str,
    /// Message of the condition and of the event.
    pub message: Arc<str>,
    /// Whether the message differs from that of the last report.
    pub is_changed: bool,
}

/// A pod that takes its share of a node.
#[derive(Debug)]
struct Assigned {
    slot: Slot,
    usage: Arc<Usage>,
    /// The claims that it mounts.
    claims: Box<[NamespacedName]>,
    /// Its binding is on the way.
    is_assumed: bool,
}

#[derive(Debug, Default)]
pub struct Core {
    /// `percentageOfNodesToScore`.
    percentage: usize,
    /// Where the next search begins.
    start: usize,
    nodes: Nodes,
    classes: Classes,
    queue: Queue,
    volumes: Volumes,
    assigned: HashMap<Uid, Assigned>,
    /// Usages that pods share.
    usages: HashSet<Arc<Usage>>,
    usages_swept_at: usize,
    /// Queued pods by the claims that they mount.
    claimants: BTreeMap<NamespacedName, BTreeSet<Uid>>,
    /// Whether claims may have new choices since their pods were last looked at.
    has_more_storage: bool,
    prebinds: Prebinds,
    /// Pods whose claims have been bound for their nodes.
    prebound: VecDeque<Binding>,
    /// Pods with something to report.
    reports: VecDeque<Uid>,
    reported: HashMap<Uid, Reported>,
}

/// The last report about a pending pod.
#[derive(Debug)]
struct Reported {
    reason: &'static str,
    message: Arc<str>,
    at: Duration,
    is_changed: bool,
    is_pending: bool,
    /// The write conflicted, since the cached pod is stale.
    is_stale: bool,
}

impl Core {
    /// A scheduler of an empty cluster. `percentage_of_nodes_to_score` ends a search when so many nodes are feasible; 100 looks
    /// at all nodes, 0 adapts the percentage to their number.
    pub fn new(percentage_of_nodes_to_score: usize) -> Core {
        Core { percentage: percentage_of_nodes_to_score, ..Core::default() }
    }

    /// Takes an event of the resources that the scheduler watches: pods, nodes, and those of storage.
    pub fn on_event(&mut self, event: &Event, now: Duration) {
        match event {
            Event::Applied { new: Object::Pod(pod), .. } => self.apply_pod(pod, now),
            Event::Applied { new: Object::Node(node), .. } => self.apply_node(node, now),
            Event::Deleted(Object::Pod(pod)) => self.delete_pod(&pod.metadata.uid, now),
            Event::Deleted(Object::Node(node)) => {
                self.nodes.delete(&node.metadata.name);
                self.prebinds
                    .on_node(&node.metadata.name)
                    .iter()
                    .for_each(|pod| self.check_prebind(pod, now));
            }
            Event::Applied { new: object, .. } => self.apply_storage(object, true, now),
            Event::Deleted(object) => self.apply_storage(object, false, now),
            Event::Synced => {}
        }
    }

    /// Decides on pending pods until one finds a node, or many have found none. A binding must end with [`Self::bound`] or
    /// [`Self::not_bound`]; one with claims with [`Self::claims_written`] or [`Self::claims_not_written`].
    pub fn next_binding(&mut self, now: Duration) -> Option<Binding> {
        if let Some(binding) = self.next_prebound(now) {
            return Some(binding);
        }
        for _ in 0..FAILURES_PER_YIELD {
            let uid = self.queue.pop(now)?;
            let (pod, class) = self.refresh_class(&uid, now);
            debug_assert!(!pod.metadata.is_deleting(), "a terminating pod is not queued");
            match self.decide(&pod, class) {
                Ok(slot) => {
                    let usage = self.usage(&pod);
                    self.nodes.add_pod(&Arc::clone(&self.nodes.name[slot]), &usage);
                    let assumed =
                        Assigned { slot, usage, claims: pod.claim_keys().collect(), is_assumed: true };
                    self.volumes.add_user(&assumed.claims);
                    assert!(self.assigned.insert(uid, assumed).is_none(), "a pod has one node");
                    self.relay(class, now);
                    return Some(self.with_claims(pod, class, slot));
                }
                Err(message) => {
                    self.queue.add_unschedulable(&uid, now);
                    self.queue_report(uid, "Unschedulable", message, now);
                }
            }
        }
        None
    }

    /// A binding was written.
    pub fn bound(&mut self, pod: &Uid, now: Duration) {
        self.dequeue(pod, now);
    }

    /// A binding was rejected or failed. The pod is tried again after its back-off, if it still has no node.
    pub fn not_bound(&mut self, pod: &Uid, error: &str, now: Duration) {
        self.fail(pod, format!("running Bind plugin \"DefaultBinder\": {error}"), now);
    }

    /// Takes the node of a pod in flight back, and lets the pod back off.
    fn fail(&mut self, pod: &Uid, message: String, now: Duration) {
        self.end_prebind(pod, now);
        if self.assigned.get(pod).is_some_and(|assigned| assigned.is_assumed) {
            self.unassign(pod, now);
        }
        let Some(queued) = self.queue.get(pod).map(|queued| Arc::clone(&queued.pod)) else { return };
        // A change of class afterwards would end its back-off.
        self.refresh_class(pod, now);
        self.queue.failed(pod, now);
        self.queue_report(pod.clone(), "SchedulerError", message.into(), now);
        // It may have changed while it was in flight.
        self.apply_pod(&queued, now);
    }

    /// The next report to write.
    pub fn next_report(&mut self) -> Option<Report> {
        while let Some(uid) = self.reports.pop_front() {
            let (Some(reported), Some(queued)) = (self.reported.get_mut(&uid), self.queue.get(&uid)) else {
                continue;
            };
            // It has found a node since.
            if self.assigned.contains_key(&uid) {
                self.reported.remove(&uid);
                continue;
            }
            reported.is_pending = false;
            return Some(Report {
                pod: Arc::clone(&queued.pod),
                reason: reported.reason,
                message: Arc::clone(&reported.message),
                is_changed: std::mem::take(&mut reported.is_changed),
            });
        }
        None
    }

    /// A report was not written. The next attempt of the pod makes another.
    pub fn not_reported(&mut self, pod: &Uid) {
        self.reported.remove(pod);
    }

    /// A report conflicted at this resource version. It is repeated once the cache has a newer one.
    pub fn mark_stale(&mut self, pod: &Uid, version: u64) {
        let (Some(reported), Some(queued)) = (self.reported.get_mut(pod), self.queue.get(pod)) else {
            return;
        };
        (reported.is_changed, reported.is_stale) = (true, true);
        if queued.pod.metadata.resource_version != version {
            self.report_again(pod);
        }
    }

    fn report_again(&mut self, pod: &Uid) {
        if let Some(reported) = self.reported.get_mut(pod).filter(|reported| reported.is_stale) {
            reported.is_stale = false;
            if !std::mem::replace(&mut reported.is_pending, true) {
                self.reports.push_back(pod.clone());
            }
        }
    }

    /// When [`Self::next_binding`] has something to do next, if no event comes before.
    pub fn next_wakeup(&self) -> Option<Duration> {
        if self.has_more_storage || !self.prebound.is_empty() {
            return Some(Duration::ZERO);
        }
        let deadline = self.prebinds.next_deadline().map(|(deadline, _)| *deadline);
        self.queue.next_wakeup().into_iter().chain(deadline).min()
    }

    /// How a pod would be decided on now. Nothing changes.
    pub fn explain(&self, pod: &Pod) -> Explanation {
        let class = Class::new(pod, demands(pod, self.volumes.of_pod(pod)));
        let mut columns = Columns::default();
        columns.refresh(&class, &self.nodes);
        let search =
            Search { nodes: &self.nodes, class: &class, columns: &columns, percentage: self.percentage };
        search.explain(self.start, pod.status.nominated_node_name.as_deref())
    }

    fn decide(&mut self, pod: &Pod, class: ClassId) -> Result<Slot, Arc<str>> {
        let version = self.nodes.version();
        let nominated = pod.status.nominated_node_name.as_deref();
        if let Some(fit_error) = self.classes.fit_error(class)
            && fit_error.version == version
        {
            return Err(Arc::clone(&fit_error.message));
        }
        let (found, columns) = self.classes.searched(class, &self.nodes);
        let search = Search { nodes: &self.nodes, class: found, columns, percentage: self.percentage };
        let decision = search.run(&mut self.start, nominated).map_err(Arc::<str>::from);
        *self.classes.fit_error(class) =
            decision.as_ref().err().map(|message| FitError { version, message: Arc::clone(message) });
        decision
    }

    fn queue_report(&mut self, pod: Uid, reason: &'static str, message: Arc<str>, now: Duration) {
        let known = self.reported.get(&pod);
        let is_same = known.is_some_and(|known| known.message == message && known.reason == reason);
        if known.is_some_and(|known| is_same && now < known.at + REPEATED_AFTER) {
            return;
        }
        let is_pending = known.is_some_and(|known| known.is_pending);
        // An unreported change stays a change.
        let is_changed = !is_same || known.is_some_and(|known| known.is_changed);
        if !is_pending {
            self.reports.push_back(pod.clone());
        }
        let new = Reported { reason, message, at: now, is_changed, is_pending: true, is_stale: false };
        self.reported.insert(pod, new);
    }

    fn apply_pod(&mut self, pod: &Arc<Pod>, now: Duration) {
        let uid = &pod.metadata.uid;
        match &pod.node_name {
            _ if pod.is_terminal() => self.delete_pod(uid, now),
            Some(node) => {
                self.assign(pod, node, now);
                self.dequeue(uid, now);
            }
            None if self.assigned.contains_key(uid) => self.queue.update(Arc::clone(pod)),
            None if pod.metadata.is_deleting() || is_gated(&pod.spec) => self.dequeue(uid, now),
            None if *pod.spec.scheduler_name == *SCHEDULER_NAME => self.enqueue(pod, now),
            None => {}
        }
    }

    fn delete_pod(&mut self, uid: &Uid, now: Duration) {
        self.dequeue(uid, now);
        self.unassign(uid, now);
    }

    fn apply_node(&mut self, node: &Arc<Node>, now: Duration) {
        let is_first = self.nodes.order().is_empty();
        if let Some(slot) = self.nodes.apply(node) {
            self.reopen(slot, now);
        }
        // The message that there are no nodes is out of date.
        if is_first {
            self.queue.wake_all(now);
        }
    }

    /// Adds a pending pod, or takes it as it is now. One whose demands have changed is tried again.
    fn enqueue(&mut self, pod: &Arc<Pod>, now: Duration) {
        let uid = &pod.metadata.uid;
        let class = self.classes.join(pod, demands(pod, self.volumes.of_pod(pod)));
        if self.queue.get(uid).is_some_and(|queued| queued.class == class) {
            self.classes.leave(class);
            self.queue.update(Arc::clone(pod));
            self.report_again(uid);
            return;
        }
        self.dequeue(uid, now);
        for claim in pod.claim_keys() {
            self.claimants.entry(claim).or_default().insert(uid.clone());
        }
        self.queue.add(Arc::clone(pod), class, now);
    }

    fn dequeue(&mut self, uid: &Uid, now: Duration) {
        let Some(queued) = self.queue.remove(uid) else { return };
        for claim in queued.pod.claim_keys() {
            if let Some(claimants) = self.claimants.get_mut(&claim) {
                claimants.remove(uid);
                if claimants.is_empty() {
                    self.claimants.remove(&claim);
                }
            }
        }
        self.end_prebind(uid, now);
        self.reported.remove(uid);
        self.classes.leave(queued.class);
        self.relay(queued.class, now);
    }

    /// Gives a pod its share of a node, and takes back what it had.
    fn assign(&mut self, pod: &Arc<Pod>, node: &Arc<str>, now: Duration) {
        let uid = &pod.metadata.uid;
        let usage = self.usage(pod);
        if let Some(held) = self.assigned.get_mut(uid)
            && self.nodes.name[held.slot] == *node
            && held.usage == usage
        {
            held.is_assumed = false;
            return;
        }
        // The new share goes first: the node keeps its slot.
        let slot = self.nodes.add_pod(node, &usage);
        let new = Assigned { slot, usage, claims: pod.claim_keys().collect(), is_assumed: false };
        self.volumes.add_user(&new.claims);
        if let Some(old) = self.assigned.insert(uid.clone(), new) {
            self.release(old, uid, now);
        }
    }

    fn unassign(&mut self, uid: &Uid, now: Duration) {
        if let Some(old) = self.assigned.remove(uid) {
            self.release(old, uid, now);
        }
    }

    /// Gives other pods the share and the claims that a pod had.
    fn release(&mut self, Assigned { slot, usage, claims, .. }: Assigned, pod: &Uid, now: Duration) {
        self.nodes.remove_pod(slot, &usage);
        self.reopen(slot, now);
        self.volumes.remove_user(&claims);
        claims.iter().for_each(|claim| self.retry_claimants(claim, Some(pod), now));
    }

    /// The usage of a pod, shared with equal ones.
    fn usage(&mut self, pod: &Pod) -> Arc<Usage> {
        let usage = Usage::of(pod);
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

    /// Has classes tried again that fit a node now.
    fn reopen(&mut self, slot: Slot, now: Duration) {
        for class in self.classes.reopen(&self.nodes, slot) {
            self.queue.wake(class, now);
        }
    }

    /// Keeps one pod of a class due while the class may fit a node: its pods are tried one after the other, and the first failure
    /// holds for all.
    fn relay(&mut self, class: ClassId, now: Duration) {
        if self.classes.fit_error(class).is_none() && !self.queue.is_due(class) {
            self.queue.wake(class, now);
        }
    }
}

#[cfg(test)]
#[path = "core_test.rs"]
mod tests;
