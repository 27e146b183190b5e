//! Encodes a tree to JSON, as Go's encoding/json prints the struct of its type.
//!
//! # Invariants
//! - Fields come in Go's order, entries of maps sorted by key.
//! - A missing field prints Go's zero value unless its tag omits it.
//!
//! Source: Go, encoding/json, encode.go; apimachinery's MarshalJSON methods.

use super::{compact, write_any, write_float, write_string};
use crate::special::Special;
use crate::table::{Field, Schema, Shape, ShapeId, TypeId};
use crate::{Object, Text, Value};

/// The JSON of an object of type `id`, with the API server's trailing newline.
pub fn encode(schema: Schema, id: TypeId, object: &Object) -> Vec<u8> {
    let mut out = Vec::with_capacity(1024);
    write_object(schema, id, object, &mut out);
    out.push(b'\n');
    out
}

/// Writes the JSON of an object of type `id`.
pub fn write_object(schema: Schema, id: TypeId, object: &Object, out: &mut Vec<u8>) {
    Encoder { schema, out }.structure(id, object);
}

struct Encoder<'a> {
    schema: Schema,
    out: &'a mut Vec<u8>,
}

impl Encoder<'_> {
    fn structure(&mut self, id: TypeId, object: &Object) {
        if self.schema.table.type_of(id).is_open {
            return super::custom_resource::write(self.schema, id, object, self.out);
        }
        self.out.push(b'{');
        let from = self.out.len();
        let mut hint = 0;
        for (field, _) in self.schema.members(id) {
            let value = find(object, field.name, &mut hint);
            if omitted(self.schema, field, value) {
                continue;
            }
            if self.out.len() > from {
                self.out.push(b',');
            }
            self.key(field.name);
            self.value(field.shape, value);
        }
        self.out.push(b'}');
    }

    /// Names of fields need no escapes.
    fn key(&mut self, name: &str) {
        self.out.push(b'"');
        self.out.extend_from_slice(name.as_bytes());
        self.out.extend_from_slice(b"\":");
    }

    fn value(&mut self, id: ShapeId, value: Option<&Value>) {
        let table = self.schema.table;
        let shape = table.shape(id);
        let Some(value) = value.filter(|value| **value != Value::Null) else {
            // A time behind a pointer can be null too; every other pointer leads to a value.
            return self.zero(shape);
        };
        match (shape, value) {
            (Shape::Pointer(inner), _) => self.value(inner, Some(value)),
            (Shape::Struct(inner), Value::Object(object)) => self.structure(inner, object),
            (Shape::Wrapped(list), _) => self.value(list, Some(value)),
            (Shape::List(inner), Value::List(items)) => self.list(inner, items),
            (Shape::Map(inner), Value::Object(map)) => self.map(inner, map),
            (Shape::Special(special), _) => self.special(id, special, value),
            (Shape::Float64, &Value::Int(number)) => write_float(number as f64, self.out),
            _ => write_any(value, self.out),
        }
    }

    fn zero(&mut self, shape: Shape) {
        match shape {
            Shape::Struct(id) => self.structure(id, &Object::new()),
            _ => self.out.extend_from_slice(zero(shape)),
        }
    }

    fn list(&mut self, inner: ShapeId, items: &[Value]) {
        self.out.push(b'[');
        for (at, item) in items.iter().enumerate() {
            if at > 0 {
                self.out.push(b',');
            }
            self.value(inner, Some(item));
        }
        self.out.push(b']');
    }

    fn map(&mut self, inner: ShapeId, map: &Object) {
        let mut entries: Vec<&(Text, Value)> = map.entries.iter().collect();
        if !entries.is_sorted_by_key(|entry| &entry.0) {
            entries.sort_by_key(|entry| &entry.0);
        }
        self.out.push(b'{');
        for (at, (name, value)) in entries.into_iter().enumerate() {
            if at > 0 {
                self.out.push(b',');
            }
            write_string(name, self.out);
            self.out.push(b':');
            self.value(inner, Some(value));
        }
        self.out.push(b'}');
    }

    fn special(&mut self, id: ShapeId, special: Special, value: &Value) {
        let (one, many) = self.schema.table.json_schema_shapes(id);
        match (special, value) {
            (Special::SchemaOrArray | Special::SchemaOrBool | Special::SchemaOrStrings, Value::Object(_)) => {
                self.value(one, Some(value));
            }
            (Special::SchemaOrArray | Special::SchemaOrStrings, Value::List(items)) if items.is_empty() => {
                self.out.extend_from_slice(b"null");
            }
            (Special::SchemaOrArray, Value::List(_)) => self.value(many, Some(value)),
            (_, Value::Raw(raw)) if raw.is_empty() => self.out.extend_from_slice(b"null"),
            (_, Value::Raw(raw)) => compact(raw, self.out),
            _ => write_any(value, self.out),
        }
    }
}

/// Whether a struct leaves a field out.
pub fn omitted(schema: Schema, field: &Field, value: Option<&Value>) -> bool {
    let shape = schema.table.shape(field.shape);
    field.omits_empty() && is_empty(shape, value)
        || field.omits_zero() && value.is_none_or(|value| is_zero(shape, value))
}

/// Go's zero value of anything but a struct.
pub(crate) fn zero(shape: Shape) -> &'static [u8] {
    match shape {
        Shape::Bool | Shape::Special(Special::SchemaOrBool) => b"false",
        Shape::Int32 | Shape::Int64 | Shape::Uint8 | Shape::Uint32 | Shape::Uint64 | Shape::Float64 => b"0",
        Shape::Special(Special::IntOrString) => b"0",
        Shape::String => b"\"\"",
        Shape::Special(Special::Duration) => b"\"0s\"",
        Shape::Special(Special::Quantity) => b"\"0\"",
        _ => b"null",
    }
}

/// The value of a field; `hint` is where the one after the last is expected.
pub(super) fn find<'a>(object: &'a Object, name: &str, hint: &mut usize) -> Option<&'a Value> {
    let entries = &object.entries;
    let at = match entries.get(*hint) {
        Some((known, _)) if known == name => *hint,
        None if *hint >= entries.len() && entries.is_empty() => return None,
        _ => entries.iter().position(|(known, _)| known == name)?,
    };
    *hint = at + 1;
    Some(&entries[at].1)
}

/// Go's empty value: what `omitempty` leaves out.
pub(crate) fn is_empty(shape: Shape, value: Option<&Value>) -> bool {
    match shape {
        // A struct is never empty.
        Shape::Struct(_) | Shape::Special(_) => false,
        Shape::Pointer(_) => value.is_none(),
        _ => match value {
            None | Some(Value::Null | Value::Bool(false) | Value::Int(0) | Value::Uint(0)) => true,
            Some(Value::Float(number)) => *number == 0.0,
            Some(Value::String(text)) => text.is_empty(),
            Some(Value::Bytes(bytes) | Value::Raw(bytes)) => bytes.is_empty(),
            Some(Value::List(items)) => items.is_empty(),
            Some(Value::Object(map)) => map.is_empty(),
            Some(Value::Bool(true) | Value::Int(_) | Value::Uint(_)) => false,
        },
    }
}

/// Go's zero value: what `omitzero` leaves out.
fn is_zero(shape: Shape, value: &Value) -> bool {
    match (shape, value) {
        (Shape::Pointer(_) | Shape::List(_) | Shape::Map(_) | Shape::Wrapped(_) | Shape::Bytes, _) => false,
        (Shape::Struct(_), Value::Object(object)) => object.is_empty(),
        (Shape::Special(_), value) => *value == Value::Null,
        _ => is_empty(shape, Some(value)),
    }
}

/// Indents compact JSON as Go's `MarshalIndent` does: two spaces a level. Where thousands of elements are
/// thousands of levels deep, and the text would become many times as long, the rest is not indented.
pub fn indent(data: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(data.len() * 2);
    let mut depth = 0;
    let most = 16 * data.len() + (1 << 20);
    let line = |depth: usize, out: &mut Vec<u8>| {
        out.push(b'\n');
        if out.len() < most {
            out.resize(out.len() + depth * 2, b' ');
        }
    };
    let mut inside = false;
    let mut at = 0;
    while let Some(&byte) = data.get(at) {
        at += 1;
        if inside || byte == b'"' {
            out.push(byte);
            match byte {
                b'"' => inside = !inside,
                b'\\' => {
                    out.extend(data.get(at));
                    at += 1;
                }
                _ => {}
            }
            continue;
        }
        match byte {
            b'{' | b'[' => {
                out.push(byte);
                if matches!(data.get(at), Some(b'}' | b']')) {
                    out.extend(data.get(at));
                    at += 1;
                    continue;
                }
                depth += 1;
                line(depth, &mut out);
            }
            b'}' | b']' => {
                depth -= 1;
                line(depth, &mut out);
                out.push(byte);
            }
            b',' => {
                out.push(byte);
                line(depth, &mut out);
            }
            b':' => out.extend_from_slice(b": "),
            _ => out.push(byte),
        }
    }
    out
}
