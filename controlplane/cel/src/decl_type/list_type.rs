//! Equality and `+` for set and map lists, and equality of objects with unknown fields.
//!
//! # Invariants
//! - Work grows with the number of items, not with its square.
//!
//! Source: k8s.io/apiserver, pkg/cel/common/valuesunstructured.go, valuesreflect.go.

use hashbrown::{HashMap, HashSet};
use keelson_schema::{Object, Value as Tree};

use super::{DeclType, ListSemantics};
use crate::value::{EvalError, List, Value, error};

/// An item's hash key.
fn key(identity: &ListSemantics, item: &Value<'_>) -> Result<String, EvalError> {
    match (identity, item) {
        (ListSemantics::Map(names), Value::Map(map)) => {
            let value = |name| map.get(&Value::String(name)).ok().flatten();
            Ok(names.iter().map(|name| format!("{:?}\0", value(name.clone()))).collect())
        }
        (ListSemantics::Set, Value::List(_) | Value::Map(_)) => {
            error("listSet operations are only supported on lists of scalar values")
        }
        // An error value equals no other.
        (_, Value::Error(why)) => Ok(format!("{:p}", why.as_ptr())),
        _ => Ok(format!("{item:?}")),
    }
}

/// Whether lists of custom resources are equal; an item that cannot be compared is an error.
pub(crate) fn lists_equal<'a>(one: &List<'a>, other: &List<'a>) -> Result<bool, EvalError> {
    if let Some(identity) = one.identity() {
        return equal(identity, one, other);
    }
    if one.len() != other.len() {
        return Ok(false);
    }
    for (one, other) in one.iter().zip(other.iter()) {
        if !one.equals(&other)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether lists have the same items, in whatever order.
fn equal<'a>(identity: &ListSemantics, one: &List<'a>, other: &List<'a>) -> Result<bool, EvalError> {
    if one.len() != other.len() {
        return Ok(false);
    }
    let mut items = HashMap::with_capacity(one.len());
    for item in one.iter() {
        items.insert(key(identity, &item)?, item);
    }
    let mut seen = HashSet::with_capacity(one.len());
    for item in other.iter() {
        let key = key(identity, &item)?;
        match items.get(&key) {
            Some(held) if *identity == ListSemantics::Set || held.equals(&item)? => seen.insert(key),
            _ => return Ok(false),
        };
    }
    Ok(seen.len() == items.len())
}

/// `one + other`: items of `other` replace those with the same key, the rest is appended.
///
/// # Errors
/// An item of a set is not a scalar.
pub(crate) fn concat_lists<'a>(
    identity: &ListSemantics,
    one: &List<'a>,
    other: &List<'a>,
) -> Result<Vec<Value<'a>>, EvalError> {
    let mut items: Vec<Value<'a>> = one.iter().collect();
    let mut locations = HashMap::with_capacity(items.len());
    for (at, item) in items.iter().enumerate() {
        locations.insert(key(identity, item)?, at);
    }
    for item in other.iter() {
        let key = key(identity, &item)?;
        match locations.get(&key) {
            Some(at) if *at < one.len() => items[*at] = item,
            Some(_) if *identity == ListSemantics::Set => {}
            _ => {
                locations.insert(key, items.len());
                items.push(item);
            }
        }
    }
    Ok(items)
}

impl DeclType {
    /// Whether two objects or maps of this type are equal. Fields that it does not have count only where both objects have them.
    pub(crate) fn objects_equal(&self, one: &Object, other: &Object) -> Result<bool, EvalError> {
        if one.len() != other.len() {
            return Ok(false);
        }
        // An optional field that is null counts as missing, an entry of a map does not.
        let is_map = matches!(self, DeclType::Map(_));
        let held = |object: &Object, name: &str| {
            object.find(name).is_some_and(|value| is_map || *value != Tree::Null)
        };
        for (name, value) in one.iter() {
            let same = match (self.entry(name), other.find(name)) {
                (None | Some(DeclType::Hidden), Some(other)) => value == other,
                (None, None) => true,
                (Some(_), _) if !held(one, name) => !held(other, name),
                (Some(declared), Some(other)) => declared.value(value).equals(&declared.value(other))?,
                (Some(_), None) => false,
            };
            if !same {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
