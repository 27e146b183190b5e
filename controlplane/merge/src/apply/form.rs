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
pub struct Form {
    /// The value's type.
    pub is: Is,
    /// An object's declared properties.
    pub fields: Vec<(Text, Form)>,
    /// The schema of additional properties.
    pub entries: Entries,
    /// The schema of list items; none allows anything.
    pub items: Option<Box<Form>>,
    /// `x-kubernetes-list-type`.
    pub elements: Elements,
    /// Whether a map is atomic.
    pub atomic: bool,
    /// The default, needed for omitted list map keys.
    pub default: Option<Value>,
}

/// A value's type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Is {
    /// Anything.
    #[default]
    Any,
    /// A boolean.
    Boolean,
    /// A number.
    Number,
    /// A string.
    Text,
    /// An untyped scalar, such as a string that encodes another type.
    Untyped,
    /// A list.
    List,
    /// An object or a map.
    Map,
    /// An object of a type that the schema's table has, such as metadata.
    Known(TypeId),
}

/// The schema of a map's additional properties.
#[derive(Debug, Default)]
pub enum Entries {
    /// There are none.
    #[default]
    None,
    /// Anything.
    Any,
    /// One schema for all.
    Each(Box<Form>),
}

/// How a list's elements are identified.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Elements {
    /// Not at all: the list is owned as a whole.
    #[default]
    Whole,
    /// By their values.
    Set,
    /// By these fields.
    Keyed(Vec<Text>),
}

impl Form {
    /// A declared property.
    pub(super) fn field(&self, name: &str) -> Option<&Form> {
        let at = self.fields.binary_search_by(|(known, _)| known.as_str().cmp(name)).ok()?;
        Some(&self.fields[at].1)
    }

    pub(super) fn scalar(&self) -> Option<Scalar> {
        Some(match self.is {
            Is::Boolean => Scalar::Boolean,
            Is::Number => Scalar::Numeric,
            Is::Text => Scalar::String,
            Is::Untyped => Scalar::Untyped,
            Is::Any | Is::List | Is::Map | Is::Known(_) => return None,
        })
    }
}
