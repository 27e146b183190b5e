//! PrioritySort: pods of higher priority are tried first, then those that have waited longer.

use std::cmp::Reverse;
use std::time::Duration;

/// Priority, time of the last attempt or arrival, and a sequence number for ties.
pub(crate) type SortKey = (Reverse<i32>, Duration, u64);

pub(crate) fn sort_key(priority: i32, since: Duration, number: u64) -> SortKey {
    (Reverse(priority), since, number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn priority_goes_before_time() {
        let second = Duration::from_secs(1);
        let mut turns = [
            sort_key(0, Duration::ZERO, 1),
            sort_key(5, second, 3),
            sort_key(5, second, 2),
            sort_key(-1, Duration::ZERO, 0),
        ];
        turns.sort();
        assert_eq!(turns.map(|(_, _, number)| number), [2, 3, 1, 0]);
    }
}
