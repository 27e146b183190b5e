//! Iterates over two maps in parallel.
//!
//! # Invariants
//! - The fields of unstructured objects are sorted, so one pass pairs them all.

use std::cmp::Ordering;
use std::iter;

use keelson_schema::{Object, Text, Value};

/// The fields of a map that has some.
pub(super) fn fields_of(value: Option<&Value>) -> Option<&Object> {
    value?.as_object().filter(|map| !map.is_empty())
}

/// The items of a list; anything else has none.
pub(super) fn items_of(value: Option<&Value>) -> &[Value] {
    match value {
        Some(Value::List(items)) => items,
        _ => &[],
    }
}

/// Each field that one of two maps has, with both values.
pub(super) fn pairs<'a>(
    one: Option<&'a Object>,
    other: Option<&'a Object>,
) -> impl Iterator<Item = (&'a Text, Option<&'a Value>, Option<&'a Value>)> {
    let entries = |map: Option<&'a Object>| map.map(Object::entries).unwrap_or_default().iter().peekable();
    let (mut ones, mut others) = (entries(one), entries(other));
    iter::from_fn(move || {
        let order = match (ones.peek(), others.peek()) {
            (one, None) => one.map(|_| Ordering::Less)?,
            (None, Some(_)) => Ordering::Greater,
            (Some((one, _)), Some((other, _))) => one.cmp(other),
        };
        let one = if order.is_le() { ones.next() } else { None };
        let other = if order.is_ge() { others.next() } else { None };
        let (name, _) = one.or(other)?;
        Some((name, one.map(|entry| &entry.1), other.map(|entry| &entry.1)))
    })
}
