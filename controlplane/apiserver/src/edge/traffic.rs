//! Tracks the requests of one connection, for its timeouts and its limit on resets.
//!
//! # Invariants
//! - A request that ends before its response was delivered counts as abandoned by the client.
//!
//! Source: CVE-2023-44487 (rapid reset).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The decision about a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fate {
    #[default]
    Stays,
    /// Accept no more requests, and close after the last response.
    Leaves,
    /// Close at once.
    Ends,
}

pub(super) struct Traffic {
    state: Mutex<State>,
    changed: Notify,
    abandoned_max: u32,
}

#[derive(Default)]
struct State {
    /// Requests that came so far.
    begun: u64,
    /// Requests with undelivered responses, and their deadlines; none for long-running ones.
    open: BTreeMap<u64, Option<Duration>>,
    /// Abandoned requests that are not forgiven yet, and until when they were counted.
    abandoned: u32,
    forgiven: Duration,
    fate: Fate,
}

impl Traffic {
    pub(super) fn new(abandoned_max: u32) -> Arc<Traffic> {
        Arc::new(Traffic { state: Mutex::default(), changed: Notify::new(), abandoned_max })
    }

    /// Registers a request whose response must be delivered by `due`.
    pub(super) fn begin(self: &Arc<Traffic>, due: Duration) -> Passage {
        let mut state = self.state.lock();
        state.begun += 1;
        let number = state.begun;
        state.open.insert(number, Some(due));
        Passage { traffic: Arc::clone(self), number, taken: false }
    }

    /// Whether there was a request.
    pub(super) fn has_begun(&self) -> bool {
        self.state.lock().begun > 0
    }

    /// Completes when the connection is to be drained or closed.
    pub(super) async fn doomed(&self) -> Fate {
        loop {
            let changed = self.changed.notified();
            let fate = self.state.lock().fate;
            if fate != Fate::Stays {
                return fate;
            }
            changed.await;
        }
    }

    /// Checks for overdue responses and idleness. `seen` is the request count at the previous check.
    pub(super) fn look(&self, now: Duration, seen: &mut u64) -> Fate {
        let state = self.state.lock();
        let late = state.open.values().flatten().any(|due| *due < now);
        let idle = state.open.is_empty() && state.begun == *seen;
        *seen = state.begun;
        match (late || state.fate == Fate::Ends, idle) {
            (true, _) => Fate::Ends,
            (false, true) => Fate::Leaves,
            (false, false) => Fate::Stays,
        }
    }

    fn doom(&self, fate: Fate) {
        let mut state = self.state.lock();
        state.fate = state.fate.max(fate);
        self.changed.notify_one();
    }

    /// Counts an abandoned request at a time; a hundredth of those that are allowed are forgiven each second.
    fn abandon(&self, state: &mut State, now: Duration) {
        let seconds = now.saturating_sub(state.forgiven).as_secs();
        if seconds > 0 {
            let forgiven = seconds.saturating_mul(u64::from(self.abandoned_max / 100).max(1));
            state.abandoned = state.abandoned.saturating_sub(u32::try_from(forgiven).unwrap_or(u32::MAX));
            state.forgiven = now;
        }
        state.abandoned += 1;
        if state.abandoned > self.abandoned_max {
            state.fate = Fate::Ends;
            self.changed.notify_one();
        }
    }
}

/// A request in flight.
pub(super) struct Passage {
    traffic: Arc<Traffic>,
    number: u64,
    taken: bool,
}

impl Passage {
    /// Removes the response's deadline.
    pub(super) fn goes_on(&self) {
        self.traffic.state.lock().open.insert(self.number, None);
    }

    /// Records that the client has the whole response.
    pub(super) fn taken(&mut self) {
        self.taken = true;
    }

    /// Stops the connection from accepting more requests.
    pub(super) fn is_last(&self) {
        self.traffic.doom(Fate::Leaves);
    }

    /// Unregisters the request.
    pub(super) fn end(&self, now: Duration) {
        let mut state = self.traffic.state.lock();
        state.open.remove(&self.number);
        if !self.taken {
            self.traffic.abandon(&mut state, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_connection_that_abandons_too_much_ends() {
        let traffic = Traffic::new(200);
        let abandon = |times: u32, now: Duration| {
            (0..times).for_each(|_| traffic.begin(now + SECOND).end(now));
            traffic.state.lock().fate
        };
        assert_eq!(abandon(200, SECOND), Fate::Stays);
        assert_eq!(abandon(20, 11 * SECOND), Fate::Stays, "two are forgiven each second");
        assert_eq!(abandon(1, 11 * SECOND), Fate::Ends);
    }

    #[test]
    fn answers_that_are_taken_are_not_abandoned() {
        let traffic = Traffic::new(1);
        for _ in 0..100 {
            let mut passage = traffic.begin(SECOND);
            passage.taken();
            passage.end(SECOND);
        }
        assert_eq!(traffic.state.lock().fate, Fate::Stays);
    }

    #[test]
    fn what_lies_idle_leaves_and_what_is_not_taken_ends() {
        let traffic = Traffic::new(10);
        let mut seen = 0;
        assert_eq!(traffic.look(SECOND, &mut seen), Fate::Leaves, "no request came");
        let passage = traffic.begin(5 * SECOND);
        assert_eq!(traffic.look(SECOND, &mut seen), Fate::Stays);
        assert_eq!(traffic.look(4 * SECOND, &mut seen), Fate::Stays);
        assert_eq!(traffic.look(6 * SECOND, &mut seen), Fate::Ends);
        passage.goes_on();
        assert_eq!(traffic.look(60 * SECOND, &mut seen), Fate::Stays);
        passage.end(SECOND);
        assert_eq!(traffic.look(60 * SECOND, &mut seen), Fate::Leaves);
    }
}
