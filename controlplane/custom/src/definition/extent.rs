//! Size bounds of a schema's values, for CEL cost estimation.
//!
//! # Invariants
//! - The numbers are upstream's, since they decide which CRDs are rejected.
//! - Where the schema sets no bound, the request size limit does.
//!
//! Source: k8s.io/apiserver `pkg/cel/common/schemas.go`, `pkg/cel/limits.go`; k8s.io/apiextensions-apiserver
//! `pkg/apiserver/schema/cel/compilation.go`, `model/schemas.go`.

use keelson_cel::{Range, Sizes, identifier_of};
use keelson_schema::{Text, Value};

use crate::node::{Conditions, Kind, Node, is_meta};
use crate::rules::identifies_itself;

const REQUEST_BYTES_MOST: i64 = 3 << 20;
/// The longest unbounded string, without its quotes.
const TEXT_MOST: i64 = REQUEST_BYTES_MOST - 2;
const NAME_LETTERS_MOST: i64 = 253;

/// How large a value can be.
#[derive(Debug)]
pub(super) struct Extent {
    /// The maximum number of items, entries or bytes; 0 for other types.
    most: i64,
    /// In bytes of JSON.
    least: i64,
    /// The items of a list, or the values of a map.
    inner: Option<Box<Extent>>,
    is_map: bool,
    /// By escaped CEL identifier.
    fields: Vec<(String, Extent)>,
}

impl Extent {
    fn of_scalar(least: i64, most: i64) -> Extent {
        Extent { most, least, inner: None, is_map: false, fields: Vec::new() }
    }

    /// `is_resource_root`: the value has type and object metadata. None if the value is not exposed to CEL.
    pub(super) fn of(node: &Node, of_kubernetes: bool) -> Option<Extent> {
        static NONE: Conditions = Conditions::NONE;
        let conditions = node.conditions.as_deref().unwrap_or(&NONE);
        // The schema counts characters, and one of them can have four bytes.
        let letters = conditions.max_length.map(|most| most.max(0).saturating_mul(4));
        if node.int_or_string {
            return Some(Extent::of_scalar(1, letters.unwrap_or(TEXT_MOST)));
        }
        Some(match node.kind {
            Kind::Any => return None,
            Kind::Boolean => Extent::of_scalar(4, 0),
            Kind::Integer | Kind::Number => Extent::of_scalar(1, 0),
            Kind::String => match conditions.format.as_ref().map(|format| &*format.name) {
                Some("byte") => {
                    Extent::of_scalar(2, conditions.max_length.map_or(TEXT_MOST, |most| most.max(0)))
                }
                Some("duration") => Extent::of_scalar(3, 32),
                Some("date") => Extent::of_scalar(12, 12),
                Some("date-time") => Extent::of_scalar(21, 32),
                _ => Extent::of_scalar(2, letters.unwrap_or_else(|| longest(&conditions.values))),
            },
            Kind::Array => {
                let item = node.items.as_deref()?;
                let item = Extent::of(item, item.embedded)?;
                let most = conditions.max_items.map(|most| most.max(0));
                let most = most.unwrap_or(TEXT_MOST / (item.least + 1));
                Extent { inner: Some(Box::new(item)), ..Extent::of_scalar(2, most) }
            }
            Kind::Object => match node.other() {
                Some(other) => {
                    let value = Extent::of(other, other.embedded)?;
                    let most = conditions.max_properties.map(|most| most.max(0));
                    let most = most.unwrap_or(TEXT_MOST / (value.least + 6));
                    Extent { inner: Some(Box::new(value)), is_map: true, ..Extent::of_scalar(2, most) }
                }
                None => Extent::of_object(node, conditions, of_kubernetes && !identifies_itself(node)),
            },
        })
    }

    /// `implied`: adds `apiVersion`, `kind` and `metadata` regardless of the schema.
    fn of_object(node: &Node, conditions: &Conditions, implied: bool) -> Extent {
        let mut object = Extent::of_scalar(2, 0);
        let mut add = |name: &str, extent: Extent, has_default: bool| {
            if !has_default && conditions.required.iter().any(|required| required == name) {
                object.least += i64::try_from(name.len()).unwrap_or(i64::MAX) + extent.least + 4;
            }
            object.fields.extend(identifier_of(name).map(|name| (name, extent)));
        };
        for (name, field) in &node.properties {
            if implied && is_meta(name) {
                continue;
            }
            if let Some(extent) = Extent::of(field, field.embedded) {
                add(name, extent, field.default.is_some());
            }
        }
        if implied {
            add("apiVersion", Extent::of_scalar(2, TEXT_MOST), false);
            add("kind", Extent::of_scalar(2, TEXT_MOST), false);
            add("metadata", Extent::of_metadata(node.property("metadata")), false);
        }
        object
    }

    fn of_metadata(metadata: Option<&Node>) -> Extent {
        let field = |(name, most): (&str, i64)| {
            let said = metadata.and_then(|metadata| metadata.property(name)?.conditions.as_ref()?.max_length);
            let most = said.map_or(most, |said| said.min(most)).max(0);
            (name.to_owned(), Extent::of_scalar(2, most * 4))
        };
        // The suffix of a generated name has at least one character.
        let fields = [("name", NAME_LETTERS_MOST), ("generateName", NAME_LETTERS_MOST - 1)];
        Extent { fields: fields.map(field).into(), ..Extent::of_scalar(2, 0) }
    }

    /// How often such a value fits into a request.
    pub(super) fn count(&self) -> u64 {
        u64::try_from(REQUEST_BYTES_MOST / (self.least + 1)).unwrap_or_default()
    }

    /// The values of a map, or the items of a list.
    pub(super) fn inner(&self) -> Option<&Extent> {
        self.inner.as_deref()
    }

    /// A field by its escaped CEL identifier.
    fn field(&self, identifier: &str) -> Option<&Extent> {
        self.fields.iter().find(|(known, _)| known == identifier).map(|(_, extent)| extent)
    }

    /// A field by its own name.
    pub(super) fn property(&self, name: &str) -> Option<&Extent> {
        self.field(&identifier_of(name)?)
    }
}

/// The length in bytes of the longest `enum` value; the general limit without an `enum`.
fn longest(values: &[Value]) -> i64 {
    if values.is_empty() {
        return TEXT_MOST;
    }
    let longest = values.iter().filter_map(Value::as_str).map(str::len).max();
    i64::try_from(longest.unwrap_or_default()).unwrap_or(i64::MAX)
}

impl Sizes for Extent {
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
        Some(Range { min: 0, max: u64::try_from(extent.most).unwrap_or_default() })
    }
}
