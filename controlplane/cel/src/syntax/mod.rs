//! Parses an expression into its AST.
//!
//! # Invariants
//! - Every limit of upstream's parser holds.
//! - A syntax error gives upstream's report. That takes upstream's grammar, prediction and error recovery: `grammar.rs`,
//!   `predict.rs` and `parser.rs`.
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

/// Maximum length of an expression.
const CHARACTERS_MOST: usize = 100_000;

/// An AST and the locations of its nodes.
#[derive(Debug)]
pub(crate) struct Parsed {
    pub(crate) tree: Expression,
    /// By node ID.
    pub(crate) places: Vec<Place>,
}

/// Parses an expression.
///
/// # Errors
/// All syntax errors.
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
