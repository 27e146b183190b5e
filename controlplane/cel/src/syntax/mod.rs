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
mod macros;
mod parser;
mod predict;

use crate::ast::Expression;
use crate::source::{Errors, Issues, Location, Source};

pub use build::RESERVED;
pub(crate) use macros::RESULT;

/// Maximum length of an expression.
const CODE_POINTS_MAX: usize = 100_000;

/// An AST and the locations of its nodes.
#[derive(Debug)]
pub(crate) struct Parsed {
    pub(crate) tree: Expression,
    /// By node ID.
    pub(crate) locations: Vec<Location>,
}

/// Parses an expression.
///
/// # Errors
/// All syntax errors.
pub(crate) fn parse(text: &str, binds: bool) -> Result<Parsed, Issues> {
    let source = Source::new(text);
    let mut errors = Errors::default();
    let length = text.chars().count();
    if length > CODE_POINTS_MAX {
        let text =
            format!("expression code point size exceeds limit: size: {length}, limit {CODE_POINTS_MAX}");
        errors.add(Location::NONE, text);
    }
    errors.report(&source)?;
    let mut errors = Errors::default();
    let tokens = lexer::tokens(text, &source, &mut errors);
    let parsed = parser::Parser::new(&tokens, &source, &mut errors)
        .run()
        .and_then(|tree| build::Builder::new(&tree, &source, &mut errors, binds).build());
    errors.report(&source)?;
    parsed.ok_or_else(|| unreachable!("what cannot be built has been reported"))
}
