//! Decides which pod goes to which node.
//!
//! Informer events go in; bindings, preemptions and reports come out.
//!
//! # Invariants
//! - Time is given with each call; there is no IO and no randomness.
//! - A pod takes its share of a node from the decision on, until it is gone or its binding fails.
//! - A class with a fit error fits no node: whenever that may have changed, it is tried again.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler` (`schedule_one.go`, `eventhandlers.go`).

mod assigned;
mod claims;
mod nominations;
mod reports;
mod retries;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use keelson_client::Event;
use keelson_client::views::{NamespacedName, Node, Object, Pod, Uid};

use self::assigned::Assigned;
use self::nominations::Nomination;
pub use self::nominations::Preemption;
pub use self::reports::Report;
use self::reports::Reported;
use crate::class::{Class, ClassId, Classes, Demands, FitError};
use crate::columns::Columns;
use crate::framework::{Explanation, Failure, Misses, Search};
use crate::hash::{HashMap, HashSet};
use crate::nodes::{Change, Nodes, Slot};
use crate::plugins::pod_topology_spread::DO_NOT_SCHEDULE;
use crate::plugins::scheduling_gates::is_gated;
use crate::prebind::Prebinds;
use crate::preemption::{Barred, Budgets, Outcome};
use crate::profile::{Configuration, Profile};
use crate::queue::Queue;
use crate::requests::Usage;
use crate::topology::{PodIndex, Relations, Selectors};
use crate::volumes::{ClaimBinding, Volumes};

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

/// The state of a cluster as a scheduler needs it, and the decisions on its pending pods.
#[derive(Debug)]
pub struct Core {
    /// At least one.
    profiles: Vec<Arc<Profile>>,
    /// The place at which the next search for a node begins.
    start: usize,
    /// The same for victims.
    preemption_offset: usize,
    nodes: Nodes,
    index: PodIndex,
    selectors: Selectors,
    budgets: Budgets,
    classes: Classes,
    queue: Queue,
    volumes: Volumes,
    assigned: HashMap<Uid, Assigned>,
    /// Usages that pods share.
    usages: HashSet<Arc<Usage>>,
    usages_swept_at: usize,
    /// The last one that was computed, and its pod: the next pod is mostly of the same template.
    last_usage: Option<(Arc<Pod>, Arc<Usage>)>,
    /// Queued pods by the claims that they mount.
    claimants: BTreeMap<NamespacedName, BTreeSet<Uid>>,
    /// Whether claims may have new choices since their pods were last looked at.
    has_more_storage: bool,
    prebinds: Prebinds,
    /// Pods whose claims have been bound for their nodes.
    prebound: VecDeque<Binding>,
    nominations: HashMap<Uid, Nomination>,
    preemptions: VecDeque<Preemption>,
    /// Pods with something to report.
    reports: VecDeque<Uid>,
    reported: HashMap<Uid, Reported>,
}

impl Default for Core {
    fn default() -> Core {
        Core::configured(&Configuration::default())
    }
}

impl Core {
    /// A scheduler of an empty cluster, with the default profile. `percentage_of_nodes_to_score` ends a search when so many nodes
    /// are feasible; 100 looks at all nodes, 0 adapts the percentage to their number.
    pub fn new(percentage_of_nodes_to_score: usize) -> Core {
        let profiles = vec![Profile { percentage_of_nodes_to_score, ..Profile::default() }];
        Core::configured(&Configuration { profiles, ..Configuration::default() })
    }

    /// A scheduler of an empty cluster.
    ///
    /// # Panics
    /// Without a profile.
    pub fn configured(configuration: &Configuration) -> Core {
        assert!(!configuration.profiles.is_empty(), "a configuration has a profile");
        Core {
            profiles: configuration.profiles.iter().cloned().map(Arc::new).collect(),
            start: 0,
            preemption_offset: 0,
            nodes: Nodes::default(),
            index: PodIndex::default(),
            selectors: Selectors::default(),
            budgets: Budgets::default(),
            classes: Classes::default(),
            queue: Queue::new(configuration),
            volumes: Volumes::default(),
            assigned: HashMap::default(),
            usages: HashSet::default(),
            usages_swept_at: 0,
            last_usage: None,
            claimants: BTreeMap::new(),
            has_more_storage: false,
            prebinds: Prebinds::default(),
            prebound: VecDeque::new(),
            nominations: HashMap::default(),
            preemptions: VecDeque::new(),
            reports: VecDeque::new(),
            reported: HashMap::default(),
        }
    }

    /// Takes an event of the resources that the scheduler watches.
    pub fn on_event(&mut self, event: &Event, now: Duration) {
        let (object, is_present) = match event {
            Event::Applied { new, .. } => (new, true),
            Event::Deleted(old) => (old, false),
            Event::Synced => return,
        };
        match object {
            Object::Pod(pod) => {
                self.apply_storage(object, is_present, now);
                match is_present {
                    true => self.apply_pod(pod, now),
                    false => self.delete_pod(&pod.metadata.uid, now),
                }
            }
            Object::Node(node) if is_present => self.apply_node(node, now),
            Object::Node(node) => self.delete_node(&node.metadata.name, now),
            Object::PodDisruptionBudget(budget) => self.budgets.on_event(budget, is_present),
            Object::Namespace(_)
            | Object::Service(_)
            | Object::ReplicationController(_)
            | Object::ReplicaSet(_)
            | Object::StatefulSet(_) => self.apply_selector(object, is_present, now),
            _ => self.apply_storage(object, is_present, now),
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
            match self.decide(&pod, class, now) {
                Ok(slot) => {
                    assert!(!self.assigned.contains_key(&uid), "a pod has one node");
                    self.assign(&pod, &Arc::clone(&self.nodes.name[slot]), true, now);
                    self.nominate(&pod, None, now);
                    self.relay(class, now);
                    return Some(self.with_claims(pod, class, slot));
                }
                Err(message) => {
                    if !self.is_preempting(&uid) {
                        self.queue.add_unschedulable(&uid, now);
                    }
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
        self.nominate(&queued, None, now);
        // A change of class afterwards would end its back-off.
        self.refresh_class(pod, now);
        self.queue.failed(pod, now);
        self.queue_report(pod.clone(), "SchedulerError", message.into(), now);
        // It may have changed while it was in flight.
        self.apply_pod(&queued, now);
    }

    /// When [`Self::next_binding`] has something to do next, if no event comes before.
    pub fn next_wakeup(&self) -> Option<Duration> {
        if self.has_more_storage || !self.prebound.is_empty() {
            return Some(Duration::ZERO);
        }
        let deadline = self.prebinds.next_deadline().map(|(deadline, _)| *deadline);
        self.queue.next_wakeup().into_iter().chain(deadline).min()
    }

    /// How a pod would be decided on now; by the first profile if none has its `schedulerName`. Nothing changes.
    pub fn explain(&self, pod: &Pod) -> Explanation {
        self.inspect(pod, |search, columns| search.explain(columns, self.start))
    }

    /// Every check that a pod fails on each node, or the reason that holds for all nodes. Nothing changes.
    pub(crate) fn misses(&self, pod: &Pod) -> Result<Misses, String> {
        self.inspect(pod, |search, columns| search.misses(columns))
    }

    /// A pod that waits for a node.
    pub fn pending(&self, pod: &Uid) -> Option<&Arc<Pod>> {
        self.queue.get(pod).map(|queued| &queued.pod)
    }

    /// A number that is equal for pending pods that are alike. It may be given again once they are gone.
    pub fn class_of(&self, pod: &Uid) -> Option<usize> {
        self.queue.get(pod).map(|queued| queued.class)
    }

    fn inspect<T>(&self, pod: &Pod, look: impl FnOnce(&Search<'_>, &mut Columns) -> T) -> T {
        let profile = self.profile(pod).unwrap_or(&self.profiles[0]);
        let class = Class::new(pod, profile, self.demands(pod, profile));
        let Core { nodes, volumes, budgets, .. } = self;
        let preemptor = &self.preemptor(pod, None);
        let search = Search { nodes, volumes, budgets, class: &class, pod: &pod.metadata.uid, preemptor };
        look(&search, &mut Columns::new(&class, nodes, &self.index))
    }

    /// The node for a pod in flight, or the message of its condition. Without a node, it may have become a preemptor.
    fn decide(&mut self, pod: &Arc<Pod>, id: ClassId, now: Duration) -> Result<Slot, Arc<str>> {
        if let Some(fit_error) = self.classes.fit_error(id)
            && fit_error.version == Some(self.nodes.version())
        {
            return Err(Arc::clone(&fit_error.message));
        }
        self.classes.set_fit_error(id, None);
        let preemptor = &self.preemptor(pod, Some(now));
        let Core { nodes, volumes, budgets, start, .. } = self;
        let decision = self.classes.search(id, nodes, &self.index, |class, columns| {
            Search { nodes, volumes, budgets, class, pod: &pod.metadata.uid, preemptor }.run(columns, start)
        });
        let Failure { message, by_topology, preemption } = match decision {
            Ok(slot) => return Ok(slot),
            Err(failure) => failure,
        };
        let message = Arc::<str>::from(message);
        // A bar ends with time.
        let version = (preemptor.barred == Barred::None).then(|| self.nodes.version());
        let fit_error = FitError { version, message: Arc::clone(&message), by_topology, nominated: None };
        match preemption {
            Outcome::Found { candidates, chosen } => {
                self.preemption_offset = self.preemption_offset.wrapping_add(candidates.len());
                self.preempt(Arc::clone(pod), candidates[chosen].victims(&self.nodes), fit_error, now);
            }
            Outcome::NoCandidate => {
                self.nominate(pod, None, now);
                self.classes.set_fit_error(id, Some(fit_error));
            }
            Outcome::NotEligible => {
                let nominated = self.nominated_slot(&pod.metadata.uid);
                self.classes.set_fit_error(id, Some(FitError { nominated, ..fit_error }));
            }
        }
        Err(message)
    }

    /// The profile of a pod, if it is one of ours.
    fn profile(&self, pod: &Pod) -> Option<&Arc<Profile>> {
        self.profiles.iter().find(|profile| profile.scheduler_name == pod.spec.scheduler_name)
    }

    fn demands(&self, pod: &Pod, profile: &Profile) -> Demands {
        let relations = Relations::of(pod, profile, &self.selectors, &self.index);
        let is_nominee = self.nominations.contains_key(&pod.metadata.uid);
        Demands::new(pod, self.volumes.needs(pod, profile), relations, is_nominee)
    }

    /// Adds one of our pods to the class that it has now.
    fn join(&mut self, pod: &Pod) -> ClassId {
        let profile = Arc::clone(self.profile(pod).expect("a queued pod has a profile"));
        let demands = self.demands(pod, &profile);
        self.classes.join(pod, &profile, demands)
    }

    /// Puts a pod in flight into the class that claims, selectors and other pods' terms give it now.
    fn refresh_class(&mut self, uid: &Uid, now: Duration) -> (Arc<Pod>, ClassId) {
        let pod = Arc::clone(&self.queue.get(uid).expect("a pod in flight is in the queue").pod);
        let class = self.join(&pod);
        let previous = self.queue.set_class(uid, class);
        self.classes.leave(previous);
        if previous != class {
            self.relay(previous, now);
        }
        (pod, class)
    }

    fn apply_pod(&mut self, pod: &Arc<Pod>, now: Duration) {
        let uid = &pod.metadata.uid;
        match &pod.node_name {
            _ if pod.is_terminal() => self.delete_pod(uid, now),
            Some(node) => {
                self.assign(pod, node, false, now);
                self.dequeue(uid, now);
            }
            None if self.assigned.contains_key(uid) => self.queue.update(Arc::clone(pod)),
            None => match self.profile(pod).map(|profile| profile.honors_gates && is_gated(&pod.spec)) {
                Some(false) if !pod.metadata.is_deleting() => self.enqueue(pod, now),
                _ => self.dequeue(uid, now),
            },
        }
    }

    fn delete_pod(&mut self, uid: &Uid, now: Duration) {
        self.dequeue(uid, now);
        self.unassign(uid, now);
    }

    fn apply_node(&mut self, node: &Arc<Node>, now: Duration) {
        let is_first = self.nodes.is_empty();
        let Some((slot, change)) = self.nodes.apply(node) else { return };
        if change == Change::Static {
            self.classes.move_node(&self.nodes, slot);
        }
        self.retry_after_node(slot, change == Change::Static, now);
        // The message that there are no nodes is out of date.
        if is_first {
            self.queue.wake_all(now);
        }
    }

    fn delete_node(&mut self, name: &Arc<str>, now: Duration) {
        if let Some(slot) = self.nodes.delete(name) {
            self.classes.move_node(&self.nodes, slot);
            self.retry_after_node(slot, true, now);
        }
        self.prebinds.on_node(name).iter().for_each(|pod| self.check_prebind(pod, now));
    }

    /// Takes a namespace, a Service or an owner of pods. A pod whose rules change with it finds its new class when it is tried.
    fn apply_selector(&mut self, object: &Object, is_present: bool, now: Duration) {
        if !self.selectors.on_event(object, is_present) {
            return;
        }
        let mut defaults =
            self.profiles.iter().flat_map(|profile| profile.default_constraints.iter().flatten());
        if matches!(object, Object::Namespace(_)) {
            self.reopen(now, |class, _, _| !class.relations().hard.is_empty());
        } else if defaults.any(|constraint| *constraint.when_unsatisfiable == *DO_NOT_SCHEDULE) {
            // The pods of one class may differ in the labels that the selector reads.
            self.queue.wake_all(now);
        }
    }

    /// Adds a pending pod, or takes it as it is now. One whose demands have changed is tried again.
    fn enqueue(&mut self, pod: &Arc<Pod>, now: Duration) {
        let uid = &pod.metadata.uid;
        self.observe_nomination(pod, now);
        if self.is_preempting(uid) {
            return self.queue.update(Arc::clone(pod));
        }
        let class = self.join(pod);
        if self.class_of(uid) == Some(class) {
            self.classes.leave(class);
            self.queue.update(Arc::clone(pod));
        } else {
            self.leave_queue(uid, now);
            for claim in pod.claim_keys() {
                self.claimants.entry(claim).or_default().insert(uid.clone());
            }
            self.queue.add(Arc::clone(pod), class, now);
        }
        self.report_again(uid);
    }

    /// Forgets a pod that no longer waits for a node.
    fn dequeue(&mut self, uid: &Uid, now: Duration) {
        if self.leave_queue(uid, now) {
            self.forget_nomination(uid, now);
            self.reported.remove(uid);
        }
    }

    /// Removes a pod from the queue and its class; returns whether it was there.
    fn leave_queue(&mut self, uid: &Uid, now: Duration) -> bool {
        let Some(queued) = self.queue.remove(uid) else { return false };
        for claim in queued.pod.claim_keys() {
            if let Some(claimants) = self.claimants.get_mut(&claim) {
                claimants.remove(uid);
                if claimants.is_empty() {
                    self.claimants.remove(&claim);
                }
            }
        }
        self.end_prebind(uid, now);
        self.classes.leave(queued.class);
        self.relay(queued.class, now);
        true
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
#[path = "core/properties_test.rs"]
mod properties;
#[cfg(test)]
#[path = "core_test.rs"]
mod tests;
