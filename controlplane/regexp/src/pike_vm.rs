//! Runs a program on a text, following all of its paths in step.
//!
//! # Invariants
//! - Each instruction runs at most once per position.
//! - Threads are in order of preference: an earlier start first, then the pattern's order.
//!
//! Source: Russ Cox, "Regular Expression Matching: the Virtual Machine Approach"; Go, `regexp/exec.go`.

use std::borrow::Cow;
use std::ops::Range;

use crate::program::{Instruction, Program, target};
use crate::tree::Look;

/// A program with the memory for its searches.
pub(crate) struct PikeVm<'a> {
    program: Cow<'a, Program>,
    /// For each instruction, the last step in which it ran.
    visited: Vec<u32>,
    step: u32,
    /// The threads at the current position.
    threads: Vec<Thread>,
    /// The threads at the next position.
    advanced: Vec<Thread>,
    /// The less preferred sides of the splits that a thread has passed.
    deferred: Vec<usize>,
}

/// The end of a search.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Stop {
    /// The match that ends first, which is enough to know that there is one.
    AtAnyMatch,
    /// The leftmost match, and of several the one that the pattern prefers.
    AtPreferredMatch,
}

#[derive(Clone, Copy)]
struct Thread {
    instruction: usize,
    /// The offset at which its match begins.
    start: usize,
}

/// The characters around a position.
#[derive(Clone, Copy)]
struct Position {
    before: Option<char>,
    after: Option<char>,
}

impl<'a> PikeVm<'a> {
    /// A machine for any number of searches.
    pub(crate) fn new(program: Cow<'a, Program>) -> PikeVm<'a> {
        let visited = vec![0; program.instructions.len()];
        PikeVm { program, visited, step: 0, threads: Vec::new(), advanced: Vec::new(), deferred: Vec::new() }
    }

    /// The bytes of a match that begins at `from` or later. Assertions see the whole text.
    pub(crate) fn search(&mut self, text: &str, from: usize, stop: Stop) -> Option<Range<usize>> {
        let is_anchored = self.program.is_anchored();
        let mut characters = text[from..].chars();
        let mut position = Position { before: text[..from].chars().next_back(), after: characters.next() };
        let (mut offset, mut found) = (from, None);
        self.threads.clear();
        loop {
            if found.is_none() && (offset == 0 || !is_anchored) {
                self.threads.push(Thread { instruction: 0, start: offset });
            }
            if self.threads.is_empty() {
                return found;
            }
            if let Some(start) = self.advance(position) {
                found = Some(start..offset);
                if stop == Stop::AtAnyMatch {
                    return found;
                }
            }
            let Some(read) = position.after else { return found };
            offset += read.len_utf8();
            position = Position { before: Some(read), after: characters.next() };
        }
    }

    /// Moves the threads over one character. If one matches here, returns its start, and drops the less preferred ones.
    fn advance(&mut self, position: Position) -> Option<usize> {
        if self.step == u32::MAX {
            self.visited.fill(0);
            self.step = 0;
        }
        self.step += 1;
        self.advanced.clear();
        let mut matched = None;
        for at in 0..self.threads.len() {
            let thread = self.threads[at];
            if self.follow(thread, position) {
                matched = Some(thread.start);
                break;
            }
        }
        std::mem::swap(&mut self.threads, &mut self.advanced);
        matched
    }

    /// Follows a thread's paths up to the instructions that read, and returns whether one ends in a match.
    fn follow(&mut self, Thread { instruction: mut at, start }: Thread, position: Position) -> bool {
        let program: &Program = &self.program;
        self.deferred.clear();
        loop {
            while self.visited[at] != self.step {
                self.visited[at] = self.step;
                match program.instructions[at] {
                    Instruction::Match => return true,
                    Instruction::Jump(offset) => at = target(at, offset),
                    Instruction::JumpOrNext(offset) => {
                        self.deferred.push(at + 1);
                        at = target(at, offset);
                    }
                    Instruction::NextOrJump(offset) => {
                        self.deferred.push(target(at, offset));
                        at += 1;
                    }
                    Instruction::Look(look) if position.satisfies(look) => at += 1,
                    Instruction::Look(_) => break,
                    Instruction::Read(test) => {
                        if position.after.is_some_and(|character| program.accepts(test, character)) {
                            self.advanced.push(Thread { instruction: at + 1, start });
                        }
                        break;
                    }
                }
            }
            match self.deferred.pop() {
                Some(next) => at = next,
                None => return false,
            }
        }
    }
}

impl Position {
    fn satisfies(self, look: Look) -> bool {
        let is_word =
            |side: Option<char>| side.is_some_and(|side| side.is_ascii_alphanumeric() || side == '_');
        match look {
            Look::TextStart => self.before.is_none(),
            Look::TextEnd => self.after.is_none(),
            Look::LineStart => matches!(self.before, None | Some('\n')),
            Look::LineEnd => matches!(self.after, None | Some('\n')),
            Look::WordBoundary => is_word(self.before) != is_word(self.after),
            Look::NoWordBoundary => is_word(self.before) == is_word(self.after),
        }
    }
}
