//! Path and query parameters.
//!
//! # Invariants
//! - The options of a request are the fields of its options type, as far as a query can carry them.
//!
//! Source: k8s.io/apiserver `endpoints/installer.go` (`AddObjectParams`); kube-openapi `builder/parameters.go`.

use std::rc::Rc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE;
use keelson_schema::Schema;
use keelson_schema::table::{Shape, ShapeId, TypeId};
use serde_json::{Value, json};

use crate::definitions::OpenApiVersion;
use crate::texts::Reader;

/// A parameter's `in`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Location {
    Path,
    Query,
}

/// A path or query parameter.
#[derive(Clone, Debug)]
pub(crate) struct Parameter {
    pub(crate) name: &'static str,
    pub(crate) location: Location,
    kind: &'static str,
    description: String,
    /// Its name among v2's shared parameters.
    pub(crate) shared: Option<String>,
}

impl Parameter {
    fn new(name: &'static str, place: Location, kind: &'static str, text: String) -> Rc<Parameter> {
        let shared = shared(name, place, kind, &text);
        Rc::new(Parameter { name, location: place, kind, description: text, shared })
    }

    pub(crate) fn in_path(name: &'static str, text: String) -> Rc<Parameter> {
        Parameter::new(name, Location::Path, "string", text)
    }

    pub(crate) fn to_json(&self, dialect: OpenApiVersion) -> Value {
        let place = if self.location == Location::Path { "path" } else { "query" };
        let mut out = match dialect {
            OpenApiVersion::V2 => {
                json!({ "name": self.name, "in": place, "type": self.kind, "uniqueItems": true })
            }
            OpenApiVersion::V3 => {
                json!({ "name": self.name, "in": place, "schema": { "type": self.kind, "uniqueItems": true } })
            }
        };
        if !self.description.is_empty() {
            out["description"] = Value::from(self.description.as_str());
        }
        if self.location == Location::Path {
            out["required"] = Value::Bool(true);
        }
        out
    }
}

/// The name among v2's shared parameters; none for those that clients look for in each path.
fn shared(name: &str, place: Location, kind: &str, text: &str) -> Option<String> {
    if ["name", "fieldValidation", "dryRun"].contains(&name) {
        return None;
    }
    let quoted = |text: &str| Value::from(text).to_string();
    let text = if text.is_empty() { String::new() } else { format!(",\"description\":{}", quoted(text)) };
    let place = if place == Location::Path { "\"path\",\"required\":true" } else { "\"query\"" };
    let (kind, quoted_name) = (quoted(kind), quoted(name));
    let key = format!("{{\"uniqueItems\":true,\"type\":{kind}{text},\"name\":{quoted_name},\"in\":{place}}}");
    Some(shared_name(name, &key))
}

/// A name with a hash of the parameter: FNV-1 with 64 bits, of which 48 are shown.
pub(crate) fn shared_name(name: &str, key: &str) -> String {
    let hash = key.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        hash.wrapping_mul(0x0000_0100_0000_01b3) ^ u64::from(byte)
    });
    format!("{name}-{}", URL_SAFE.encode(&hash.to_be_bytes()[..6]))
}

/// The parameters that all resources share.
pub(crate) struct Parameters {
    schema: Schema,
    pub(crate) pretty: Rc<Parameter>,
    pub(crate) namespace: Rc<Parameter>,
    pub(crate) path: Rc<Parameter>,
    pub(crate) list: Vec<Rc<Parameter>>,
    pub(crate) create: Vec<Rc<Parameter>>,
    pub(crate) update: Vec<Rc<Parameter>>,
    pub(crate) patch: Vec<Rc<Parameter>>,
    pub(crate) delete: Vec<Rc<Parameter>>,
}

impl Parameters {
    pub(crate) fn new(schema: Schema) -> Parameters {
        let meta = |kind| options(schema, schema.kind("", "v1", kind));
        let pretty = "If 'true', then the output is pretty printed. Defaults to 'false' unless the user-agent indicates a browser or command-line HTTP tool (curl and wget).";
        Parameters {
            schema,
            pretty: Parameter::new("pretty", Location::Query, "string", pretty.to_owned()),
            namespace: Parameter::in_path(
                "namespace",
                "object name and auth scope, such as for teams and projects".to_owned(),
            ),
            path: Parameter::in_path("path", "path to the resource".to_owned()),
            list: meta("ListOptions"),
            create: meta("CreateOptions"),
            update: meta("UpdateOptions"),
            patch: meta("PatchOptions"),
            delete: meta("DeleteOptions"),
        }
    }

    /// The fields of a kind of options.
    pub(crate) fn of(&self, id: Option<TypeId>) -> Vec<Rc<Parameter>> {
        options(self.schema, id)
    }
}

fn options(schema: Schema, id: Option<TypeId>) -> Vec<Rc<Parameter>> {
    let Some(id) = id else { return Vec::new() };
    let (model, mut texts) = (schema.table().model(id), Reader::default());
    let fields = schema.members(id).map(|(field, _)| field);
    let fields = fields.filter(|field| !["kind", "apiVersion"].contains(&field.name));
    let found = fields.filter_map(|field| {
        let kind = kind(schema, field.shape)?;
        let text = texts.describe(&model, field.name).unwrap_or_default();
        Some(Parameter::new(field.name, Location::Query, kind, text))
    });
    found.collect()
}

/// The type of a query parameter, for a list that of its items; none if a query cannot carry it.
fn kind(schema: Schema, id: ShapeId) -> Option<&'static str> {
    match schema.table().shape(id) {
        Shape::Bool => Some("boolean"),
        Shape::Int32 | Shape::Int64 | Shape::Uint8 | Shape::Uint32 | Shape::Uint64 => Some("integer"),
        Shape::Float64 => Some("number"),
        Shape::String => Some("string"),
        Shape::Pointer(inner) | Shape::List(inner) => kind(schema, inner),
        _ => None,
    }
}
