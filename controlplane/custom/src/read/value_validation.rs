//! Reads the value validations of a schema.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/validation/validation.go` (`ConvertJSONSchemaProps`).

use keelson_schema::{Object, Text, Value};

use super::{kind, node, plain};
use crate::formats::KnownFormat;
use crate::node::{Bound, Format, Node, Pattern, ValueValidation};

/// The constraints of a schema; none if it has none.
///
/// # Errors
/// A junctor holds an unsupported schema.
pub(super) fn read(schema: &Object) -> Result<Option<Box<ValueValidation>>, String> {
    const NAMES: [&str; 21] = [
        "format",
        "maximum",
        "minimum",
        "multipleOf",
        "maxLength",
        "minLength",
        "pattern",
        "maxItems",
        "minItems",
        "uniqueItems",
        "maxProperties",
        "minProperties",
        "required",
        "enum",
        "allOf",
        "anyOf",
        "oneOf",
        "not",
        "exclusiveMaximum",
        "exclusiveMinimum",
        "x-kubernetes-int-or-string",
    ];
    if !schema.iter().any(|(name, _)| NAMES.contains(&&**name)) {
        return Ok(None);
    }
    let flag = |name: &str| schema.get(name).and_then(Value::as_bool).unwrap_or_default();
    let count = |name: &str| schema.get(name).and_then(Value::as_i64);
    let bound = |name: &str, exclusive: &str| {
        Some(Bound { number: float(schema.get(name)?)?, exclusive: flag(exclusive) })
    };
    let texts = |name: &str| schema.list(name).iter().filter_map(Value::as_str).map(Text::from).collect();
    Ok(Some(Box::new(ValueValidation {
        format: format(schema, flag("x-kubernetes-int-or-string")),
        maximum: bound("maximum", "exclusiveMaximum"),
        minimum: bound("minimum", "exclusiveMinimum"),
        multiple_of: schema.get("multipleOf").and_then(float),
        max_length: count("maxLength"),
        min_length: count("minLength"),
        pattern: schema.str("pattern").filter(|text| !text.is_empty()).map(Pattern::new),
        max_items: count("maxItems"),
        min_items: count("minItems"),
        unique_items: flag("uniqueItems"),
        max_properties: count("maxProperties"),
        min_properties: count("minProperties"),
        required: texts("required"),
        enum_values: schema.list("enum").iter().map(plain).collect::<Result<_, _>>()?,
        all_of: schemas(schema, "allOf")?,
        any_of: schemas(schema, "anyOf")?,
        one_of: schemas(schema, "oneOf")?,
        not: schema.object("not").map(node).transpose()?,
    })))
}

fn format(schema: &Object, int_or_string: bool) -> Option<Format> {
    let name = schema.str("format")?;
    let form = KnownFormat::read(kind(schema.str("type").unwrap_or_default()), int_or_string, name)?;
    Some(Format { known: form, name: Text::from(name) })
}

fn float(value: &Value) -> Option<f64> {
    match value {
        Value::Int(number) => Some(*number as f64),
        Value::Uint(number) => Some(*number as f64),
        Value::Float(number) => Some(*number),
        _ => None,
    }
}

fn schemas(schema: &Object, name: &str) -> Result<Vec<Node>, String> {
    schema
        .list(name)
        .iter()
        .map(|schema| schema.as_object().map_or_else(|| Ok(Node::default()), node))
        .collect()
}
