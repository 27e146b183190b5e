//! Sorts maps whose entries arrived out of order or in duplicated fields.
//!
//! # Invariants
//! - A map is sorted once, however many parts it came in.
//! - Of duplicate keys the last wins.

use crate::table::{Schema, Shape, ShapeId, TypeId};
use crate::{Object, Text, Value};

impl Schema {
    /// Sorts all maps below an object of type `id`.
    pub(crate) fn sort_maps(self, id: TypeId, object: &mut Object) {
        for (name, value) in &mut object.entries {
            if let Some(field) = self.member(id, name) {
                self.sort_below(field.shape, value);
            }
        }
    }

    fn sort_below(self, id: ShapeId, value: &mut Value) {
        match (self.table.shape(id), value) {
            (Shape::Pointer(inner) | Shape::Wrapped(inner), value) => self.sort_below(inner, value),
            (Shape::Struct(inner), Value::Object(object)) => self.sort_maps(inner, object),
            (Shape::List(inner), Value::List(items)) => {
                items.iter_mut().for_each(|item| self.sort_below(inner, item));
            }
            (Shape::Map(inner), Value::Object(map)) => {
                map.sort_map();
                map.entries.iter_mut().for_each(|(_, value)| self.sort_below(inner, value));
            }
            // A schema, or a list of them.
            (Shape::Special(_), value @ Value::Object(_)) => {
                self.sort_below(self.table.json_schema_shapes(id).0, value);
            }
            (Shape::Special(_), value @ Value::List(_)) => {
                self.sort_below(self.table.json_schema_shapes(id).1, value);
            }
            _ => {}
        }
    }

    /// The fields of a partly decoded struct, each with its index among the members.
    pub(crate) fn indexed_fields(self, id: TypeId, object: Object) -> Vec<(u16, Value)> {
        let mut members = self.table.members(id).iter().zip(0..);
        // They are in this order already.
        let place = |(name, value): (Text, Value)| {
            let holds = |member| {
                let field = self.table.field(member);
                name == field.name && field.since.contains(self.minor)
            };
            members.find(|(member, _)| holds(**member)).map(|(_, at)| (at, value))
        };
        object.entries.into_iter().filter_map(place).collect()
    }
}
