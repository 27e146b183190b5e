//! The delay before failed pods are replaced.
//!
//! # Invariants
//! - Pure.
//! - The delay counts from the end of the last failed pod, doubles with each failure, and a success resets it.
//!
//! Source: k8s.io/kubernetes `pkg/controller/job/backoff_utils.go`.

use std::time::Duration;

use keelson_client::Timestamp;

const DELAY_FIRST: Duration = Duration::from_secs(10);
const DELAY_MAX: Duration = Duration::from_secs(600);

/// The failures of a Job since its last success, or all those of one index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Backoff {
    pub(super) failures: u32,
    pub(super) last_failure: Option<Timestamp>,
}

impl Backoff {
    /// The state after more pods have ended, by the times of their ends.
    pub(super) fn after(self, succeeded: &[Timestamp], failed: &[Timestamp]) -> Backoff {
        let success = succeeded.iter().max();
        let before = if success.is_some() { Backoff::default() } else { self };
        let since = failed.iter().filter(|end| Some(*end) > success);
        since.fold(before, |backoff, end| Backoff {
            failures: backoff.failures.saturating_add(1),
            last_failure: backoff.last_failure.max(Some(*end)),
        })
    }

    /// The time until the next pod may be created.
    pub(super) fn remaining(self, now: Timestamp) -> Duration {
        let Some(last) = self.last_failure else { return Duration::ZERO };
        let delay = DELAY_FIRST * (1_u32 << self.failures.saturating_sub(1).min(10));
        (last + delay.min(DELAY_MAX)).since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_ten_minutes_and_a_success_resets_it() {
        let at = Timestamp::from_seconds;
        let left = |backoff: Backoff| backoff.remaining(at(100)).as_secs();
        let failures = |count: usize| Backoff::default().after(&[], &vec![at(100); count]);
        assert_eq!([0, 1, 2, 6, 7, 99].map(failures).map(left), [0, 10, 20, 320, 600, 600]);
        assert_eq!(left(failures(5).after(&[at(90)], &[])), 0);
        assert_eq!(left(failures(5).after(&[at(90)], &[at(80), at(90), at(97)])), 7);
    }
}
