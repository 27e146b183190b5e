//! The part of a CRD's schema that server-side apply needs.
//!
//! # Invariants
//! - Fields are sorted by name.
//!
//! Source: k8s.io/kube-openapi `pkg/schemaconv/openapi.go`.

use keelson_schema::table::TypeId;
use keelson_schema::{Text, Value};

use super::atom::Scalar;

/// How a value merges.
#[derive(Debug, Default)]
pub struct MergeSchema {
    /// The value's type.
    pub value_type: MergeType,
    /// An object's declared properties.
    pub fields: Vec<(Text, MergeSchema)>,
    /// The schema of additional properties.
    pub entries: MapValues,
    /// The schema of list items; none allows anything.
    pub items: Option<Box<MergeSchema>>,
    /// `x-kubernetes-list-type`.
    pub list_type: MergeListType,
    /// Whether a map is atomic.
    pub atomic: bool,
    /// The default, needed for omitted list map keys.
    pub default: Option<Value>,
}

/// A value's type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MergeType {
    /// Anything.
    #[default]
    Any,
    /// A boolean.
    Boolean,
    /// A number.
    Number,
    /// A string.
    String,
    /// An untyped scalar, such as a string that encodes another type.
    Untyped,
    /// A list.
    List,
    /// An object or a map.
    Map,
    /// An object of a type that the schema's table has, such as metadata.
    BuiltIn(TypeId),
}

/// The schema of a map's additional properties.
#[derive(Debug, Default)]
pub enum MapValues {
    /// There are none.
    #[default]
    None,
    /// Anything.
    Any,
    /// One schema for all.
    Schema(Box<MergeSchema>),
}

/// How a list's elements are identified.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum MergeListType {
    /// Not at all: the list is owned as a whole.
    #[default]
    Atomic,
    /// By their values.
    Set,
    /// By these fields.
    Map(Vec<Text>),
}

impl MergeSchema {
    /// A declared property.
    pub(super) fn field(&self, name: &str) -> Option<&MergeSchema> {
        let at = self.fields.binary_search_by(|(known, _)| known.as_str().cmp(name)).ok()?;
        Some(&self.fields[at].1)
    }

    pub(super) fn scalar(&self) -> Option<Scalar> {
        Some(match self.value_type {
            MergeType::Boolean => Scalar::Boolean,
            MergeType::Number => Scalar::Numeric,
            MergeType::String => Scalar::String,
            MergeType::Untyped => Scalar::Untyped,
            MergeType::Any | MergeType::List | MergeType::Map | MergeType::BuiltIn(_) => return None,
        })
    }
}
