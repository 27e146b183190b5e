//! The choice of pending pods that get a `SchedulingAdvice` Event, and when.
//!
//! # Invariants
//! - Advice looks at all nodes, so it is computed once for the pods of a class that have one message.
//! - Computations and Events are rate limited. The pod that failed last is served first: somebody may be watching it.
//! - A pod that finds a node within [`DELAY`] costs nothing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use keelson_client::views::{Pod, Uid};

use crate::core::Core;
use crate::hash::HashMap;

const DELAY: Duration = Duration::from_secs(2);
/// The shares of time that a computation and an Event take from the budget: 5 and 100 a second.
const COMPUTATION_COST: Duration = Duration::from_millis(200);
const EVENT_COST: Duration = Duration::from_millis(10);
/// The budget that may be spent at once.
const BURST: Duration = Duration::from_secs(2);
/// How long advice serves other pods. The cluster can change while the message does not.
const VALID_FOR: Duration = Duration::from_secs(60);
/// Waiting pods; the oldest are dropped.
const WAITING_MAX: usize = 1 << 16;

/// When a pod is due, and its UID.
type Turn = (Duration, Uid);

#[derive(Default)]
pub(super) struct Adviser {
    /// Pods without advice, with their messages.
    waiting: BTreeMap<Turn, Arc<str>>,
    due: HashMap<Uid, Duration>,
    /// By class.
    known: HashMap<usize, Known>,
    /// The budget is spent up to this time.
    spent_until: Duration,
}

struct Known {
    /// The pod that it was computed for. While that is in the class, the class's number has not been reused.
    pod: Uid,
    message: Arc<str>,
    advice: Option<Arc<str>>,
    at: Duration,
}

impl Adviser {
    /// A pod was reported as unschedulable. One that waits already keeps its turn.
    pub(super) fn add(&mut self, pod: &Uid, message: Arc<str>, now: Duration) {
        let due = *self.due.entry(pod.clone()).or_insert(now + DELAY);
        self.waiting.insert((due, pod.clone()), message);
        if self.waiting.len() > WAITING_MAX
            && let Some(((_, oldest), _)) = self.waiting.pop_first()
        {
            self.due.remove(&oldest);
        }
    }

    /// A pod needs no advice any more.
    pub(super) fn remove(&mut self, pod: &Uid) {
        if let Some(due) = self.due.remove(pod) {
            self.waiting.remove(&(due, pod.clone()));
        }
    }

    /// The next pod with its advice, if one is due and the budget allows.
    pub(super) fn next(&mut self, core: &Core, now: Duration) -> Option<(Arc<Pod>, Arc<str>)> {
        while self.spent_until < now + BURST {
            let after = (now + Duration::from_nanos(1), Uid::Uuid([0; 16]));
            let turn = self.waiting.range(..after).next_back()?.0.clone();
            let (message, (_, uid)) = (self.waiting.remove(&turn)?, turn);
            self.due.remove(&uid);
            let (Some(pod), Some(class)) = (core.pending(&uid), core.class_of(&uid)) else { continue };
            if let Some(advice) = self.advice(core, pod, class, message, now) {
                self.spend(EVENT_COST, now);
                return Some((Arc::clone(pod), advice));
            }
        }
        None
    }

    /// When [`Self::next`] has something to do. After a burst that is when half of the budget is back, so that work comes in
    /// batches.
    pub(super) fn next_wakeup(&self) -> Option<Duration> {
        let ((due, _), _) = self.waiting.first_key_value()?;
        Some(self.spent_until.saturating_sub(BURST / 2).max(*due))
    }

    fn advice(
        &mut self,
        core: &Core,
        pod: &Pod,
        class: usize,
        message: Arc<str>,
        now: Duration,
    ) -> Option<Arc<str>> {
        let is_valid = |known: &Known| now < known.at + VALID_FOR;
        if let Some(known) = self.known.get(&class)
            && is_valid(known)
            && known.message == message
            && core.class_of(&known.pod) == Some(class)
        {
            return known.advice.clone();
        }
        self.spend(COMPUTATION_COST, now);
        self.known.retain(|_, known| is_valid(known));
        let advice: Option<Arc<str>> = core.advice(pod).map(Arc::from);
        self.known
            .insert(class, Known { pod: pod.metadata.uid.clone(), message, advice: advice.clone(), at: now });
        advice
    }

    fn spend(&mut self, cost: Duration, now: Duration) {
        self.spent_until = self.spent_until.max(now) + cost;
    }
}
