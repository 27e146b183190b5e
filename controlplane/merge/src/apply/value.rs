//! Equality and order of unstructured values.
//!
//! # Invariants
//! - Integers and floats are compared numerically.
//! - Lists and maps are compared by content.
//!
//! Source: sigs.k8s.io/structured-merge-diff `value/value.go`.

use std::cmp::Ordering;

use keelson_schema::Value;

/// Whether two values are the same.
pub(super) fn equal(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::List(one), Value::List(other)) => {
            one.len() == other.len() && one.iter().zip(other).all(|(one, other)| equal(one, other))
        }
        (Value::Object(one), Value::Object(other)) => {
            let pairs = one.iter().zip(other.iter());
            one.len() == other.len()
                && pairs.into_iter().all(|((name, one), (known, other))| name == known && equal(one, other))
        }
        (Value::Int(_) | Value::Float(_), Value::Int(_) | Value::Float(_)) => compare(one, other).is_eq(),
        _ => one == other,
    }
}

/// Numbers come first, then strings, booleans, lists, maps, and null.
pub(super) fn compare(one: &Value, other: &Value) -> Ordering {
    match (one, other) {
        (Value::Int(one), Value::Int(other)) => one.cmp(other),
        (Value::Int(_) | Value::Float(_), Value::Int(_) | Value::Float(_)) => {
            float(one).partial_cmp(&float(other)).unwrap_or(Ordering::Equal)
        }
        (Value::String(one), Value::String(other)) => one.cmp(other),
        (Value::Bool(one), Value::Bool(other)) => one.cmp(other),
        (Value::List(one), Value::List(other)) => {
            let order = one.iter().zip(other).map(|(one, other)| compare(one, other));
            order.fold(Ordering::Equal, Ordering::then).then(one.len().cmp(&other.len()))
        }
        (Value::Object(one), Value::Object(other)) => {
            let pairs = one.iter().zip(other.iter());
            let order =
                pairs.map(|((name, one), (known, other))| name.cmp(known).then_with(|| compare(one, other)));
            order.fold(Ordering::Equal, Ordering::then).then(one.len().cmp(&other.len()))
        }
        _ => rank(one).cmp(&rank(other)),
    }
}

fn float(value: &Value) -> f64 {
    match *value {
        Value::Int(number) => number as f64,
        Value::Float(number) => number,
        _ => 0.0,
    }
}

fn rank(value: &Value) -> u8 {
    match value {
        Value::Int(_) | Value::Uint(_) | Value::Float(_) => 0,
        Value::String(_) | Value::Bytes(_) | Value::Raw(_) => 1,
        Value::Bool(_) => 2,
        Value::List(_) => 3,
        Value::Object(_) => 4,
        Value::Null => 5,
    }
}
