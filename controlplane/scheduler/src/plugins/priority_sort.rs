//! PrioritySort: pods of higher priority are tried first, then those that have waited longer.

use std::cmp::Reverse;
use std::time::Duration;

/// Priority, time of the last attempt or arrival, and a sequence number for ties.
pub(crate) type Turn = (Reverse<i32>, Duration, u64);

pub(crate) fn turn(priority: i32, since: Duration, number: u64) -> Turn {
    (Reverse(priority), since, number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn priority_goes_before_time() {
        let second = Duration::from_secs(1);
        let mut turns =
            [turn(0, Duration::ZERO, 1), turn(5, second, 3), turn(5, second, 2), turn(-1, Duration::ZERO, 0)];
        turns.sort();
        assert_eq!(turns.map(|(_, _, number)| number), [2, 3, 1, 0]);
    }
}
