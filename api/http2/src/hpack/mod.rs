//! Header compression.
//!
//! Source: RFC 7541.

mod decoder;
mod encoder;
mod field;
mod huffman;

pub(crate) use decoder::Decoder;
pub(crate) use encoder::Encoder;
pub(crate) use field::{Entry, Field};

/// The size of a dynamic table until a setting changes it.
const TABLE_BYTES: usize = 4096;
/// The size of a field beyond its name and value.
const FIELD_OVERHEAD_BYTES: usize = 32;
