//! What the functions of expressions do.
//!
//! Owns a module for each library, and [`run`], which finds an overload by its name.
//!
//! # Invariants
//! - A function sees arguments of the types that its overload declares, or refuses them.
//! - What it makes has a bound.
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

/// What an overload does.
pub(crate) type Run = for<'a> fn(&[Value<'a>]) -> Outcome<'a>;

/// The longest text or list that a function makes: a request is no longer than 3 MiB, and what it is worked with may be a
/// few times as long.
pub(crate) const BYTES_MOST: usize = 32 << 20;

/// Refuses to make something that would be too large.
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
