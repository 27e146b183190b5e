//! Pruning of a schema's defaults.
//!
//! # Invariants
//! - A default is pruned inside its surrounding object, since the context decides: metadata has the fields of ObjectMeta, and
//!   some objects preserve unknown fields.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/schema/defaulting` (`prune.go`, `surroundingobject.go`).

use keelson_schema::{Object, Text, Value};

use crate::node::{AdditionalProperties, Node};
use crate::{object_meta, prune};

/// A step from an object to a part of it.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    Field(Text),
    Item,
}

/// Drops unknown fields from all defaults.
pub(crate) fn prune_defaults(root: &mut Node) {
    let mut settled = Vec::new();
    each(root, &mut Vec::new(), &mut |path, default| settled.push(pruned_default(root, path, default)));
    replace(root, &mut settled.into_iter());
}

/// Whether [`prune_defaults`] would change nothing.
pub(crate) fn are_pruned(root: &Node) -> bool {
    let mut settled = true;
    each(root, &mut Vec::new(), &mut |path, default| {
        settled = settled && pruned_default(root, path, default).as_ref() == Some(default);
    });
    settled
}

/// Calls `visit` with every default and its path.
fn each(node: &Node, path: &mut Vec<Step>, visit: &mut dyn FnMut(&[Step], &Value)) {
    if let Some(default) = &node.default {
        visit(path, default);
    }
    let mut at = |step: Step, node: &Node| {
        path.push(step);
        each(node, path, visit);
        path.pop();
    };
    for (name, node) in &node.properties {
        at(Step::Field(name.clone()), node);
    }
    if let Some(other) = node.additional_schema() {
        at(Step::Field(Text::fixed("*")), other);
    }
    if let Some(item) = &node.items {
        at(Step::Item, item);
    }
}

/// Replaces all defaults, in the order in which [`each`] visits them.
fn replace(node: &mut Node, defaults: &mut dyn Iterator<Item = Option<Value>>) {
    if node.default.is_some() {
        node.default = defaults.next().flatten();
    }
    node.properties.iter_mut().for_each(|(_, node)| replace(node, defaults));
    if let Some(AdditionalProperties::Schema(other)) = &mut node.additional_properties {
        replace(other, defaults);
    }
    if let Some(item) = &mut node.items {
        replace(item, defaults);
    }
}

/// An object that has nothing but a value, at the end of `path`.
pub(crate) fn surrounding_object(path: &[Step], value: Value) -> Value {
    path.iter().rev().fold(value, |inner, step| match step {
        Step::Field(name) => Value::Object(Object::from_entries(vec![(name.clone(), inner)])),
        Step::Item => Value::List(vec![inner]),
    })
}

/// Prunes a default inside an otherwise empty object.
fn pruned_default(root: &Node, path: &[Step], default: &Value) -> Option<Value> {
    let Value::Object(mut object) = surrounding_object(path, default.clone()) else { return None };
    // Lenient coercion cannot fail.
    let _ = object_meta::coerce(root, &mut object, true);
    prune::unknown_fields(root, &mut object);
    let inside = |value: Value, step: &Step| match (value, step) {
        (Value::Object(mut object), Step::Field(name)) => object.remove(name),
        (Value::List(items), Step::Item) => items.into_iter().next(),
        _ => None,
    };
    path.iter().try_fold(Value::Object(object), inside).filter(|value| *value != Value::Null)
}
