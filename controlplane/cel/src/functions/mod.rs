//! The function implementations, one module per library; [`run`] finds an overload by its ID.
//!
//! # Invariants
//! - A function gets arguments of its overload's types, or rejects them.
//! - The size of a result is bounded.
//!
//! Source: cel-go, common/stdlib, ext; k8s.io/apiserver, pkg/cel/library.

pub(crate) mod authorize;
pub(crate) mod convert;
pub(crate) mod format;
pub(crate) mod lists;
pub(crate) mod named;
mod network;
pub(crate) mod operators;
mod optional;
pub(crate) mod quantity;
pub(crate) mod regular;
pub(crate) mod semver;
pub(crate) mod sets;
pub(crate) mod text;
pub(crate) mod time;
mod url;
pub(crate) mod wordy;

use crate::value::{Failure, Outcome, Value};

/// An overload's implementation.
pub(crate) type Run = for<'a> fn(&[Value<'a>]) -> Outcome<'a>;

/// Maximum size of a string or list result: a request is at most 3 MiB, and intermediate values may be a few times that.
pub(crate) const BYTES_MOST: usize = 32 << 20;

/// Cancels the evaluation if a result would be too large.
pub(crate) fn fits(bytes: usize) -> Result<(), Failure> {
    if bytes > BYTES_MOST { Err(Failure::Cancelled) } else { Ok(()) }
}

pub(crate) fn run(id: &str) -> Option<Run> {
    let modules = [
        authorize::run,
        convert::run,
        format::run,
        lists::run,
        named::run,
        network::run,
        optional::run,
        quantity::run,
        regular::run,
        semver::run,
        sets::run,
        text::run,
        time::run,
        url::run,
    ];
    modules.into_iter().find_map(|module| module(id))
}
