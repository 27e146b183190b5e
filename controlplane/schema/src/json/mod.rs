//! JSON as the API server reads and writes it.
//!
//! # Invariants
//! - Decoding is case-sensitive and keeps integers exact.
//! - What Go's encoding/json prints for the struct is what the encoder prints.
//!
//! Source: sigs.k8s.io/json; Go, encoding/json; apimachinery, pkg/runtime/serializer/json.

mod any;
mod custom_resource;
mod decode;
mod encode;
mod interpret;
mod number;
mod quote;
mod scan;
mod shallow;
mod shapes;
mod syntax;
mod unstructured;

pub(crate) use any::write_any;
pub use any::{decode_any, decode_any_strict, decode_untyped, encode_any};
pub(crate) use decode::decode_checked;
pub use decode::{Decoded, decode};
pub use encode::{encode, indent, omitted as is_omitted, write_object};
pub(crate) use encode::{is_empty, zero};
pub(crate) use interpret::group_version;
pub use interpret::{TypeMeta, interpret};
pub(crate) use number::{write_float, write_int};
pub(crate) use quote::write_bytes;
pub use quote::{compact, compacted, write_string};
pub(crate) use scan::Scanner;
pub use shallow::Shallow;
pub(crate) use shapes::BASE64;
pub use shapes::base64_error_offset;
pub use syntax::check;
pub use unstructured::{to_comparable, to_unstructured};

/// Maximum depth of a decoded tree. Skipped and raw JSON may be as deep as upstream's 10,000.
pub(crate) const TREE_DEPTH_MAX: usize = 500;
