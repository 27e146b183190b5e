//! Merges an applied configuration into the live object, and removes field sets from objects.
//!
//! # Invariants
//! - Merging removes nothing.
//! - List elements that both sides have take the applied order.
//!
//! Source: sigs.k8s.io/structured-merge-diff `typed/merge.go`, `typed/remove.go`.

use keelson_schema::{Object, Schema, Text, Value};

use super::atom::{Atom, ElementRelationship, List, Map, TypeRef};
use super::index::Index;
use super::pairs::{fields_of, items_of, pairs};
use super::path_element::PathElement;
use super::set::Set;
use super::typed::TypedValue;

/// The live object merged with the applied configuration.
pub(super) fn merge_objects(schema: Schema, live: &TypedValue, applied: &TypedValue) -> TypedValue {
    let value = merge_values(schema, live.type_ref(), Some(&live.value), Some(&applied.value));
    live.with(value.unwrap_or_else(|| Value::Object(Object::new())))
}

fn merge_values(
    schema: Schema,
    type_ref: TypeRef,
    live: Option<&Value>,
    applied: Option<&Value>,
) -> Option<Value> {
    match type_ref.atom(schema).deduce(applied.or(live)) {
        Atom::Map(map) if !map.atomic => match (fields_of(live), fields_of(applied)) {
            (None, None) => applied.or(live).cloned(),
            (live, applied) => maps(schema, map, live, applied),
        },
        Atom::List(list) if list.relation != ElementRelationship::Atomic => {
            match (items_of(live), items_of(applied)) {
                ([], []) => applied.or(live).cloned(),
                (live, applied) => lists(schema, list, live, applied),
            }
        }
        _ => applied.or(live).cloned(),
    }
}

fn maps(schema: Schema, map: Map, live: Option<&Object>, applied: Option<&Object>) -> Option<Value> {
    let field = |(name, live, applied): (&Text, _, _)| {
        let (type_ref, _) = map.at(schema, name);
        Some((name.clone(), merge_values(schema, type_ref, live, applied)?))
    };
    let fields: Vec<_> = pairs(live, applied).filter_map(field).collect();
    (!fields.is_empty()).then(|| Value::Object(Object::from_entries(fields)))
}

/// Elements that only one side has keep their position among the shared ones.
fn lists(schema: Schema, list: List, live: &[Value], applied: &[Value]) -> Option<Value> {
    let (live_index, applied_index) = (Index::new(schema, list, live), Index::new(schema, list, applied));
    let known = |item| Some((list.element(schema, item).ok()?, item));
    let live: Vec<(PathElement, &Value)> = live.iter().filter_map(known).collect();
    let applied: Vec<(PathElement, &Value)> = applied.iter().filter_map(known).collect();
    let one = |element: &PathElement| {
        // Duplicate live elements do not merge: the applied one replaces them.
        let live = match live_index.get(element) {
            [] => None,
            [live] => Some(*live),
            _ => Some(&Value::Null),
        };
        merge_values(schema, list.element, live, applied_index.get(element).first().copied())
    };
    let mut shared =
        applied.iter().map(|(element, _)| element).filter(|element| live_index.has(element)).peekable();
    let mut merged: Vec<bool> = vec![false; applied_index.len()];
    let mut out = Vec::with_capacity(live.len().max(applied.len()));
    let (mut left, mut right) = (0, 0);
    while left < live.len() || right < applied.len() {
        if let (Some((element, _)), Some((next, _))) = (live.get(left), applied.get(right)) {
            if element == next {
                merged[applied_index.position(element)] = true;
                out.extend(one(element));
                (left, right) = (left + 1, right + 1);
                shared.next();
                continue;
            }
            // Shared but out of order: it is emitted at its position in the applied list.
            if applied_index.has(element) && shared.peek().is_some_and(|turn| *turn != element) {
                left += 1;
                continue;
            }
        }
        if let Some((element, value)) = live.get(left) {
            if !applied_index.has(element) {
                out.extend(merge_values(schema, list.element, Some(value), None));
                left += 1;
                continue;
            }
            if merged[applied_index.position(element)] {
                left += 1;
            }
        }
        if let Some((element, _)) = applied.get(right) {
            merged[applied_index.position(element)] = true;
            out.extend(one(element));
            right += 1;
            shared.next_if(|turn| *turn == element);
        }
    }
    (!out.is_empty()).then_some(Value::List(out))
}

/// The object without some of its fields and elements.
pub(super) fn remove_items(schema: Schema, object: &TypedValue, to_remove: &Set) -> TypedValue {
    let value = remove(schema, object.type_ref(), &object.value, to_remove);
    object.with(if value == Value::Null { Value::Object(Object::new()) } else { value })
}

fn remove(schema: Schema, type_ref: TypeRef, value: &Value, to_remove: &Set) -> Value {
    // The remainder of a child; none if it is removed.
    let left = |element: &PathElement, type_ref: TypeRef, value: &Value| match to_remove.find(element) {
        Some(node) if node.member => None,
        Some(node) => Some(remove(schema, type_ref, value, &node.children)),
        None => Some(value.clone()),
    };
    match (type_ref.atom(schema).deduce(Some(value)), value) {
        (Atom::Map(map), Value::Object(fields)) if !map.atomic => {
            let field = |(name, value): &(Text, Value)| {
                let type_ref = map.at(schema, name).0;
                Some((name.clone(), left(&PathElement::Field(name.clone()), type_ref, value)?))
            };
            let fields: Vec<_> = fields.entries().iter().filter_map(field).collect();
            if fields.is_empty() { Value::Null } else { Value::Object(Object::from_entries(fields)) }
        }
        (Atom::List(list), Value::List(items)) if list.relation != ElementRelationship::Atomic => {
            let item = |item: &Value| match list.element(schema, item) {
                Ok(element) => left(&element, list.element, item),
                Err(_) => Some(item.clone()),
            };
            let items: Vec<_> = items.iter().filter_map(item).collect();
            if items.is_empty() { Value::Null } else { Value::List(items) }
        }
        // Removing part of an atomic value removes all of it.
        (Atom::Map(_) | Atom::List(_), _) => Value::Null,
        _ => value.clone(),
    }
}
