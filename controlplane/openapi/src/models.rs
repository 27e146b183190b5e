//! The types that a document references, transitively.
//!
//! # Invariants
//! - Sorted by name, each once.

use std::collections::BTreeMap;

use keelson_schema::Schema;
use keelson_schema::special::Special;
use keelson_schema::table::{Shape, ShapeId, TypeId};

use crate::routes::Content;

/// A type with a definition of its own.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Model {
    /// A struct.
    Type(TypeId),
    /// A type with custom marshalling.
    Special(Special),
}

pub(crate) struct Models {
    schema: Schema,
    found: BTreeMap<String, Model>,
}

impl Models {
    pub(crate) fn new(schema: Schema) -> Models {
        Models { schema, found: BTreeMap::new() }
    }

    /// Adds a body's type and returns its name.
    pub(crate) fn name(&mut self, content: &Content) -> String {
        match content {
            Content::Type(id) => self.add(*id),
            Content::Custom(name) => name.clone(),
        }
    }

    /// Adds a type and those that it references; returns its name.
    pub(crate) fn add(&mut self, id: TypeId) -> String {
        let name = self.schema.table().model(id);
        if !self.found.contains_key(&name) {
            self.found.insert(name.clone(), Model::Type(id));
            for (field, _) in self.schema.members(id) {
                self.add_shape(field.shape);
            }
        }
        name
    }

    fn add_shape(&mut self, id: ShapeId) {
        match self.schema.table().shape(id) {
            Shape::Struct(id) => drop(self.add(id)),
            Shape::Special(special) => {
                self.found.insert(self.schema.table().model_of_shape(id), Model::Special(special));
            }
            Shape::Pointer(inner) | Shape::List(inner) | Shape::Map(inner) => self.add_shape(inner),
            _ => {}
        }
    }

    /// All of them by name.
    pub(crate) fn into_sorted(self) -> BTreeMap<String, Model> {
        self.found
    }
}
