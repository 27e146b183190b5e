//! YAML as the API server reads and writes it: converted to JSON first, made from JSON last.
//!
//! # Invariants
//! - The types of plain scalars are those of YAML 1.1 as Go's library has them (`yes` is true, `0o7` a number).
//! - The output equals that library's, with lines folded after column 80.
//!
//! Source: sigs.k8s.io/yaml over go.yaml.in/yaml/v2.

mod aliases;
mod emitter;
mod node;
mod read;
mod resolve;
mod scalar;
mod write;

pub use read::{Converted, to_json};
pub use write::from_json;
