//! The fast path for long ASCII texts: a program as regex-automata's lazy DFA, which takes one table lookup per byte.
//!
//! # Invariants
//! - It gives the answer of the Pike VM, or none.
//! - In ASCII a character is a byte, so each instruction is one state.
//! - The DFA's states last for one search.
//!
//! Source: regex-automata, `nfa::thompson::Builder` and `hybrid::dfa`.

use regex_automata::Input;
use regex_automata::hybrid::dfa::DFA;
use regex_automata::nfa::thompson::{Builder, NFA, Transition};
use regex_automata::util::look::Look as Assertion;
use regex_automata::util::primitives::StateID;

use crate::program::{Instruction, Program, Test, target};
use crate::tree::Look;

/// For a shorter text, computing the DFA's states takes longer than the Pike VM does.
const TEXT_BYTES_MIN: usize = 256;
/// The memory of the automaton from which the states are computed.
const NFA_BYTES_MAX: usize = 256 << 10;

/// A program's automaton for ASCII.
#[derive(Debug)]
pub(crate) struct LazyDfa(DFA);

impl LazyDfa {
    /// Whether a text is one for this path.
    pub(crate) fn suits(text: &str) -> bool {
        text.len() >= TEXT_BYTES_MIN && text.is_ascii()
    }

    /// None if the program is too large.
    pub(crate) fn new(program: &Program) -> Option<LazyDfa> {
        // A search gives up when it has filled its cache of states repeatedly and gained little from them.
        let config = DFA::config().minimum_cache_clear_count(Some(3)).minimum_bytes_per_state(Some(10));
        DFA::builder().configure(config).build_from_nfa(nfa(program)?).ok().map(LazyDfa)
    }

    /// Whether the program matches an ASCII text; none if the search gave up.
    pub(crate) fn is_match(&self, text: &str) -> Option<bool> {
        let found = self.0.try_search_fwd(&mut self.0.create_cache(), &Input::new(text).earliest(true));
        found.ok().map(|found| found.is_some())
    }
}

/// The builder numbers states in the order of their addition, so a state has the index of its instruction.
fn nfa(program: &Program) -> Option<NFA> {
    let mut builder = Builder::new();
    builder.set_size_limit(Some(NFA_BYTES_MAX)).ok()?;
    builder.start_pattern().ok()?;
    for (at, instruction) in program.instructions.iter().enumerate() {
        let next = StateID::must(at + 1);
        let added = match *instruction {
            Instruction::Read(test) => builder.add_sparse(transitions(program, test, next)),
            Instruction::Look(look) => builder.add_look(next, assertion(look)),
            Instruction::Jump(offset) => builder.add_union(vec![StateID::must(target(at, offset))]),
            // Preference does not change whether there is a match.
            Instruction::JumpOrNext(offset) | Instruction::NextOrJump(offset) => {
                builder.add_union(vec![next, StateID::must(target(at, offset))])
            }
            Instruction::Match => builder.add_match(),
        };
        added.ok()?;
    }
    builder.finish_pattern(StateID::ZERO).ok()?;
    let mut start = StateID::ZERO;
    if !program.is_anchored() {
        // A loop over any byte, so that a match can begin anywhere.
        let skip = StateID::must(program.instructions.len() + 1);
        start = builder.add_union(vec![StateID::ZERO, skip]).ok()?;
        builder.add_range(Transition { start: 0, end: u8::MAX, next: start }).ok()?;
    }
    builder.build(StateID::ZERO, start).ok()
}

fn transitions(program: &Program, test: Test, next: StateID) -> Vec<Transition> {
    let mut transitions: Vec<Transition> = Vec::new();
    for byte in (0..128).filter(|byte| program.accepts(test, char::from(*byte))) {
        match transitions.last_mut() {
            Some(last) if last.end + 1 == byte => last.end = byte,
            _ => transitions.push(Transition { start: byte, end: byte, next }),
        }
    }
    transitions
}

fn assertion(look: Look) -> Assertion {
    match look {
        Look::TextStart => Assertion::Start,
        Look::TextEnd => Assertion::End,
        Look::LineStart => Assertion::StartLF,
        Look::LineEnd => Assertion::EndLF,
        Look::WordBoundary => Assertion::WordAscii,
        Look::NoWordBoundary => Assertion::WordAsciiNegate,
    }
}
