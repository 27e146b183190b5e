//! An expression's source, locations in it, and error reports.
//!
//! # Invariants
//! - Columns count characters.
//! - The text of an issue is upstream's to the byte.
//!
//! Source: github.com/google/cel-go, common: error.go, errors.go, source.go.

use std::fmt;

/// A one-based line and a zero-based column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Location {
    line: i32,
    column: i32,
}

impl Location {
    /// For errors about the whole expression.
    pub(crate) const NONE: Location = Location { line: -1, column: -1 };
    /// For a missing node.
    pub(crate) const MISSING: Location = Location { line: 1, column: -1 };
}

/// The text of an expression with the offsets of its lines.
#[derive(Debug)]
pub(crate) struct Source<'a> {
    text: &'a str,
    /// Where each line begins, in characters and in bytes.
    lines: Vec<(i32, usize)>,
}

impl<'a> Source<'a> {
    pub(crate) fn new(text: &'a str) -> Source<'a> {
        let mut lines = vec![(0, 0)];
        for (characters, (bytes, character)) in text.char_indices().enumerate() {
            if character == '\n' {
                lines.push((characters as i32 + 1, bytes + 1));
            }
        }
        Source { text, lines }
    }

    /// A character's location. An empty source has none, not even for its end.
    pub(crate) fn location(&self, offset: i32) -> Location {
        if self.text.is_empty() {
            return Location { line: 1, column: -1 };
        }
        let after = self.lines.partition_point(|&(start, _)| start <= offset).max(1);
        Location { line: after as i32, column: offset - self.lines[after - 1].0 }
    }

    fn line(&self, number: i32) -> Option<&'a str> {
        let at = usize::try_from(number - 1).ok()?;
        let &(_, start) = self.lines.get(at)?;
        let end = self.lines.get(at + 1).map_or(self.text.len(), |&(_, next)| next - 1);
        (!self.text.is_empty()).then(|| &self.text[start..end])
    }
}

/// An expression's errors, formatted as upstream's report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Issues(String);

impl fmt::Display for Issues {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.0)
    }
}

impl std::error::Error for Issues {}

/// Collects errors.
#[derive(Debug, Default)]
pub(crate) struct Errors {
    found: Vec<(Location, String)>,
    count: usize,
}

/// More are counted only.
const ERRORS_MAX: usize = 100;
/// A longer line is not shown.
const LINE_BYTES_MAX: usize = 16_384;

impl Errors {
    pub(crate) fn add(&mut self, location: Location, text: impl Into<String>) {
        self.count += 1;
        if self.count <= ERRORS_MAX {
            self.found.push((location, text.into()));
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The report; none if nothing was found.
    pub(crate) fn report(mut self, source: &Source<'_>) -> Result<(), Issues> {
        if self.is_empty() {
            return Ok(());
        }
        self.found.sort_by_key(|(location, _)| *location);
        let mut lines: Vec<String> =
            self.found.iter().map(|(location, text)| format_error(source, *location, text)).collect();
        if self.count > ERRORS_MAX {
            lines.push(format!("{} more errors were truncated", self.count - ERRORS_MAX));
        }
        Err(Issues(lines.join("\n")))
    }
}

fn format_error(source: &Source<'_>, location: Location, text: &str) -> String {
    let mut out = format!("ERROR: <input>:{}:{}: {text}", location.line, location.column + 1);
    let Some(line) = source.line(location.line).filter(|line| line.len() <= LINE_BYTES_MAX) else {
        return out;
    };
    out.push_str("\n | ");
    out.push_str(&line.replace('\t', " "));
    out.push_str("\n | ");
    let mut characters = line.chars();
    let before = characters.by_ref().take(usize::try_from(location.column).unwrap_or_default());
    out.extend(before.map(|character| if character.is_ascii() { '.' } else { '\u{ff0e}' }));
    out.push(if characters.next().is_none_or(|character| character.is_ascii()) { '^' } else { '\u{ff3e}' });
    out
}
