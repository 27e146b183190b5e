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
pub(super) enum Disposition {
    #[default]
    KeepOpen,
    /// Accept no more requests, and close after the last response.
    Drain,
    /// Close at once.
    Close,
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
    disposition: Disposition,
}

impl Traffic {
    pub(super) fn new(abandoned_max: u32) -> Arc<Traffic> {
        Arc::new(Traffic { state: Mutex::default(), changed: Notify::new(), abandoned_max })
    }

    /// Registers a request whose response must be delivered by `due`.
    pub(super) fn begin(self: &Arc<Traffic>, due: Duration) -> OpenRequest {
        let mut state = self.state.lock();
        state.begun += 1;
        let number = state.begun;
        state.open.insert(number, Some(due));
        OpenRequest { traffic: Arc::clone(self), number, delivered: false }
    }

    /// Whether there was a request.
    pub(super) fn has_begun(&self) -> bool {
        self.state.lock().begun > 0
    }

    /// Completes when the connection is to be drained or closed.
    pub(super) async fn closing(&self) -> Disposition {
        loop {
            let changed = self.changed.notified();
            let disposition = self.state.lock().disposition;
            if disposition != Disposition::KeepOpen {
                return disposition;
            }
            changed.await;
        }
    }

    /// Checks for overdue responses and idleness. `seen` is the request count at the previous check.
    pub(super) fn check_timeouts(&self, now: Duration, seen: &mut u64) -> Disposition {
        let state = self.state.lock();
        let late = state.open.values().flatten().any(|due| *due < now);
        let idle = state.open.is_empty() && state.begun == *seen;
        *seen = state.begun;
        match (late || state.disposition == Disposition::Close, idle) {
            (true, _) => Disposition::Close,
            (false, true) => Disposition::Drain,
            (false, false) => Disposition::KeepOpen,
        }
    }

    fn escalate(&self, disposition: Disposition) {
        let mut state = self.state.lock();
        state.disposition = state.disposition.max(disposition);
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
            state.disposition = Disposition::Close;
            self.changed.notify_one();
        }
    }
}

/// A request in flight.
pub(super) struct OpenRequest {
    traffic: Arc<Traffic>,
    number: u64,
    delivered: bool,
}

impl OpenRequest {
    /// Removes the response's deadline.
    pub(super) fn mark_long_running(&self) {
        self.traffic.state.lock().open.insert(self.number, None);
    }

    /// Records that the client has the whole response.
    pub(super) fn delivered(&mut self) {
        self.delivered = true;
    }

    /// Stops the connection from accepting more requests.
    pub(super) fn drain_connection(&self) {
        self.traffic.escalate(Disposition::Drain);
    }

    /// Unregisters the request.
    pub(super) fn end(&self, now: Duration) {
        let mut state = self.traffic.state.lock();
        state.open.remove(&self.number);
        if !self.delivered {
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
            traffic.state.lock().disposition
        };
        assert_eq!(abandon(200, SECOND), Disposition::KeepOpen);
        assert_eq!(abandon(20, 11 * SECOND), Disposition::KeepOpen, "two are forgiven each second");
        assert_eq!(abandon(1, 11 * SECOND), Disposition::Close);
    }

    #[test]
    fn delivered_responses_are_not_abandoned() {
        let traffic = Traffic::new(1);
        for _ in 0..100 {
            let mut open_request = traffic.begin(SECOND);
            open_request.delivered();
            open_request.end(SECOND);
        }
        assert_eq!(traffic.state.lock().disposition, Disposition::KeepOpen);
    }

    #[test]
    fn idle_connections_drain_and_stalled_ones_close() {
        let traffic = Traffic::new(10);
        let mut seen = 0;
        assert_eq!(traffic.check_timeouts(SECOND, &mut seen), Disposition::Drain, "no request came");
        let open_request = traffic.begin(5 * SECOND);
        assert_eq!(traffic.check_timeouts(SECOND, &mut seen), Disposition::KeepOpen);
        assert_eq!(traffic.check_timeouts(4 * SECOND, &mut seen), Disposition::KeepOpen);
        assert_eq!(traffic.check_timeouts(6 * SECOND, &mut seen), Disposition::Close);
        open_request.mark_long_running();
        assert_eq!(traffic.check_timeouts(60 * SECOND, &mut seen), Disposition::KeepOpen);
        open_request.end(SECOND);
        assert_eq!(traffic.check_timeouts(60 * SECOND, &mut seen), Disposition::Drain);
    }
}
