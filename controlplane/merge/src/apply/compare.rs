//! Finds the fields that were added, modified and removed between two objects.
//!
//! # Invariants
//! - A field is in one of the three sets at most.
//!
//! Source: sigs.k8s.io/structured-merge-diff `typed/compare.go`.

use keelson_schema::{Object, Schema, Value};

use super::atom::{Atom, ElementRelationship, List, Map, TypeRef, same};
use super::filter::Filter;
use super::index::Index;
use super::pairs::{fields_of, items_of, pairs};
use super::path_element::PathElement;
use super::set::{Node, Set};
use super::typed::TypedValue;
use super::value::equal;

/// The fields that differ between two objects of one type.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Comparison {
    pub(super) removed: Set,
    pub(super) modified: Set,
    pub(super) added: Set,
}

impl Comparison {
    pub(super) fn between(schema: Schema, old: &TypedValue, new: &TypedValue) -> Comparison {
        let found = compare(schema, old.type_ref(), Some(&old.value), Some(&new.value));
        let [removed, modified, added] = found.0.map(|side| Set::from_nodes(side.below));
        Comparison { removed, modified, added }
    }

    /// The changes that a filter lets through.
    pub(super) fn filtered(self, filter: &Filter) -> Comparison {
        Comparison {
            removed: filter.apply(self.removed),
            modified: filter.apply(self.modified),
            added: filter.apply(self.added),
        }
    }
}

/// One of the three sets, at one node.
#[derive(Default)]
struct Side {
    member: bool,
    below: Vec<Node>,
}

/// Removed, modified and added.
#[derive(Default)]
struct Found([Side; 3]);

const REMOVED: usize = 0;
const MODIFIED: usize = 1;
const ADDED: usize = 2;

impl Found {
    /// Compares two values as leaves.
    fn whole(old: Option<&Value>, new: Option<&Value>) -> Found {
        let mut found = Found::default();
        match (old, new) {
            (None, _) => found.0[ADDED].member = true,
            (_, None) => found.0[REMOVED].member = true,
            (old, new) => found.0[MODIFIED].member = !same(old, new),
        }
        found
    }

    /// Adds a child's results.
    fn take(&mut self, element: &PathElement, inner: Found) {
        for (side, Side { member, below }) in self.0.iter_mut().zip(inner.0) {
            if member || !below.is_empty() {
                side.below.push(Node { element: element.clone(), member, children: Set::from_nodes(below) });
            }
        }
    }

    fn join(&mut self, other: Found) {
        for (side, Side { member, below }) in self.0.iter_mut().zip(other.0) {
            side.member |= member;
            side.below.extend(below);
        }
    }
}

fn compare(schema: Schema, type_ref: TypeRef, old: Option<&Value>, new: Option<&Value>) -> Found {
    let atom = type_ref.atom(schema);
    let (before, after) = (atom.deduce(old), atom.deduce(new));
    let atom = if new.is_none() { before } else { after };
    let mut found = of_atom(schema, atom, old, new);
    if old.is_some() && new.is_some() && !before.is_like(&after) {
        found.join(of_atom(schema, before, old, new));
    }
    found
}

fn of_atom(schema: Schema, atom: Atom, old: Option<&Value>, new: Option<&Value>) -> Found {
    let mut found = match atom {
        Atom::Map(map) => match (map.atomic, fields_of(old), fields_of(new)) {
            (false, old, new) if old.or(new).is_some() => maps(schema, map, old, new),
            _ => return Found::whole(old, new),
        },
        Atom::List(list) => match (list.relation, items_of(old), items_of(new)) {
            (ElementRelationship::Set | ElementRelationship::Keyed(_), old, new)
                if !(old.is_empty() && new.is_empty()) =>
            {
                lists(schema, list, old, new)
            }
            _ => return Found::whole(old, new),
        },
        Atom::Scalar(_) | Atom::Any { .. } => return Found::whole(old, new),
    };
    // A container that is added or removed with its children is a member itself.
    found.0[ADDED].member |= old.is_none();
    found.0[REMOVED].member |= new.is_none();
    found
}

fn maps(schema: Schema, map: Map, old: Option<&Object>, new: Option<&Object>) -> Found {
    let mut found = Found::default();
    for (name, old, new) in pairs(old, new) {
        let (type_ref, _) = map.at(schema, name);
        found.take(&PathElement::Field(name.clone()), compare(schema, type_ref, old, new));
    }
    found
}

fn lists(schema: Schema, list: List, old: &[Value], new: &[Value]) -> Found {
    let (olds, news) = (Index::new(schema, list, old), Index::new(schema, list, new));
    let mut found = Found::default();
    for (element, old) in olds.iter() {
        found.take(element, elements(schema, list, old, news.get(element)));
    }
    for (element, new) in news.iter().filter(|(element, _)| !olds.has(element)) {
        found.take(element, elements(schema, list, &[], new));
    }
    found
}

/// Compares the list items with one key. Duplicates count as one.
fn elements(schema: Schema, list: List, old: &[&Value], new: &[&Value]) -> Found {
    let one = |old: Option<&&Value>, new: Option<&&Value>| {
        compare(schema, list.element, old.copied(), new.copied())
    };
    let mut found = Found::default();
    match (old.len(), new.len()) {
        (0 | 1, 0 | 1) => return one(old.first(), new.first()),
        (2.., 2..) => {
            let same = old.len() == new.len() && old.iter().zip(new).all(|(old, new)| equal(old, new));
            found.0[MODIFIED].member = !same;
        }
        (2.., _) => {
            if !new.is_empty() {
                found = one(None, new.first());
            }
            found.0[REMOVED].member = true;
        }
        _ => {
            if !old.is_empty() {
                found = one(old.first(), None);
            }
            found.0[ADDED].member = true;
        }
    }
    found
}
