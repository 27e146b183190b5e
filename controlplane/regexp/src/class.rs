//! Sets of code points.
//!
//! # Invariants
//! - The ranges of a class are sorted, and neither overlap nor touch.
//! - Surrogates are members like any other; no text contains them.
//!
//! Source: Go, `regexp/syntax`, `OpCharClass`.

/// The first and the last code point of a range.
pub(crate) type Span = (u32, u32);

/// The last code point.
pub(crate) const CODE_POINT_MAX: u32 = char::MAX as u32;

/// A character class.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Class {
    /// One bit for each ASCII member.
    ascii: [u64; 2],
    ranges: Box<[Span]>,
}

impl Class {
    /// The union of ranges in any order.
    pub(crate) fn new(mut ranges: Vec<Span>) -> Class {
        // The input is mostly a few sorted runs, which the stable sort merges in linear time.
        ranges.sort();
        ranges.dedup_by(|next, kept| {
            let touches = next.0 <= kept.1 + 1;
            if touches {
                kept.1 = kept.1.max(next.1);
            }
            touches
        });
        let bits = |&(first, last): &Span| (u128::MAX << first) & (u128::MAX >> (127 - last.min(127)));
        let ascii = ranges.iter().take_while(|range| range.0 < 128).fold(0, |all, range| all | bits(range));
        Class { ascii: [ascii as u64, (ascii >> 64) as u64], ranges: ranges.into() }
    }

    /// The members, in ascending order.
    pub(crate) fn ranges(&self) -> &[Span] {
        &self.ranges
    }

    /// All other code points.
    pub(crate) fn negated(&self) -> Class {
        let starts = [0].into_iter().chain(self.ranges.iter().map(|range| range.1 + 1));
        let ends = self.ranges.iter().map(|range| range.0).chain([CODE_POINT_MAX + 1]);
        let gaps = starts.zip(ends).filter(|(start, end)| start < end);
        Class::new(gaps.map(|(start, end)| (start, end - 1)).collect())
    }

    /// Whether a code point is a member.
    pub(crate) fn contains(&self, point: u32) -> bool {
        if point < 128 {
            return (self.ascii[point as usize / 64] >> (point % 64)) & 1 == 1;
        }
        let at = self.ranges.partition_point(|range| range.1 < point);
        self.ranges.get(at).is_some_and(|range| range.0 <= point)
    }
}
