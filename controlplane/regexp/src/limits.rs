//! The limits of a pattern.
//!
//! # Invariants
//! - The numbers are Go's, and apply to a tree of the same shape.
//! - Two kinds of pattern that Go accepts are too large here. Go undercounts long literals, and so compiles some programs above
//!   [`SIZE_MAX`], up to gigabytes. It also has no [`MOVES_MAX`], and takes quadratic time instead.
//!
//! Source: Go, `regexp/syntax/parse.go`.

use crate::error::Code;

/// The largest count of a repetition, and the largest product of nested counts.
pub(crate) const REPEAT_MAX: u16 = 1000;
/// The height of the tree. It bounds every recursion in this crate.
pub(crate) const HEIGHT_MAX: u16 = 1000;
/// The instructions of Go's program: 128 MiB at 40 bytes each.
pub(crate) const SIZE_MAX: u32 = (128 << 20) / 40;
/// The characters of literals and the ends of ranges in classes: 128 MiB at 4 bytes each.
const CHARACTERS_MAX: usize = (128 << 20) / 4;
/// Nested non-capturing groups add no height, and each moves its items into the next. This allows 5,000 such levels.
const MOVES_MAX: usize = 1 << 24;

/// The totals of one pattern so far.
#[derive(Default)]
pub(crate) struct Budget {
    characters: usize,
    moves: usize,
}

impl Budget {
    /// Counts the characters of a literal or class.
    pub(crate) fn hold(&mut self, characters: usize) -> Result<(), Code> {
        self.characters += characters;
        if self.characters > CHARACTERS_MAX { Err(Code::Large) } else { Ok(()) }
    }

    /// Counts nodes that move from a group into the enclosing one.
    pub(crate) fn hoist(&mut self, nodes: usize) -> Result<(), Code> {
        self.moves += nodes;
        if self.moves > MOVES_MAX { Err(Code::Large) } else { Ok(()) }
    }
}
