//! Size bounds of a schema's values, for CEL cost estimation.
//!
//! # Invariants
//! - The numbers are upstream's, since they decide which CRDs are rejected.
//! - Where the schema sets no bound, the request size limit does.
//!
//! Source: k8s.io/apiserver `pkg/cel/common/schemas.go`, `pkg/cel/limits.go`; k8s.io/apiextensions-apiserver
//! `pkg/apiserver/schema/cel/compilation.go`, `model/schemas.go`.

use keelson_cel::{Range, SizeEstimator, escape_identifier};
use keelson_schema::{Text, Value};

use crate::cel::declares_type_and_object_meta;
use crate::node::{Node, SchemaType, ValueValidation, is_meta};

const REQUEST_BYTES_MAX: i64 = 3 << 20;
/// The longest unbounded string, without its quotes.
const STRING_BYTES_MAX: i64 = REQUEST_BYTES_MAX - 2;
const NAME_CHARS_MAX: i64 = 253;

/// How large a value can be.
#[derive(Debug)]
pub(super) struct SizeEstimate {
    /// The maximum number of items, entries or bytes; 0 for other types.
    max_elements: i64,
    /// In bytes of JSON.
    min_serialized_size: i64,
    /// The items of a list, or the values of a map.
    inner: Option<Box<SizeEstimate>>,
    is_map: bool,
    /// By escaped CEL identifier.
    fields: Vec<(String, SizeEstimate)>,
}

impl SizeEstimate {
    fn of_scalar(least: i64, most: i64) -> SizeEstimate {
        SizeEstimate {
            max_elements: most,
            min_serialized_size: least,
            inner: None,
            is_map: false,
            fields: Vec::new(),
        }
    }

    /// `is_resource_root`: the value has type and object metadata. None if the value is not exposed to CEL.
    pub(super) fn of(node: &Node, is_resource_root: bool) -> Option<SizeEstimate> {
        static NONE: ValueValidation = ValueValidation::NONE;
        let conditions = node.value_validation.as_deref().unwrap_or(&NONE);
        // The schema counts characters, and one of them can have four bytes.
        let letters = conditions.max_length.map(|most| most.max(0).saturating_mul(4));
        if node.int_or_string {
            return Some(SizeEstimate::of_scalar(1, letters.unwrap_or(STRING_BYTES_MAX)));
        }
        Some(match node.kind {
            SchemaType::Any => return None,
            SchemaType::Boolean => SizeEstimate::of_scalar(4, 0),
            SchemaType::Integer | SchemaType::Number => SizeEstimate::of_scalar(1, 0),
            SchemaType::String => match conditions.format.as_ref().map(|format| &*format.name) {
                Some("byte") => SizeEstimate::of_scalar(
                    2,
                    conditions.max_length.map_or(STRING_BYTES_MAX, |most| most.max(0)),
                ),
                Some("duration") => SizeEstimate::of_scalar(3, 32),
                Some("date") => SizeEstimate::of_scalar(12, 12),
                Some("date-time") => SizeEstimate::of_scalar(21, 32),
                _ => SizeEstimate::of_scalar(2, letters.unwrap_or_else(|| longest(&conditions.enum_values))),
            },
            SchemaType::Array => {
                let item = node.items.as_deref()?;
                let item = SizeEstimate::of(item, item.embedded)?;
                let most = conditions.max_items.map(|most| most.max(0));
                let most = most.unwrap_or(STRING_BYTES_MAX / (item.min_serialized_size + 1));
                SizeEstimate { inner: Some(Box::new(item)), ..SizeEstimate::of_scalar(2, most) }
            }
            SchemaType::Object => match node.additional_schema() {
                Some(other) => {
                    let value = SizeEstimate::of(other, other.embedded)?;
                    let most = conditions.max_properties.map(|most| most.max(0));
                    let most = most.unwrap_or(STRING_BYTES_MAX / (value.min_serialized_size + 6));
                    SizeEstimate {
                        inner: Some(Box::new(value)),
                        is_map: true,
                        ..SizeEstimate::of_scalar(2, most)
                    }
                }
                None => SizeEstimate::of_object(
                    node,
                    conditions,
                    is_resource_root && !declares_type_and_object_meta(node),
                ),
            },
        })
    }

    /// `implied`: adds `apiVersion`, `kind` and `metadata` regardless of the schema.
    fn of_object(node: &Node, conditions: &ValueValidation, implied: bool) -> SizeEstimate {
        let mut object = SizeEstimate::of_scalar(2, 0);
        let mut add = |name: &str, extent: SizeEstimate, has_default: bool| {
            if !has_default && conditions.required.iter().any(|required| required == name) {
                object.min_serialized_size +=
                    i64::try_from(name.len()).unwrap_or(i64::MAX) + extent.min_serialized_size + 4;
            }
            object.fields.extend(escape_identifier(name).map(|name| (name, extent)));
        };
        for (name, field) in &node.properties {
            if implied && is_meta(name) {
                continue;
            }
            if let Some(extent) = SizeEstimate::of(field, field.embedded) {
                add(name, extent, field.default.is_some());
            }
        }
        if implied {
            add("apiVersion", SizeEstimate::of_scalar(2, STRING_BYTES_MAX), false);
            add("kind", SizeEstimate::of_scalar(2, STRING_BYTES_MAX), false);
            add("metadata", SizeEstimate::of_metadata(node.property("metadata")), false);
        }
        object
    }

    fn of_metadata(metadata: Option<&Node>) -> SizeEstimate {
        let field = |(name, most): (&str, i64)| {
            let declared =
                metadata.and_then(|metadata| metadata.property(name)?.value_validation.as_ref()?.max_length);
            let most = declared.map_or(most, |declared| declared.min(most)).max(0);
            (name.to_owned(), SizeEstimate::of_scalar(2, most * 4))
        };
        // The suffix of a generated name has at least one character.
        let fields = [("name", NAME_CHARS_MAX), ("generateName", NAME_CHARS_MAX - 1)];
        SizeEstimate { fields: fields.map(field).into(), ..SizeEstimate::of_scalar(2, 0) }
    }

    /// How often such a value fits into a request.
    pub(super) fn max_cardinality(&self) -> u64 {
        u64::try_from(REQUEST_BYTES_MAX / (self.min_serialized_size + 1)).unwrap_or_default()
    }

    /// The values of a map, or the items of a list.
    pub(super) fn inner(&self) -> Option<&SizeEstimate> {
        self.inner.as_deref()
    }

    /// A field by its escaped CEL identifier.
    fn field(&self, identifier: &str) -> Option<&SizeEstimate> {
        self.fields.iter().find(|(known, _)| known == identifier).map(|(_, extent)| extent)
    }

    /// A field by its own name.
    pub(super) fn property(&self, name: &str) -> Option<&SizeEstimate> {
        self.field(&escape_identifier(name)?)
    }
}

/// The length in bytes of the longest `enum` value; the general limit without an `enum`.
fn longest(values: &[Value]) -> i64 {
    if values.is_empty() {
        return STRING_BYTES_MAX;
    }
    let longest = values.iter().filter_map(Value::as_str).map(str::len).max();
    i64::try_from(longest.unwrap_or_default()).unwrap_or(i64::MAX)
}

impl SizeEstimator for SizeEstimate {
    fn size(&self, path: &[Text]) -> Option<Range> {
        // The first step is `self` or `oldSelf`.
        let (_, steps) = path.split_first()?;
        let mut extent = self;
        for (at, step) in steps.iter().enumerate() {
            extent = match &**step {
                "@items" | "@values" => extent.inner()?,
                // A key has no bound of its own, and nothing in it.
                "@keys" if extent.is_map => return (at + 1 == steps.len()).then_some(Range::of(0)),
                name => extent.field(name)?,
            };
        }
        Some(Range { min: 0, max: u64::try_from(extent.max_elements).unwrap_or_default() })
    }
}
