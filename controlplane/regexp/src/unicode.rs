//! Unicode classes and case folding, from `data/unicode.txt`.
//!
//! # Invariants
//! - Names, members and the Unicode version are Go's; `record/unicode.go` writes the file.
//!
//! Source: Go, `unicode` and `regexp/syntax`.

use std::sync::LazyLock;

use crate::class::{Class, Span};

const DATA: &str = include_str!("../data/unicode.txt");

/// The cycles of simple case folding: each character with the next one of its cycle, sorted.
static FOLDS: LazyLock<Vec<(u32, u32)>> = LazyLock::new(|| {
    let mut pairs = Vec::new();
    for cycle in DATA.lines().filter_map(|line| line.strip_prefix("fold ")).flat_map(|line| line.split(' ')) {
        let members: Vec<u32> = cycle.split(',').map(code_point).collect();
        pairs.extend(members.iter().copied().zip(members.iter().copied().cycle().skip(1)));
    }
    pairs.sort_unstable();
    pairs
});

/// The names of each table, its members, and the members that `(?i)` adds.
static TABLES: LazyLock<Vec<[&str; 3]>> = LazyLock::new(|| {
    let lines = DATA.lines().filter_map(|line| line.strip_prefix("class "));
    lines.map(|line| line.split(';').collect::<Vec<_>>().try_into().expect("three fields")).collect()
});

/// Each name with its table, sorted.
static NAMES: LazyLock<Vec<(&str, Table)>> = LazyLock::new(|| {
    let mut names = Vec::new();
    for (at, [aliases, ..]) in TABLES.iter().enumerate() {
        names.extend(aliases.split(' ').map(|name| (name, Table(at))));
    }
    names.sort_unstable_by_key(|(name, _)| *name);
    names
});

/// A general category or script.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Table(usize);

impl Table {
    /// The table of `\p{name}`. Case, spaces, hyphens and underscores do not count.
    pub(crate) fn named(name: &str) -> Option<Table> {
        let name = name.replace([' ', '-', '_'], "").to_ascii_lowercase();
        let at = NAMES.binary_search_by_key(&name.as_str(), |(name, _)| *name).ok()?;
        Some(NAMES[at].1)
    }

    /// The members, under `(?i)` if `fold`.
    pub(crate) fn class(self, fold: bool) -> Class {
        let [_, members, added] = TABLES[self.0];
        let added = if fold { added } else { "" };
        let ranges = members.split_whitespace().chain(added.split_whitespace()).map(|range| {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            (code_point(first), code_point(last))
        });
        Class::new(ranges.collect())
    }
}

fn code_point(digits: &str) -> u32 {
    u32::from_str_radix(digits, 16).expect("a hexadecimal code point")
}

/// The other cases of a character.
pub(crate) fn other_cases(point: u32) -> impl Iterator<Item = u32> {
    let next = |point: &u32| FOLDS.binary_search_by_key(point, |pair| pair.0).ok().map(|at| FOLDS[at].1);
    std::iter::successors(next(&point), next).take_while(move |other| *other != point)
}

/// The lowest of a character's cases, which stands for all of them.
pub(crate) fn lowest_case(point: u32) -> u32 {
    match u8::try_from(point) {
        Ok(byte) if byte.is_ascii() => u32::from(byte.to_ascii_uppercase()),
        _ => other_cases(point).fold(point, u32::min),
    }
}

/// A class with all cases of its members.
pub(crate) fn folded(class: &Class) -> Class {
    let mut ranges: Vec<Span> = class.ranges().to_vec();
    for &(first, last) in class.ranges() {
        let from = FOLDS.partition_point(|pair| pair.0 < first);
        let inside = FOLDS[from..].iter().take_while(|pair| pair.0 <= last);
        // A cycle with members outside the range has a step that leaves it.
        for (point, _) in inside.filter(|(_, next)| !(first..=last).contains(next)) {
            ranges.extend(other_cases(*point).map(|other| (other, other)));
        }
    }
    Class::new(ranges)
}
