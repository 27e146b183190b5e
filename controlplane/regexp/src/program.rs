//! A pattern as instructions that each read at most one character.
//!
//! # Invariants
//! - Jumps are relative, so a counted repetition is compiled once and copied.
//! - Loops have the form of Go's, which decides the preferred match when their body can match the empty text.
//! - A program has at most twice the instructions of its tree's size, of 8 bytes each.
//!
//! Source: Go, `regexp/syntax` (`simplify.go`, `compile.go`); Russ Cox, "Regular Expression Matching: the Virtual Machine Approach".

use std::sync::Arc;

use crate::class::Class;
use crate::tree::{Kind, Look, Node, Repeat};
use crate::unicode;

/// The instructions of a pattern. It starts at the first, and the last is [`Instruction::Match`].
#[derive(Clone, Debug)]
pub(crate) struct Program {
    pub(crate) instructions: Vec<Instruction>,
    classes: Vec<Arc<Class>>,
}

/// One step. Unless it says otherwise, the next instruction follows.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Instruction {
    Read(Test),
    Look(Look),
    Jump(i32),
    /// A split: the instruction at this offset is preferred to the next one.
    JumpOrNext(i32),
    /// A split: the next instruction is preferred to the one at this offset.
    NextOrJump(i32),
    Match,
}

/// The characters that an instruction reads.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Test {
    Exactly(u32),
    /// Any case of this character, which is the lowest of them.
    AnyCase(u32),
    /// An index into the program's classes.
    Class(u32),
}

const _: () = assert!(size_of::<Instruction>() == 8);

impl Program {
    /// Compiles a tree, in time proportional to the tree and the result.
    pub(crate) fn new(tree: &Node) -> Program {
        let instructions = Vec::with_capacity(tree.measures.size as usize + 1);
        let mut program = Program { instructions, classes: Vec::new() };
        program.emit(tree);
        program.instructions.push(Instruction::Match);
        program
    }

    /// Whether a character passes a test.
    pub(crate) fn accepts(&self, test: Test, character: char) -> bool {
        match test {
            Test::Exactly(point) => point == u32::from(character),
            Test::AnyCase(point) => point == unicode::lowest_case(character.into()),
            Test::Class(at) => self.classes[at as usize].contains(character.into()),
        }
    }

    /// Whether every match begins at the start of the text.
    pub(crate) fn is_anchored(&self) -> bool {
        self.instructions[0] == Instruction::Look(Look::TextStart)
    }

    fn emit(&mut self, node: &Node) {
        match &node.kind {
            Kind::Empty => {}
            Kind::Literal { characters, fold } => {
                let test = if *fold { Test::AnyCase } else { Test::Exactly };
                self.instructions.extend(characters.iter().map(|point| Instruction::Read(test(*point))));
            }
            Kind::Class(class) => {
                self.instructions.push(Instruction::Read(Test::Class(self.classes.len() as u32)));
                self.classes.push(class.clone());
            }
            Kind::Look(look) => self.instructions.push(Instruction::Look(*look)),
            Kind::Capture(inner) => self.emit(inner),
            Kind::Repeat(inner, repeat) => self.emit_repeat(inner, *repeat),
            Kind::Concat(items) => {
                for item in items {
                    self.emit(item);
                }
            }
            Kind::Alternate(branches) => self.emit_alternation(branches),
        }
    }

    fn emit_alternation(&mut self, branches: &[Node]) {
        let (last, others) = branches.split_last().expect("two branches");
        let mut exits = Vec::with_capacity(others.len());
        for branch in others {
            let split = self.reserve();
            self.emit(branch);
            exits.push(self.reserve());
            self.instructions[split] = Instruction::NextOrJump(self.distance(split));
        }
        self.emit(last);
        for exit in exits {
            self.instructions[exit] = Instruction::Jump(self.distance(exit));
        }
    }

    /// `x{2,4}` is `xx(?:xx?)?`, and `x{2,}` is `xx+`.
    fn emit_repeat(&mut self, operand: &Node, Repeat { min, max, greedy }: Repeat) {
        if max == Some(0) {
            return;
        }
        // The splits that skip the optional copies.
        let mut skips = Vec::new();
        let mut body = 0..0;
        for copy in 0..max.unwrap_or(min.max(1)) {
            if copy >= min {
                skips.push(self.reserve());
            }
            let start = self.instructions.len();
            if copy == 0 {
                self.emit(operand);
            } else {
                self.instructions.extend_from_within(body);
            }
            body = start..self.instructions.len();
        }
        if max.is_none() {
            // `x*` returns to its first split, unless `x` can be empty: then it is `(?:x+)?`.
            self.instructions.push(match skips[..] {
                [split] if operand.measures.length_min > 0 => Instruction::Jump(-self.distance(split)),
                _ if greedy => Instruction::JumpOrNext(-self.distance(body.start)),
                _ => Instruction::NextOrJump(-self.distance(body.start)),
            });
        }
        let split = if greedy { Instruction::NextOrJump } else { Instruction::JumpOrNext };
        for skip in skips {
            self.instructions[skip] = split(self.distance(skip));
        }
    }

    /// Appends a placeholder for a forward jump, and returns its index.
    fn reserve(&mut self) -> usize {
        self.instructions.push(Instruction::Match);
        self.instructions.len() - 1
    }

    /// The offset from an instruction to the next one to be appended.
    fn distance(&self, from: usize) -> i32 {
        (self.instructions.len() - from) as i32
    }
}

/// The index that a jump at `from` leads to.
pub(crate) fn target(from: usize, offset: i32) -> usize {
    from.wrapping_add_signed(offset as isize)
}
