//! Writes a document, one path and one definition after the other.
//!
//! # Invariants
//! - A tree exists for one path or definition at a time.
//! - Types are collected while paths are written, so the definitions follow them.
//!
//! Source: kube-openapi `pkg/builder`, `pkg/builder3`.

use std::collections::BTreeMap;

use keelson_schema::Schema;
use serde_json::{Map, Value, json};

use crate::definitions::{self, DefinitionBuilder, OpenApiVersion, object};
use crate::models::Models;
use crate::parameters::{Parameter, Parameters, shared_name};
use crate::publisher::{Group, Publisher, Version};
use crate::routes::{Content, Installer, Names, OBJECTS, Route};
use crate::texts::Reader;

/// Receives a streamed document.
pub(crate) trait Sink {
    /// Begins the nested object `name`.
    fn open(&mut self, name: &'static str);
    /// A member.
    fn member(&mut self, name: &str, value: &Value);
    /// Ends the innermost object.
    fn close(&mut self);
}

/// The root path that one v3 document covers.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WebService<'a> {
    /// `/api`
    Core,
    /// `/apis`
    Groups,
    /// A group, without its versions.
    Group(&'a Group),
    /// A version of a group.
    Version(&'a Version),
    /// `/version`
    ServerVersion,
}

impl WebService<'_> {
    /// The name in the index: the path without its first slash.
    pub(crate) fn name(self) -> String {
        let path = match self {
            WebService::Core => return "api".to_owned(),
            WebService::Groups => return "apis".to_owned(),
            WebService::ServerVersion => return "version".to_owned(),
            WebService::Group(group) => Names::new(group.name, "").path,
            WebService::Version(version) => Names::new(version.group, version.name).path,
        };
        path[1..].to_owned()
    }
}

/// The authentication scheme.
fn security() -> Value {
    let token = json!({
        "description": "Bearer Token authentication", "in": "header", "name": "authorization", "type": "apiKey",
    });
    json!({ "BearerToken": token })
}

/// Writes a document of version 3.
pub(crate) fn v3(publisher: &Publisher, part: WebService<'_>, out: &mut dyn Sink) {
    out.member("openapi", &json!("3.0.0"));
    out.member("info", &info(publisher));
    out.open("paths");
    let mut paths = Paths::new(publisher.schema, OpenApiVersion::V3);
    paths.write(part, out);
    out.close();
    let versions = match part {
        WebService::Version(version) => vec![(version.group, version.name)],
        _ => Vec::new(),
    };
    out.open("components");
    out.open("schemas");
    define(publisher.schema, OpenApiVersion::V3, &versions, paths.models, out);
    out.close();
    out.member("securitySchemes", &security());
    out.close();
}

/// Writes the document of version 2.
pub(crate) fn v2(publisher: &Publisher, out: &mut dyn Sink) {
    out.member("swagger", &json!("2.0"));
    out.member("info", &info(publisher));
    out.open("paths");
    let mut paths = Paths::new(publisher.schema, OpenApiVersion::V2);
    for part in publisher.web_services() {
        paths.write(part, out);
    }
    out.close();
    out.open("parameters");
    for (name, parameter) in std::mem::take(&mut paths.shared) {
        out.member(&name, &parameter);
    }
    out.close();
    let versions = publisher.groups.iter().flat_map(|group| &group.versions);
    let versions: Vec<_> = versions.map(|version| (version.group, version.name)).collect();
    out.open("definitions");
    define(publisher.schema, OpenApiVersion::V2, &versions, paths.models, out);
    out.close();
    out.member("securityDefinitions", &security());
    out.member("security", &json!([{ "BearerToken": [] }]));
}

fn info(publisher: &Publisher) -> Value {
    json!({ "title": "Kubernetes", "version": publisher.version })
}

/// Writes the definitions of types.
pub(crate) fn define(
    schema: Schema,
    dialect: OpenApiVersion,
    versions: &[(&'static str, &'static str)],
    models: Models,
    out: &mut dyn Sink,
) {
    let type_meta = definitions::type_meta_descriptions();
    let mut definer = DefinitionBuilder { schema, dialect, versions, texts: Reader::default(), type_meta };
    for (name, model) in models.into_sorted() {
        out.member(&name, &definer.define(&name, model));
    }
}

/// A document's paths, and the types and parameters they reference.
pub(crate) struct Paths {
    dialect: OpenApiVersion,
    pub(crate) installer: Installer,
    pub(crate) models: Models,
    /// Parameters that version 2 writes once.
    shared: BTreeMap<String, Value>,
}

impl Paths {
    pub(crate) fn new(schema: Schema, dialect: OpenApiVersion) -> Paths {
        let installer = Installer { schema, parameters: Parameters::new(schema) };
        Paths { dialect, installer, models: Models::new(schema), shared: BTreeMap::new() }
    }

    fn write(&mut self, part: WebService<'_>, out: &mut dyn Sink) {
        self.write_all(&[self.service(part)], out);
        if let WebService::Version(version) = part {
            for resource in &version.resources {
                self.write_all(&self.installer.routes(version, resource), out);
            }
        }
    }

    /// Writes routes, those of one path together.
    pub(crate) fn write_all(&mut self, routes: &[Route], out: &mut dyn Sink) {
        let mut paths: BTreeMap<&str, Vec<&Route>> = BTreeMap::new();
        for route in routes {
            paths.entry(&route.path).or_default().push(route);
        }
        for (path, routes) in paths {
            out.member(path, &self.path(&routes));
        }
    }

    /// A web service's discovery route.
    fn service(&self, part: WebService<'_>) -> Route {
        let versions = "get available API versions";
        let (names, text, word, kind) = match part {
            WebService::Core => (Names::new("", ""), versions, "APIVersions", "APIVersions"),
            WebService::Groups => {
                let names = Names { path: "/apis".to_owned(), id: String::new(), tag: "apis".to_owned() };
                (names, versions, "APIVersions", "APIGroupList")
            }
            WebService::Group(group) => {
                (Names::new(group.name, ""), "get information of a group", "APIGroup", "APIGroup")
            }
            WebService::Version(version) => {
                let names = Names::new(version.group, version.name);
                (names, "get available resources", "APIResources", "APIResourceList")
            }
            WebService::ServerVersion => {
                let names =
                    Names { path: "/version".to_owned(), id: String::new(), tag: "version".to_owned() };
                (names, "get the version information for this server", "CodeVersion", "")
            }
        };
        let schema = self.installer.schema;
        let is_object = !kind.is_empty();
        let forms = if is_object { OBJECTS } else { &OBJECTS[..1] };
        Route {
            path: format!("{}/", names.path),
            method: "get",
            action: None,
            description: text.to_owned(),
            operation_id: format!("get{}{word}", names.id),
            tag: names.tag,
            consumes: forms,
            produces: forms,
            codes: &[200],
            response: if is_object {
                schema.kind("", "v1", kind).map(Content::Type)
            } else {
                schema.table().type_by_name("version", "Info").map(Content::Type)
            },
            body: None,
            parameters: Vec::new(),
        }
    }

    /// A path item. Parameters common to all its operations are listed at the path.
    fn path(&mut self, routes: &[&Route]) -> Value {
        let takes = |route: &Route, wanted: &Parameter| {
            route
                .parameters
                .iter()
                .any(|known| (known.name, known.location) == (wanted.name, wanted.location))
        };
        let is_common = |known: &Parameter| routes.iter().all(|route| takes(route, known));
        let mut out = Map::new();
        let common = routes.first().map_or(Vec::new(), |first| self.parameters(first, &is_common));
        if !common.is_empty() {
            out.insert("parameters".to_owned(), Value::Array(common));
        }
        for route in routes {
            out.insert(route.method.to_owned(), self.operation(route, &|known| !is_common(known)));
        }
        Value::Object(out)
    }

    fn parameters(&mut self, route: &Route, wanted: &dyn Fn(&Parameter) -> bool) -> Vec<Value> {
        let mut found: Vec<&Parameter> =
            route.parameters.iter().map(|known| &**known).filter(|known| wanted(known)).collect();
        found.sort_by_key(|known| (known.name, known.location));
        found.into_iter().map(|known| self.parameter(known)).collect()
    }

    fn parameter(&mut self, parameter: &Parameter) -> Value {
        let written = parameter.to_json(self.dialect);
        match &parameter.shared {
            Some(name) if self.dialect == OpenApiVersion::V2 => self.share(name.clone(), written),
            _ => written,
        }
    }

    fn share(&mut self, name: String, parameter: Value) -> Value {
        let reference = json!({ "$ref": format!("#/parameters/{name}") });
        self.shared.insert(name, parameter);
        reference
    }

    fn operation(&mut self, route: &Route, wanted: &dyn Fn(&Parameter) -> bool) -> Value {
        let mut out = object(json!({
            "description": route.description,
            "operationId": route.operation_id,
            "tags": [route.tag],
        }));
        let mut parameters = self.parameters(route, wanted);
        if let Some((body, required)) = &route.body {
            let (name, required) = (self.models.name(body), *required);
            match self.dialect {
                // Sorted by name: no parameter of an operation with a body comes before `body`.
                OpenApiVersion::V2 => parameters.insert(0, self.body(&name, required)),
                OpenApiVersion::V3 => {
                    drop(out.insert("requestBody".to_owned(), self.request(route, &name, required)))
                }
            }
        }
        if !parameters.is_empty() {
            out.insert("parameters".to_owned(), Value::Array(parameters));
        }
        out.insert("responses".to_owned(), self.responses(route));
        if self.dialect == OpenApiVersion::V2 {
            out.insert("consumes".to_owned(), json!(route.consumes));
            out.insert("produces".to_owned(), json!(route.produces));
            out.insert("schemes".to_owned(), json!(["https"]));
        }
        if let Some((action, [group, version, kind])) = route.action {
            out.insert("x-kubernetes-action".to_owned(), Value::from(action));
            let kind = json!({ "group": group, "version": version, "kind": kind });
            out.insert("x-kubernetes-group-version-kind".to_owned(), kind);
        }
        Value::Object(out)
    }

    /// The body as version 2 has it: a parameter, shared if its type belongs to no group.
    fn body(&mut self, name: &str, required: bool) -> Value {
        let schema = self.dialect.reference(name);
        let mut out = json!({ "name": "body", "in": "body", "schema": schema });
        if required {
            out["required"] = Value::Bool(true);
        }
        if !name.starts_with("io.k8s.apimachinery") {
            return out;
        }
        let must = if required { ",\"required\":true" } else { "" };
        let key = format!("{{\"name\":\"body\",\"in\":\"body\"{must},\"schema\":{schema}}}");
        self.share(shared_name("body", &key), out)
    }

    /// The body as version 3 has it.
    fn request(&self, route: &Route, name: &str, required: bool) -> Value {
        let mut out = json!({ "content": content(route.consumes, &self.dialect.reference(name)) });
        if required {
            out["required"] = Value::Bool(true);
        }
        out
    }

    fn responses(&mut self, route: &Route) -> Value {
        let schema = match &route.response {
            Some(answer) => self.dialect.reference(&self.models.name(answer)),
            None => json!({ "type": "string" }),
        };
        let mut out = object(json!({ "401": { "description": "Unauthorized" } }));
        for code in route.codes {
            let text = match code {
                200 => "OK",
                201 => "Created",
                _ => "Accepted",
            };
            let response = match self.dialect {
                OpenApiVersion::V2 => json!({ "description": text, "schema": schema }),
                OpenApiVersion::V3 => {
                    json!({ "description": text, "content": content(route.produces, &schema) })
                }
            };
            out.insert(code.to_string(), response);
        }
        Value::Object(out)
    }
}

/// The same schema for each media type.
fn content(forms: &[&str], schema: &Value) -> Value {
    forms
        .iter()
        .map(|format| ((*format).to_owned(), json!({ "schema": schema })))
        .collect::<Map<_, _>>()
        .into()
}
