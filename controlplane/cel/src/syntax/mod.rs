//! From text to tree.
//!
//! # Invariants
//! - Every limit of upstream's parser holds.
//! - A text that is wrong gives upstream's report, which takes upstream's grammar, its way of telling alternatives apart and its
//!   way back from errors: these are `grammar.rs`, `predict.rs` and `machine.rs`.
//!
//! Source: cel-go, parser/parser.go.

mod build;
mod escape;
mod grammar;
mod lexer;
mod machine;
mod macros;
mod predict;

use crate::expression::Expression;
use crate::source::{Findings, Issues, Place, Source};

pub use build::RESERVED;
pub(crate) use macros::RESULT;

/// A longer text is not read.
const CHARACTERS_MOST: usize = 100_000;

/// A tree, and where its nodes stand in the text.
#[derive(Debug)]
pub(crate) struct Parsed {
    pub(crate) tree: Expression,
    /// By number of the node.
    pub(crate) places: Vec<Place>,
}

/// What a text says.
///
/// # Errors
/// Everything that is wrong with it.
pub(crate) fn parse(text: &str, binds: bool) -> Result<Parsed, Issues> {
    let source = Source::new(text);
    let mut findings = Findings::default();
    let length = text.chars().count();
    if length > CHARACTERS_MOST {
        let text =
            format!("expression code point size exceeds limit: size: {length}, limit {CHARACTERS_MOST}");
        findings.add(Place::NOWHERE, text);
    }
    findings.report(&source)?;
    let mut findings = Findings::default();
    let tokens = lexer::tokens(text, &source, &mut findings);
    let parsed = machine::Machine::new(&tokens, &source, &mut findings)
        .run()
        .and_then(|tree| build::Builder::new(&tree, &source, &mut findings, binds).build());
    findings.report(&source)?;
    parsed.ok_or_else(|| unreachable!("what cannot be built has been reported"))
}
