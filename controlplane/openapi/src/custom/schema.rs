//! The published schemas of custom resources and their lists.
//!
//! # Invariants
//! - V2 omits the structure of nullable values and of those that preserve unknown fields, since kubectl treats the
//!   published schema as exhaustive.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/controller/openapi/builder/builder.go` (`buildKubeNative`),
//! `pkg/controller/openapi/v2`, `pkg/apiserver/schema/unfold.go`.

use serde_json::{Map, Value, json};

use crate::custom::PublishedCrd;
use crate::definitions::{OpenApiVersion, object, type_meta_descriptions};
use crate::document::Sink;
use crate::texts::describe;

const CONVENTIONS: &str =
    "https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md";
const PRESERVE_UNKNOWN_FIELDS: &str = "x-kubernetes-preserve-unknown-fields";

/// Writes the schema of the objects and that of their lists.
pub(super) fn write(crd: &PublishedCrd, dialect: OpenApiVersion, out: &mut dyn Sink) {
    let type_meta = type_meta_descriptions();
    let writer = Writer { crd, dialect, type_meta: &type_meta };
    out.member(&crd.model(crd.kind), &Value::Object(writer.object()));
    out.member(&crd.model(crd.list_kind), &Value::Object(writer.list()));
}

struct Writer<'a> {
    crd: &'a PublishedCrd,
    dialect: OpenApiVersion,
    /// The descriptions of `kind` and `apiVersion`.
    type_meta: &'a [(&'static str, String)],
}

impl Writer<'_> {
    fn object(&self) -> Map<String, Value> {
        let is_silent = |schema: &Map<String, Value>| {
            self.dialect == OpenApiVersion::V2
                && (self.crd.preserve_unknown_fields || is_true(schema, PRESERVE_UNKNOWN_FIELDS))
        };
        let declared = self.crd.schema.clone().map(object);
        let mut schema = match declared.filter(|schema| !is_silent(schema)) {
            None => object(json!({ "type": "object" })),
            Some(mut schema) => {
                let translate =
                    if self.dialect == OpenApiVersion::V2 { downgrade_to_v2 } else { unfold_int_or_string };
                visit(&mut schema, &mut |part| translate(part));
                self.add_meta_properties(&mut schema, "core.v1.ConfigMap", "ObjectMeta");
                visit(&mut schema, &mut |part| self.add_embedded_properties(part));
                schema
            }
        };
        self.finish(&mut schema, self.crd.kind);
        schema
    }

    fn list(&self) -> Map<String, Value> {
        let PublishedCrd { kind, list_kind, .. } = self.crd;
        let name = self.crd.resources.first().map_or("", |whole| whole.name);
        let mut schema = object(json!({
            "description": format!("{list_kind} is a list of {kind}"),
            "type": "object",
            "required": ["items"],
            "properties": { "items": {
                "description": format!("List of {name}. More info: {CONVENTIONS}"),
                "type": "array",
                "items": self.dialect.reference(&self.crd.model(kind)),
            } },
        }));
        self.add_meta_properties(&mut schema, "core.v1.PodList", "ListMeta");
        self.finish(&mut schema, list_kind);
        schema
    }

    /// Adds `kind`, `apiVersion` and `metadata`; the description of `metadata` is that of the type `like`.
    fn add_meta_properties(&self, schema: &mut Map<String, Value>, like: &str, metadata: &str) {
        let text = describe(&format!("io.k8s.api.{like}"), "metadata").unwrap_or_default();
        let reference = self.dialect.reference(&format!("io.k8s.apimachinery.pkg.apis.meta.v1.{metadata}"));
        let metadata = match self.dialect {
            OpenApiVersion::V2 => json!({ "description": text, "$ref": reference["$ref"] }),
            // `$ref` must have no siblings.
            OpenApiVersion::V3 => json!({ "description": text, "allOf": [reference] }),
        };
        let properties = schema.entry("properties").or_insert_with(|| json!({}));
        properties["metadata"] = metadata;
        for (name, text) in self.type_meta {
            properties[*name] = json!({ "description": text, "type": "string" });
        }
    }

    /// Adds the same properties to an `x-kubernetes-embedded-resource`.
    fn add_embedded_properties(&self, part: &mut Map<String, Value>) {
        if !is_true(part, "x-kubernetes-embedded-resource")
            || self.dialect == OpenApiVersion::V2 && is_true(part, PRESERVE_UNKNOWN_FIELDS)
        {
            return;
        }
        self.add_meta_properties(part, "core.v1.ConfigMap", "ObjectMeta");
        let version = "apiVersion defines the versioned schema of this representation of an object";
        let kind = "kind is a string value representing the type of this object. In CamelCase";
        for (name, text, place) in [("apiVersion", version, "resources"), ("kind", kind, "types-kinds")] {
            part["properties"][name]["description"] =
                json!(format!("{text}. More info: {CONVENTIONS}#{place}"));
        }
        let required = part.entry("required").or_insert_with(|| json!([]));
        for name in ["kind", "apiVersion"] {
            if let Some(required) = required.as_array_mut().filter(|known| !known.contains(&json!(name))) {
                required.push(json!(name));
            }
        }
    }

    fn finish(&self, schema: &mut Map<String, Value>, kind: &str) {
        let PublishedCrd { group, version, selectable_fields: selectable, .. } = self.crd;
        let is = json!([{ "group": group, "version": version, "kind": kind }]);
        schema.insert("x-kubernetes-group-version-kind".to_owned(), is);
        if !selectable.is_empty() {
            let field = |path: &String| json!({ "fieldPath": path.strip_prefix('.').unwrap_or(path) });
            let fields = selectable.iter().map(field).collect();
            schema.insert("x-kubernetes-selectable-fields".to_owned(), Value::Array(fields));
        }
    }
}

fn is_true(schema: &Map<String, Value>, name: &str) -> bool {
    schema.get(name) == Some(&Value::Bool(true))
}

/// Visits a schema and its subschemas in pre-order, except those under `allOf`, `anyOf`, `oneOf` and `not`.
fn visit(schema: &mut Map<String, Value>, change: &mut dyn FnMut(&mut Map<String, Value>)) {
    change(schema);
    for (name, value) in schema.iter_mut() {
        match (name.as_str(), value) {
            ("properties", Value::Object(properties)) => {
                let parts = properties.values_mut().filter_map(Value::as_object_mut);
                parts.for_each(|part| visit(part, change));
            }
            ("items" | "additionalProperties", Value::Object(part)) => visit(part, change),
            _ => {}
        }
    }
}

/// Expresses `x-kubernetes-int-or-string` with `anyOf`.
fn unfold_int_or_string(part: &mut Map<String, Value>) {
    let either = json!([{ "type": "integer" }, { "type": "string" }]);
    let first = json!({ "anyOf": either });
    if !is_true(part, "x-kubernetes-int-or-string")
        || part.get("anyOf") == Some(&either)
        || part.get("allOf").is_some_and(|all| all[0] == first)
    {
        return;
    }
    if !part.contains_key("anyOf") {
        part.insert("anyOf".to_owned(), either);
    } else if let Value::Array(all) = part.entry("allOf").or_insert_with(|| json!([])) {
        all.insert(0, first);
    }
}

/// Removes the keywords that v2 lacks, or that its clients would enforce too strictly.
fn downgrade_to_v2(part: &mut Map<String, Value>) {
    let (is_nullable, keeps_unknown) = (is_true(part, "nullable"), is_true(part, PRESERVE_UNKNOWN_FIELDS));
    let mut removed = vec!["allOf", "anyOf", "oneOf", "not", "default", "nullable"];
    if is_nullable || keeps_unknown {
        removed.extend(["items", "properties"]);
    }
    removed.iter().for_each(|name| drop(part.remove(*name)));
    let kind = part.get("type").and_then(Value::as_str).unwrap_or_default();
    let has_items = part.contains_key("items");
    if is_nullable || kind == "array" && !has_items || kind == "object" && keeps_unknown {
        part.remove("type");
    }

    let may_be_null = |value: &Value| value.as_object().is_some_and(|value| is_true(value, "nullable"));
    let properties = part.get("properties").and_then(Value::as_object);
    let of_null = |name: &Value| {
        let value = properties.and_then(|known| known.get(name.as_str().unwrap_or_default()));
        value.is_some_and(may_be_null)
    };
    let mut required = part.get("required").and_then(Value::as_array).cloned().unwrap_or_default();
    required.retain(|name| !of_null(name));
    if required.is_empty() || part.get("additionalProperties").is_some_and(may_be_null) {
        part.remove("required");
    } else {
        part.insert("required".to_owned(), Value::Array(required));
    }
}
