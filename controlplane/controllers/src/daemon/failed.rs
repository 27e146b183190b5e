//! Backoff for deleting the failed pods of a DaemonSet, so that a node that rejects them is not flooded with new ones.
//!
//! # Invariants
//! - Pure.
//! - The delay is per node, and starts anew with each generation of the set.
//!
//! Source: k8s.io/kubernetes `pkg/controller/daemon` (`failedPodsBackoff`), client-go `util/flowcontrol`.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

const DELAY_MIN: Duration = Duration::from_secs(1);
const DELAY_MAX: Duration = Duration::from_secs(15 * 60);
const FORGOTTEN_AFTER: Duration = DELAY_MAX.saturating_mul(2);

/// The recent deletions of one set's failed pods. Times are uptime.
#[derive(Debug, Default)]
pub(super) struct FailedPods {
    generation: i64,
    /// By node: the time of the last deletion, and the delay until the next.
    nodes: HashMap<Arc<str>, (Duration, Duration)>,
    now: Duration,
}

impl FailedPods {
    /// Begins a sync.
    pub(super) fn advance(&mut self, generation: i64, now: Duration) {
        let is_same = std::mem::replace(&mut self.generation, generation) == generation;
        self.nodes.retain(|_, (at, _)| is_same && now <= *at + FORGOTTEN_AFTER);
        self.now = now;
    }

    /// Counts a deletion on a node.
    ///
    /// # Errors
    /// The time to wait, if it is too early.
    pub(super) fn admit(&mut self, node: &Arc<str>) -> Result<(), Duration> {
        let delay = match self.nodes.get(node) {
            Some(&(at, delay)) if self.now < at + delay => return Err(at + delay - self.now),
            Some(&(_, delay)) => (delay * 2).min(DELAY_MAX),
            None => DELAY_MIN,
        };
        self.nodes.insert(Arc::clone(node), (self.now, delay));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_a_limit_and_is_forgotten() {
        let mut failed = FailedPods::default();
        let mut wait = |generation: i64, now: u64| {
            failed.advance(generation, Duration::from_secs(now));
            assert_eq!(failed.admit(&"a".into()), Ok(()));
            failed.admit(&"a".into()).unwrap_err().as_secs()
        };
        let mut now = 0;
        for expected in [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 900, 900] {
            assert_eq!(wait(1, now), expected);
            now += expected;
        }
        assert_eq!([wait(1, now + 901), wait(1, now + 902), wait(2, now + 902)], [1, 2, 1]);
    }
}
