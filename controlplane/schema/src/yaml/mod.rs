//! YAML as the API server reads and writes it: converted to JSON first, made from JSON last.
//!
//! A text passes `encoding`, `scanner`, `parser`, `decode` and `read`, in this order.
//!
//! # Invariants
//! - Syntax, error texts and the types of plain scalars are those of Go's library, a dialect of YAML 1.1 (`yes` is true,
//!   `[a::]` a list of one string). The Rust ports of libyaml have another dialect, and no limit on depth.
//! - The output equals that library's, with lines folded after column 80.
//!
//! Source: sigs.k8s.io/yaml over go.yaml.in/yaml/v2.

mod aliases;
mod decode;
mod documents;
mod emitter;
mod encoding;
mod fallback;
mod node;
mod parser;
mod read;
mod resolve;
mod scalar;
mod scanner;
mod write;

pub use read::{Converted, file_to_json, to_json};
pub use write::from_json;
