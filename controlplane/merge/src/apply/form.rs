//! Kinds whose schema is their own: custom resources.
//!
//! Owns [`Form`], what such a schema says of merging.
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
    /// What it is.
    pub is: Is,
    /// The fields of an object that are known.
    pub fields: Vec<(Text, Form)>,
    /// What entries are that are no such fields.
    pub entries: Entries,
    /// What elements of a list are; anything if nothing is said.
    pub items: Option<Box<Form>>,
    /// How they are known.
    pub elements: Elements,
    /// Whether a map has one owner.
    pub atomic: bool,
    /// What the value is where nobody says it: elements of lists can be known by it.
    pub default: Option<Value>,
}

/// What a value is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Is {
    /// Anything.
    #[default]
    Any,
    /// A truth value.
    Boolean,
    /// A number.
    Number,
    /// A text.
    Text,
    /// A text that stands for something else.
    Untyped,
    /// A list.
    List,
    /// An object or a map.
    Map,
    /// An object of a type that the schema's table has, such as metadata.
    Known(TypeId),
}

/// What entries of a map are that are no fields.
#[derive(Debug, Default)]
pub enum Entries {
    /// There are none.
    #[default]
    None,
    /// Anything.
    Any,
    /// All alike.
    Each(Box<Form>),
}

/// How elements of a list are known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Elements {
    /// Not at all: the list has one owner.
    #[default]
    Whole,
    /// By their values.
    Set,
    /// By these fields.
    Keyed(Vec<Text>),
}

impl Form {
    /// A field that is known.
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
