//! Conversion of fields that have the same name in both versions.
//!
//! # Invariants
//! - Fields that the target version lacks are dropped.
//! - An explicit zero appears where a field becomes a pointer, and disappears where it stops being one.
//!
//! Source: what conversion-gen writes for such fields.

use keelson_schema::table::{Shape, ShapeId, TypeId};
use keelson_schema::{Object, Schema, Text, Value};

use super::Version;

/// Fields that the hub form carries although only old versions have them: see the steps of newer ones.
const HUB_ONLY: [&str; 2] = ["rollbackTo", "templateGeneration"];

/// Fields whose zero value meant unset, and so converts to a nil pointer.
const BARE: [(&str, &str); 2] = [("ResourceSliceSpec", "nodeName"), ("ResourceSliceSpec", "allNodes")];

/// Makes an object of one version look like one of another.
pub(super) fn convert_fields(
    schema: Schema,
    kind: &str,
    from: Version<'_>,
    to: Version<'_>,
    object: &mut Object,
) {
    // A minor that lacks one of the versions may still have to read an object that another minor stored.
    let id = |version: Version<'_>| {
        let found = schema.kind(version.group, version.version, kind);
        found.or_else(|| Schema::current().kind(version.group, version.version, kind))
    };
    if let (Some(from), Some(to)) = (id(from), id(to)) {
        structure(schema, from, to, object);
    }
}

fn structure(schema: Schema, from: TypeId, to: TypeId, object: &mut Object) {
    if from == to {
        return;
    }
    let unknown: Vec<Text> = object
        .iter()
        .filter(|(name, _)| !HUB_ONLY.contains(&name.as_str()))
        .filter(|(name, _)| !schema.members(to).any(|(field, _)| **name == field.name))
        .map(|(name, _)| name.clone())
        .collect();
    for name in unknown {
        object.remove(&name);
    }
    for (field, _) in schema.members(to) {
        // A step wrote what the old version has no field for.
        let Some((old, _)) = schema.members(from).find(|(old, _)| old.name == field.name) else { continue };
        match object.get_mut(field.name) {
            Some(found) => {
                value(schema, old.shape, field.shape, found);
                if is_pointer(schema, old.shape) && !is_pointer(schema, field.shape) && is_zero(found) {
                    object.remove(field.name);
                }
            }
            None if BARE.contains(&(schema.table().type_of(to).name, field.name)) => {}
            None if !is_pointer(schema, old.shape) => {
                if let Some(zero) = zero(schema, field.shape) {
                    object.set(Text::fixed(field.name), zero);
                }
            }
            None => {}
        }
    }
}

fn value(schema: Schema, from: ShapeId, to: ShapeId, found: &mut Value) {
    let table = schema.table();
    match (table.shape(from), table.shape(to), found) {
        (Shape::Pointer(from), _, found) => value(schema, from, to, found),
        (_, Shape::Pointer(to), found) => value(schema, from, to, found),
        (Shape::Struct(from), Shape::Struct(to), Value::Object(object)) => {
            structure(schema, from, to, object)
        }
        (Shape::List(from), Shape::List(to), Value::List(items)) => {
            items.iter_mut().for_each(|item| value(schema, from, to, item));
        }
        (Shape::Map(from), Shape::Map(to), Value::Object(map)) => {
            let names: Vec<Text> = map.iter().map(|(name, _)| name.clone()).collect();
            for name in names {
                if let Some(entry) = map.get_mut(&name) {
                    value(schema, from, to, entry);
                }
            }
        }
        _ => {}
    }
}

fn is_pointer(schema: Schema, shape: ShapeId) -> bool {
    matches!(schema.table().shape(shape), Shape::Pointer(_))
}

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Bool(value) => !value,
        Value::Int(number) => *number == 0,
        Value::Uint(number) => *number == 0,
        Value::String(text) => text.is_empty(),
        Value::Object(object) => object.is_empty(),
        _ => false,
    }
}

/// The value of a pointer that is converted from a plain zero.
fn zero(schema: Schema, shape: ShapeId) -> Option<Value> {
    let table = schema.table();
    let Shape::Pointer(inner) = table.shape(shape) else { return None };
    Some(match table.shape(inner) {
        Shape::Bool => Value::Bool(false),
        Shape::Int32 | Shape::Int64 => Value::Int(0),
        Shape::String => Value::from(""),
        _ => return None,
    })
}
