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

use super::atom::{Atom, ElementRelationship, TypeRef};
use super::merge::merge_objects;
use super::path_element::PathElement;
use super::typed::TypedValue;
use super::validate::check;
use crate::from_unstructured;

/// The object merged with `applied`, which is unstructured and has sorted maps.
///
/// # Errors
/// The configuration does not match the type, or sets an atomic value.
pub fn merge_apply_configuration(
    schema: Schema,
    id: TypeId,
    object: &Object,
    applied: Object,
) -> Result<Decoded, String> {
    let applied = TypedValue { id, merge_schema: None, value: Value::Object(applied) };
    check(schema, &applied, false)
        .map_err(|why| format!("failed to convert patch object to typed object: {why}"))?;
    let mut whole = AtomicFinder { schema, path: Vec::new(), found: Vec::new() };
    whole.find(TypeRef::Object(id), &applied.value);
    if !whole.found.is_empty() {
        let found = whole.found.join(", ");
        return Err(format!(
            "invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: {found}"
        ));
    }
    let live = TypedValue {
        id,
        merge_schema: None,
        value: Value::Object(json::to_unstructured(schema, id, object)),
    };
    check(schema, &live, true)
        .map_err(|why| format!("failed to convert original object to typed object: {why}"))?;
    let new = merge_objects(schema, &live, &applied);
    from_unstructured(schema, id, new.value.as_object().unwrap_or(&Object::new()))
        .map_err(|why| format!("failed to convert typed object to object: {why}"))
}

/// Finds atomic lists, maps and structs.
struct AtomicFinder {
    schema: Schema,
    path: Vec<PathElement>,
    found: Vec<String>,
}

impl AtomicFinder {
    fn find(&mut self, type_ref: TypeRef, value: &Value) {
        match (type_ref.atom(self.schema).deduce(Some(value)), value) {
            (Atom::Map(map), Value::Object(fields)) => {
                self.note(map.atomic);
                for (name, value) in fields.iter() {
                    if let (type_ref, true) = map.at(self.schema, name) {
                        self.below(PathElement::Field(name.clone()), type_ref, value);
                    }
                }
            }
            (Atom::List(list), Value::List(items)) => {
                self.note(list.relation == ElementRelationship::Atomic);
                for (at, item) in (0..).zip(items) {
                    self.below(PathElement::Index(at), list.element, item);
                }
            }
            _ => {}
        }
    }

    fn below(&mut self, element: PathElement, type_ref: TypeRef, value: &Value) {
        self.path.push(element);
        self.find(type_ref, value);
        self.path.pop();
    }

    fn note(&mut self, is_whole: bool) {
        if is_whole {
            self.found.push(self.path.iter().map(ToString::to_string).collect());
        }
    }
}
