//! Label selectors and field selectors, as requests and objects have them.
//!
//! # Invariants
//! - Pure.
//!
//! Source: k8s.io/apimachinery `labels`, `fields`.

pub mod fields;
pub mod label_selector;
pub mod labels;
mod lexer;
