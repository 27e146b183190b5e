//! Upstream's semantic equality, which decides whether a field has changed.
//!
//! # Invariants
//! - An empty struct behind a pointer differs from a missing one; an empty struct by value does not.
//! - Quantities are compared as numbers.
//!
//! Source: k8s.io/apimachinery `api/equality`, `third_party/forked/golang/reflect`.

use std::sync::LazyLock;

use keelson_schema::special::Special;
use keelson_schema::table::{Shape, ShapeId, TypeId};
use keelson_schema::{Object, Schema, Value};

use crate::quota::Quantity;
use crate::tree::is_empty;

/// A comparison that uses the schema's types.
#[derive(Clone, Copy, Debug)]
pub(super) struct Equality {
    pub(super) schema: Schema,
    /// An empty list or map differs from a missing one, as in Go's `reflect.DeepEqual`.
    pub(super) is_exact: bool,
}

impl Equality {
    /// Whether a field of two objects of type `id` is equal; the path goes through structs.
    pub(super) fn at(self, id: TypeId, path: &str, one: &Object, other: &Object) -> bool {
        let mut shape = None;
        let mut within = Some(id);
        for name in path.split('.') {
            let field = within.and_then(|id| self.schema.member(id, name));
            shape = field.map(|field| field.shape);
            within = shape.and_then(|shape| self.structure(shape));
        }
        let path: Vec<_> = path.split('.').collect();
        if shape.is_none() && self.schema.table().type_of(id).is_open {
            return one.at(&path) == other.at(&path);
        }
        shape.is_none_or(|shape| self.values(shape, one.at(&path), other.at(&path)))
    }

    /// Whether two structs of type `id` are equal but for some fields.
    pub(super) fn except(self, id: TypeId, apart: &[&str], one: &Object, other: &Object) -> bool {
        let members = self.schema.members(id).filter(|(field, _)| !apart.contains(&field.name));
        let equal = |name| (one.get(name), other.get(name));
        members.map(|(field, _)| (field.shape, equal(field.name))).all(|(shape, (one, other))| {
            // A field that both lack needs no comparison.
            (one.is_none() && other.is_none()) || self.values(shape, one, other)
        }) && self.others(id, apart, one, other)
    }

    /// Whether the fields are equal for which a type has no declarations.
    fn others(self, id: TypeId, apart: &[&str], one: &Object, other: &Object) -> bool {
        if !self.schema.table().type_of(id).is_open {
            return true;
        }
        let is_other = |name: &str| !apart.contains(&name) && self.schema.member(id, name).is_none();
        one.iter().all(|(name, value)| !is_other(name) || other.get(name) == Some(value))
            && other.iter().all(|(name, _)| !is_other(name) || one.get(name).is_some())
    }

    fn structure(self, shape: ShapeId) -> Option<TypeId> {
        match self.schema.table().shape(shape) {
            Shape::Struct(id) => Some(id),
            Shape::Pointer(to) => self.structure(to),
            _ => None,
        }
    }

    fn values(self, shape: ShapeId, one: Option<&Value>, other: Option<&Value>) -> bool {
        let said = |value: Option<&'_ Value>| value.is_some_and(|value| *value != Value::Null);
        match self.schema.table().shape(shape) {
            Shape::Pointer(to) => said(one) == said(other) && (!said(one) || self.values(to, one, other)),
            Shape::List(of) | Shape::Wrapped(of) => {
                let (ones, others) = (items(one), items(other));
                (!self.is_exact || said(one) == said(other))
                    && ones.len() == others.len()
                    && ones.iter().zip(others).all(|(one, other)| self.values(of, Some(one), Some(other)))
            }
            Shape::Map(of) => {
                let (ones, others) = (entries(one), entries(other));
                (!self.is_exact || said(one) == said(other))
                    && ones.len() == others.len()
                    && ones.iter().all(|(name, one)| {
                        others.get(name).is_some_and(|other| self.values(of, Some(one), Some(other)))
                    })
            }
            Shape::Struct(id) => self.except(id, &[], entries(one), entries(other)),
            Shape::Special(Special::Quantity) => Quantity::of(one) == Quantity::of(other),
            shape => {
                let zero = zero(shape);
                one.unwrap_or(&zero) == other.unwrap_or(&zero)
            }
        }
    }
}

fn items(value: Option<&Value>) -> &[Value] {
    match value {
        Some(Value::List(items)) => items,
        _ => &[],
    }
}

fn entries(value: Option<&Value>) -> &Object {
    static NONE: LazyLock<Object> = LazyLock::new(Object::new);
    value.and_then(Value::as_object).unwrap_or(&NONE)
}

/// Go's zero value.
fn zero(shape: Shape) -> Value {
    match shape {
        Shape::Bool => Value::Bool(false),
        Shape::String => Value::from(""),
        Shape::Int32 | Shape::Int64 | Shape::Uint8 | Shape::Uint32 => Value::Int(0),
        Shape::Uint64 => Value::Uint(0),
        Shape::Float64 => Value::Float(0.0),
        Shape::Special(Special::IntOrString) => Value::Int(0),
        _ => Value::Null,
    }
}

/// Equality without the schema: a missing value equals an empty list or map, and field order is ignored.
pub fn semantic_equal(one: Option<&Value>, other: Option<&Value>) -> bool {
    let is_bare = |value: Option<&Value>| match value {
        None | Some(Value::Null) => true,
        Some(value @ (Value::List(_) | Value::Object(_))) => is_empty(Some(value)),
        _ => false,
    };
    match (one, other) {
        (Some(Value::Object(one)), Some(Value::Object(other))) => {
            one.iter().all(|(name, value)| semantic_equal(Some(value), other.get(name)))
                && other.iter().all(|(name, value)| one.get(name).is_some() || is_bare(Some(value)))
        }
        (Some(Value::List(one)), Some(Value::List(other))) => {
            one.len() == other.len()
                && one.iter().zip(other).all(|(one, other)| semantic_equal(Some(one), Some(other)))
        }
        (one, other) => one == other || is_bare(one) && is_bare(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelson_schema::codec::{self, Format};

    /// Whether two specs of a policy for networks are equal, and whether they are exactly.
    fn specs(one: &str, other: &str) -> [bool; 2] {
        let schema = Schema::current();
        let [one, other] = [one, other].map(|spec| {
            let text = format!(
                r#"{{"apiVersion":"networking.k8s.io/v1","kind":"NetworkPolicy","spec":{{"podSelector":{{}},{spec}}}}}"#
            );
            codec::decode(schema, Format::Json, &text.into(), None, false).unwrap()
        });
        [false, true]
            .map(|is_exact| Equality { schema, is_exact }.at(one.id, "spec", &one.object, &other.object))
    }

    #[test]
    fn an_empty_struct_behind_a_pointer_is_something() {
        let found = specs(r#""ingress":[{"from":[{"podSelector":{}}]}]"#, r#""ingress":[{"from":[{}]}]"#);
        assert_eq!(found, [false, false]);
    }

    #[test]
    fn an_empty_list_is_none_unless_all_counts() {
        assert_eq!(specs(r#""ingress":[{"ports":[]}]"#, r#""ingress":[{}]"#), [true, false]);
    }

    #[test]
    fn quantities_are_numbers() {
        let schema = Schema::current();
        let [one, other] = ["1000", "1k"].map(|cpu| {
            let text = format!(
                r#"{{"apiVersion":"v1","kind":"ResourceQuota","spec":{{"hard":{{"cpu":"{cpu}"}}}}}}"#
            );
            codec::decode(schema, Format::Json, &text.into(), None, false).unwrap()
        });
        let equality = Equality { schema, is_exact: false };
        assert!(equality.at(one.id, "spec", &one.object, &other.object));
    }
}
