//! Decides which groups the writer polls the disk for.
//!
//! Polling takes a core for as long as the disk works. That pays for a client who waits for each write before it sends the next,
//! on a fast disk, while nothing else needs the core.
//!
//! # Invariants
//! - Only the way of waiting depends on it, never what is written or reported.
//! - A log with pauses, large groups or a queue, or on a slow disk, is polled in one group of 1,024 at most, after the first few.

use std::time::Duration;

use keelson_poll::Backoff;

use crate::record::Op;

/// The longest poll, and the longest pause after a group for the next one to count as its sequel.
pub(super) const LIMIT: Duration = Duration::from_micros(500);
/// A larger group takes the disk so long that a wake-up does not matter.
const GROUP_BYTES_MAX: u64 = 16 << 10;

#[derive(Default)]
pub(super) struct Polling {
    backoff: Backoff,
    /// When the last group became durable, if nothing was queued behind it.
    idle_since: Option<Duration>,
}

impl Polling {
    /// Whether the group of `ops`, which begins `now`, is polled.
    pub(super) fn is_due(&mut self, ops: &[Op], now: Duration) -> bool {
        self.idle_since.is_some_and(|since| now.saturating_sub(since) <= LIMIT)
            && ops.iter().filter(|op| op.needs_sync()).count() == 1
            && ops.iter().map(Op::encoded_bytes).sum::<u64>() <= GROUP_BYTES_MAX
            && self.backoff.is_due()
    }

    /// A group is durable `now`; `polled_for` is its duration, if it was polled.
    pub(super) fn synced(&mut self, now: Duration, polled_for: Option<Duration>, is_idle: bool) {
        self.idle_since = is_idle.then_some(now);
        if let Some(duration) = polled_for {
            self.backoff.record(is_idle && duration <= LIMIT);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of 1,000 equal groups are polled.
    fn polled(ops: &[Op], pause_us: u64, disk_us: u64, is_idle: bool) -> usize {
        let (mut polling, mut now) = (Polling::default(), Duration::ZERO);
        let disk = Duration::from_micros(disk_us);
        let group = |_: &u32| {
            now += Duration::from_micros(pause_us);
            let is_polled = polling.is_due(ops, now);
            now += disk;
            polling.synced(now, is_polled.then_some(disk), is_idle);
            is_polled
        };
        (0..1000).filter(group).count()
    }

    #[test]
    fn only_small_writes_that_follow_each_other_on_a_fast_disk_are_polled() {
        let vote = |bytes| Op::Vote(vec![0; bytes].into());
        let lone = [Op::Committed(vec![0; 16].into()), vote(300)];
        assert_eq!(polled(&lone, 150, 150, true), 999);
        assert_eq!(polled(&lone, 1000, 150, true), 0, "pauses");
        assert_eq!(polled(&lone, 0, 150, false), 0, "a queue");
        assert_eq!(polled(&[vote(300), vote(300)], 150, 150, true), 0, "company");
        assert_eq!(polled(&[vote(20_000)], 150, 150, true), 0, "a large group");
        assert_eq!(polled(&lone, 150, 2000, true), 11, "a slow disk");
    }
}
