//! Merges an applied configuration into the live object, and removes field sets from objects.
//!
//! # Invariants
//! - Merging removes nothing.
//! - List elements that both sides have take the applied order.
//!
//! Source: sigs.k8s.io/structured-merge-diff `typed/merge.go`, `typed/remove.go`.

use keelson_schema::{Object, Schema, Text, Value};

use super::atom::{Atom, List, Map, Place, Relation};
use super::element::Element;
use super::index::Index;
use super::pairs::{fields_of, items_of, pairs};
use super::set::Set;
use super::typed::Typed;

/// The live object merged with the applied configuration.
pub(super) fn combined(schema: Schema, live: &Typed, said: &Typed) -> Typed {
    let value = combine(schema, live.place(), Some(&live.value), Some(&said.value));
    live.with(value.unwrap_or_else(|| Value::Object(Object::new())))
}

fn combine(schema: Schema, place: Place, held: Option<&Value>, said: Option<&Value>) -> Option<Value> {
    match place.atom(schema).of(said.or(held)) {
        Atom::Map(map) if !map.atomic => match (fields_of(held), fields_of(said)) {
            (None, None) => said.or(held).cloned(),
            (held, said) => maps(schema, map, held, said),
        },
        Atom::List(list) if list.relation != Relation::Atomic => match (items_of(held), items_of(said)) {
            ([], []) => said.or(held).cloned(),
            (held, said) => lists(schema, list, held, said),
        },
        _ => said.or(held).cloned(),
    }
}

fn maps(schema: Schema, map: Map, held: Option<&Object>, said: Option<&Object>) -> Option<Value> {
    let field = |(name, held, said): (&Text, _, _)| {
        let (place, _) = map.at(schema, name);
        Some((name.clone(), combine(schema, place, held, said)?))
    };
    let fields: Vec<_> = pairs(held, said).filter_map(field).collect();
    (!fields.is_empty()).then(|| Value::Object(Object::from_entries(fields)))
}

/// Elements that only one side has keep their position among the shared ones.
fn lists(schema: Schema, list: List, held: &[Value], said: &[Value]) -> Option<Value> {
    let (holds, says) = (Index::new(schema, list, held), Index::new(schema, list, said));
    let known = |item| Some((list.element(schema, item).ok()?, item));
    let held: Vec<(Element, &Value)> = held.iter().filter_map(known).collect();
    let said: Vec<(Element, &Value)> = said.iter().filter_map(known).collect();
    let one = |element: &Element| {
        // Duplicate live elements do not merge: the applied one replaces them.
        let held = match holds.get(element) {
            [] => None,
            [held] => Some(*held),
            _ => Some(&Value::Null),
        };
        combine(schema, list.element, held, says.get(element).first().copied())
    };
    let mut shared = said.iter().map(|(element, _)| element).filter(|element| holds.has(element)).peekable();
    let mut merged: Vec<bool> = vec![false; says.len()];
    let mut out = Vec::with_capacity(held.len().max(said.len()));
    let (mut left, mut right) = (0, 0);
    while left < held.len() || right < said.len() {
        if let (Some((element, _)), Some((next, _))) = (held.get(left), said.get(right)) {
            if element == next {
                merged[says.place(element)] = true;
                out.extend(one(element));
                (left, right) = (left + 1, right + 1);
                shared.next();
                continue;
            }
            // Shared but out of order: it is emitted at its position in the applied list.
            if says.has(element) && shared.peek().is_some_and(|turn| *turn != element) {
                left += 1;
                continue;
            }
        }
        if let Some((element, value)) = held.get(left) {
            if !says.has(element) {
                out.extend(combine(schema, list.element, Some(value), None));
                left += 1;
                continue;
            }
            if merged[says.place(element)] {
                left += 1;
            }
        }
        if let Some((element, _)) = said.get(right) {
            merged[says.place(element)] = true;
            out.extend(one(element));
            right += 1;
            shared.next_if(|turn| *turn == element);
        }
    }
    (!out.is_empty()).then_some(Value::List(out))
}

/// The object without some of its fields and elements.
pub(super) fn without(schema: Schema, object: &Typed, gone: &Set) -> Typed {
    let value = remove(schema, object.place(), &object.value, gone);
    object.with(if value == Value::Null { Value::Object(Object::new()) } else { value })
}

fn remove(schema: Schema, place: Place, value: &Value, gone: &Set) -> Value {
    // The remainder of a child; none if it is removed.
    let left = |element: &Element, place: Place, value: &Value| match gone.find(element) {
        Some(node) if node.member => None,
        Some(node) => Some(remove(schema, place, value, &node.below)),
        None => Some(value.clone()),
    };
    match (place.atom(schema).of(Some(value)), value) {
        (Atom::Map(map), Value::Object(fields)) if !map.atomic => {
            let field = |(name, value): &(Text, Value)| {
                let place = map.at(schema, name).0;
                Some((name.clone(), left(&Element::Field(name.clone()), place, value)?))
            };
            let fields: Vec<_> = fields.entries().iter().filter_map(field).collect();
            if fields.is_empty() { Value::Null } else { Value::Object(Object::from_entries(fields)) }
        }
        (Atom::List(list), Value::List(items)) if list.relation != Relation::Atomic => {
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
