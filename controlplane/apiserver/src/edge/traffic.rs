//! Tracks the requests of one connection, for its timeouts.
//!
//! # Invariants
//! - Pure: the time is passed in.
//! - A connection with a long-running request is never idle.
//!
//! Source: k8s.io/apiserver `server/secure_serving.go`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The decision about a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disposition {
    /// Nothing is due before this time.
    KeepUntil(Duration),
    /// It has had no request for too long.
    Idle,
    /// A response is overdue: its client does not read it.
    Stalled,
}

pub(super) struct Traffic {
    state: Mutex<State>,
    /// Notified when a request asks for the connection to be drained.
    pub(super) drain: Notify,
}

struct State {
    /// Requests that came so far.
    begun: u64,
    /// Requests with undelivered responses, and their deadlines; none for long-running ones.
    open: BTreeMap<u64, Option<Duration>>,
    /// The end of the last request, or the beginning of the connection.
    active: Duration,
}

impl Traffic {
    pub(super) fn new(now: Duration) -> Arc<Traffic> {
        let state = State { begun: 0, open: BTreeMap::new(), active: now };
        Arc::new(Traffic { state: Mutex::new(state), drain: Notify::new() })
    }

    /// Registers a request whose response must be delivered by `due`.
    pub(super) fn begin(self: Arc<Traffic>, due: Duration) -> OpenRequest {
        let mut state = self.state.lock();
        state.begun += 1;
        let number = state.begun;
        state.open.insert(number, Some(due));
        drop(state);
        OpenRequest { traffic: self, number }
    }

    /// Whether there was a request.
    pub(super) fn has_begun(&self) -> bool {
        self.state.lock().begun > 0
    }

    /// Checks for overdue responses, and for `idle_time` without a request.
    pub(super) fn check(&self, now: Duration, idle_time: Duration) -> Disposition {
        let state = self.state.lock();
        let (deadline, overdue) = match state.open.is_empty() {
            true => (state.active + idle_time, Disposition::Idle),
            false => {
                (state.open.values().flatten().copied().min().unwrap_or(Duration::MAX), Disposition::Stalled)
            }
        };
        // The open requests may end at any moment.
        if deadline <= now { overdue } else { Disposition::KeepUntil(deadline.min(now + idle_time)) }
    }
}

/// A request in flight.
pub(super) struct OpenRequest {
    traffic: Arc<Traffic>,
    number: u64,
}

impl OpenRequest {
    /// Removes the response's deadline.
    pub(super) fn mark_long_running(&self) {
        self.traffic.state.lock().open.insert(self.number, None);
    }

    /// Stops the connection from accepting more requests.
    pub(super) fn drain_connection(&self) {
        self.traffic.drain.notify_one();
    }

    /// Unregisters the request.
    pub(super) fn end(&self, now: Duration) {
        let mut state = self.traffic.state.lock();
        state.open.remove(&self.number);
        state.active = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn idle_connections_drain_and_stalled_ones_close() {
        let traffic = Traffic::new(SECOND);
        let at = |seconds: u32| traffic.check(seconds * SECOND, 10 * SECOND);
        assert_eq!((at(2), at(11)), (Disposition::KeepUntil(11 * SECOND), Disposition::Idle));
        let open_request = Arc::clone(&traffic).begin(15 * SECOND);
        assert_eq!((at(12), at(15)), (Disposition::KeepUntil(15 * SECOND), Disposition::Stalled));
        open_request.mark_long_running();
        assert_eq!(at(60), Disposition::KeepUntil(70 * SECOND));
        open_request.end(65 * SECOND);
        assert_eq!((at(70), at(75)), (Disposition::KeepUntil(75 * SECOND), Disposition::Idle));
    }
}
