//! Objects as applies see them.
//!
//! Owns [`Typed`] and the port [`Versions`].

use std::sync::Arc;

use keelson_schema::table::TypeId;
use keelson_schema::{Object, Schema, Value, json};

use super::atom::Place;
use super::form::Form;

/// The plain tree of an object, with its type.
#[derive(Clone, Debug)]
pub struct Typed {
    /// The type.
    pub id: TypeId,
    /// What the schema of a custom resource says of it, if it is one.
    pub form: Option<Arc<Form>>,
    /// The tree, whose maps are sorted.
    pub value: Value,
}

impl Typed {
    /// The plain tree of a typed one, without its owners: nobody owns these.
    pub fn new(schema: Schema, id: TypeId, object: &Object) -> Typed {
        let plain = json::compared(schema, id, object, &["metadata", "managedFields"]);
        Typed { id, form: None, value: Value::Object(plain) }
    }

    /// The same object with another tree.
    pub(super) fn with(&self, value: Value) -> Typed {
        Typed { id: self.id, form: self.form.clone(), value }
    }

    pub(super) fn place(&self) -> Place<'_> {
        self.form.as_deref().map_or(Place::Object(self.id), Place::Own)
    }

    /// Its group and version in one word.
    pub fn api_version(&self) -> &str {
        self.value.as_object().map(Object::api_version).unwrap_or_default()
    }
}

/// How the objects of a kind look in other versions.
pub trait Versions {
    /// An object in another version (`apps/v1`); none if the kind is not there.
    ///
    /// # Errors
    /// An object that cannot be converted.
    fn convert(&self, object: &Typed, api_version: &str) -> Result<Option<Typed>, String>;
}
