//! Decides which waits are polled, from the outcome of earlier polls.
//!
//! # Invariants
//! - Polls that keep missing cost one wait in 1,024.
//! - A rare miss among hits skips nothing.

/// Hits that make up for one miss.
const HITS_PER_MISS: u32 = 4;
/// Misses that are put down to chance.
const MISSES_FORGIVEN: u32 = 2;
/// The longest pause is two to this power.
const DOUBLINGS_MAX: u32 = 10;

/// The exponential backoff of one place that polls.
#[derive(Debug, Default)]
pub struct Backoff {
    /// Misses that are not made up for, in hits.
    debt: u32,
    /// Waits that are left of the pause.
    skips: u32,
}

impl Backoff {
    /// Whether this wait is to be polled; if so, [`Backoff::record`] follows.
    pub fn is_due(&mut self) -> bool {
        let is_due = self.skips == 0;
        self.skips = self.skips.saturating_sub(1);
        is_due
    }

    /// Takes the outcome of a poll: a hit has ended the wait in time.
    pub fn record(&mut self, is_hit: bool) {
        if is_hit {
            self.debt = self.debt.saturating_sub(1);
            return;
        }
        self.debt = (self.debt + HITS_PER_MISS).min((MISSES_FORGIVEN + DOUBLINGS_MAX) * HITS_PER_MISS);
        self.skips = (1 << (self.debt / HITS_PER_MISS).saturating_sub(MISSES_FORGIVEN)) - 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of `waits` are polled, if the poll of wait number `n` hits where `hits(n)`.
    fn polled(backoff: &mut Backoff, waits: usize, hits: impl Fn(usize) -> bool) -> usize {
        (0..waits).filter(|wait| backoff.is_due().then(|| backoff.record(hits(*wait))).is_some()).count()
    }

    #[test]
    fn rare_misses_skip_nothing() {
        assert_eq!(polled(&mut Backoff::default(), 1000, |wait| wait % 20 > 1), 1000);
    }

    #[test]
    fn polls_that_keep_missing_become_rare_and_resume_with_a_hit() {
        let mut backoff = Backoff::default();
        assert_eq!(polled(&mut backoff, 1024, |_| false), 11);
        assert_eq!(polled(&mut backoff, 10 * 1024, |_| false), 10);
        polled(&mut backoff, 1024, |_| true);
        assert_eq!(polled(&mut backoff, 100, |_| true), 100);
    }

    #[test]
    fn polls_that_miss_every_third_time_become_rare_too() {
        let (mut backoff, mut polls) = (Backoff::default(), 0);
        for _ in 0..100_000 {
            if backoff.is_due() {
                polls += 1;
                backoff.record(polls % 3 != 0);
            }
        }
        assert!(polls < 500, "{polls} polls");
    }
}
