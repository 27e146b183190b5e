//! The time for which the disk has kept a running process waiting.
//!
//! The monotonic clock runs on under SIGSTOP and in a paused virtual machine, and a sync that was under way is not late for that.

/// A longer gap between two looks, in their intervals, is a pause of the process.
const INTERVALS_MAX: u64 = 5;

#[derive(Debug)]
pub(crate) struct Stall {
    step_ms_max: u64,
    counted_ms: u64,
}

impl Stall {
    /// For looks that come every `interval_ms`.
    pub(crate) fn new(interval_ms: u64) -> Stall {
        Stall { step_ms_max: INTERVALS_MAX * interval_ms, counted_ms: 0 }
    }

    /// Takes the age of the oldest unfinished write; gives it without the pauses.
    pub(crate) fn look(&mut self, age_ms: u64, since_last_look_ms: u64) -> u64 {
        self.counted_ms = age_ms.min(self.counted_ms + since_last_look_ms.min(self.step_ms_max));
        self.counted_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_of_the_process_is_no_stall_of_the_disk() {
        let mut stall = Stall::new(100);
        assert_eq!(stall.look(30, 100), 30);
        assert_eq!(stall.look(21_030, 21_000), 530);
        for look in 1..=200 {
            assert_eq!(stall.look(21_030 + 100 * look, 100), 530 + 100 * look, "a real stall counts on");
        }
        assert_eq!(stall.look(0, 100), 0);
    }
}
