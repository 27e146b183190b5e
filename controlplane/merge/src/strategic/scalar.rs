//! Hashable scalars, which identify list elements.
//!
//! # Invariants
//! - An integer and a float are never equal, as in Go.

use keelson_schema::{Text, Value};

/// A value that can be looked up.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Scalar {
    Null,
    Bool(bool),
    Int(i64),
    Float(u64),
    String(Text),
}

impl Scalar {
    /// The key of a value; lists and maps are none.
    pub(super) fn of(value: &Value) -> Option<Scalar> {
        Some(match value {
            Value::Null => Scalar::Null,
            Value::Bool(value) => Scalar::Bool(*value),
            Value::Int(number) => Scalar::Int(*number),
            Value::Float(number) => Scalar::Float(number.to_bits()),
            Value::String(text) => Scalar::String(text.clone()),
            _ => return None,
        })
    }

    /// The key of an element: itself, or the field `key` of a map.
    pub(super) fn of_element(element: &Value, key: &str) -> Option<Scalar> {
        if key.is_empty() { Scalar::of(element) } else { Scalar::of(element.as_object()?.get(key)?) }
    }
}
