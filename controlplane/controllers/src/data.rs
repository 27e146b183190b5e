//! Bytes in objects, which JSON has as text.
//!
//! Owns their way in and out.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;

/// The bytes of a field; none if it is absent or damaged.
pub(crate) fn bytes(value: &Value) -> Vec<u8> {
    BASE64_STANDARD.decode(value.as_str().unwrap_or_default()).unwrap_or_default()
}

/// The same as text; empty if it is none.
pub(crate) fn text(value: &Value) -> String {
    String::from_utf8(bytes(value)).unwrap_or_default()
}

/// A field of these bytes.
pub(crate) fn value(bytes: &[u8]) -> Value {
    BASE64_STANDARD.encode(bytes).into()
}
