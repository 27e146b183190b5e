//! Converts a CRD's `openAPIV3Schema` to a structural schema.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/schema/convert.go`.

pub(crate) mod defaults;
mod value_validation;

use keelson_schema::json::decode_any;
use keelson_schema::{Object, Text, Value};

use crate::cel::Rule;
use crate::node::{AdditionalProperties, ListType, Node, SchemaType};

/// Unsupported keywords and their names in errors, in the order of upstream's checks.
const UNSUPPORTED: [(&str, &str); 7] = [
    ("id", "id"),
    ("$schema", "schema"),
    ("$ref", "$ref"),
    ("patternProperties", "patternProperties"),
    ("dependencies", "dependencies"),
    ("additionalItems", "additionalItems"),
    ("definitions", "definitions"),
];

/// The node of a schema.
///
/// # Errors
/// Upstream's message for an unsupported schema.
pub(crate) fn node(schema: &Object) -> Result<Node, String> {
    if let Some((_, keyword)) = UNSUPPORTED.iter().find(|(name, _)| is_set(schema.get(name))) {
        return Err(format!("OpenAPIV3Schema '{keyword}' is not supported"));
    }
    let flag = |name: &str| schema.get(name).and_then(Value::as_bool).unwrap_or_default();
    if schema.get("x-kubernetes-preserve-unknown-fields") == Some(&Value::Bool(false)) {
        return Err(
            "internal error: 'x-kubernetes-preserve-unknown-fields' must be true or undefined".to_owned()
        );
    }
    let mut node = Node {
        kind: kind(schema.str("type").unwrap_or_default()),
        nullable: flag("nullable"),
        is_plain_string: matches!(schema.str("format"), None | Some("" | "byte")),
        int_or_string: flag("x-kubernetes-int-or-string"),
        preserve_unknown_fields: flag("x-kubernetes-preserve-unknown-fields"),
        embedded: flag("x-kubernetes-embedded-resource"),
        default: schema.get("default").map(plain).transpose()?.filter(|value| *value != Value::Null),
        properties: properties(schema)?,
        additional_properties: match schema.get("additionalProperties") {
            Some(Value::Object(inner)) => Some(AdditionalProperties::Schema(Box::new(node(inner)?))),
            Some(Value::Bool(allowed)) => Some(AdditionalProperties::Allowed(*allowed)),
            _ => None,
        },
        items: match schema.get("items") {
            Some(Value::Object(inner)) => Some(Box::new(node(inner)?)),
            Some(Value::List(items)) if !items.is_empty() => {
                return Err("OpenAPIV3Schema 'items' must be a schema, but is an array".to_owned());
            }
            _ => None,
        },
        list_type: list_type(schema),
        atomic_map: schema.str("x-kubernetes-map-type") == Some("atomic"),
        value_validation: value_validation::read(schema)?,
        rules: schema
            .list("x-kubernetes-validations")
            .iter()
            .filter_map(Value::as_object)
            .map(Rule::read)
            .collect(),
        has_rules: false,
    };
    let alternatives = node.value_validation.iter().flat_map(|conditions| &conditions.all_of);
    node.has_rules = !node.rules.is_empty() || node.children().chain(alternatives).any(|node| node.has_rules);
    Ok(node)
}

fn is_set(field: Option<&Value>) -> bool {
    match field {
        None | Some(Value::Null) => false,
        Some(Value::String(text)) => !text.is_empty(),
        Some(Value::Object(inner)) => !inner.is_empty(),
        Some(_) => true,
    }
}

fn kind(name: &str) -> SchemaType {
    match name {
        "array" => SchemaType::Array,
        "boolean" => SchemaType::Boolean,
        "integer" => SchemaType::Integer,
        "number" => SchemaType::Number,
        "object" => SchemaType::Object,
        "string" => SchemaType::String,
        _ => SchemaType::Any,
    }
}

/// Decodes a value that the CRD holds as raw JSON.
pub(crate) fn plain(value: &Value) -> Result<Value, String> {
    match value {
        Value::Raw(raw) => decode_any(raw),
        other => Ok(other.clone()),
    }
}

fn properties(schema: &Object) -> Result<Vec<(Text, Node)>, String> {
    let Some(properties) = schema.object("properties") else { return Ok(Vec::new()) };
    let mut found = Vec::with_capacity(properties.len());
    for (name, inner) in properties.iter() {
        let inner = inner.as_object().map(node).transpose()?.unwrap_or_default();
        found.push((name.detached(), inner));
    }
    found.sort_by(|one, other| one.0.cmp(&other.0));
    Ok(found)
}

fn list_type(schema: &Object) -> ListType {
    match schema.str("x-kubernetes-list-type") {
        Some("set") => ListType::Set,
        Some("map") => {
            let keys = schema.list("x-kubernetes-list-map-keys").iter();
            ListType::Map(keys.filter_map(Value::as_str).map(Text::from).collect())
        }
        _ => ListType::Atomic,
    }
}
