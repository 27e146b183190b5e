//! Label selectors and field selectors, as requests and objects have them.
//!
//! Owns [`labels`], [`fields`], and selectors that stand in objects ([`written`]).
//!
//! # Invariants
//! - Pure.
//!
//! Source: k8s.io/apimachinery `labels`, `fields`.

pub mod fields;
pub mod labels;
mod tokens;
pub mod written;
