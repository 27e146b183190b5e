//! Converts an unstructured object back to a typed one.
//!
//! # Invariants
//! - Errors are those of upstream's converter, which does not go through JSON and so has other messages.
//!
//! Source: k8s.io/apimachinery `runtime/converter.go` (`FromUnstructured`).

use bytes::Bytes;
use keelson_schema::json::{self, Decoded};
use keelson_schema::table::{Shape, ShapeId, TypeId};
use keelson_schema::{Object, Schema, Value};

use crate::go::{kind_of, type_of};

/// The typed object, and its unknown fields.
///
/// # Errors
/// A value of the wrong type.
pub fn from_unstructured(schema: Schema, id: TypeId, plain: &Object) -> Result<Decoded, String> {
    let mut fitted = Value::Object(plain.clone());
    if let Value::Object(object) = &mut fitted {
        wrap(schema, id, object);
    }
    let text = Bytes::from(json::encode_any(&fitted));
    match json::decode(schema, id, &text, true) {
        Ok(mut decoded) => {
            decoded.strict.sort_unstable();
            Ok(decoded)
        }
        Err(why) => Err(type_mismatch(schema, id, plain).unwrap_or_else(|| without_field_path(&why))),
    }
}

/// Truncates numbers that are too large for their fields, as Go's conversions do.
fn wrap(schema: Schema, id: TypeId, object: &mut Object) {
    for (field, _) in schema.members(id) {
        if let Some(value) = object.get_mut(field.name) {
            wrap_value(schema, field.shape, value);
        }
    }
}

fn wrap_value(schema: Schema, id: ShapeId, value: &mut Value) {
    match (schema.table().shape(id), value) {
        (Shape::Int32, Value::Int(number)) => *number = i64::from(*number as i32),
        (Shape::Pointer(inner) | Shape::Wrapped(inner), value) => wrap_value(schema, inner, value),
        (Shape::Struct(id), Value::Object(object)) => wrap(schema, id, object),
        (Shape::Map(inner), Value::Object(map)) => {
            map.values_mut().for_each(|value| wrap_value(schema, inner, value));
        }
        (Shape::List(inner), Value::List(items)) => {
            items.iter_mut().for_each(|item| wrap_value(schema, inner, item));
        }
        _ => {}
    }
}

/// The error for a struct's first value of the wrong type.
fn type_mismatch(schema: Schema, id: TypeId, plain: &Object) -> Option<String> {
    schema.members(id).find_map(|(field, _)| value_type_mismatch(schema, field.shape, plain.get(field.name)?))
}

fn value_type_mismatch(schema: Schema, id: ShapeId, value: &Value) -> Option<String> {
    let table = schema.table();
    match (table.shape(id), value) {
        (_, Value::Null) | (Shape::Special(_) | Shape::Any, _) => None,
        (Shape::Pointer(inner) | Shape::Wrapped(inner), _) => value_type_mismatch(schema, inner, value),
        (Shape::Struct(id), Value::Object(map)) => type_mismatch(schema, id, map),
        (Shape::Struct(_), _) => Some(format!("cannot restore struct from: {}", kind_of(value))),
        (Shape::Map(inner), Value::Object(map)) => {
            map.iter().find_map(|(_, value)| value_type_mismatch(schema, inner, value))
        }
        (Shape::Map(_), _) => Some(format!("cannot restore map from {}", kind_of(value))),
        (Shape::List(inner), Value::List(items)) => {
            items.iter().find_map(|item| value_type_mismatch(schema, inner, item))
        }
        (Shape::Bytes, Value::String(_)) => None,
        (Shape::List(_) | Shape::Bytes, _) => Some(format!("cannot restore slice from {}", kind_of(value))),
        (Shape::Bool, Value::Bool(_)) | (Shape::String, Value::String(_)) => None,
        (Shape::Bool, _) => Some("unrecognized type: bool".to_owned()),
        (Shape::String, Value::Int(_)) => Some(format!("cannot convert int64 to {}", table.go_type(id))),
        (Shape::String, _) => Some("unrecognized type: string".to_owned()),
        (_, Value::Int(_)) => None,
        (shape, Value::Float(number)) => {
            let fits = shape == Shape::Float64 || number.fract() == 0.0;
            (!fits).then(|| format!("cannot convert {} to {}", type_of(value), table.go_type(id)))
        }
        _ => Some(format!("unrecognized type: {}", table.go_type(id))),
    }
}

/// An error of Go's decoder as it is when a value is decoded by itself.
fn without_field_path(why: &str) -> String {
    let parts = why.split_once(" into Go struct field ").zip(why.rsplit_once(" of type "));
    match parts {
        Some(((what, _), (_, go_type))) => format!("{what} into Go value of type {go_type}"),
        None if why.starts_with("illegal base64") => format!("error decoding from json: {why}"),
        None => why.to_owned(),
    }
}
