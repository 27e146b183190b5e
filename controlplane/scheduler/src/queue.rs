//! The scheduling queue: pending pods, and when each is tried.
//!
//! # Invariants
//! - A pod is in one sub-queue: active, backing off after a rejection or an error, unschedulable, or in flight.
//! - The active pod of highest priority that has waited longest is tried next. When none is active, one that backs off after a
//!   rejection is.
//! - Back-off doubles with each failure in a row, by default from one second up to ten; it ends with a whole second.
//! - An unschedulable pod is tried again when its class is woken, at the latest after five minutes.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/backend/queue`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use keelson_client::views::{Pod, Uid};

use crate::class::ClassId;
use crate::hash::HashMap;
use crate::plugins::priority_sort::{SortKey, sort_key};
use crate::profile::Configuration;

const UNSCHEDULABLE_MAX: Duration = Duration::from_secs(5 * 60);

/// A pod in the queue.
#[derive(Debug)]
pub(crate) struct Queued {
    /// As it is now.
    pub(crate) pod: Arc<Pod>,
    /// Its class.
    pub(crate) class: ClassId,
    /// Tells pods apart that came at the same time.
    number: u64,
    /// When it came, or was tried last.
    since: Duration,
    unschedulable_count: u32,
    /// Errors in a row.
    errors: u32,
    sub_queue: SubQueue,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SubQueue {
    Active,
    /// Until a time.
    Backoff(Duration),
    /// The same after an error; never ends early.
    ErrorBackoff(Duration),
    Unschedulable,
    InFlight,
}

impl Queued {
    fn sort_key(&self) -> SortKey {
        sort_key(self.pod.spec.priority, self.since, self.number)
    }

    /// When the back-off ends; in the past for a pod that has never failed.
    fn ready_at(&self, Backoff { first, max }: Backoff) -> Duration {
        let failures = if self.errors > 0 { self.errors } else { self.unschedulable_count };
        match failures.checked_sub(1) {
            None => Duration::ZERO,
            Some(doublings) => {
                let backoff = first.saturating_mul(1 << doublings.min(31)).min(max);
                Duration::from_secs((self.since + backoff).as_secs() + 1)
            }
        }
    }
}

/// The shortest and the longest back-off.
#[derive(Clone, Copy, Debug)]
struct Backoff {
    first: Duration,
    max: Duration,
}

impl Backoff {
    fn of(configuration: &Configuration) -> Backoff {
        Backoff { first: configuration.pod_initial_backoff, max: configuration.pod_max_backoff }
    }
}

impl Default for Backoff {
    fn default() -> Backoff {
        Backoff::of(&Configuration::default())
    }
}

#[derive(Debug, Default)]
pub(crate) struct Queue {
    limits: Backoff,
    pods: HashMap<Uid, Queued>,
    active: BTreeMap<SortKey, Uid>,
    backoff: BTreeMap<(Duration, SortKey), Uid>,
    error_backoff: BTreeMap<(Duration, SortKey), Uid>,
    unschedulable: HashMap<ClassId, BTreeMap<SortKey, Uid>>,
    /// Unschedulable pods by the time of their last attempt.
    leftover: BTreeMap<(Duration, u64), Uid>,
    /// Pods per class that can be tried now: active, or backing off after a rejection. Pods in error backoff block no others.
    due: HashMap<ClassId, usize>,
    count: u64,
}

impl Queue {
    pub(crate) fn new(configuration: &Configuration) -> Queue {
        Queue { limits: Backoff::of(configuration), ..Queue::default() }
    }

    /// Adds a pod, which is tried as soon as possible.
    pub(crate) fn add(&mut self, pod: Arc<Pod>, class: ClassId, now: Duration) {
        self.count += 1;
        let uid = pod.metadata.uid.clone();
        let new = Queued {
            pod,
            class,
            number: self.count,
            since: now,
            unschedulable_count: 0,
            errors: 0,
            sub_queue: SubQueue::InFlight,
        };
        assert!(self.pods.insert(uid.clone(), new).is_none(), "a pod is in the queue once");
        self.put(&uid, SubQueue::Active);
    }

    /// A pod, if it is here.
    pub(crate) fn get(&self, uid: &Uid) -> Option<&Queued> {
        self.pods.get(uid)
    }

    /// Replaces a pod by its newer state, which is of the same class.
    pub(crate) fn update(&mut self, pod: Arc<Pod>) {
        if let Some(queued) = self.pods.get_mut(&pod.metadata.uid) {
            queued.pod = pod;
        }
    }

    /// Moves a pod in flight to another class, and returns its previous one.
    pub(crate) fn set_class(&mut self, uid: &Uid, class: ClassId) -> ClassId {
        let queued = self.pods.get_mut(uid).expect("the pod is in the queue");
        assert_eq!(queued.sub_queue, SubQueue::InFlight, "sub-queues count their pods by class");
        std::mem::replace(&mut queued.class, class)
    }

    /// Removes a pod.
    pub(crate) fn remove(&mut self, uid: &Uid) -> Option<Queued> {
        self.take(uid);
        self.pods.remove(uid)
    }

    /// Takes the pod that is tried next. It is in flight until it is removed, rejected or failed.
    pub(crate) fn pop(&mut self, now: Duration) -> Option<Uid> {
        self.flush(now);
        let next = self.active.values().next().or_else(|| self.backoff.values().next())?.clone();
        self.take(&next);
        Some(next)
    }

    /// Puts a pod aside that no node takes.
    pub(crate) fn add_unschedulable(&mut self, uid: &Uid, now: Duration) {
        let Some(queued) = self.pods.get_mut(uid) else { return };
        (queued.unschedulable_count, queued.errors, queued.since) = (queued.unschedulable_count + 1, 0, now);
        self.put(uid, SubQueue::Unschedulable);
    }

    /// Tries a pod again after its back-off: its last attempt ended with an error.
    pub(crate) fn failed(&mut self, uid: &Uid, now: Duration) {
        let Some(queued) = self.pods.get_mut(uid) else { return };
        (queued.errors, queued.since) = (queued.errors + 1, now);
        let ready_at = queued.ready_at(self.limits);
        self.put(uid, SubQueue::ErrorBackoff(ready_at));
    }

    /// Whether a pod backs off after an error.
    #[cfg(test)]
    pub(crate) fn is_after_error(&self, uid: &Uid) -> bool {
        matches!(self.pods[uid].sub_queue, SubQueue::ErrorBackoff(_))
    }

    /// Whether a pod of a class can be tried now.
    pub(crate) fn is_due(&self, class: ClassId) -> bool {
        self.due.contains_key(&class)
    }

    /// Has the first unschedulable pod of a class tried again.
    pub(crate) fn wake(&mut self, class: ClassId, now: Duration) {
        let first = self.unschedulable.get(&class).and_then(|pods| pods.values().next());
        if let Some(uid) = first.cloned() {
            self.activate(&uid, now);
        }
    }

    /// Has all unschedulable pods tried again.
    pub(crate) fn wake_all(&mut self, now: Duration) {
        let all: Vec<Uid> = self.leftover.values().cloned().collect();
        all.iter().for_each(|uid| self.activate(uid, now));
    }

    /// When a pod is due next, if nothing happens before.
    pub(crate) fn next_wakeup(&self) -> Option<Duration> {
        if !self.active.is_empty() || !self.backoff.is_empty() {
            return Some(Duration::ZERO);
        }
        let error = self.error_backoff.keys().next().map(|(ready_at, _)| *ready_at);
        let leftover = self.leftover.keys().next().map(|(since, _)| *since + UNSCHEDULABLE_MAX);
        error.into_iter().chain(leftover).min()
    }

    /// Activates pods whose back-off has ended, and those that have been unschedulable for too long.
    fn flush(&mut self, now: Duration) {
        let first = |queue: &BTreeMap<(Duration, SortKey), Uid>| {
            queue.first_key_value().filter(|((ready_at, _), _)| *ready_at <= now).map(|(_, uid)| uid.clone())
        };
        while let Some(uid) = first(&self.backoff).or_else(|| first(&self.error_backoff)) {
            self.take(&uid);
            self.put(&uid, SubQueue::Active);
        }
        while let Some(((since, _), uid)) = self.leftover.first_key_value()
            && *since + UNSCHEDULABLE_MAX <= now
        {
            let uid = uid.clone();
            self.activate(&uid, now);
        }
    }

    fn activate(&mut self, uid: &Uid, now: Duration) {
        let ready_at = self.pods[uid].ready_at(self.limits);
        self.take(uid);
        self.put(uid, if ready_at <= now { SubQueue::Active } else { SubQueue::Backoff(ready_at) });
    }

    /// Moves a pod in flight to a sub-queue.
    fn put(&mut self, uid: &Uid, sub_queue: SubQueue) {
        let queued = self.pods.get_mut(uid).expect("the pod is in the queue");
        assert_eq!(queued.sub_queue, SubQueue::InFlight, "a pod is in one place");
        queued.sub_queue = sub_queue;
        let (key, class, uid) = (queued.sort_key(), queued.class, uid.clone());
        match sub_queue {
            SubQueue::Active => drop(self.active.insert(key, uid)),
            SubQueue::Backoff(ready_at) => drop(self.backoff.insert((ready_at, key), uid)),
            SubQueue::ErrorBackoff(ready_at) => {
                self.error_backoff.insert((ready_at, key), uid);
                return;
            }
            SubQueue::Unschedulable => {
                self.leftover.insert((queued.since, queued.number), uid.clone());
                self.unschedulable.entry(class).or_default().insert(key, uid);
                return;
            }
            SubQueue::InFlight => return,
        }
        *self.due.entry(class).or_default() += 1;
    }

    /// Takes a pod out of its sub-queue; it is in flight then.
    fn take(&mut self, uid: &Uid) {
        let Some(queued) = self.pods.get_mut(uid) else { return };
        let sub_queue = std::mem::replace(&mut queued.sub_queue, SubQueue::InFlight);
        let (key, class) = (queued.sort_key(), queued.class);
        let taken = match sub_queue {
            SubQueue::Active => self.active.remove(&key),
            SubQueue::Backoff(ready_at) => self.backoff.remove(&(ready_at, key)),
            SubQueue::ErrorBackoff(ready_at) => {
                assert!(
                    self.error_backoff.remove(&(ready_at, key)).is_some(),
                    "a pod is where its place says"
                );
                return;
            }
            SubQueue::Unschedulable => {
                self.leftover.remove(&(queued.since, queued.number));
                let pods = self.unschedulable.get_mut(&class).expect("the class has an unschedulable pod");
                pods.remove(&key);
                if pods.is_empty() {
                    self.unschedulable.remove(&class);
                }
                return;
            }
            SubQueue::InFlight => return,
        };
        assert!(taken.is_some(), "a pod is where its place says");
        let due = self.due.get_mut(&class).expect("the class has a pod that is due");
        *due -= 1;
        if *due == 0 {
            self.due.remove(&class);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const CLASS: ClassId = 0;

    fn pod(name: &str, priority: i32) -> Arc<Pod> {
        let pod = json!({ "metadata": { "name": name, "uid": name }, "spec": { "priority": priority } });
        Arc::new(serde_json::from_value(pod).expect("a pod"))
    }

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn pop(queue: &mut Queue, now: u64) -> Option<String> {
        queue.pop(seconds(now)).map(|uid| uid.to_string())
    }

    fn uid(name: &str) -> Uid {
        Uid::new(name)
    }

    #[test]
    fn priority_decides_then_age() {
        let mut queue = Queue::default();
        for (name, priority, since) in [("old", 0, 1), ("low", -1, 0), ("high", 9, 3), ("young", 0, 2)] {
            queue.add(pod(name, priority), CLASS, seconds(since));
        }
        let all: Vec<_> = std::iter::from_fn(|| pop(&mut queue, 4)).collect();
        assert_eq!(all, ["high", "old", "young", "low"]);
    }

    #[test]
    fn errors_back_off_from_one_second_to_ten() {
        let mut queue = Queue::default();
        queue.add(pod("a", 0), CLASS, seconds(0));
        let mut now = 0;
        for backoff in [1, 2, 4, 8, 10, 10] {
            assert_eq!(pop(&mut queue, now).as_deref(), Some("a"));
            queue.failed(&uid("a"), seconds(now));
            // It ends with a whole second.
            assert_eq!(queue.next_wakeup(), Some(seconds(now + backoff + 1)));
            assert_eq!(pop(&mut queue, now + backoff), None);
            now += backoff + 1;
        }
    }

    #[test]
    fn a_refused_pod_waits_until_its_class_is_woken_or_five_minutes_are_over() {
        let mut queue = Queue::default();
        for name in ["a", "b"] {
            queue.add(pod(name, 0), CLASS, seconds(0));
        }
        for _ in 0..2 {
            let uid = queue.pop(seconds(0)).expect("both are active");
            queue.add_unschedulable(&uid, seconds(0));
        }
        assert_eq!((pop(&mut queue, 60), queue.is_due(CLASS)), (None, false));
        queue.wake(CLASS, seconds(0));
        assert!(queue.is_due(CLASS));
        // It still backs off, but nothing else is active.
        assert_eq!((pop(&mut queue, 0), pop(&mut queue, 0)), (Some("a".to_owned()), None));
        queue.add_unschedulable(&uid("a"), seconds(100));
        assert_eq!(queue.next_wakeup(), Some(seconds(300)));
        assert_eq!((pop(&mut queue, 299), pop(&mut queue, 300)), (None, Some("b".to_owned())));
        assert_eq!((pop(&mut queue, 399), pop(&mut queue, 400)), (None, Some("a".to_owned())));
    }

    #[test]
    fn removed_pods_leave_nothing() {
        let mut queue = Queue::default();
        for name in ["active", "refused", "failed", "flying"] {
            queue.add(pod(name, 0), CLASS, seconds(0));
        }
        queue.take(&uid("refused"));
        queue.add_unschedulable(&uid("refused"), seconds(0));
        queue.take(&uid("failed"));
        queue.failed(&uid("failed"), seconds(0));
        queue.take(&uid("flying"));
        for name in ["active", "refused", "failed", "flying"] {
            assert!(queue.remove(&uid(name)).is_some());
        }
        assert!(queue.pods.is_empty() && queue.due.is_empty() && queue.unschedulable.is_empty());
        assert_eq!(queue.next_wakeup(), None);
    }
}
