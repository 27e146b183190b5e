//! What happens on one connection, as far as its limits need it.
//!
//! Owns [`Traffic`] and [`Passage`], the way of one request through it.
//!
//! # Invariants
//! - A passage that ends before its answer was taken was abandoned by the client.
//!
//! Source: CVE-2023-44487 (rapid reset).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// What is to become of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fate {
    /// It stays.
    #[default]
    Stays,
    /// It takes no more requests and ends with the last answer.
    Leaves,
    /// It ends at once.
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
    /// Those whose answers are not taken yet, and when that must have happened; none for answers that go on.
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

    /// Lets a request in, whose answer must be taken by `due`.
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

    /// Completes when the connection is to leave or to end.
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

    /// Looks whether anything lasts too long. `seen` is how many requests there had been at the last look.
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

/// A request under way.
pub(super) struct Passage {
    traffic: Arc<Traffic>,
    number: u64,
    taken: bool,
}

impl Passage {
    /// The answer goes on as long as the client wants.
    pub(super) fn goes_on(&self) {
        self.traffic.state.lock().open.insert(self.number, None);
    }

    /// The client has the whole answer.
    pub(super) fn taken(&mut self) {
        self.taken = true;
    }

    /// The connection is to take no more requests.
    pub(super) fn is_last(&self) {
        self.traffic.doom(Fate::Leaves);
    }

    /// Ends at a time.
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
