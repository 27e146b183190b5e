//! A deduplicating, delaying queue of keys to reconcile; [`Schedule`] is its pure core.
//!
//! # Invariants
//! - A key is reconciled by one worker at a time.
//! - A key added meanwhile is requeued afterwards, so no change is missed.
//! - A key that fails is retried with backoff.
//!
//! Source: client-go `util/workqueue`.

use std::collections::{BTreeMap, HashMap};
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt, future};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::backoff;
use crate::clock::Clock;

pub struct WorkQueue<K> {
    clock: Arc<dyn Clock>,
    schedule: Mutex<Schedule<K>>,
    added: Notify,
}

impl<K: Clone + Debug + Eq + Hash + Send> WorkQueue<K> {
    pub fn new(clock: Arc<dyn Clock>) -> WorkQueue<K> {
        WorkQueue { clock, schedule: Mutex::new(Schedule::default()), added: Notify::new() }
    }

    pub fn add(&self, key: K) {
        self.add_after(key, Duration::ZERO);
    }

    /// Enqueues a key after a delay, unless it is due earlier.
    pub fn add_after(&self, key: K, time: Duration) {
        self.schedule.lock().add(key, self.clock.uptime() + time);
        self.added.notify_one();
    }

    /// Reconciles keys, as many at once as there are `workers`; never returns.
    pub async fn run<F, E>(&self, workers: usize, reconcile: impl Fn(K) -> F + Sync)
    where
        F: Future<Output = Result<(), E>> + Send,
        E: Display,
    {
        let mut running = FuturesUnordered::new();
        loop {
            let now = self.clock.uptime();
            while running.len() < workers
                && let Some(key) = self.schedule.lock().begin(now)
            {
                running.push(reconcile(key.clone()).map(|done| (key, done)));
            }
            let next = if running.len() < workers { self.schedule.lock().next() } else { None };
            let turn = async {
                match next {
                    Some(at) => self.clock.sleep(at.saturating_sub(now)).await,
                    None => future::pending().await,
                }
            };
            tokio::select! {
                biased;
                Some((key, done)) = running.next() => self.end(&key, done),
                () = turn => {}
                () = self.added.notified() => {}
            }
        }
    }

    fn end<E: Display>(&self, key: &K, done: Result<(), E>) {
        if let Err(error) = &done {
            tracing::debug!(?key, %error, "sync failed; requeuing");
        }
        let after = |failures| backoff::delay(failures, &*self.clock);
        self.schedule.lock().end(key, self.clock.uptime(), done.is_ok(), after);
    }
}

/// The due times of keys, in uptime.
#[derive(Debug)]
struct Schedule<K> {
    keys: HashMap<K, State>,
    /// By time and by the order in which they came.
    waiting: BTreeMap<Due, K>,
    count: u64,
}

type Due = (Duration, u64);

#[derive(Debug, Default)]
struct State {
    due: Option<Due>,
    is_processing: bool,
    /// The due time of an add that came while the key was being processed.
    dirty: Option<Duration>,
    failures: u32,
}

impl<K> Default for Schedule<K> {
    fn default() -> Schedule<K> {
        Schedule { keys: HashMap::new(), waiting: BTreeMap::new(), count: 0 }
    }
}

impl<K: Clone + Eq + Hash> Schedule<K> {
    /// Schedules a key, unless it is due no later already.
    fn add(&mut self, key: K, at: Duration) {
        let state = self.keys.entry(key.clone()).or_default();
        if state.is_processing {
            state.dirty = Some(state.dirty.map_or(at, |held| held.min(at)));
            return;
        }
        if state.due.is_some_and(|(held, _)| held <= at) {
            return;
        }
        if let Some(held) = state.due.take() {
            self.waiting.remove(&held);
        }
        self.count += 1;
        state.due = Some((at, self.count));
        self.waiting.insert((at, self.count), key);
    }

    /// Pops the next due key; it is being processed until [`Self::end`].
    fn begin(&mut self, now: Duration) -> Option<K> {
        let turn = self.waiting.first_entry().filter(|turn| turn.key().0 <= now)?;
        let key = turn.remove();
        let state = self.keys.get_mut(&key).expect("a waiting key has a state");
        assert!(!state.is_processing, "a key is processed by one worker at a time");
        (state.due, state.is_processing) = (None, true);
        Some(key)
    }

    /// Finishes a key. `after` gives the backoff for a number of failures.
    fn end(&mut self, key: &K, now: Duration, is_done: bool, after: impl FnOnce(u32) -> Duration) {
        let state = self.keys.get_mut(key).expect("a key being processed has a state");
        state.is_processing = false;
        state.failures = if is_done { 0 } else { state.failures + 1 };
        let again = state.dirty.take();
        let retry = (!is_done).then(|| now + after(state.failures));
        match again.into_iter().chain(retry).min() {
            Some(at) => self.add(key.clone(), at),
            None => drop(self.keys.remove(key)),
        }
    }

    /// When the next key is due.
    fn next(&self) -> Option<Duration> {
        self.waiting.first_key_value().map(|((at, _), _)| *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn after(failures: u32) -> Duration {
        seconds(10 * u64::from(failures))
    }

    #[test]
    fn a_key_is_dealt_with_by_one_and_again_if_it_was_added_meanwhile() {
        let mut schedule = Schedule::default();
        for key in ["a", "b", "a"] {
            schedule.add(key, seconds(1));
        }
        assert_eq!((schedule.begin(seconds(0)), schedule.next()), (None, Some(seconds(1))));
        assert_eq!(schedule.begin(seconds(1)), Some("a"));
        schedule.add("a", seconds(1));
        assert_eq!((schedule.begin(seconds(1)), schedule.begin(seconds(1))), (Some("b"), None));
        schedule.end(&"a", seconds(2), true, after);
        schedule.end(&"b", seconds(2), true, after);
        assert_eq!((schedule.begin(seconds(2)), schedule.begin(seconds(2))), (Some("a"), None));
        schedule.end(&"a", seconds(2), true, after);
        assert!(schedule.keys.is_empty() && schedule.waiting.is_empty(), "what is done leaves nothing");
    }

    #[test]
    fn a_turn_that_is_given_for_later_waits_unless_there_is_an_earlier_one() {
        let mut schedule = Schedule::default();
        schedule.add("a", seconds(0));
        schedule.begin(seconds(0));
        for at in [50, 30, 40] {
            schedule.add("a", seconds(at));
        }
        schedule.end(&"a", seconds(1), true, after);
        assert_eq!((schedule.begin(seconds(29)), schedule.next()), (None, Some(seconds(30))));
        schedule.add("a", seconds(5));
        assert_eq!(schedule.begin(seconds(5)), Some("a"));
        schedule.end(&"a", seconds(5), true, after);
        assert_eq!(schedule.next(), None);
    }

    #[test]
    fn a_failing_key_backs_off_unless_it_is_added_again() {
        let mut schedule = Schedule::default();
        schedule.add("a", seconds(0));
        for (now, next) in [(0, 10), (10, 30), (30, 60)] {
            assert_eq!(schedule.begin(seconds(now)), Some("a"));
            schedule.end(&"a", seconds(now), false, after);
            assert_eq!(schedule.next(), Some(seconds(next)));
        }
        schedule.add("a", seconds(31));
        assert_eq!((schedule.begin(seconds(31)), schedule.begin(seconds(99))), (Some("a"), None));
        schedule.end(&"a", seconds(31), true, after);
        schedule.add("a", seconds(40));
        schedule.begin(seconds(40));
        schedule.end(&"a", seconds(40), false, after);
        assert_eq!(schedule.next(), Some(seconds(50)), "a success forgets the failures");
    }
}
