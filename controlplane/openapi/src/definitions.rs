//! Builds a type's OpenAPI definition from the schema table.
//!
//! # Invariants
//! - V2 and v3 differ as upstream's do: v2 has no `default` and no `oneOf`, v3 no siblings of `$ref`.
//!
//! Source: kube-openapi `generators/openapi.go`, `builder3/util`, `handler/default_pruning.go`.

use keelson_schema::Schema;
use keelson_schema::special::Special;
use keelson_schema::table::{Field, Shape, ShapeId, TypeId};
use serde_json::{Map, Value, json};

use crate::models::Model;
use crate::texts::{Reader, describe};

/// A version of OpenAPI.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OpenApiVersion {
    /// Swagger 2.0
    V2,
    /// OpenAPI 3.0
    V3,
}

impl OpenApiVersion {
    /// A reference to a definition.
    pub(crate) fn reference(self, name: &str) -> Value {
        match self {
            OpenApiVersion::V2 => json!({ "$ref": format!("#/definitions/{name}") }),
            OpenApiVersion::V3 => json!({ "$ref": format!("#/components/schemas/{name}") }),
        }
    }
}

pub(crate) struct DefinitionBuilder<'a> {
    pub(crate) schema: Schema,
    pub(crate) dialect: OpenApiVersion,
    /// The document's groups and versions, listed on the kinds common to all of them.
    pub(crate) versions: &'a [(&'static str, &'static str)],
    pub(crate) texts: Reader,
    /// The descriptions of `kind` and `apiVersion`.
    pub(crate) type_meta: Vec<(&'static str, String)>,
}

/// The descriptions of `kind` and `apiVersion`, which the sources have for one kind only.
pub(crate) fn type_meta_descriptions() -> Vec<(&'static str, String)> {
    let text = |name| Some((name, describe("io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions", name)?));
    ["kind", "apiVersion"].into_iter().filter_map(text).collect()
}

impl DefinitionBuilder<'_> {
    /// The definition of a type.
    pub(crate) fn define(&mut self, name: &str, model: Model) -> Value {
        let mut out = match model {
            Model::Special(special) => self.special(special),
            Model::Type(id) => self.structure(name, id),
        };
        let text = self.texts.describe(name, "").or_else(|| list_description(name, ""));
        set_description(&mut out, text);
        Value::Object(out)
    }

    fn special(&self, special: Special) -> Map<String, Value> {
        let v2 = self.dialect == OpenApiVersion::V2;
        let value = match special {
            Special::Time | Special::MicroTime => json!({ "type": "string", "format": "date-time" }),
            Special::Duration => json!({ "type": "string" }),
            Special::Quantity if v2 => json!({ "type": "string" }),
            Special::Quantity => json!({ "oneOf": [{ "type": "string" }, { "type": "number" }] }),
            Special::IntOrString if v2 => json!({ "type": "string", "format": "int-or-string" }),
            Special::IntOrString => {
                json!({ "format": "int-or-string", "oneOf": [{ "type": "integer" }, { "type": "string" }] })
            }
            Special::FieldsV1 | Special::RawExtension => json!({ "type": "object" }),
            Special::Json | Special::SchemaOrArray | Special::SchemaOrBool | Special::SchemaOrStrings => {
                json!({})
            }
        };
        object(value)
    }

    fn structure(&mut self, name: &str, id: TypeId) -> Map<String, Value> {
        let mut out = object(json!({ "type": "object" }));
        let (mut properties, mut required) = (Map::new(), Vec::new());
        let members: Vec<&'static Field> = self.schema.members(id).map(|(field, _)| field).collect();
        for field in &members {
            if field.is_required() || !(field.is_optional() || field.omits_empty()) {
                required.push(Value::from(field.name));
            }
            properties.insert(field.name.to_owned(), self.property(name, field));
        }
        if !properties.is_empty() {
            out.insert("properties".to_owned(), Value::Object(properties));
        }
        if !required.is_empty() {
            out.insert("required".to_owned(), Value::Array(required));
        }
        let kinds = self.kinds(id);
        if !kinds.is_empty() {
            out.insert("x-kubernetes-group-version-kind".to_owned(), Value::Array(kinds));
        }
        let held = self.schema.table().type_of(id);
        for word in held.markers.split(' ') {
            match word.strip_prefix("struct=") {
                Some(kind) => drop(out.insert("x-kubernetes-map-type".to_owned(), Value::from(kind))),
                None if word == "union" => {
                    drop(out.insert("x-kubernetes-unions".to_owned(), json!([union(&members)])));
                }
                None => {}
            }
        }
        out
    }

    /// The groups and versions in which a type is a kind.
    fn kinds(&self, id: TypeId) -> Vec<Value> {
        let table = self.schema.table();
        let (held, package) = (table.type_of(id), table.package_of(id));
        if !held.is_kind && held.name != "WatchEvent" {
            return Vec::new();
        }
        let kind =
            |(group, version): (&str, &str)| json!({ "group": group, "version": version, "kind": held.name });
        match package.group_version {
            Some(own) => vec![kind(own)],
            None if ["DeleteOptions", "WatchEvent"].contains(&held.name) => {
                let mut versions = vec![("", "v1")];
                versions.extend(self.versions);
                versions.sort_unstable();
                versions.dedup();
                versions.into_iter().map(kind).collect()
            }
            None => vec![kind(("", "v1"))],
        }
    }

    /// A field's schema.
    fn property(&mut self, name: &str, field: &'static Field) -> Value {
        let mut out = object(self.shape(field.shape));
        let mut text = self.texts.describe(name, field.name).or_else(|| list_description(name, field.name));
        if text.is_none() && ["kind", "apiVersion"].contains(&field.name) {
            text =
                self.type_meta.iter().find(|(known, _)| *known == field.name).map(|(_, text)| text.clone());
        }
        if let Some(Value::Array(values)) = out.get("enum") {
            let listed: String = values.iter().map(|value| format!("\n - `{value}`")).collect();
            let known = text.map_or_else(String::new, |text| text + "\n\n");
            text = Some(format!("{known}Possible enum values:{listed}"));
        }
        set_description(&mut out, text);
        let rules = [
            ("x-kubernetes-list-type", field.rule("list")),
            ("x-kubernetes-map-type", field.rule("map").or_else(|| field.rule("struct"))),
            ("x-kubernetes-patch-merge-key", field.rule("key")),
            ("x-kubernetes-patch-strategy", field.rule("patch")),
        ];
        for (name, rule) in rules.into_iter().filter_map(|(name, rule)| Some((name, rule?))) {
            out.insert(name.to_owned(), Value::from(rule));
        }
        if let Some(keys) = field.rule("keys") {
            let keys: Vec<&str> = keys.split(',').collect();
            out.insert("x-kubernetes-list-map-keys".to_owned(), json!(keys));
        }
        if self.dialect == OpenApiVersion::V3 {
            if let Some(default) = self.default_of(field) {
                out.insert("default".to_owned(), default);
            }
            // `$ref` must have no siblings.
            if out.len() > 1
                && let Some(reference) = out.remove("$ref")
            {
                out.insert("allOf".to_owned(), json!([{ "$ref": reference }]));
            }
        }
        Value::Object(out)
    }

    fn shape(&self, id: ShapeId) -> Value {
        let table = self.schema.table();
        match table.shape(id) {
            Shape::Bool => json!({ "type": "boolean" }),
            Shape::Int32 => json!({ "type": "integer", "format": "int32" }),
            Shape::Int64 | Shape::Uint32 | Shape::Uint64 => json!({ "type": "integer", "format": "int64" }),
            Shape::Uint8 => json!({ "type": "integer", "format": "byte" }),
            Shape::Float64 => json!({ "type": "number", "format": "double" }),
            Shape::String => match self.schema.enum_values(id) {
                Some(values) => json!({ "type": "string", "enum": values.collect::<Vec<_>>() }),
                None => json!({ "type": "string" }),
            },
            Shape::Bytes => json!({ "type": "string", "format": "byte" }),
            Shape::Any => json!({ "type": "object" }),
            Shape::Struct(_) | Shape::Special(_) => self.dialect.reference(&table.model_of_shape(id)),
            Shape::Pointer(inner) | Shape::Wrapped(inner) => self.shape(inner),
            Shape::List(inner) => json!({ "type": "array", "items": self.shape(inner) }),
            Shape::Map(inner) => json!({ "type": "object", "additionalProperties": self.shape(inner) }),
        }
    }

    /// The declared default; where there is none, the empty value that Go writes.
    fn default_of(&self, field: &Field) -> Option<Value> {
        if let Some(declared) = field.rule("default") {
            return serde_json::from_str(declared).ok();
        }
        let mut shape = self.schema.table().shape(field.shape);
        if let Shape::Struct(id) = shape {
            // A struct that only embeds another type has that type's default.
            let fields = self.schema.table().fields(id);
            if let [only] = fields
                && only.is_inline()
            {
                shape = self.schema.table().shape(only.shape);
            }
        }
        match shape {
            Shape::Struct(_) => Some(json!({})),
            _ if field.omits_empty() => None,
            Shape::Bool => Some(json!(false)),
            Shape::String => Some(json!("")),
            Shape::Int32 | Shape::Int64 | Shape::Uint8 | Shape::Uint32 | Shape::Uint64 | Shape::Float64 => {
                Some(json!(0))
            }
            _ => None,
        }
    }
}

/// An `x-kubernetes-unions` entry: at most one field is set, and a discriminator may name it.
fn union(members: &[&Field]) -> Value {
    let names = members.iter().filter(|field| !is_discriminator(field));
    let names: Map<String, Value> =
        names.map(|field| (field.name.to_owned(), field.go_name().into())).collect();
    let mut out = object(json!({ "fields-to-discriminateBy": names }));
    if let Some(field) = members.iter().find(|field| is_discriminator(field)) {
        out.insert("discriminator".to_owned(), Value::from(field.name));
    }
    Value::Object(out)
}

fn is_discriminator(field: &Field) -> bool {
    field.rules.split(' ').any(|word| word == "discriminator")
}

/// The fallback description of a list kind that the sources lack.
fn list_description(name: &str, field: &str) -> Option<String> {
    let list = name.rsplit('.').next()?;
    let kind = list.strip_suffix("List")?;
    Some(match field {
        "" => format!("{list} is a list of {kind} objects."),
        "items" => format!("The {kind} objects."),
        "metadata" => "Standard list metadata.".to_owned(),
        _ => return None,
    })
}

fn set_description(out: &mut Map<String, Value>, text: Option<String>) {
    if let Some(text) = text {
        out.insert("description".to_owned(), Value::String(text));
    }
}

/// The members of a literal.
pub(crate) fn object(value: Value) -> Map<String, Value> {
    match value {
        Value::Object(members) => members,
        _ => Map::new(),
    }
}
