//! Uniqueness of items in lists with `x-kubernetes-list-type` `set` or `map`.
//!
//! # Invariants
//! - Of equal items only the second is reported.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/schema/listtype`.

use hashbrown::HashMap;
use keelson_kinds::field::{ErrorType, FieldError};
use keelson_schema::json::encode_any;
use keelson_schema::{Object, Text, Value};

use super::path::Path;
use super::result::format_value;
use crate::node::{ListType, Node};

/// The errors for all duplicate list items in an object.
pub(super) fn check(node: &Node, object: &Object) -> Vec<FieldError> {
    let mut found = Vec::new();
    fields(&mut found, &mut Path::default(), node, object);
    found
}

fn fields(found: &mut Vec<FieldError>, path: &mut Path, node: &Node, object: &Object) {
    if let Some(node) = node.additional_schema() {
        object.iter().for_each(|(name, field)| path.key(name, |path| value(found, path, node, field)));
    }
    for (name, field) in object.iter() {
        if let Some(node) = node.property(name) {
            path.field(name, |path| value(found, path, node, field));
        }
    }
}

fn value(found: &mut Vec<FieldError>, path: &mut Path, node: &Node, value: &Value) {
    match value {
        Value::Object(object) => fields(found, path, node, object),
        Value::List(list) => {
            match &node.list_type {
                ListType::Atomic => {}
                ListType::Set => set(found, path, list),
                ListType::Map(names) => map(found, path, names, list),
            }
            if let Some(node) = &node.items {
                let each = list.iter().enumerate();
                each.for_each(|(at, item)| path.item(at, |path| self::value(found, path, node, item)));
            }
        }
        _ => {}
    }
}

/// Go distinguishes integers from floats, but not inside lists and objects.
fn comparison_key(item: &Value) -> (bool, Vec<u8>) {
    let mut text = encode_any(item);
    if let Value::Float(_) = item {
        text.push(b'.');
    }
    (matches!(item, Value::List(_) | Value::Object(_)), text)
}

/// The index of the second occurrence of each repeated item.
fn duplicate_indexes<K: std::hash::Hash + Eq>(items: impl Iterator<Item = K>) -> Vec<usize> {
    let mut known: HashMap<K, usize> = HashMap::new();
    let second = |item| {
        let times = known.entry(item).or_default();
        *times += 1;
        *times == 2
    };
    let seconds: Vec<bool> = items.map(second).collect();
    seconds.into_iter().enumerate().filter(|(_, second)| *second).map(|(at, _)| at).collect()
}

fn duplicate(path: &mut Path, at: usize, value: &Value) -> FieldError {
    FieldError::of(ErrorType::Duplicate, path.of_item(at), format_value(value), "")
}

fn set(found: &mut Vec<FieldError>, path: &mut Path, list: &[Value]) {
    let repeated = duplicate_indexes(list.iter().map(comparison_key));
    found.extend(repeated.into_iter().map(|at| duplicate(path, at, &list[at])));
}

fn map(found: &mut Vec<FieldError>, path: &mut Path, names: &[Text], list: &[Value]) {
    let wrong = |item: &Value| !matches!(item, Value::Object(_) | Value::Null);
    if let Some((at, item)) = list.iter().enumerate().find(|(_, item)| wrong(item)) {
        let why = "must be an object for an array of list-type map";
        return found.push(FieldError::of(ErrorType::Invalid, path.of_item(at), format_value(item), why));
    }
    let key = |item: &Value| {
        let item = item.as_object();
        let mut names: Vec<&Text> = names.iter().collect();
        names.sort_unstable();
        let held = |name: &Text| Some((name.clone(), item?.get(name)?.clone()));
        Object::from_entries(names.into_iter().filter_map(held).collect())
    };
    let keys: Vec<Object> = list.iter().map(key).collect();
    let repeated = match names {
        [_] => duplicate_indexes(
            keys.iter().map(|key| key.iter().next().map(|(_, value)| comparison_key(value))),
        ),
        _ => duplicate_indexes(keys.iter().map(|key| Some((false, encode_any(&Value::Object(key.clone())))))),
    };
    found.extend(repeated.into_iter().map(|at| duplicate(path, at, &Value::Object(keys[at].clone()))));
}
