//! Reads the repository the way its tests need it: which files there are, and which paths a document names.
//!
//! Source of the idea: rust-analyzer, xtask/src/tidy.rs.
//!
//! # Invariants
//! - Build output and data are never walked.

pub mod documents;
pub mod licence;
pub mod repository;
