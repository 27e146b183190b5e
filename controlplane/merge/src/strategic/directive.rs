//! The `$` directives of a strategic merge patch.
//!
//! Source: k8s.io/apimachinery `util/strategicpatch/patch.go`, `util/mergepatch/errors.go`.

use hashbrown::HashSet;
use keelson_schema::{Object, Text, Value};

use super::PatchError;
use crate::go::{format_value, type_of};

/// Replaces or deletes a map or a list element.
pub(super) const DIRECTIVE: &str = "$patch";
/// The fields to keep; all others are cleared.
const RETAIN: &str = "$retainKeys";
/// The elements to delete from a list of scalars.
const DELETE_FROM_LIST: &str = "$deleteFromPrimitiveList";
/// The order of a list.
pub(super) const ORDER: &str = "$setElementOrder";

pub(super) const BAD_ORDER: PatchError =
    PatchError::Malformed("invalid patch format of setElementOrder list");
const BAD_DELETE_LIST: PatchError = PatchError::Malformed("invalid patch format of primitive list");
const BAD_RETAIN: PatchError = PatchError::Malformed("invalid patch format of retainKeys");

/// The field that a `$setElementOrder` key refers to.
pub(super) fn order_list_field(name: &str) -> Result<Option<Text>, PatchError> {
    field_after_prefix(name, ORDER, BAD_ORDER)
}

/// The field that a `$deleteFromPrimitiveList` key refers to.
pub(super) fn delete_list_field(name: &str) -> Result<Option<Text>, PatchError> {
    field_after_prefix(name, DELETE_FROM_LIST, BAD_DELETE_LIST)
}

fn field_after_prefix(name: &str, prefix: &str, error: PatchError) -> Result<Option<Text>, PatchError> {
    match name.strip_prefix(prefix) {
        None => Ok(None),
        Some(rest) => rest.strip_prefix('/').map(|field| Some(Text::from(field))).ok_or(error),
    }
}

/// Extracts `$retainKeys` from a patch, which must set no other fields.
pub(super) fn retained(patch: &mut Object) -> Result<Option<HashSet<Text>>, PatchError> {
    let Some(found) = patch.remove(RETAIN) else { return Ok(None) };
    let Value::List(names) = found else { return Err(BAD_RETAIN) };
    let kept: HashSet<Text> = names
        .into_iter()
        .filter_map(|name| match name {
            Value::String(name) => Some(name),
            _ => None,
        })
        .collect();
    let is_allowed = |name: &Text, value: &Value| {
        *value == Value::Null
            || name.starts_with(DELETE_FROM_LIST)
            || name.starts_with(ORDER)
            || kept.contains(name)
    };
    if patch.iter().all(|(name, value)| is_allowed(name, value)) { Ok(Some(kept)) } else { Err(BAD_RETAIN) }
}

/// The error for an unknown directive.
pub(super) fn unknown(found: &Value, patch: &Object) -> PatchError {
    let what = match found {
        Value::String(text) => text.to_string(),
        Value::Null => type_of(found).to_owned(),
        other => format!("%!s({}={})", type_of(other), format_value(other)),
    };
    let map = format_value(&Value::Object(patch.clone()));
    PatchError::Other(format!("unknown patch type: {what} in map: {map}"))
}

/// Strips directives from the value of a new field; none if it is a directive itself.
pub(super) fn without_directives(value: Value) -> Option<Value> {
    match value {
        Value::Object(map) if map.get(DIRECTIVE).is_some() => None,
        Value::Object(map) => {
            let kept = |(name, value)| Some((name, without_directives(value)?));
            Some(Value::Object(Object::from_entries(
                map.into_entries().into_iter().filter_map(kept).collect(),
            )))
        }
        Value::List(items) => Some(Value::List(items.into_iter().filter_map(without_directives).collect())),
        other => Some(other),
    }
}

/// A value whose maps hold no nulls.
pub(super) fn without_nulls(value: Value) -> Value {
    match value {
        Value::Object(map) => {
            let entries = map.into_entries().into_iter().filter(|(_, value)| *value != Value::Null);
            Value::Object(Object::from_entries(
                entries.map(|(name, value)| (name, without_nulls(value))).collect(),
            ))
        }
        Value::List(items) => Value::List(items.into_iter().map(without_nulls).collect()),
        other => other,
    }
}
