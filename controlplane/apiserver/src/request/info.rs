//! Path and method of a request as verb, group, version, namespace, resource, name and subresource.
//!
//! # Invariants
//! - No table of kinds is consulted: authorization depends on the result, so it equals upstream's for every path, served or not.
//!
//! Source: k8s.io/apiserver `endpoints/request` (`RequestInfoFactory.NewRequestInfo`).

use http::Method;

use crate::names;

use super::options::ListOptions;
use super::query::Query;

/// The attributes of a request. Fields that the path does not set are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestInfo {
    /// Whether it is about a resource rather than a path of its own such as `/version`.
    pub is_resource: bool,
    /// `get`, `list`, `watch`, `create`, `update`, `patch`, `delete`, `deletecollection`; the lowercase method for a non-resource
    /// request; empty for an unknown method.
    pub verb: String,
    /// `api` or `apis`.
    pub prefix: String,
    /// API group, empty for the core one.
    pub group: String,
    /// API version.
    pub version: String,
    /// Namespace; that of a request for a Namespace is itself.
    pub namespace: String,
    /// Whether the path leads to the resource through a namespace.
    pub namespaced: bool,
    /// Plural name, e.g. `pods`.
    pub resource: String,
    /// E.g. `status`.
    pub subresource: String,
    /// Name of the object; for a list, the one its field selector demands.
    pub name: String,
    /// The path segments after group, version and namespace.
    pub parts: Vec<String>,
    /// The field selector of a list, watch or deletecollection, as it came.
    pub field_selector: String,
    /// The label selector of the same.
    pub label_selector: String,
}

/// Subresources of a Namespace, as opposed to resources in it.
const NAMESPACE_SUBRESOURCES: [&str; 2] = ["status", "finalize"];

impl RequestInfo {
    /// Reads a request. `path` is decoded.
    ///
    /// # Errors
    /// A path that ends with `watch` or `proxy` in the place of a resource; upstream's words.
    pub fn new(method: &Method, path: &str, query: Query<'_>) -> Result<RequestInfo, String> {
        let mut info = RequestInfo { verb: method.as_str().to_ascii_lowercase(), ..RequestInfo::default() };
        let trimmed = path.trim_matches('/');
        let all: Vec<&str> = if trimmed.is_empty() { Vec::new() } else { trimmed.split('/').collect() };
        let (group, version, mut parts) = match all.as_slice() {
            ["api", version, parts @ ..] if !parts.is_empty() => ("", version, parts),
            ["apis", group, version, parts @ ..] if !parts.is_empty() => (*group, version, parts),
            ["apis", _, _] => {
                info.prefix = "apis".to_owned();
                return Ok(info);
            }
            _ => return Ok(info),
        };
        info.is_resource = true;
        info.prefix = all[0].to_owned();
        info.group = group.to_owned();
        info.version = (*version).to_owned();

        let by_path = matches!(parts[0], "watch" | "proxy");
        if by_path {
            if parts.len() < 2 {
                return Err(format!("unable to determine kind and namespace from url, {path}"));
            }
            info.verb = parts[0].to_owned();
            parts = &parts[1..];
        } else {
            info.verb = verb(method).to_owned();
        }
        if let ["namespaces", namespace, rest @ ..] = parts {
            info.namespace = (*namespace).to_owned();
            if rest.first().is_some_and(|first| !NAMESPACE_SUBRESOURCES.contains(first)) {
                parts = rest;
                info.namespaced = true;
            }
        }
        info.parts = parts.iter().map(|part| (*part).to_owned()).collect();
        info.resource = parts[0].to_owned();
        info.name = parts.get(1).copied().unwrap_or_default().to_owned();
        if info.verb != "proxy" {
            info.subresource = parts.get(2).copied().unwrap_or_default().to_owned();
        }
        info.resolve_verb(query);
        if !by_path && matches!(info.verb.as_str(), "list" | "watch" | "deletecollection") {
            info.field_selector = query.first("fieldSelector").unwrap_or_default().to_owned();
            info.label_selector = query.first("labelSelector").unwrap_or_default().to_owned();
        }
        Ok(info)
    }

    /// Without a name, `get` becomes `list` or `watch`, and `delete` becomes `deletecollection`.
    fn resolve_verb(&mut self, query: Query<'_>) {
        if !self.name.is_empty() {
            return;
        }
        match self.verb.as_str() {
            "delete" => self.verb = "deletecollection".to_owned(),
            "get" => {
                // Malformed options yield no name, but `watch` still counts.
                self.verb = if query.flag("watch") == Some(true) { "watch" } else { "list" }.to_owned();
                let options = ListOptions::parse(query).unwrap_or_default();
                if let Some(name) = options.fields.exact("metadata.name")
                    && names::path_segment(name).is_empty()
                {
                    self.name = name.to_owned();
                }
            }
            _ => {}
        }
    }
}

fn verb(method: &Method) -> &'static str {
    match *method {
        Method::POST => "create",
        Method::GET | Method::HEAD => "get",
        Method::PUT => "update",
        Method::PATCH => "patch",
        Method::DELETE => "delete",
        _ => "",
    }
}
