//! The function implementations, one module per library; [`run`] finds an overload by its ID.
//!
//! # Invariants
//! - A function gets arguments of its overload's types, or rejects them.
//! - The size of a result is bounded.
//!
//! Source: cel-go, common/stdlib, ext; k8s.io/apiserver, pkg/cel/library.

pub(crate) mod authz;
pub(crate) mod convert;
pub(crate) mod format;
pub(crate) mod lists;
pub(crate) mod named_format;
mod network;
pub(crate) mod operators;
mod optional;
pub(crate) mod quantity;
pub(crate) mod regexp;
pub(crate) mod semver;
pub(crate) mod sets;
pub(crate) mod strfmt;
pub(crate) mod strings;
pub(crate) mod time;
mod url;

use crate::value::{EvalError, Value, ValueResult};

/// An overload's implementation.
pub(crate) type Run = for<'a> fn(&[Value<'a>]) -> ValueResult<'a>;

/// Maximum size of a string or list result: a request is at most 3 MiB, and intermediate values may be a few times that.
pub(crate) const RESULT_BYTES_MAX: usize = 32 << 20;

/// Cancels the evaluation if a result would be too large.
pub(crate) fn check_size(bytes: usize) -> Result<(), EvalError> {
    if bytes > RESULT_BYTES_MAX { Err(EvalError::Cancelled) } else { Ok(()) }
}

pub(crate) fn run(id: &str) -> Option<Run> {
    let modules = [
        authz::run,
        convert::run,
        format::run,
        lists::run,
        named_format::run,
        network::run,
        optional::run,
        quantity::run,
        regexp::run,
        semver::run,
        sets::run,
        strings::run,
        time::run,
        url::run,
    ];
    modules.into_iter().find_map(|module| module(id))
}
