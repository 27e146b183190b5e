//! Converts a typed object to unstructured, the form that patches and field management work on.
//!
//! # Invariants
//! - Both forms encode to the same JSON, except for the order of fields.
//! - The entries of every object are sorted.
//!
//! Source: apimachinery, pkg/runtime/converter.go, `ToUnstructured`; structured-merge-diff, `value/structreflect.go`,
//! `value/listreflect.go`.

use super::encode::{find, omitted};
use super::{decode_any, write_bytes};
use crate::special::Special;
use crate::table::{Field, Schema, Shape, ShapeId, TypeId};
use crate::{Object, Text, Value};

/// The unstructured form of an object of type `id`.
pub fn to_unstructured(schema: Schema, id: TypeId, object: &Object) -> Object {
    Walk { schema, for_comparison: false, in_atomic_list: false }.structure(id, object, &[])
}

/// The unstructured form for change detection, without the field at the path `hidden`.
///
/// Upstream compares atomic lists as Go does: an empty list or map in one of their elements is not the
/// same as a missing one, although JSON shows neither.
pub fn to_comparable(schema: Schema, id: TypeId, object: &Object, hidden: &[&str]) -> Object {
    Walk { schema, for_comparison: true, in_atomic_list: false }.structure(id, object, hidden)
}

/// The unstructured value of a field.
pub(super) fn member(schema: Schema, field: &Field, value: &Value) -> Value {
    Walk { schema, for_comparison: false, in_atomic_list: false }.value(field.shape, Some(field), Some(value))
}

#[derive(Clone, Copy)]
struct Walk {
    schema: Schema,
    for_comparison: bool,
    in_atomic_list: bool,
}

impl Walk {
    fn structure(self, id: TypeId, object: &Object, hidden: &[&str]) -> Object {
        let mut entries = Vec::with_capacity(object.len() + 2);
        let mut hint = 0;
        for (field, _) in self.schema.members(id) {
            let value = find(object, field.name, &mut hint);
            let stays = self.for_comparison && self.in_atomic_list && value.is_some();
            if hidden == [field.name] || (!stays && omitted(self.schema, field, value)) {
                continue;
            }
            let value = match (self.schema.table.shape(field.shape), value, hidden) {
                (Shape::Struct(inner), Some(Value::Object(object)), [name, below @ ..])
                    if *name == field.name =>
                {
                    Value::Object(self.structure(inner, object, below))
                }
                (_, value, _) => self.value(field.shape, Some(field), value),
            };
            entries.push((Text::fixed(field.name), value));
        }
        if self.schema.table.type_of(id).is_open {
            let others = object.iter().filter(|(name, _)| self.schema.member(id, name).is_none());
            entries.extend(others.map(|(name, value)| (name.clone(), value.clone())));
        }
        entries.sort_unstable_by(|one, other| one.0.cmp(&other.0));
        Object { entries }
    }

    fn value(self, id: ShapeId, field: Option<&Field>, value: Option<&Value>) -> Value {
        let table = self.schema.table;
        let shape = table.shape(id);
        let Some(value) = value.filter(|value| **value != Value::Null) else {
            return match shape {
                Shape::Struct(id) => Value::Object(self.structure(id, &Object::new(), &[])),
                _ => number(table.zero(id)),
            };
        };
        match (shape, value) {
            (Shape::Pointer(inner), _) => self.value(inner, field, Some(value)),
            (Shape::Wrapped(list), _) => self.value(list, None, Some(value)),
            (Shape::Struct(inner), Value::Object(object)) => {
                Value::Object(self.structure(inner, object, &[]))
            }
            (Shape::List(inner), Value::List(items)) => {
                let merges = field.is_some_and(|field| field.is_set() || field.is_keyed());
                let walk = Walk { in_atomic_list: self.in_atomic_list || !merges, ..self };
                Value::List(items.iter().map(|item| walk.value(inner, None, Some(item))).collect())
            }
            (Shape::Map(inner), Value::Object(map)) => {
                let entry =
                    |(name, value): &(Text, Value)| (name.clone(), self.value(inner, None, Some(value)));
                let mut map = Object { entries: map.entries.iter().map(entry).collect() };
                map.sort_map();
                Value::Object(map)
            }
            (Shape::Special(special), _) => self.special(id, special, value),
            (Shape::Float64, &Value::Int(number)) => Value::Float(number as f64),
            _ => number(value.clone()),
        }
    }

    fn special(self, id: ShapeId, special: Special, value: &Value) -> Value {
        let (one, many) = self.schema.table.json_schema_shapes(id);
        match (special, value) {
            (Special::SchemaOrArray | Special::SchemaOrBool | Special::SchemaOrStrings, Value::Object(_)) => {
                self.value(one, None, Some(value))
            }
            (Special::SchemaOrArray | Special::SchemaOrStrings, Value::List(items)) if items.is_empty() => {
                Value::Null
            }
            (Special::SchemaOrArray, Value::List(_)) => self.value(many, None, Some(value)),
            (_, Value::Raw(raw)) => decode_any(raw).unwrap_or_default(),
            _ => value.clone(),
        }
    }
}

/// A scalar as untyped JSON has it: bytes are base64 strings, integers are signed.
fn number(value: Value) -> Value {
    match value {
        Value::Uint(number) => i64::try_from(number).map_or(Value::Float(number as f64), Value::Int),
        Value::Bytes(bytes) => {
            let mut quoted = Vec::with_capacity(bytes.len() / 3 * 4 + 6);
            write_bytes(&bytes, &mut quoted);
            let text = String::from_utf8_lossy(&quoted[1..quoted.len() - 1]).into_owned();
            Value::String(Text::from(text))
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::json::{decode, encode_any, write_object};

    #[test]
    fn unstructured_form_encodes_like_the_typed_one() {
        let schema = Schema::current();
        let text = r#"{"kind":"Deployment","apiVersion":"apps/v1","metadata":{"name":"a","creationTimestamp":"2020-01-01T00:00:00Z"},
            "spec":{"replicas":0,"template":{"spec":{"containers":[{"name":"c","resources":{"limits":{"cpu":"1"}},
            "livenessProbe":{"httpGet":{"port":0}}}],"volumes":[{"name":"v","emptyDir":{}}]}}}}"#;
        let id = schema.kind("apps", "v1", "Deployment").expect("a kind");
        let object =
            decode(schema, id, &Bytes::from_static(text.as_bytes()), false).expect("an object").object;
        let mut printed = Vec::new();
        write_object(schema, id, &object, &mut printed);
        let again = decode_any(&Bytes::from(printed)).expect("our own JSON");
        assert_eq!(Value::Object(to_unstructured(schema, id, &object)), again);
        assert!(
            encode_any(&again).windows(12).any(|part| part == b"\"status\":{}}"),
            "a struct is always shown"
        );
    }
}
