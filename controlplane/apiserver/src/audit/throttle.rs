//! A token bucket for audit batches; pure, with the time passed in.
//!
//! # Invariants
//! - A caller that is told to wait has already reserved its token.
//!
//! Source: client-go `util/flowcontrol` (token bucket).

use std::time::Duration;

pub(super) struct Throttle {
    /// Interval between tokens.
    each: Duration,
    /// The burst, as time by which tokens may be taken early.
    ahead: Duration,
    /// When the next token would be due without a burst.
    next: Duration,
}

impl Throttle {
    /// One token every `each`, with a bucket of `burst`.
    pub(super) fn new(each: Duration, burst: u32) -> Throttle {
        Throttle { each, ahead: each * burst.saturating_sub(1), next: Duration::ZERO }
    }

    /// Reserves a token; returns how long to wait for it.
    pub(super) fn reserve(&mut self, now: Duration) -> Duration {
        let turn = self.next.max(now);
        self.next = turn + self.each;
        turn.saturating_sub(now + self.ahead)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn some_come_at_once_and_the_others_one_by_one() {
        let mut pace = Throttle::new(Duration::from_millis(100), 3);
        let millis = |time: Duration| time.as_millis();
        let now = Duration::from_secs(5);
        assert_eq!([(); 5].map(|()| millis(pace.reserve(now))), [0, 0, 0, 100, 200]);
        let later = Duration::from_secs(9);
        assert_eq!([(); 4].map(|()| millis(pace.reserve(later))), [0, 0, 0, 100]);
    }
}
