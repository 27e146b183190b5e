//! So much at once, and then so much a second.
//!
//! # Invariants
//! - Pure, the time is handed in.
//! - Who is told to wait has the turn that comes then.
//!
//! Source: client-go `util/flowcontrol` (a bucket of tokens).

use std::time::Duration;

pub(super) struct Pace {
    /// The time of one turn.
    each: Duration,
    /// How far turns may be ahead of their time.
    ahead: Duration,
    /// When the next turn would be if none was ahead.
    next: Duration,
}

impl Pace {
    /// A turn takes `each`, but `burst` of them come at once after a pause.
    pub(super) fn new(each: Duration, burst: u32) -> Pace {
        Pace { each, ahead: each * burst.saturating_sub(1), next: Duration::ZERO }
    }

    /// Takes a turn; gives how long to wait for it.
    pub(super) fn step(&mut self, now: Duration) -> Duration {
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
        let mut pace = Pace::new(Duration::from_millis(100), 3);
        let millis = |time: Duration| time.as_millis();
        let now = Duration::from_secs(5);
        assert_eq!([(); 5].map(|()| millis(pace.step(now))), [0, 0, 0, 100, 200]);
        let later = Duration::from_secs(9);
        assert_eq!([(); 4].map(|()| millis(pace.step(later))), [0, 0, 0, 100]);
    }
}
