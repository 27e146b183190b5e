//! Strategic merge patches: merge patches that know which lists merge, and by which key.
//!
//! # Invariants
//! - Object and patch are unstructured, with sorted maps.
//! - List elements are looked up by hash.
//! - Where upstream's result depends on the order of a Go map, ours is that of sorted names.
//!
//! Source: k8s.io/apimachinery `util/strategicpatch/patch.go`.

mod directive;
mod list;
mod order;
mod patch_meta;
mod scalar;

use std::cell::Cell;
use std::collections::BTreeMap;

use keelson_schema::table::TypeId;
use keelson_schema::{Object, Schema, Text, Value};

use crate::go::{format_value, type_of};
use directive::{DIRECTIVE, without_directives, without_nulls};
use patch_meta::{STEPS_MAX, Target};

/// Why a patch cannot be merged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatchError {
    /// The patch is malformed.
    #[error("{0}")]
    Malformed(&'static str),
    /// The patch is not supported.
    #[error("{0}")]
    Unsupported(&'static str),
    /// Anything else, for which upstream has no code of its own.
    #[error("{0}")]
    Other(String),
}

/// The error for a value of the wrong type.
fn wrong_type(expected: &str, found: &Value) -> PatchError {
    PatchError::Other(format!("expected a {expected}, but received a {}", type_of(found)))
}

const MAP: &str = "map[string]interface {}";
const LIST: &str = "[]interface {}";

/// Patches an unstructured object of type `id`.
///
/// # Errors
/// An invalid patch, with upstream's message.
pub fn patch(schema: Schema, id: TypeId, object: Object, patch: Object) -> Result<Object, PatchError> {
    merge(Target::new(schema, id, &Cell::new(STEPS_MAX)), object, patch)
}

/// The patch of one field.
#[derive(Default)]
struct Change {
    value: Option<Value>,
    /// `$setElementOrder`.
    order: Option<Value>,
    /// `$deleteFromPrimitiveList`.
    deleted: Option<Value>,
}

fn merge(target: Target<'_>, object: Object, mut patch: Object) -> Result<Object, PatchError> {
    target.step(object.len() + patch.len())?;
    if let Some(found) = patch.get(DIRECTIVE) {
        return match found.as_str() {
            Some("replace") => {
                patch.remove(DIRECTIVE);
                Ok(patch)
            }
            Some("delete") => Ok(Object::new()),
            _ => Err(directive::unknown(found, &patch)),
        };
    }
    let retained = directive::retained(&mut patch)?;
    let mut changes = changes(patch)?.into_iter().peekable();
    let mut merged = Vec::with_capacity(object.len());
    let original = object.into_entries().into_iter();
    for (name, value) in original.filter(|(name, _)| retained.as_ref().is_none_or(|kept| kept.contains(name)))
    {
        while let Some((new, change)) = changes.next_if(|(changed, _)| *changed < name) {
            let value = changed(target, &new, None, change)?;
            merged.extend(value.map(|value| (new, value)));
        }
        let value = match changes.next_if(|(changed, _)| *changed == name) {
            Some((_, change)) => changed(target, &name, Some(value), change)?,
            None => Some(value),
        };
        merged.extend(value.map(|value| (name, value)));
    }
    for (new, change) in changes {
        let value = changed(target, &new, None, change)?;
        merged.extend(value.map(|value| (new, value)));
    }
    Ok(Object::from_entries(merged))
}

/// Groups a patch's values and directives by field.
fn changes(patch: Object) -> Result<BTreeMap<Text, Change>, PatchError> {
    let mut changes: BTreeMap<Text, Change> = BTreeMap::new();
    for (name, value) in patch.into_entries() {
        if let Some(field) = directive::order_list_field(&name)? {
            changes.entry(field).or_default().order = Some(value);
        } else if let Some(field) = directive::delete_list_field(&name)? {
            changes.entry(field).or_default().deleted = Some(value);
        } else {
            changes.entry(name).or_default().value = Some(value);
        }
    }
    Ok(changes)
}

/// A field's patched value; none if it is deleted.
fn changed(
    target: Target<'_>,
    name: &str,
    original: Option<Value>,
    change: Change,
) -> Result<Option<Value>, PatchError> {
    let mut original = original;
    if let Some(order) = change.order {
        original = list::ordered(target, name, original, change.value, order)?;
    } else if let Some(value) = change.value {
        original = replaced(target, name, original, value)?;
    }
    match (original, change.deleted) {
        (original, None) => Ok(original),
        (_, Some(Value::Null)) | (None, Some(_)) => Ok(None),
        (Some(Value::List(original)), Some(Value::List(deleted))) => {
            let (inner, strategy) = target.elements(name)?;
            list::merged(inner, original, deleted, strategy.key, true).map(|items| Some(Value::List(items)))
        }
        (original, Some(_)) => Ok(original),
    }
}

/// Merges or replaces a field's value.
fn replaced(
    target: Target<'_>,
    name: &str,
    original: Option<Value>,
    value: Value,
) -> Result<Option<Value>, PatchError> {
    match (original, value) {
        (_, Value::Null) => Ok(None),
        (Some(Value::Object(original)), Value::Object(value)) => {
            let (inner, strategy) = target.field(name)?;
            let merged = if strategy.replaces { value } else { merge(inner, original, value)? };
            Ok(Some(Value::Object(merged)))
        }
        (Some(Value::List(original)), Value::List(value)) => {
            let (inner, strategy) = target.elements(name)?;
            list::with_strategy(inner, &strategy, original, value).map(|items| Some(Value::List(items)))
        }
        (_, value) => Ok(without_directives(without_nulls(value))),
    }
}

/// An element that lacks the key by which its list merges.
fn missing_merge_key(element: &Value, key: &str) -> PatchError {
    PatchError::Other(format!("map: {} does not contain declared merge key: {key}", format_value(element)))
}
