//! The backoff of container restarts and image pulls.
//!
//! # Invariants
//! - The first failure costs no time, the next 10 s, then twice as much each time up to 300 s.
//! - After 10 minutes without a failure all is forgotten.
//!
//! Source: client-go `util/flowcontrol/backoff.go`, as k8s.io/kubernetes `pkg/kubelet/kubelet.go` uses it.

use std::time::Duration;

use keelson_client::Timestamp;

const FIRST: Duration = Duration::from_secs(10);
const LONGEST: Duration = Duration::from_secs(300);
const FORGOTTEN_AFTER: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Backoff(Option<(Duration, Timestamp)>);

impl Backoff {
    /// The backoff of an earlier process after a failure at `failed`, by the first length that `is_it` accepts.
    pub(crate) fn resume(failed: Timestamp, is_it: impl Fn(Duration) -> bool) -> Backoff {
        let next = |time: &Duration| (*time < LONGEST).then(|| (*time * 2).min(LONGEST));
        let time = std::iter::successors(Some(FIRST), next).find(|time| is_it(*time));
        Backoff(time.map(|time| (time, failed)))
    }

    /// The end and the length of the backoff after a failure at `failed`; none if it is over.
    pub(crate) fn until(self, failed: Timestamp, now: Timestamp) -> Option<(Timestamp, Duration)> {
        let (time, updated) = self.0?;
        let is_over = failed.since(updated) > FORGOTTEN_AFTER || now.since(failed) >= time;
        (!is_over).then(|| (failed + time, time))
    }

    /// Notes an attempt after a failure at `failed`.
    pub(crate) fn next(&mut self, failed: Timestamp, now: Timestamp) {
        let time = match self.0 {
            Some((time, updated)) if failed.since(updated) <= FORGOTTEN_AFTER => (time * 2).min(LONGEST),
            _ => FIRST,
        };
        self.0 = Some((time, now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_wait_longer_each_time_and_are_forgotten_after_ten_minutes() {
        let mut backoff = Backoff::default();
        let mut now = Timestamp::from_seconds(1_000_000);
        let mut waits = Vec::new();
        for _ in 0..8 {
            let until = backoff.until(now, now);
            waits.push(until.map_or(0, |(_, time)| time.as_secs()));
            let begin = until.map_or(now, |(at, _)| at);
            assert_eq!(backoff.until(now, begin), None, "it is over when it says");
            backoff.next(now, begin);
            now = begin;
        }
        assert_eq!(waits, [0, 10, 20, 40, 80, 160, 300, 300]);
        let late = now + Duration::from_secs(601);
        assert_eq!(backoff.until(late, late), None);
        backoff.next(late, late);
        assert_eq!(backoff.until(late, late).map(|(_, time)| time), Some(FIRST));
    }
}
