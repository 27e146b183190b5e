//! Regular expressions with the syntax, errors and matches of Go's `regexp`, for every pattern that a user writes.
//!
//! The `regex` crate has another dialect and another Unicode version, and its automata read bytes: each of the thousand copies
//! in `\p{L}{1000}` takes hundreds of states. Here an instruction reads a character, and the copies share their class.
//!
//! # Invariants
//! - Results are Go's: they are recorded in `tests/recorded` and replayed. The two exceptions are in `limits.rs`.
//! - A search takes time proportional to the text times the program, and memory proportional to the program.
//! - A large counted repetition is expanded only for the duration of a search.
//!
//! Source: Go, `regexp` and `regexp/syntax`.

mod alternation;
mod class;
mod error;
mod lazy_dfa;
mod limits;
mod parse;
mod pike_vm;
mod program;
mod tree;
mod unicode;

use std::borrow::Cow;
use std::ops::Range;
use std::sync::OnceLock;

pub use crate::error::Error;
use crate::lazy_dfa::LazyDfa;
use crate::pike_vm::{PikeVm, Stop};
use crate::program::Program;
use crate::tree::Node;

/// A program is kept if it exceeds the length of its pattern by no more than this many instructions.
const KEPT_INSTRUCTIONS_MAX: usize = 1 << 14;

/// A compiled pattern.
///
/// ```
/// let variable = keelson_regexp::Regexp::new(r"\${[a-z]+}").unwrap();
/// assert_eq!(variable.find("in ${home}"), Some(3..10));
/// ```
#[derive(Debug)]
pub struct Regexp {
    form: Form,
    /// The length of the shortest match, in characters.
    length_min: usize,
}

#[derive(Debug)]
enum Form {
    /// With the automaton for long texts, which the first such text builds.
    Program(Program, OnceLock<Option<Box<LazyDfa>>>),
    /// A pattern whose program is too large to keep.
    Tree(Node),
}

impl Regexp {
    /// Compiles a pattern, as `regexp.Compile` does.
    ///
    /// # Errors
    /// The pattern is invalid or exceeds a limit; the error prints as Go's.
    pub fn new(pattern: &str) -> Result<Regexp, Error> {
        let tree = parse::parse(pattern)?;
        let length_min = tree.measures.length_min as usize;
        let form = if tree.measures.size as usize <= pattern.len() + KEPT_INSTRUCTIONS_MAX {
            Form::Program(Program::new(&tree), OnceLock::new())
        } else {
            Form::Tree(tree)
        };
        Ok(Regexp { form, length_min })
    }

    /// Whether the pattern matches anywhere in a text, as `MatchString`.
    pub fn is_match(&self, text: &str) -> bool {
        if let Form::Program(program, automaton) = &self.form
            && LazyDfa::suits(text)
            && let Some(automaton) = automaton.get_or_init(|| LazyDfa::new(program).map(Box::new))
            && let Some(found) = automaton.is_match(text)
        {
            return found;
        }
        self.machine(text).is_some_and(|mut machine| machine.search(text, 0, Stop::AtAnyMatch).is_some())
    }

    /// The bytes of the leftmost match, as `FindStringIndex`.
    pub fn find(&self, text: &str) -> Option<Range<usize>> {
        self.find_all(text).next()
    }

    /// The bytes of successive matches, as `FindAllStringIndex`: an empty match directly after another match is left out.
    pub fn find_all<'a>(&'a self, text: &'a str) -> impl Iterator<Item = Range<usize>> + 'a {
        let mut machine = self.machine(text);
        let (mut from, mut previous_end) = (Some(0), None);
        std::iter::from_fn(move || {
            loop {
                let start = from.take()?;
                let found = machine.as_mut()?.search(text, start, Stop::AtPreferredMatch)?;
                from = if found.is_empty() {
                    text[found.end..].chars().next().map(|next| found.end + next.len_utf8())
                } else {
                    Some(found.end)
                };
                if previous_end.replace(found.end) != Some(found.end) {
                    return Some(found);
                }
            }
        })
    }

    /// None if the text is too short for a match.
    fn machine(&self, text: &str) -> Option<PikeVm<'_>> {
        (text.len() >= self.length_min).then(|| {
            PikeVm::new(match &self.form {
                Form::Program(program, _) => Cow::Borrowed(program),
                Form::Tree(tree) => Cow::Owned(Program::new(tree)),
            })
        })
    }
}
