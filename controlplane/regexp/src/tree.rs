//! The syntax tree of a pattern.
//!
//! # Invariants
//! - Every node is within the limits of height and size: its constructor checks them.
//! - A node carries its measures, so no check walks the tree.
//!
//! Source: Go, `regexp/syntax`, `Regexp`.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::class::Class;
use crate::error::Code;
use crate::limits::{HEIGHT_MAX, SIZE_MAX};
use crate::unicode;

/// A subexpression.
#[derive(Debug, PartialEq)]
pub(crate) struct Node {
    pub(crate) kind: Kind,
    pub(crate) measures: Measures,
}

/// The operator of a node, with its operands.
#[derive(Debug, PartialEq)]
pub(crate) enum Kind {
    Empty,
    /// At least one character. With `fold`, each is the lowest of its cases and matches them all.
    Literal {
        characters: VecDeque<u32>,
        fold: bool,
    },
    Class(Arc<Class>),
    Look(Look),
    /// A capturing group. No caller reads submatches, but the group counts towards the limits.
    Capture(Box<Node>),
    Repeat(Box<Node>, Repeat),
    /// At least two items.
    Concat(VecDeque<Node>),
    /// At least two branches, the preferred one first.
    Alternate(Vec<Node>),
}

/// An assertion about a position. Words are ASCII.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Look {
    TextStart,
    TextEnd,
    LineStart,
    LineEnd,
    WordBoundary,
    NoWordBoundary,
}

/// A repetition operator.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Repeat {
    pub(crate) min: u16,
    /// None without an upper bound.
    pub(crate) max: Option<u16>,
    pub(crate) greedy: bool,
}

/// The numbers of a node that limits and searches need.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Measures {
    /// Go's estimate of the instructions.
    pub(crate) size: u32,
    /// The characters of the shortest match.
    pub(crate) length_min: u32,
    /// The largest product of nested repetition counts.
    pub(crate) copies: u16,
    height: u16,
}

const LEAF: Measures = Measures { size: 1, length_min: 0, copies: 1, height: 1 };

impl Node {
    /// The match of the empty text.
    pub(crate) const EMPTY: Node = Node { kind: Kind::Empty, measures: LEAF };

    /// An assertion.
    pub(crate) fn look(look: Look) -> Node {
        Node { kind: Kind::Look(look), measures: LEAF }
    }

    /// One member of a class.
    pub(crate) fn class(class: Arc<Class>) -> Node {
        Node { kind: Kind::Class(class), measures: Measures { length_min: 1, ..LEAF } }
    }

    /// One character, in any case if `fold`.
    pub(crate) fn character(point: u32, fold: bool) -> Node {
        let characters = [if fold { unicode::lowest_case(point) } else { point }].into();
        Node { kind: Kind::Literal { characters, fold }, measures: Measures { length_min: 1, ..LEAF } }
    }

    /// A node with its measures.
    ///
    /// # Errors
    /// It exceeds the limit of size or height.
    pub(crate) fn new(kind: Kind) -> Result<Node, Code> {
        let mut measures = LEAF;
        let mut adopt = |child: &Node| {
            measures.height = measures.height.max(child.measures.height + 1);
            measures.copies = measures.copies.max(child.measures.copies);
            (u64::from(child.measures.size), u64::from(child.measures.length_min))
        };
        let (size, length_min) = match &kind {
            Kind::Empty | Kind::Look(_) => (1, 0),
            Kind::Class(_) => (1, 1),
            Kind::Literal { characters, .. } => (characters.len() as u64, characters.len() as u64),
            Kind::Capture(inner) => {
                let (size, length) = adopt(inner);
                (size + 2, length)
            }
            Kind::Repeat(inner, repeat) => {
                let (size, length) = adopt(inner);
                measures.copies = match repeat.max {
                    Some(0) => 1,
                    max => measures.copies.saturating_mul(max.unwrap_or(repeat.min).max(1)),
                };
                (repeat.size(size), length * u64::from(repeat.min))
            }
            Kind::Concat(items) => {
                items.iter().map(adopt).fold((0, 0), |sum, item| (sum.0 + item.0, sum.1 + item.1))
            }
            Kind::Alternate(branches) => {
                let start = (branches.len() as u64 - 1, u64::MAX);
                branches.iter().map(adopt).fold(start, |all, branch| (all.0 + branch.0, all.1.min(branch.1)))
            }
        };
        if size > u64::from(SIZE_MAX) {
            return Err(Code::Large);
        }
        if measures.height > HEIGHT_MAX {
            return Err(Code::NestingDepth);
        }
        // A match of n characters needs n instructions, so the length fits too.
        Ok(Node { kind, measures: Measures { size: size as u32, length_min: length_min as u32, ..measures } })
    }

    /// Whether it is a class or a literal of one character.
    pub(crate) fn is_one_character(&self) -> bool {
        matches!(self.kind, Kind::Class(_) | Kind::Literal { .. }) && self.measures.length_min == 1
    }

    /// The first item of a concatenation, or else the node itself.
    pub(crate) fn head(&self) -> &Node {
        match &self.kind {
            Kind::Concat(items) => &items[0],
            _ => self,
        }
    }

    /// Removes and returns the [head](Node::head).
    pub(crate) fn take_head(&mut self) -> Node {
        let Kind::Concat(items) = &mut self.kind else { return std::mem::replace(self, Node::EMPTY) };
        let head = items.pop_front().expect("two items");
        if items.len() == 1 {
            *self = items.pop_front().expect("one item");
            return head;
        }
        self.measures.size -= head.measures.size;
        self.measures.length_min -= head.measures.length_min;
        // The next item is usually as high and has as many copies, which saves a pass over all items.
        let next = items[0].measures;
        if next.height < head.measures.height || next.copies < head.measures.copies {
            self.measures.height = items.iter().fold(0, |height, item| height.max(item.measures.height + 1));
            self.measures.copies = items.iter().fold(1, |copies, item| copies.max(item.measures.copies));
        }
        head
    }

    /// Removes the first characters of a [head](Node::head) that is a literal of at least that length.
    pub(crate) fn skip_characters(&mut self, count: u32) {
        if self.head().measures.length_min == count {
            self.take_head();
            return;
        }
        self.measures.size -= count;
        self.measures.length_min -= count;
        match &mut self.kind {
            Kind::Concat(items) => items[0].skip_characters(count),
            Kind::Literal { characters, .. } => drop(characters.drain(..count as usize)),
            _ => unreachable!("the head is a literal"),
        }
    }
}

impl Repeat {
    /// The instructions for the repetition of an operand of `size` instructions.
    fn size(self, size: u64) -> u64 {
        match (u64::from(self.min), self.max.map(u64::from)) {
            (0, None) => size + 2,
            (min, None) => min * size + 1,
            (min, Some(max)) => (max * size + (max - min)).max(1),
        }
    }
}
