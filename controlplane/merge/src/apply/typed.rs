//! An unstructured object with its type, and conversion between versions.

use std::sync::Arc;

use keelson_schema::table::TypeId;
use keelson_schema::{Object, Schema, Value, json};

use super::atom::Place;
use super::form::Form;

/// An unstructured object with its type.
#[derive(Clone, Debug)]
pub struct Typed {
    /// The type.
    pub id: TypeId,
    /// The merge schema of a custom resource; none for built-in kinds.
    pub form: Option<Arc<Form>>,
    /// The tree, whose maps are sorted.
    pub value: Value,
}

impl Typed {
    /// Converts a typed object, leaving out `managedFields`, which no manager owns.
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

    /// Its `apiVersion`.
    pub fn api_version(&self) -> &str {
        self.value.as_object().map(Object::api_version).unwrap_or_default()
    }
}

/// Converts a kind's objects between API versions.
pub trait Versions {
    /// An object in another version (`apps/v1`); none if the kind has no such version.
    ///
    /// # Errors
    /// An object that cannot be converted.
    fn convert(&self, object: &Typed, api_version: &str) -> Result<Option<Typed>, String>;
}
