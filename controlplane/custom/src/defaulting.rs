//! Defaulting of custom objects, and pruning of non-nullable nulls.
//!
//! # Invariants
//! - Defaulting is idempotent.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/schema/defaulting`.

use keelson_schema::{Object, Text, Value};

use crate::node::{Node, retain};

/// Defaults fields that are missing, or null but not nullable. The object must be sorted.
pub(crate) fn defaults(node: &Node, object: &mut Object) {
    let missing = |(name, property): &(Text, Node)| {
        let default = property.default.as_ref().filter(|_| object.find(name).is_none())?;
        Some((name.clone(), default.clone()))
    };
    let missing: Vec<(Text, Value)> = node.properties.iter().filter_map(missing).collect();
    let mut entries = std::mem::take(object).into_entries();
    if !missing.is_empty() {
        entries.extend(missing);
        entries.sort_by(|one, other| one.0.cmp(&other.0));
    }
    for (name, value) in &mut entries {
        if let Some(node) = node.entry(name) {
            default_value(node, value);
        }
    }
    *object = Object::from_entries(entries);
}

fn default_value(node: &Node, value: &mut Value) {
    if *value == Value::Null && !node.nullable {
        *value = node.default.clone().unwrap_or_default();
    }
    match value {
        Value::Object(object) => defaults(node, object),
        Value::List(items) => {
            if let Some(node) = &node.items {
                items.iter_mut().for_each(|item| default_value(node, item));
            }
        }
        _ => {}
    }
}

/// Drops null fields that are not nullable and have no default.
pub(crate) fn drop_nulls(node: &Node, object: &mut Object) {
    retain(object, |name, value| {
        let Some(node) = node.entry(name) else { return true };
        if *value == Value::Null {
            return node.nullable || node.default.is_some();
        }
        drop_inner_nulls(node, value);
        true
    });
}

fn drop_inner_nulls(node: &Node, value: &mut Value) {
    match value {
        Value::Object(object) => drop_nulls(node, object),
        Value::List(items) => {
            if let Some(node) = &node.items {
                items.iter_mut().for_each(|item| drop_inner_nulls(node, item));
            }
        }
        _ => {}
    }
}
