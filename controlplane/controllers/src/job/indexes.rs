//! Sets of completion indexes, in the form of `status.completedIndexes`: `1,3-5,7`.
//!
//! # Invariants
//! - Ranges are sorted, and neither overlap nor touch.
//! - The cost follows the number of ranges, not of indexes.
//!
//! Source: k8s.io/kubernetes `pkg/controller/job/indexed_job_utils.go` (`orderedIntervals`).

use std::fmt;
use std::ops::Range;

/// A set of indexes, each below a Job's `completions`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Indexes(Vec<Range<i32>>);

impl Indexes {
    /// Reads the indexes below `completions`, which an elastic Job may have lowered. Malformed parts are skipped.
    pub(super) fn parse(text: &str, completions: i32) -> Indexes {
        let range = |part: &str| {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let (first, last) = (first.parse::<i32>().ok()?, last.parse::<i32>().ok()?);
            Some(first..last.saturating_add(1).min(completions))
        };
        Indexes::of_ranges(text.split(',').filter_map(range).collect())
    }

    fn of_ranges(mut ranges: Vec<Range<i32>>) -> Indexes {
        ranges.retain(|range| !range.is_empty());
        ranges.sort_by_key(|range| range.start);
        ranges.dedup_by(|next, last| {
            let is_joined = next.start <= last.end;
            if is_joined {
                last.end = last.end.max(next.end);
            }
            is_joined
        });
        Indexes(ranges)
    }

    /// This set and some more indexes.
    pub(super) fn with(&self, more: impl IntoIterator<Item = i32>) -> Indexes {
        let more = more.into_iter().map(|index| index..index.saturating_add(1));
        Indexes::of_ranges(self.0.iter().cloned().chain(more).collect())
    }

    pub(super) fn union(&self, other: &Indexes) -> Indexes {
        Indexes::of_ranges([self.0.as_slice(), other.0.as_slice()].concat())
    }

    pub(super) fn count(&self) -> i32 {
        self.0.iter().map(|range| range.end - range.start).sum()
    }

    pub(super) fn contains(&self, index: i32) -> bool {
        let at = self.0.partition_point(|range| range.end <= index);
        self.0.get(at).is_some_and(|range| range.start <= index)
    }

    /// The number of indexes in both sets.
    pub(super) fn count_common(&self, other: &Indexes) -> i32 {
        self.count() - (self.union(other).count() - other.count())
    }

    /// The indexes below `completions` that are not in the set, the lowest first.
    pub(super) fn missing(&self, completions: i32) -> impl Iterator<Item = i32> {
        let starts = std::iter::once(0).chain(self.0.iter().map(|range| range.end));
        let ends = self.0.iter().map(|range| range.start).chain([completions]);
        starts.zip(ends).flat_map(move |(start, end)| start..end.min(completions))
    }
}

impl fmt::Display for Indexes {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, range) in self.0.iter().enumerate() {
            let (comma, first, last) = (if at == 0 { "" } else { "," }, range.start, range.end - 1);
            match last - first {
                0 => write!(out, "{comma}{first}")?,
                1 => write!(out, "{comma}{first},{last}")?,
                _ => write!(out, "{comma}{first}-{last}")?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::cron::tests::Dice;

    #[test]
    fn three_in_a_row_are_written_as_a_range() {
        assert_eq!(Indexes::default().with([7, 1, 4, 3, 5, 9, 10, 4]).to_string(), "1,3-5,7,9,10");
        assert_eq!(Indexes::parse("0-2,x,5-9,12", 7).to_string(), "0-2,5,6");
        assert_eq!(Indexes::parse("0-2147483647", i32::MAX).count(), i32::MAX);
        assert_eq!(Indexes::parse("", 3), Indexes::default());
    }

    #[test]
    fn any_text_gives_a_set_that_agrees_with_a_plain_one() {
        let mut dice = Dice(1);
        for _ in 0..5000 {
            let [one, other] = [(); 2].map(|()| Indexes::parse(&dice.text(b"0123456789,,,--+", 12), 30));
            let plain = |set: &Indexes| (0..30).filter(|index| set.contains(*index)).collect::<BTreeSet<_>>();
            assert_eq!(Indexes::parse(&one.to_string(), 30), one);
            assert_eq!(one.count() as usize, plain(&one).len());
            assert!(one.missing(30).eq((0..30).filter(|index| !one.contains(*index))), "{one}");
            assert_eq!(plain(&one.union(&other)), &plain(&one) | &plain(&other));
            assert_eq!(one.count_common(&other) as usize, (&plain(&one) & &plain(&other)).len());
        }
    }
}
