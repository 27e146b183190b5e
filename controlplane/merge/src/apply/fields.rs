//! Computes an object's field set, and adapts field sets to a schema.
//!
//! Source: sigs.k8s.io/structured-merge-diff `typed/tofieldset.go`, `fieldpath/set.go` (`EnsureNamedFieldsAreMembers`),
//! `typed/reconcile_schema.go`.

use keelson_schema::{Schema, Text, Value};

use super::atom::{Atom, List, Map, Place, Relation};
use super::element::Element;
use super::set::{Node, Set};
use super::typed::Typed;

/// Every field and element of an object; an atomic value counts as one.
pub(super) fn fields_of(schema: Schema, object: &Typed) -> Set {
    below(schema, object.place(), &object.value).1
}

/// Whether a value is a member itself, and its children.
fn below(schema: Schema, place: Place, value: &Value) -> (bool, Set) {
    match (place.atom(schema).of(Some(value)), value) {
        (Atom::Map(Map { atomic: true, .. }) | Atom::List(List { relation: Relation::Atomic, .. }), _)
        | (Atom::Scalar(_) | Atom::Any { .. }, _) => (true, Set::default()),
        (Atom::List(list), Value::List(items)) => (false, elements(schema, list, items)),
        (Atom::Map(map), Value::Object(fields)) => {
            let node = |(name, value): (&Text, &Value)| {
                let (place, known) = map.at(schema, name);
                let (member, below) = below(schema, place, value);
                let empty = *value == Value::Null || value.as_object().is_some_and(|map| map.is_empty());
                Node { element: Element::Field(name.clone()), member: member || empty || !known, below }
            };
            (false, Set::from_nodes(fields.iter().map(node).collect()))
        }
        _ => (false, Set::default()),
    }
}

fn elements(schema: Schema, list: List, items: &[Value]) -> Set {
    let mut nodes: Vec<Node> = Vec::with_capacity(items.len());
    for item in items {
        let Ok(element) = list.element(schema, item) else { continue };
        nodes.push(Node { element, member: true, below: below(schema, list.element, item).1 });
    }
    nodes.sort_by(|one, other| one.element.cmp(&other.element));
    // A duplicate element is owned as a whole.
    nodes.dedup_by(|next, one| {
        let same = next.element == one.element;
        if same {
            one.below = Set::default();
        }
        same
    });
    Set::from_nodes(nodes)
}

/// Makes every struct field with children a member of the set.
pub(super) fn with_parents(schema: Schema, place: Place, set: &Set) -> Set {
    let atom = place.atom(schema);
    let node = |node: &Node| {
        let (inner, known) = match (atom, &node.element) {
            (Atom::Map(map), Element::Field(name)) => map.at(schema, name),
            (Atom::Any { .. }, Element::Field(name)) => match atom.of(None) {
                Atom::Map(map) => map.at(schema, name),
                _ => (Place::Unknown, false),
            },
            (Atom::List(list), Element::Key(_)) => (list.element, false),
            _ => (Place::Unknown, false),
        };
        Node {
            element: node.element.clone(),
            member: node.member || (known && !node.below.is_empty()),
            below: with_parents(schema, inner, &node.below),
        }
    };
    Set::from_nodes(set.nodes().iter().map(node).collect())
}

/// The set after a schema change: owning part of a value that became atomic means owning all of it.
pub(super) fn reconciled(schema: Schema, place: Place, set: &Set) -> Set {
    let node = |node: &Node, inner: Place| {
        let whole = match inner.atom(schema) {
            Atom::Map(map) => map.atomic,
            Atom::List(list) => list.relation == Relation::Atomic,
            _ => false,
        };
        let mut node = node.clone();
        if whole && !node.below.is_empty() {
            (node.member, node.below) = (true, Set::default());
        } else if !node.below.is_empty() {
            node.below = reconciled(schema, inner, &node.below);
        }
        node
    };
    let atom = place.atom(schema);
    let nodes = set.nodes().iter().map(|known| match (atom, &known.element) {
        (Atom::Map(map), Element::Field(name)) => match map.at(schema, name).0 {
            Place::Unknown => known.clone(),
            inner => node(known, inner),
        },
        (Atom::List(list), _) => node(known, list.element),
        _ => known.clone(),
    });
    Set::from_nodes(nodes.collect())
}
