//! The parser of Go's pattern syntax: operators, groups and flags.
//!
//! # Invariants
//! - It does not recurse: open groups are on a stack of its own.
//! - The first error of a pattern is the one that Go reports, with the same offending part.
//!
//! Source: Go, `regexp/syntax` (`doc.go`, `parse.go`) with the flags `Perl`.

mod classes;
mod escape;
mod group;

use std::collections::HashMap;
use std::sync::Arc;

use self::classes::Named;
use self::group::Group;
use crate::class::Class;
use crate::error::{Code, Error};
use crate::limits::{Budget, REPEAT_MAX};
use crate::tree::{Kind, Look, Node, Repeat};

/// The tree of a pattern.
///
/// # Errors
/// The pattern is invalid or exceeds a limit.
pub(crate) fn parse(pattern: &str) -> Result<Node, Error> {
    let mut parser = Parser {
        pattern,
        rest: pattern,
        flags: Flags::default(),
        group: Group::default(),
        enclosing: Vec::new(),
        budget: Budget::default(),
        named: HashMap::new(),
        last_posix_end: pattern.rfind(":]"),
    };
    let mut previous_repeat = None;
    while !parser.rest.is_empty() {
        let start = parser.offset();
        previous_repeat = match parser.repeat_operator()? {
            Some(repeat) => {
                parser.repeat(repeat, start, previous_repeat)?;
                Some(start)
            }
            None => {
                parser.item()?;
                None
            }
        };
    }
    let tree = parser.group.finish(&mut parser.budget).map_err(|code| code.at(pattern))?;
    if parser.enclosing.is_empty() { Ok(tree) } else { Err(Code::MissingParen.at(pattern)) }
}

struct Parser<'a> {
    pattern: &'a str,
    /// The unread end of the pattern.
    rest: &'a str,
    flags: Flags,
    /// The innermost open group, or the whole pattern.
    group: Group,
    enclosing: Vec<Enclosing>,
    budget: Budget,
    /// The named classes so far, shared by their occurrences.
    named: HashMap<Named, Arc<Class>>,
    /// The offset of the last `:]`. Without it each `[:` would search the rest of the pattern in vain.
    last_posix_end: Option<usize>,
}

#[derive(Clone, Copy, Default)]
struct Flags {
    /// `i`
    fold: bool,
    /// `m`
    multi_line: bool,
    /// `s`
    dot_matches_newline: bool,
    /// `U`
    ungreedy: bool,
}

/// The state to return to at a closing parenthesis.
struct Enclosing {
    group: Group,
    flags: Flags,
    /// Whether the parenthesis ends a capturing group.
    captures: bool,
}

impl<'a> Parser<'a> {
    fn offset(&self) -> usize {
        self.pattern.len() - self.rest.len()
    }

    /// The text read since an offset.
    fn since(&self, start: usize) -> &'a str {
        &self.pattern[start..self.offset()]
    }

    fn next(&mut self) -> Option<char> {
        let mut characters = self.rest.chars();
        let next = characters.next();
        self.rest = characters.as_str();
        next
    }

    /// Reads a prefix if it is there.
    fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    /// Reads up to and including a delimiter, and returns the text before it.
    fn until(&mut self, delimiter: &str) -> Option<&'a str> {
        let (before, after) = self.rest.split_once(delimiter)?;
        self.rest = after;
        Some(before)
    }

    fn push(&mut self, node: Node) -> Result<(), Error> {
        self.group.push(node, &mut self.budget).map_err(|code| code.at(self.pattern))
    }

    fn push_character(&mut self, point: u32) -> Result<(), Error> {
        self.push(Node::character(point, self.flags.fold))
    }

    /// Reads anything but a repetition operator.
    fn item(&mut self) -> Result<(), Error> {
        let start = self.offset();
        if let Some(name) = self.escaped_class()? {
            let class = self.class_named(name);
            return self.push(Node::class(class));
        }
        let lines = self.flags.multi_line;
        let node = match self.next().expect("an unread character") {
            '(' => return self.open(start),
            ')' => return self.close(),
            '|' => return self.group.end_branch(&mut self.budget).map_err(|code| code.at(self.pattern)),
            '^' => Node::look(if lines { Look::LineStart } else { Look::TextStart }),
            '$' => Node::look(if lines { Look::LineEnd } else { Look::TextEnd }),
            '.' => Node::class(self.class_named(Named::dot(self.flags.dot_matches_newline))),
            '[' => Node::class(Arc::new(self.bracketed_class(start)?)),
            '\\' if self.eat("A") => Node::look(Look::TextStart),
            '\\' if self.eat("z") => Node::look(Look::TextEnd),
            '\\' if self.eat("b") => Node::look(Look::WordBoundary),
            '\\' if self.eat("B") => Node::look(Look::NoWordBoundary),
            '\\' if self.eat("Q") => {
                let quoted = self.until(r"\E").unwrap_or_else(|| std::mem::take(&mut self.rest));
                return quoted.chars().try_for_each(|character| self.push_character(character.into()));
            }
            '\\' => Node::character(self.escape(start)?, self.flags.fold),
            other => Node::character(other.into(), self.flags.fold),
        };
        self.push(node)
    }

    /// Reads a repetition operator, if one is next. A brace that begins no well-formed count is a literal.
    fn repeat_operator(&mut self) -> Result<Option<Repeat>, Error> {
        let start = self.offset();
        let (min, max, rest) = match self.rest.as_bytes()[0] {
            b'*' => (0, None, &self.rest[1..]),
            b'+' => (1, None, &self.rest[1..]),
            b'?' => (0, Some(1), &self.rest[1..]),
            b'{' => match counts(&self.rest[1..]) {
                Some(counts) => counts,
                None => return Ok(None),
            },
            _ => return Ok(None),
        };
        self.rest = rest;
        if !(min..=REPEAT_MAX).contains(&max.unwrap_or(min)) {
            return Err(Code::InvalidRepeatSize.at(self.since(start)));
        }
        let greedy = self.eat("?") == self.flags.ungreedy;
        Ok(Some(Repeat { min, max, greedy }))
    }

    /// Applies an operator to the last item. `previous`: the offset of an operator directly before it.
    fn repeat(&mut self, repeat: Repeat, start: usize, previous: Option<usize>) -> Result<(), Error> {
        if let Some(previous) = previous {
            return Err(Code::InvalidRepeatOp.at(self.since(previous)));
        }
        let operator = self.since(start);
        let last = self.group.last_item().ok_or_else(|| Code::MissingRepeatArgument.at(operator))?;
        let operand = Box::new(std::mem::replace(last, Node::EMPTY));
        *last = Node::new(Kind::Repeat(operand, repeat)).map_err(|code| code.at(self.pattern))?;
        if last.measures.copies > REPEAT_MAX { Err(Code::InvalidRepeatSize.at(operator)) } else { Ok(()) }
    }

    /// Reads what follows an opening parenthesis: a name, flags, or nothing.
    fn open(&mut self, start: usize) -> Result<(), Error> {
        let flags = self.flags;
        let mut captures = true;
        // A pattern that ends after the angle bracket has the error of unknown flags.
        if !matches!(self.rest, "?P<" | "?<") && (self.eat("?P<") || self.eat("?<")) {
            let name = self.until(">").ok_or_else(|| Code::InvalidNamedCapture.at(&self.pattern[start..]))?;
            if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
                return Err(Code::InvalidNamedCapture.at(self.since(start)));
            }
        } else if self.eat("?") {
            captures = false;
            if self.set_flags().ok_or_else(|| Code::InvalidPerlOp.at(self.since(start)))? == ')' {
                return Ok(());
            }
        }
        self.enclosing.push(Enclosing { group: std::mem::take(&mut self.group), flags, captures });
        Ok(())
    }

    /// Reads flags such as `i-s`, and returns the `:` or `)` that ends them.
    fn set_flags(&mut self) -> Option<char> {
        let (mut value, mut previous) = (true, '?');
        loop {
            let next = self.next()?;
            match next {
                'i' => self.flags.fold = value,
                'm' => self.flags.multi_line = value,
                's' => self.flags.dot_matches_newline = value,
                'U' => self.flags.ungreedy = value,
                '-' if value => value = false,
                ':' | ')' if previous != '-' => return Some(next),
                _ => return None,
            }
            previous = next;
        }
    }

    fn close(&mut self) -> Result<(), Error> {
        let pattern = self.pattern;
        let mut node = self.group.finish(&mut self.budget).map_err(|code| code.at(pattern))?;
        let enclosing = self.enclosing.pop().ok_or_else(|| Code::UnexpectedParen.at(pattern))?;
        (self.group, self.flags) = (enclosing.group, enclosing.flags);
        if enclosing.captures {
            node = Node::new(Kind::Capture(Box::new(node))).map_err(|code| code.at(pattern))?;
        }
        self.push(node)
    }
}

/// The bounds in `2}`, `2,}` or `2,5}`, and the text after them.
fn counts(text: &str) -> Option<(u16, Option<u16>, &str)> {
    let (min, rest) = count(text)?;
    let (max, rest) = match rest.strip_prefix(',') {
        None => (Some(min), rest),
        Some(rest) if rest.starts_with('}') => (None, rest),
        Some(rest) => count(rest).map(|(max, rest)| (Some(max), rest))?,
    };
    Some((min, max, rest.strip_prefix('}')?))
}

/// A decimal number without leading zeros, saturated, and the text after it.
fn count(text: &str) -> Option<(u16, &str)> {
    let (digits, rest) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    let is_number = digits == "0" || !digits.is_empty() && !digits.starts_with('0');
    is_number.then(|| (digits.parse().unwrap_or(u16::MAX), rest))
}
