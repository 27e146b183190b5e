//! Derives a resource's paths and operations from its verbs.
//!
//! # Invariants
//! - No kind is named here, except the few whose responses the data does not describe.
//!
//! Source: k8s.io/apiserver `endpoints/installer.go`, `endpoints/openapi`.

use std::rc::Rc;

use keelson_schema::Schema;
use keelson_schema::table::TypeId;

use crate::parameters::{Parameter, Parameters};
use crate::publisher::{Resource, Version};

/// The media types of objects.
pub(crate) const OBJECTS: &[&str] =
    &["application/json", "application/yaml", "application/vnd.kubernetes.protobuf"];
/// The media types of objects and watch streams.
const EVENTS: &[&str] = &[
    "application/json",
    "application/yaml",
    "application/vnd.kubernetes.protobuf",
    "application/json;stream=watch",
    "application/vnd.kubernetes.protobuf;stream=watch",
];
const TEXT: &[&str] =
    &["text/plain", "application/json", "application/yaml", "application/vnd.kubernetes.protobuf"];
const PATCHES: &[&str] = &[
    "application/json-patch+json",
    "application/merge-patch+json",
    "application/strategic-merge-patch+json",
    "application/apply-patch+yaml",
];
const ANY: &[&str] = &["*/*"];

/// The type of a request or response body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// An object of a type.
    Type(TypeId),
    /// A custom resource, by the name of its schema.
    Custom(String),
}

/// An operation at a path.
pub(crate) struct Route {
    pub(crate) path: String,
    /// As OpenAPI writes it: `get`.
    pub(crate) method: &'static str,
    /// `x-kubernetes-action`, such as `list`, with group, version and kind.
    pub(crate) action: Option<(&'static str, [&'static str; 3])>,
    pub(crate) description: String,
    pub(crate) operation_id: String,
    pub(crate) tag: String,
    pub(crate) consumes: &'static [&'static str],
    pub(crate) produces: &'static [&'static str],
    pub(crate) codes: &'static [u16],
    /// The response body; none for a string.
    pub(crate) response: Option<Content>,
    /// The request body, and whether it is required.
    pub(crate) body: Option<(Content, bool)>,
    pub(crate) parameters: Vec<Rc<Parameter>>,
}

/// A group and a version as paths, operations and tags name them.
pub(crate) struct Names {
    /// `/apis/apps/v1`
    pub(crate) path: String,
    /// `AppsV1`
    pub(crate) id: String,
    /// `apps_v1`
    pub(crate) tag: String,
}

impl Names {
    /// The version is empty for the group as a whole.
    pub(crate) fn new(group: &str, version: &str) -> Names {
        let short = if group.is_empty() { "core" } else { group.strip_suffix(".k8s.io").unwrap_or(group) };
        let mut names = Names {
            path: if group.is_empty() { "/api".to_owned() } else { format!("/apis/{group}") },
            id: joined(short, true),
            tag: joined(short, false),
        };
        if !version.is_empty() {
            names.path = format!("{}/{version}", names.path);
            names.id += &joined(version, true);
            names.tag = format!("{}_{version}", names.tag);
        }
        names
    }
}

/// A name in camel case, without punctuation.
fn joined(name: &str, capital: bool) -> String {
    let parts = name.split(|sign: char| !sign.is_ascii_alphanumeric()).enumerate();
    parts.map(|(at, part)| if at > 0 || capital { capitalized(part) } else { part.to_owned() }).collect()
}

fn capitalized(word: &str) -> String {
    let mut letters = word.chars();
    letters.next().map_or_else(String::new, |first| first.to_uppercase().chain(letters).collect())
}

pub(crate) struct Installer {
    pub(crate) schema: Schema,
    pub(crate) parameters: Parameters,
}

/// The resource of an action.
struct Subject<'a> {
    names: &'a Names,
    resource: &'a Resource,
    /// The resource's kind; for a subresource, its parent's.
    kind: &'static str,
    /// Such as `status`; empty for the resource itself.
    subresource: &'static str,
}

/// An action's path and path parameters.
#[derive(Clone)]
struct ActionPath {
    path: String,
    parameters: Vec<Rc<Parameter>>,
    /// The suffix of the operation ID, where one kind has several paths.
    suffix: &'static str,
}

impl Installer {
    /// All routes of a resource or subresource, those of one path together.
    pub(crate) fn routes(&self, version: &Version, resource: &Resource) -> Vec<Route> {
        let names = Names::new(version.group, version.name);
        let (plural, part) = resource.name.split_once('/').unwrap_or((resource.name, ""));
        let owner = version.resources.iter().find(|known| known.name == plural).unwrap_or(resource);
        let subject = Subject { names: &names, resource, kind: owner.kind[2], subresource: part };
        let has = |verb: &str| resource.verbs.split(',').any(|known| known == verb);

        let mut scope = ActionPath { path: String::new(), parameters: Vec::new(), suffix: "" };
        let everywhere = ActionPath { path: plural.to_owned(), suffix: "ForAllNamespaces", ..scope.clone() };
        if resource.namespaced {
            scope.parameters.push(self.parameters.namespace.clone());
        }
        let namespace = if resource.namespaced { "namespaces/{namespace}/" } else { "" };
        let collection = ActionPath { path: format!("{namespace}{plural}"), ..scope.clone() };
        let mut item = ActionPath { path: format!("{}/{{name}}", collection.path), ..collection.clone() };
        item.parameters.push(Parameter::in_path("name", format!("name of the {}", resource.kind[2])));
        if !part.is_empty() {
            item.path = format!("{}/{part}", item.path);
        }

        if resource.kind[2].ends_with("Options") {
            return self.connect_routes(&subject, &item);
        }
        let mut found = Vec::new();
        let mut add =
            |action: &'static str, place: &ActionPath| found.push(self.route(&subject, action, place));
        if has("list") {
            add("list", &collection);
        }
        if has("create") {
            add("post", if part.is_empty() { &collection } else { &item });
        }
        if has("deletecollection") {
            add("deletecollection", &collection);
        }
        for (verb, action) in [("get", "get"), ("update", "put"), ("patch", "patch"), ("delete", "delete")] {
            if has(verb) {
                add(action, &item);
            }
        }
        if has("list") && resource.namespaced {
            add("list", &everywhere);
        }
        if has("watch") {
            let watched =
                |place: &ActionPath| ActionPath { path: format!("watch/{}", place.path), ..place.clone() };
            add("watchlist", &watched(&collection));
            add("watch", &watched(&item));
            if resource.namespaced {
                add("watchlist", &watched(&everywhere));
            }
        }
        found
    }

    fn route(&self, subject: &Subject<'_>, action: &'static str, place: &ActionPath) -> Route {
        let Subject { resource, subresource: part, .. } = *subject;
        let all = &self.parameters;
        let meta = |kind| self.schema.kind("", "v1", kind);
        let [group, version, own] = resource.kind;
        let list = || self.schema.kind(group, version, &format!("{own}List"));
        let is_log = part == "log";
        let object = Some(resource.id).filter(|_| !is_log);
        let mut parameters = vec![all.pretty.clone()];
        parameters.extend(place.parameters.iter().cloned());
        let mut with = |more: &[Rc<Parameter>]| parameters.extend(more.iter().cloned());

        let (method, verb, codes, response, body): (_, _, &[u16], _, _) = match action {
            "get" => {
                if is_log {
                    with(&all.of(self.schema.kind(group, version, "PodLogOptions")));
                }
                ("get", "read", &[200], object, None)
            }
            "list" => {
                with(&all.list);
                ("get", "list", &[200], list(), None)
            }
            "post" => {
                with(&all.create);
                ("post", "create", &[200, 201, 202], object, object.map(|id| (id, true)))
            }
            "put" => {
                with(&all.update);
                ("put", "replace", &[200, 201], object, object.map(|id| (id, true)))
            }
            "patch" => {
                with(&all.patch);
                (
                    "patch",
                    "patch",
                    &[200, 201],
                    object,
                    self.schema.table().type_by_name("meta.v1", "Patch").map(|id| (id, true)),
                )
            }
            "delete" => {
                with(&all.delete);
                let response = if resource.returns_deleted_object { object } else { meta("Status") };
                ("delete", "delete", &[200, 202], response, meta("DeleteOptions").map(|id| (id, false)))
            }
            "deletecollection" => {
                with(&all.delete);
                let selected =
                    all.list.iter().filter(|known| !["watch", "allowWatchBookmarks"].contains(&known.name));
                with(&selected.cloned().collect::<Vec<_>>());
                ("delete", "delete", &[200], meta("Status"), meta("DeleteOptions").map(|id| (id, false)))
            }
            _ => {
                with(&all.list);
                ("get", "watch", &[200], meta("WatchEvent"), None)
            }
        };
        let (before, behind) = match action {
            "deletecollection" => ("Collection", ""),
            "watchlist" => ("", "List"),
            _ => ("", ""),
        };
        Route {
            description: text(action, subject),
            operation_id: operation(subject, verb, before, behind, place),
            tag: subject.names.tag.clone(),
            path: format!("{}/{}", subject.names.path, place.path),
            method,
            action: Some((action, resource.kind)),
            consumes: if action == "patch" { PATCHES } else { ANY },
            produces: match action {
                "list" | "watch" | "watchlist" => EVENTS,
                _ if is_log => TEXT,
                _ => OBJECTS,
            },
            codes,
            response: response.map(Content::Type),
            body: body.map(|(id, must)| (Content::Type(id), must)),
            parameters,
        }
    }

    /// The routes of a connect subresource: all methods if it takes a subpath, else GET and POST.
    fn connect_routes(&self, subject: &Subject<'_>, item: &ActionPath) -> Vec<Route> {
        let options = self.parameters.of(Some(subject.resource.id));
        let leads_on = options.iter().any(|option| option.name == "path");
        let methods: &[&str] = if leads_on {
            &["get", "head", "post", "put", "patch", "delete", "options"]
        } else {
            &["get", "post"]
        };
        let mut places = vec![item.clone()];
        if leads_on {
            let mut further =
                ActionPath { path: format!("{}/{{path}}", item.path), suffix: "WithPath", ..item.clone() };
            further.parameters.push(self.parameters.path.clone());
            places.push(further);
        }
        let mut found = Vec::new();
        for place in &places {
            for method in methods {
                let word = method.to_uppercase();
                found.push(Route {
                    path: format!("{}/{}", subject.names.path, place.path),
                    method,
                    action: Some(("connect", subject.resource.kind)),
                    description: format!(
                        "connect {word} requests to {} of {}",
                        subject.subresource, subject.kind
                    ),
                    operation_id: operation(subject, "connect", &capitalized(method), "", place),
                    tag: subject.names.tag.clone(),
                    consumes: ANY,
                    produces: ANY,
                    codes: &[200],
                    response: None,
                    body: None,
                    parameters: options.iter().chain(&place.parameters).cloned().collect(),
                });
            }
        }
        found
    }
}

/// `listCoreV1NamespacedPod`
fn operation(subject: &Subject<'_>, verb: &str, before: &str, behind: &str, place: &ActionPath) -> String {
    let is_everywhere = place.suffix == "ForAllNamespaces";
    let scope = if subject.resource.namespaced && !is_everywhere { "Namespaced" } else { "" };
    let (names, part, suffix) = (&subject.names.id, capitalized(subject.subresource), place.suffix);
    format!("{verb}{names}{before}{scope}{}{part}{behind}{suffix}", subject.kind)
}

/// An operation's description.
fn text(action: &str, subject: &Subject<'_>) -> String {
    let Subject { resource, kind, subresource: part, .. } = *subject;
    let article = if kind.starts_with(['A', 'E', 'I', 'O', 'U']) { "an" } else { "a" };
    let article =
        if kind.ends_with('s') && !kind.ends_with("ss") { String::new() } else { format!("{article} ") };
    let specified = if part.is_empty() {
        format!("the specified {kind}")
    } else {
        format!("{part} of the specified {kind}")
    };
    let new = if part.is_empty() { format!("{article}{kind}") } else { format!("{part} of {article}{kind}") };
    let instead = "deprecated: use the 'watch' parameter with a list operation instead";
    match action {
        "get" => format!("read {specified}"),
        "put" => format!("replace {specified}"),
        "patch" => format!("partially update {specified}"),
        "post" => format!("create {new}"),
        "delete" => format!("delete {new}"),
        "deletecollection" => format!("delete collection of {kind}"),
        "list" if resource.verbs.split(',').any(|verb| verb == "watch") => {
            format!("list or watch objects of kind {kind}")
        }
        "list" => format!("list objects of kind {kind}"),
        "watchlist" => format!("watch individual changes to a list of {kind}. {instead}."),
        _ => format!(
            "watch changes to an object of kind {kind}. {instead}, filtered to a single item with the 'fieldSelector' parameter."
        ),
    }
}
