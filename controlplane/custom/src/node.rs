//! A node of a structural schema.
//!
//! # Invariants
//! - Properties are sorted by name.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/schema/structural.go`.

use std::sync::OnceLock;

use keelson_regexp::Regexp;
use keelson_schema::{Object, Text, Value};

use crate::cel::Rule;
use crate::formats::KnownFormat;

/// The type of a value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum SchemaType {
    /// No `type` is given.
    #[default]
    Any,
    Array,
    Boolean,
    Integer,
    Number,
    Object,
    String,
}

impl SchemaType {
    /// The name in a schema.
    pub(crate) fn name(self) -> &'static str {
        match self {
            SchemaType::Any => "",
            SchemaType::Array => "array",
            SchemaType::Boolean => "boolean",
            SchemaType::Integer => "integer",
            SchemaType::Number => "number",
            SchemaType::Object => "object",
            SchemaType::String => "string",
        }
    }
}

/// `x-kubernetes-list-type`.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) enum ListType {
    /// The list is one value.
    #[default]
    Atomic,
    /// Items are unique.
    Set,
    /// Items are identified by these keys.
    Map(Vec<Text>),
}

/// `additionalProperties`.
#[derive(Debug)]
pub(crate) enum AdditionalProperties {
    /// A boolean instead of a schema.
    Allowed(bool),
    Schema(Box<Node>),
}

/// The schema of one value.
#[derive(Debug, Default)]
pub(crate) struct Node {
    pub(crate) kind: SchemaType,
    pub(crate) nullable: bool,
    /// `format` is unset or `byte`.
    pub(crate) is_plain_string: bool,
    /// `x-kubernetes-int-or-string`.
    pub(crate) int_or_string: bool,
    /// `x-kubernetes-preserve-unknown-fields`.
    pub(crate) preserve_unknown_fields: bool,
    /// `x-kubernetes-embedded-resource`.
    pub(crate) embedded: bool,
    pub(crate) default: Option<Value>,
    pub(crate) properties: Vec<(Text, Node)>,
    pub(crate) additional_properties: Option<AdditionalProperties>,
    pub(crate) items: Option<Box<Node>>,
    pub(crate) list_type: ListType,
    /// `x-kubernetes-map-type: atomic`.
    pub(crate) atomic_map: bool,
    /// None if only the type is constrained.
    pub(crate) value_validation: Option<Box<ValueValidation>>,
    pub(crate) rules: Vec<Rule>,
    /// Whether there are rules here or anywhere below.
    pub(crate) has_rules: bool,
}

/// The constraints on a value besides its type.
#[derive(Debug, Default)]
pub(crate) struct ValueValidation {
    pub(crate) format: Option<Format>,
    pub(crate) maximum: Option<Bound>,
    pub(crate) minimum: Option<Bound>,
    pub(crate) multiple_of: Option<f64>,
    /// In characters.
    pub(crate) max_length: Option<i64>,
    pub(crate) min_length: Option<i64>,
    pub(crate) pattern: Option<Pattern>,
    pub(crate) max_items: Option<i64>,
    pub(crate) min_items: Option<i64>,
    pub(crate) unique_items: bool,
    pub(crate) max_properties: Option<i64>,
    pub(crate) min_properties: Option<i64>,
    pub(crate) required: Vec<Text>,
    /// Empty without an `enum`.
    pub(crate) enum_values: Vec<Value>,
    pub(crate) all_of: Vec<Node>,
    pub(crate) any_of: Vec<Node>,
    pub(crate) one_of: Vec<Node>,
    pub(crate) not: Option<Node>,
}

impl ValueValidation {
    /// No constraints.
    pub(crate) const NONE: ValueValidation = ValueValidation {
        format: None,
        maximum: None,
        minimum: None,
        multiple_of: None,
        max_length: None,
        min_length: None,
        pattern: None,
        max_items: None,
        min_items: None,
        unique_items: false,
        max_properties: None,
        min_properties: None,
        required: Vec::new(),
        enum_values: Vec::new(),
        all_of: Vec::new(),
        any_of: Vec::new(),
        one_of: Vec::new(),
        not: None,
    };
}

/// A format, and how the schema spells it.
#[derive(Clone, Debug)]
pub(crate) struct Format {
    pub(crate) known: KnownFormat,
    pub(crate) name: Text,
}

/// A `minimum` or `maximum`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bound {
    pub(crate) number: f64,
    pub(crate) exclusive: bool,
}

/// A Go regular expression, compiled on first use.
#[derive(Debug)]
pub(crate) struct Pattern {
    pub(crate) text: String,
    compiled: OnceLock<Result<Regexp, keelson_regexp::Error>>,
}

impl Pattern {
    pub(crate) fn new(text: &str) -> Pattern {
        Pattern { text: text.to_owned(), compiled: OnceLock::new() }
    }

    /// Whether it matches anywhere in a string.
    ///
    /// # Errors
    /// The pattern does not compile.
    pub(crate) fn is_match(&self, text: &str) -> Result<bool, &keelson_regexp::Error> {
        let ready = self.compiled.get_or_init(|| Regexp::new(&self.text));
        ready.as_ref().map(|pattern| pattern.is_match(text))
    }
}

impl Node {
    /// The schemas of properties, additional properties and items.
    pub(crate) fn children(&self) -> impl Iterator<Item = &Node> {
        let properties = self.properties.iter().map(|(_, node)| node);
        properties.chain(self.additional_schema()).chain(self.items.as_deref())
    }

    /// The schema of a property.
    pub(crate) fn property(&self, name: &str) -> Option<&Node> {
        let at = self.properties.binary_search_by(|(known, _)| known.as_str().cmp(name)).ok()?;
        Some(&self.properties[at].1)
    }

    /// The schema of `additionalProperties`.
    pub(crate) fn additional_schema(&self) -> Option<&Node> {
        match &self.additional_properties {
            Some(AdditionalProperties::Schema(node)) => Some(node),
            _ => None,
        }
    }

    /// The schema of an entry, whether it has a property of its own or not.
    pub(crate) fn entry(&self, name: &str) -> Option<&Node> {
        self.property(name).or_else(|| self.additional_schema())
    }
}

/// Whether a field belongs to the type or object metadata.
pub(crate) fn is_meta(name: &str) -> bool {
    matches!(name, "apiVersion" | "kind" | "metadata")
}

/// Visits the entries in order and drops those for which `keep` is false.
pub(crate) fn retain(object: &mut Object, mut keep: impl FnMut(&Text, &mut Value) -> bool) {
    let mut entries = std::mem::take(object).into_entries();
    entries.retain_mut(|(name, value)| keep(name, value));
    *object = Object::from_entries(entries);
}
