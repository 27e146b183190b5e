//! Computes an object's field set, and adapts field sets to a schema.
//!
//! Source: sigs.k8s.io/structured-merge-diff `typed/tofieldset.go`, `fieldpath/set.go` (`EnsureNamedFieldsAreMembers`),
//! `typed/reconcile_schema.go`.

use keelson_schema::{Schema, Text, Value};

use super::atom::{Atom, ElementRelationship, List, Map, TypeRef};
use super::path_element::PathElement;
use super::set::{Node, Set};
use super::typed::TypedValue;

/// Every field and element of an object; an atomic value counts as one.
pub(super) fn to_field_set(schema: Schema, object: &TypedValue) -> Set {
    below(schema, object.type_ref(), &object.value).1
}

/// Whether a value is a member itself, and its children.
fn below(schema: Schema, type_ref: TypeRef, value: &Value) -> (bool, Set) {
    match (type_ref.atom(schema).deduce(Some(value)), value) {
        (
            Atom::Map(Map { atomic: true, .. })
            | Atom::List(List { relation: ElementRelationship::Atomic, .. }),
            _,
        )
        | (Atom::Scalar(_) | Atom::Any { .. }, _) => (true, Set::default()),
        (Atom::List(list), Value::List(items)) => (false, elements(schema, list, items)),
        (Atom::Map(map), Value::Object(fields)) => {
            let node = |(name, value): (&Text, &Value)| {
                let (type_ref, known) = map.at(schema, name);
                let (member, below) = below(schema, type_ref, value);
                let empty = *value == Value::Null || value.as_object().is_some_and(|map| map.is_empty());
                Node {
                    element: PathElement::Field(name.clone()),
                    member: member || empty || !known,
                    children: below,
                }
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
        nodes.push(Node { element, member: true, children: below(schema, list.element, item).1 });
    }
    nodes.sort_by(|one, other| one.element.cmp(&other.element));
    // A duplicate element is owned as a whole.
    nodes.dedup_by(|next, one| {
        let same = next.element == one.element;
        if same {
            one.children = Set::default();
        }
        same
    });
    Set::from_nodes(nodes)
}

/// Makes every struct field with children a member of the set.
pub(super) fn with_parents(schema: Schema, type_ref: TypeRef, set: &Set) -> Set {
    let atom = type_ref.atom(schema);
    let node = |node: &Node| {
        let (inner, known) = match (atom, &node.element) {
            (Atom::Map(map), PathElement::Field(name)) => map.at(schema, name),
            (Atom::Any { .. }, PathElement::Field(name)) => match atom.deduce(None) {
                Atom::Map(map) => map.at(schema, name),
                _ => (TypeRef::Unknown, false),
            },
            (Atom::List(list), PathElement::Key(_)) => (list.element, false),
            _ => (TypeRef::Unknown, false),
        };
        Node {
            element: node.element.clone(),
            member: node.member || (known && !node.children.is_empty()),
            children: with_parents(schema, inner, &node.children),
        }
    };
    Set::from_nodes(set.nodes().iter().map(node).collect())
}

/// The set after a schema change: owning part of a value that became atomic means owning all of it.
pub(super) fn reconcile_with_schema(schema: Schema, type_ref: TypeRef, set: &Set) -> Set {
    let node = |node: &Node, inner: TypeRef| {
        let whole = match inner.atom(schema) {
            Atom::Map(map) => map.atomic,
            Atom::List(list) => list.relation == ElementRelationship::Atomic,
            _ => false,
        };
        let mut node = node.clone();
        if whole && !node.children.is_empty() {
            (node.member, node.children) = (true, Set::default());
        } else if !node.children.is_empty() {
            node.children = reconcile_with_schema(schema, inner, &node.children);
        }
        node
    };
    let atom = type_ref.atom(schema);
    let nodes = set.nodes().iter().map(|known| match (atom, &known.element) {
        (Atom::Map(map), PathElement::Field(name)) => match map.at(schema, name).0 {
            TypeRef::Unknown => known.clone(),
            inner => node(known, inner),
        },
        (Atom::List(list), _) => node(known, list.element),
        _ => known.clone(),
    });
    Set::from_nodes(nodes.collect())
}
