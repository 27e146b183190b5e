//! Encodes a tree to the message of its type.
//!
//! # Invariants
//! - Byte for byte what the generated Go code writes.
//! - Fields are visited from the last to the first because the buffer fills from its end.
//!
//! Source: k8s.io/api, generated.pb.go, `MarshalToSizedBuffer`.

use super::reverse::ReverseBuffer;
use crate::special::Special;
use crate::table::{Schema, Shape, ShapeId, TypeId};
use crate::{Object, Text, Value};

/// The message of an object of type `id`, without an envelope.
pub fn encode_message(schema: Schema, id: TypeId, object: &Object) -> Vec<u8> {
    let mut encoder = Encoder { schema, out: ReverseBuffer::new() };
    encoder.structure(id, Some(object));
    encoder.out.finish()
}

pub(super) struct Encoder {
    pub(super) schema: Schema,
    pub(super) out: ReverseBuffer,
}

impl Encoder {
    pub(super) fn structure(&mut self, id: TypeId, object: Option<&Object>) {
        let table = self.schema.table;
        for known in table.proto_fields(id).iter().rev() {
            let field = &table.fields[known.field as usize];
            if !field.since.contains(self.schema.minor) {
                continue;
            }
            match table.shape(field.shape) {
                Shape::Struct(inner) if field.is_inline() => {
                    let from = self.out.len();
                    self.structure(inner, object);
                    self.out.close(field.number, from);
                }
                _ => {
                    let value = object.and_then(|object| object.get(field.name));
                    self.field(field.number, field.shape, value);
                }
            }
        }
    }

    /// A field, if Go writes it.
    pub(super) fn field(&mut self, number: u32, id: ShapeId, value: Option<&Value>) {
        let shape = self.schema.table.shape(id);
        match (shape, value) {
            (Shape::Pointer(_) | Shape::Wrapped(_) | Shape::Bytes, None) => {}
            (Shape::Pointer(inner), Some(_)) => self.one(number, inner, value),
            (Shape::List(inner), Some(Value::List(items))) => {
                for item in items.iter().rev() {
                    self.one(number, inner, Some(item));
                }
            }
            (Shape::Map(inner), Some(Value::Object(map))) => self.map(number, inner, map),
            (Shape::List(_) | Shape::Map(_) | Shape::Any, _) => {}
            _ => self.one(number, id, value),
        }
    }

    fn map(&mut self, number: u32, inner: ShapeId, map: &Object) {
        let mut entries: Vec<&(Text, Value)> = map.entries.iter().collect();
        if !entries.is_sorted_by_key(|entry| &entry.0) {
            entries.sort_by_key(|entry| &entry.0);
        }
        for (name, value) in entries.into_iter().rev() {
            let from = self.out.len();
            let missing = matches!(self.schema.table.shape(inner), Shape::Bytes) && *value == Value::Null;
            if !missing {
                self.one(2, inner, Some(value));
            }
            self.out.field(1, name.as_bytes());
            self.out.close(number, from);
        }
    }

    /// A value with its tag; none is Go's zero value.
    fn one(&mut self, number: u32, id: ShapeId, value: Option<&Value>) {
        let value = value.filter(|value| **value != Value::Null);
        match self.schema.table.shape(id) {
            Shape::Bool => {
                self.out.number(number, u64::from(value.and_then(Value::as_bool).unwrap_or_default()))
            }
            Shape::Int32 | Shape::Int64 | Shape::Uint8 | Shape::Uint32 => {
                self.out.number(number, value.and_then(Value::as_i64).unwrap_or_default() as u64);
            }
            Shape::Uint64 => {
                let held = match value {
                    Some(&Value::Uint(held)) => held,
                    other => other.and_then(Value::as_i64).unwrap_or_default() as u64,
                };
                self.out.number(number, held);
            }
            Shape::Float64 => {
                let held = match value {
                    Some(&Value::Float(held)) => held,
                    other => other.and_then(Value::as_i64).unwrap_or_default() as f64,
                };
                self.out.bytes(&held.to_le_bytes());
                self.out.tag(number, 1);
            }
            Shape::String => {
                self.out.field(number, value.and_then(Value::as_str).unwrap_or_default().as_bytes())
            }
            Shape::Bytes => match value {
                Some(Value::Bytes(bytes)) => self.out.field(number, bytes),
                _ => self.out.field(number, &[]),
            },
            Shape::Struct(inner) => {
                let from = self.out.len();
                self.structure(inner, value.and_then(Value::as_object));
                self.out.close(number, from);
            }
            Shape::Special(special) => {
                let from = self.out.len();
                self.special(id, special, value);
                self.out.close(number, from);
            }
            Shape::Wrapped(list) => {
                let from = self.out.len();
                self.field(1, list, value);
                self.out.close(number, from);
            }
            Shape::Pointer(inner) => self.one(number, inner, value),
            Shape::List(_) | Shape::Map(_) | Shape::Any => {}
        }
    }

    /// The message of a type with custom marshalling.
    fn special(&mut self, id: ShapeId, special: Special, value: Option<&Value>) {
        match special {
            Special::Time
            | Special::MicroTime
            | Special::Duration
            | Special::Quantity
            | Special::IntOrString => {
                super::special::write(special, value, &mut self.out);
            }
            Special::FieldsV1 | Special::RawExtension | Special::Json => {
                if let Some(Value::Raw(raw)) = value {
                    self.out.field(1, raw);
                }
            }
            Special::SchemaOrArray | Special::SchemaOrStrings => {
                let (one, many) = self.schema.table.json_schema_shapes(id);
                let list = if special == Special::SchemaOrArray { many } else { self.schema.table.strings };
                match value {
                    Some(Value::Object(_)) => self.one(1, one, value),
                    _ => self.field(2, list, value),
                }
            }
            Special::SchemaOrBool => {
                let (one, _) = self.schema.table.json_schema_shapes(id);
                if let Some(Value::Object(_)) = value {
                    self.one(2, one, value);
                }
                let allows = matches!(value, Some(Value::Object(_) | Value::Bool(true)));
                self.out.number(1, u64::from(allows));
            }
        }
    }
}
