//! Converts a CRD's `openAPIV3Schema` to a structural schema.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/schema/convert.go`.

mod conditions;
pub(crate) mod defaults;

use keelson_schema::json::decode_any;
use keelson_schema::{Object, Text, Value};

use crate::node::{Kind, ListType, Node, Others};
use crate::rules::Rule;

/// Unsupported keywords and their names in errors, in the order of upstream's checks.
const REFUSED: [(&str, &str); 7] = [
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
    if let Some((_, told)) = REFUSED.iter().find(|(name, _)| says(schema.get(name))) {
        return Err(format!("OpenAPIV3Schema '{told}' is not supported"));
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
        is_plain_text: matches!(schema.str("format"), None | Some("" | "byte")),
        int_or_string: flag("x-kubernetes-int-or-string"),
        keeps_unknown: flag("x-kubernetes-preserve-unknown-fields"),
        embedded: flag("x-kubernetes-embedded-resource"),
        default: schema.get("default").map(plain).transpose()?.filter(|value| *value != Value::Null),
        properties: properties(schema)?,
        others: match schema.get("additionalProperties") {
            Some(Value::Object(inner)) => Some(Others::Schema(Box::new(node(inner)?))),
            Some(Value::Bool(allowed)) => Some(Others::Allowed(*allowed)),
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
        conditions: conditions::read(schema)?,
        rules: schema
            .list("x-kubernetes-validations")
            .iter()
            .filter_map(Value::as_object)
            .map(Rule::read)
            .collect(),
        has_rules: false,
    };
    let alternatives = node.conditions.iter().flat_map(|conditions| &conditions.all_of);
    node.has_rules = !node.rules.is_empty() || node.parts().chain(alternatives).any(|node| node.has_rules);
    Ok(node)
}

fn says(field: Option<&Value>) -> bool {
    match field {
        None | Some(Value::Null) => false,
        Some(Value::String(text)) => !text.is_empty(),
        Some(Value::Object(inner)) => !inner.is_empty(),
        Some(_) => true,
    }
}

fn kind(name: &str) -> Kind {
    match name {
        "array" => Kind::Array,
        "boolean" => Kind::Boolean,
        "integer" => Kind::Integer,
        "number" => Kind::Number,
        "object" => Kind::Object,
        "string" => Kind::String,
        _ => Kind::Any,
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
