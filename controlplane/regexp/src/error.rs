//! The errors of patterns.
//!
//! # Invariants
//! - The texts are Go's, since validation errors and CEL errors quote them.
//!
//! Source: Go, `regexp/syntax`, `Error`.

use std::fmt;

/// An invalid pattern: the reason, and the offending part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    code: Code,
    part: String,
}

/// The reason for an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Code {
    InvalidCharRange,
    InvalidEscape,
    InvalidNamedCapture,
    InvalidPerlOp,
    InvalidRepeatOp,
    InvalidRepeatSize,
    MissingBracket,
    MissingParen,
    MissingRepeatArgument,
    TrailingBackslash,
    UnexpectedParen,
    NestingDepth,
    Large,
}

impl Code {
    /// The error for this part of a pattern.
    pub(crate) fn at(self, part: &str) -> Error {
        Error { code: self, part: part.to_owned() }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = match self.code {
            Code::InvalidCharRange => "invalid character class range",
            Code::InvalidEscape => "invalid escape sequence",
            Code::InvalidNamedCapture => "invalid named capture",
            Code::InvalidPerlOp => "invalid or unsupported Perl syntax",
            Code::InvalidRepeatOp => "invalid nested repetition operator",
            Code::InvalidRepeatSize => "invalid repeat count",
            Code::MissingBracket => "missing closing ]",
            Code::MissingParen => "missing closing )",
            Code::MissingRepeatArgument => "missing argument to repetition operator",
            Code::TrailingBackslash => "trailing backslash at end of expression",
            Code::UnexpectedParen => "unexpected )",
            Code::NestingDepth => "expression nests too deeply",
            Code::Large => "expression too large",
        };
        write!(out, "error parsing regexp: {reason}: `{}`", self.part)
    }
}

impl std::error::Error for Error {}
