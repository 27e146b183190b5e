//! Base64 fields of JSON objects.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;

/// Decodes a field; empty if it is absent or malformed.
pub(crate) fn bytes(value: &Value) -> Vec<u8> {
    BASE64_STANDARD.decode(value.as_str().unwrap_or_default()).unwrap_or_default()
}

/// Decodes a field as UTF-8; empty if that fails.
pub(crate) fn text(value: &Value) -> String {
    String::from_utf8(bytes(value)).unwrap_or_default()
}

/// Encodes a field.
pub(crate) fn value(bytes: &[u8]) -> Value {
    BASE64_STANDARD.encode(bytes).into()
}
