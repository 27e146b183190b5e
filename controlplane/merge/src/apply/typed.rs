//! An unstructured object with its type, and conversion between versions.

use std::sync::Arc;

use keelson_schema::table::TypeId;
use keelson_schema::{Object, Schema, Value, json};

use super::atom::TypeRef;
use super::schema::MergeSchema;

/// An unstructured object with its type.
#[derive(Clone, Debug)]
pub struct TypedValue {
    /// The type.
    pub id: TypeId,
    /// The merge schema of a custom resource; none for built-in kinds.
    pub merge_schema: Option<Arc<MergeSchema>>,
    /// The tree, whose maps are sorted.
    pub value: Value,
}

impl TypedValue {
    /// Converts a typed object, leaving out `managedFields`, which no manager owns.
    pub fn new(schema: Schema, id: TypeId, object: &Object) -> TypedValue {
        let plain = json::to_comparable(schema, id, object, &["metadata", "managedFields"]);
        TypedValue { id, merge_schema: None, value: Value::Object(plain) }
    }

    /// The same object with another tree.
    pub(super) fn with(&self, value: Value) -> TypedValue {
        TypedValue { id: self.id, merge_schema: self.merge_schema.clone(), value }
    }

    pub(super) fn type_ref(&self) -> TypeRef<'_> {
        self.merge_schema.as_deref().map_or(TypeRef::Object(self.id), TypeRef::Custom)
    }

    /// Its `apiVersion`.
    pub fn api_version(&self) -> &str {
        self.value.as_object().map(Object::api_version).unwrap_or_default()
    }
}

/// Converts a kind's objects between API versions.
pub trait VersionConverter {
    /// An object in another version (`apps/v1`); none if the kind has no such version.
    ///
    /// # Errors
    /// An object that cannot be converted.
    fn convert(&self, object: &TypedValue, api_version: &str) -> Result<Option<TypedValue>, String>;
}
