//! Merges the ApplyConfiguration of a MutatingAdmissionPolicy into an object.
//!
//! # Invariants
//! - No manager gains ownership.
//! - Atomic values, such as most lists, cannot be set in part, and so not at all.
//!
//! Source: k8s.io/apiserver `admission/plugin/policy/mutating/patch/smd.go`.

use keelson_schema::json::{self, Decoded};
use keelson_schema::table::TypeId;
use keelson_schema::{Object, Schema, Value};

use super::atom::{Atom, Place, Relation};
use super::combine::combined;
use super::element::Element;
use super::typed::Typed;
use super::validate::check;
use crate::restore;

/// The object merged with `applied`, which is unstructured and has sorted maps.
///
/// # Errors
/// The configuration does not match the type, or sets an atomic value.
pub fn imposed(schema: Schema, id: TypeId, object: &Object, said: Object) -> Result<Decoded, String> {
    let said = Typed { id, form: None, value: Value::Object(said) };
    check(schema, &said, false)
        .map_err(|why| format!("failed to convert patch object to typed object: {why}"))?;
    let mut whole = Whole { schema, path: Vec::new(), found: Vec::new() };
    whole.find(Place::Object(id), &said.value);
    if !whole.found.is_empty() {
        let found = whole.found.join(", ");
        return Err(format!(
            "invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: {found}"
        ));
    }
    let live = Typed { id, form: None, value: Value::Object(json::plain(schema, id, object)) };
    check(schema, &live, true)
        .map_err(|why| format!("failed to convert original object to typed object: {why}"))?;
    let new = combined(schema, &live, &said);
    restore(schema, id, new.value.as_object().unwrap_or(&Object::new()))
        .map_err(|why| format!("failed to convert typed object to object: {why}"))
}

/// Finds atomic lists, maps and structs.
struct Whole {
    schema: Schema,
    path: Vec<Element>,
    found: Vec<String>,
}

impl Whole {
    fn find(&mut self, place: Place, value: &Value) {
        match (place.atom(self.schema).of(Some(value)), value) {
            (Atom::Map(map), Value::Object(fields)) => {
                self.note(map.atomic);
                for (name, value) in fields.iter() {
                    if let (place, true) = map.at(self.schema, name) {
                        self.below(Element::Field(name.clone()), place, value);
                    }
                }
            }
            (Atom::List(list), Value::List(items)) => {
                self.note(list.relation == Relation::Atomic);
                for (at, item) in (0..).zip(items) {
                    self.below(Element::Index(at), list.element, item);
                }
            }
            _ => {}
        }
    }

    fn below(&mut self, element: Element, place: Place, value: &Value) {
        self.path.push(element);
        self.find(place, value);
        self.path.pop();
    }

    fn note(&mut self, is_whole: bool) {
        if is_whole {
            self.found.push(self.path.iter().map(ToString::to_string).collect());
        }
    }
}
