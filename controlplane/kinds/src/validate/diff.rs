//! Unified diffs, for errors about objects that are mostly immutable.
//!
//! # Invariants
//! - The pairs of lines are those Python's difflib finds, as upstream uses a port of it.
//! - The work is bounded by [`LINES_MAX`].
//!
//! Source: Python `difflib.SequenceMatcher`; github.com/pmezard/go-difflib.

use std::collections::HashMap;
use std::fmt::Write;

/// Longer texts are shown as one change between their common prefix and suffix: matching is quadratic at worst.
const LINES_MAX: usize = 10_000;
/// Equal lines around a change.
const CONTEXT: usize = 3;
/// From so many lines on, those that are frequent begin no pair.
const POPULAR_FROM: usize = 200;

/// Equal lines: where they begin in both texts, and how many they are.
#[derive(Clone, Copy, PartialEq)]
struct Block {
    old: usize,
    new: usize,
    lines: usize,
}

/// A range of equal or replaced lines: difflib's opcode.
#[derive(Clone, Copy)]
struct Step {
    equal: bool,
    old: (usize, usize),
    new: (usize, usize),
}

/// The changes, with three lines around each. Lines end with their line feed.
pub(crate) fn unified(old: &[String], new: &[String]) -> String {
    let mut out = String::new();
    for group in groups(&steps(old, new)) {
        let (Some(first), Some(last)) = (group.first(), group.last()) else { continue };
        let (old_range, new_range) = (range(first.old.0, last.old.1), range(first.new.0, last.new.1));
        writeln!(out, "@@ -{old_range} +{new_range} @@").expect("writing to a string");
        let mut write = |mark: char, lines: &[String]| {
            for line in lines {
                out.push(mark);
                out.push_str(line);
            }
        };
        for step in group {
            if step.equal {
                write(' ', &old[step.old.0..step.old.1]);
            } else {
                write('-', &old[step.old.0..step.old.1]);
                write('+', &new[step.new.0..step.new.1]);
            }
        }
    }
    out
}

fn range(begin: usize, end: usize) -> String {
    match end - begin {
        1 => format!("{}", begin + 1),
        0 => format!("{begin},0"),
        lines => format!("{},{lines}", begin + 1),
    }
}

fn steps(old: &[String], new: &[String]) -> Vec<Step> {
    let mut steps = Vec::new();
    let (mut i, mut j) = (0, 0);
    let end = Block { old: old.len(), new: new.len(), lines: 0 };
    for block in blocks(old, new).into_iter().chain([end]) {
        if i < block.old || j < block.new {
            steps.push(Step { equal: false, old: (i, block.old), new: (j, block.new) });
        }
        (i, j) = (block.old + block.lines, block.new + block.lines);
        if block.lines > 0 {
            steps.push(Step { equal: true, old: (block.old, i), new: (block.new, j) });
        }
    }
    steps
}

/// The steps without the equal lines that are far from a change.
fn groups(steps: &[Step]) -> Vec<Vec<Step>> {
    let mut groups = vec![Vec::new()];
    let last = steps.len().saturating_sub(1);
    for (at, step) in steps.iter().enumerate() {
        let mut step = *step;
        let lines = step.old.1 - step.old.0;
        if step.equal && at == 0 {
            let skipped = lines.saturating_sub(CONTEXT);
            step = Step {
                old: (step.old.0 + skipped, step.old.1),
                new: (step.new.0 + skipped, step.new.1),
                ..step
            };
        }
        let lines = if at == 0 { step.old.1 - step.old.0 } else { lines };
        let cut = lines.min(CONTEXT);
        let head = Step { old: (step.old.0, step.old.0 + cut), new: (step.new.0, step.new.0 + cut), ..step };
        if step.equal && at == last {
            step = head;
        } else if step.equal && lines > 2 * CONTEXT {
            groups.last_mut().expect("there is one from the start").push(head);
            groups.push(Vec::new());
            step = Step {
                old: (step.old.1 - CONTEXT, step.old.1),
                new: (step.new.1 - CONTEXT, step.new.1),
                ..step
            };
        }
        groups.last_mut().expect("there is one from the start").push(step);
    }
    groups.retain(|group| group.iter().any(|step| !step.equal));
    groups
}

/// All equal blocks, in order; those that touch are one.
fn blocks(old: &[String], new: &[String]) -> Vec<Block> {
    let mut found = if old.len().max(new.len()) > LINES_MAX { ends(old, new) } else { matched(old, new) };
    found.sort_unstable_by_key(|block| block.old);
    let mut joined: Vec<Block> = Vec::with_capacity(found.len());
    for block in found {
        match joined.last_mut() {
            Some(last) if last.old + last.lines == block.old && last.new + last.lines == block.new => {
                last.lines += block.lines;
            }
            _ => joined.push(block),
        }
    }
    joined
}

fn ends(old: &[String], new: &[String]) -> Vec<Block> {
    let head = old.iter().zip(new).take_while(|(one, other)| one == other).count();
    let rest = old.len().min(new.len()) - head;
    let pairs = old.iter().rev().zip(new.iter().rev()).take(rest);
    let tail = pairs.take_while(|(one, other)| one == other).count();
    let blocks = [
        Block { old: 0, new: 0, lines: head },
        Block { old: old.len() - tail, new: new.len() - tail, lines: tail },
    ];
    blocks.into_iter().filter(|block| block.lines > 0).collect()
}

fn matched(old: &[String], new: &[String]) -> Vec<Block> {
    let mut places: HashMap<&str, Vec<usize>> = HashMap::new();
    for (at, line) in new.iter().enumerate() {
        places.entry(line).or_default().push(at);
    }
    if new.len() >= POPULAR_FROM {
        places.retain(|_, places| places.len() <= new.len() / 100 + 1);
    }
    let mut found = Vec::new();
    let mut open = vec![((0, old.len()), (0, new.len()))];
    while let Some((i, j)) = open.pop() {
        let block = longest(old, new, &places, i, j);
        if block.lines > 0 {
            found.push(block);
            open.push(((i.0, block.old), (j.0, block.new)));
            open.push(((block.old + block.lines, i.1), (block.new + block.lines, j.1)));
        }
    }
    found
}

/// The longest equal block inside of two ranges, the first of equals.
fn longest(
    old: &[String],
    new: &[String],
    places: &HashMap<&str, Vec<usize>>,
    i: (usize, usize),
    j: (usize, usize),
) -> Block {
    let mut best = Block { old: i.0, new: j.0, lines: 0 };
    // How many lines are equal up to a line of the new text and the one of the old text before.
    let mut ending: HashMap<usize, usize> = HashMap::new();
    for (at, line) in old.iter().enumerate().take(i.1).skip(i.0) {
        let mut next = HashMap::new();
        let places = places.get(line.as_str()).map_or(&[][..], Vec::as_slice);
        for &place in places.iter().skip_while(|place| **place < j.0).take_while(|place| **place < j.1) {
            let lines = 1 + place.checked_sub(1).and_then(|before| ending.get(&before)).copied().unwrap_or(0);
            next.insert(place, lines);
            if lines > best.lines {
                best = Block { old: at + 1 - lines, new: place + 1 - lines, lines };
            }
        }
        ending = next;
    }
    while best.old > i.0 && best.new > j.0 && old[best.old - 1] == new[best.new - 1] {
        best = Block { old: best.old - 1, new: best.new - 1, lines: best.lines + 1 };
    }
    while best.old + best.lines < i.1
        && best.new + best.lines < j.1
        && old[best.old + best.lines] == new[best.new + best.lines]
    {
        best.lines += 1;
    }
    best
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &str) -> Vec<String> {
        text.chars().map(|line| format!("{line}\n")).collect()
    }

    #[test]
    fn changes_have_three_lines_around_them() {
        let found = unified(&lines("abcdefghijklmnop"), &lines("abcdeXghijklmnop"));
        assert_eq!(found, "@@ -3,7 +3,7 @@\n c\n d\n e\n-f\n+X\n g\n h\n i\n");
        assert_eq!(unified(&lines("abc"), &lines("abc")), "");
        assert_eq!(unified(&lines(""), &lines("a")), "@@ -0,0 +1 @@\n+a\n");
    }

    #[test]
    fn changes_far_apart_are_told_apart() {
        let found = unified(&lines("abcdefghijkl"), &lines("Abcdefghijk"));
        assert_eq!(found, "@@ -1,4 +1,4 @@\n-a\n+A\n b\n c\n d\n@@ -9,4 +9,3 @@\n i\n j\n k\n-l\n");
    }
}
