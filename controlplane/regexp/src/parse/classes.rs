//! The syntax of character classes: brackets, `\d`, `[:alpha:]` and `\p{Greek}`.
//!
//! # Invariants
//! - Perl's and POSIX's classes are ASCII.
//! - Under `(?i)` a class gains its other cases before it is negated.
//! - A named class is built once per pattern, and added once per pair of brackets.
//!
//! Source: Go, `regexp/syntax/doc.go`.

use std::collections::HashSet;
use std::sync::Arc;

use super::Parser;
use crate::class::{Class, Span};
use crate::error::{Code, Error};
use crate::unicode::{self, Table};

/// POSIX's classes, as pairs of first and last character.
const POSIX: [(&str, &str); 14] = [
    ("alnum", "09AZaz"),
    ("alpha", "AZaz"),
    ("ascii", "\0\x7f"),
    ("blank", "\t\t  "),
    ("cntrl", "\0\x1f\x7f\x7f"),
    ("digit", DIGIT),
    ("graph", "!~"),
    ("lower", "az"),
    ("print", " ~"),
    ("punct", "!/:@[`{~"),
    ("space", "\t\r  "),
    ("upper", "AZ"),
    ("word", WORD),
    ("xdigit", "09AFaf"),
];
const DIGIT: &str = "09";
const WORD: &str = "09AZ__az";
/// Unlike `[:space:]`, `\s` lacks the vertical tab.
const SPACE: &str = "\t\n\x0c\r  ";

/// A class that has a name.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Named {
    members: Members,
    negated: bool,
    fold: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Members {
    /// Pairs of first and last character.
    Ascii(&'static str),
    Unicode(Table),
}

impl Named {
    /// The class of `.`.
    pub(super) fn dot(matches_newline: bool) -> Named {
        Named {
            members: Members::Ascii(if matches_newline { "" } else { "\n\n" }),
            negated: true,
            fold: false,
        }
    }

    fn build(self) -> Class {
        let class = match self.members {
            Members::Unicode(table) => table.class(self.fold),
            Members::Ascii(pairs) => {
                let ranges = pairs.as_bytes().chunks(2).map(|pair| (pair[0].into(), pair[1].into()));
                let class = Class::new(ranges.collect());
                if self.fold { unicode::folded(&class) } else { class }
            }
        };
        if self.negated { class.negated() } else { class }
    }
}

impl Parser<'_> {
    /// The members of a named class.
    pub(super) fn class_named(&mut self, name: Named) -> Arc<Class> {
        self.named.entry(name).or_insert_with(|| Arc::new(name.build())).clone()
    }

    /// Reads a Perl or Unicode class, if one is next.
    pub(super) fn escaped_class(&mut self) -> Result<Option<Named>, Error> {
        let start = self.offset();
        let [b'\\', letter @ (b'd' | b'D' | b's' | b'S' | b'w' | b'W' | b'p' | b'P'), ..] =
            *self.rest.as_bytes()
        else {
            return Ok(None);
        };
        self.rest = &self.rest[2..];
        let (members, negated) = match letter.to_ascii_lowercase() {
            b'd' => (Members::Ascii(DIGIT), false),
            b's' => (Members::Ascii(SPACE), false),
            b'w' => (Members::Ascii(WORD), false),
            _ => self.unicode_name(start)?,
        };
        Ok(Some(Named { members, negated: negated != letter.is_ascii_uppercase(), fold: self.flags.fold }))
    }

    /// Reads what follows the `\p` at `start`: the members, and whether a `^` negates them.
    fn unicode_name(&mut self, start: usize) -> Result<(Members, bool), Error> {
        let name = if self.eat("{") {
            self.until("}").ok_or_else(|| Code::InvalidCharRange.at(&self.pattern[start..]))?
        } else {
            self.next();
            self.since(start + 2)
        };
        let (name, negated) = without_caret(name);
        let table = Table::named(name).ok_or_else(|| Code::InvalidCharRange.at(self.since(start)))?;
        Ok((Members::Unicode(table), negated))
    }

    /// Reads a POSIX class, if one is next. A `[:` without a later `:]` is two characters.
    fn posix_class(&mut self) -> Result<Option<Named>, Error> {
        let start = self.offset();
        if self.last_posix_end.is_none_or(|end| end < start + 2) || !self.eat("[:") {
            return Ok(None);
        }
        let (name, negated) = without_caret(self.until(":]").expect("a later delimiter"));
        match POSIX.iter().find(|(known, _)| *known == name) {
            Some((_, pairs)) => {
                Ok(Some(Named { members: Members::Ascii(pairs), negated, fold: self.flags.fold }))
            }
            None => Err(Code::InvalidCharRange.at(self.since(start))),
        }
    }

    /// Reads what follows the `[` at `start`. A `]` in first place is a member.
    pub(super) fn bracketed_class(&mut self, start: usize) -> Result<Class, Error> {
        let negated = self.eat("^");
        let (mut ranges, mut names) = (Vec::new(), HashSet::new());
        loop {
            if let Some(name) = self.posix_class()? {
                names.insert(name);
            } else if let Some(name) = self.escaped_class()? {
                names.insert(name);
            } else {
                ranges.push(self.range(start)?);
            }
            if self.eat("]") {
                break;
            }
        }
        if self.flags.fold {
            ranges = unicode::folded(&Class::new(ranges)).ranges().to_vec();
        }
        for name in names {
            ranges.extend(self.class_named(name).ranges());
        }
        let class = Class::new(ranges);
        Ok(if negated { class.negated() } else { class })
    }

    /// Reads a character or a range. A `-` before the closing bracket begins no range.
    fn range(&mut self, class_start: usize) -> Result<Span, Error> {
        let start = self.offset();
        let first = self.member(class_start)?;
        if self.rest.starts_with("-]") || !self.eat("-") {
            return Ok((first, first));
        }
        let last = self.member(class_start)?;
        if first <= last { Ok((first, last)) } else { Err(Code::InvalidCharRange.at(self.since(start))) }
    }

    fn member(&mut self, class_start: usize) -> Result<u32, Error> {
        let start = self.offset();
        match self.next() {
            None => Err(Code::MissingBracket.at(&self.pattern[class_start..])),
            Some('\\') => self.escape(start),
            Some(other) => Ok(other.into()),
        }
    }
}

/// A name without its leading `^`, and whether it had one.
fn without_caret(name: &str) -> (&str, bool) {
    name.strip_prefix('^').map_or((name, false), |name| (name, true))
}
