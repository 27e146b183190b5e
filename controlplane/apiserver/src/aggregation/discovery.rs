//! Fetches the discovery documents of extension servers and merges them into this server's.
//!
//! # Invariants
//! - A discovery request never waits for an extension server.
//! - An unresponsive server is listed with its previous resources, marked stale.
//!
//! Source: k8s.io/kube-aggregator `pkg/apiserver/handler_discovery.go`, `pkg/controllers/openapiv3`; k8s.io/apiserver
//! `endpoints/discovery/aggregated`.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{StatusCode, header};
use keelson_schema::codec::{self, Format};
use keelson_schema::table::groups;
use keelson_schema::{Object, Schema, Text, Value};

use super::remote::ExtensionServer;
use super::{Aggregation, GROUP, legacy_discovery};
use crate::catalog::{Catalog, Group, Version};
use crate::crd::version_priority;
use crate::response::header_value;
use crate::server::Server;

const ACCEPT_AGGREGATED: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(5);
/// Group and version priority, where none is configured.
const DEFAULT_PRIORITIES: (i64, i64) = (1000, 100);

/// The last discovery result of an extension server.
#[derive(Clone, Debug, Default)]
pub(super) struct CachedDiscovery {
    /// Its entry in aggregated discovery.
    version: Option<Object>,
    /// Whether the last refresh succeeded.
    is_current: bool,
    tag: String,
    /// Names of its OpenAPI documents, and where they are.
    documents: Vec<(String, String)>,
}

impl CachedDiscovery {
    /// Whether an OpenAPI document is its own.
    pub(super) fn has_document(&self, name: &str) -> bool {
        self.documents.iter().any(|(known, _)| known == name)
    }
}

/// Refreshes the discovery of an available extension server. Returns whether the cache is current.
pub(super) async fn refresh(server: &Server, remote: &ExtensionServer, is_available: bool) -> bool {
    let before = remote.discovery();
    let resources = if is_available { resources(server, remote, &before).await } else { None };
    let documents = if is_available { documents(server, remote).await } else { None };
    let is_current = resources.is_some();
    let (version, tag) = resources.unwrap_or_else(|| (before.version.clone(), before.tag.clone()));
    let documents = documents.unwrap_or_else(|| before.documents.clone());
    remote.set_discovery(CachedDiscovery { version, is_current, tag, documents });
    is_current
}

/// The resources of its version, and the ETag of their document.
async fn resources(
    server: &Server,
    remote: &ExtensionServer,
    before: &CachedDiscovery,
) -> Option<(Option<Object>, String)> {
    let ask = async |path: &str, headers: &[_]| {
        let url = remote.url(server, path).await.ok()?;
        remote.get(server, &url, headers, DISCOVERY_TIMEOUT).await.ok()
    };
    let tag = Some((header::IF_NONE_MATCH, before.tag.as_str())).filter(|(_, tag)| !tag.is_empty());
    let headers: Vec<_> = [(header::ACCEPT, ACCEPT_AGGREGATED)].into_iter().chain(tag).collect();
    let response = ask("/apis", &headers).await?;
    let schema = server.catalog.schema();
    let kind = header_value(response.headers(), header::CONTENT_TYPE.as_str());
    match response.status() {
        StatusCode::NOT_MODIFIED => Some((before.version.clone(), before.tag.clone())),
        StatusCode::SERVICE_UNAVAILABLE => None,
        StatusCode::OK if kind.contains("as=APIGroupDiscoveryList") && kind.contains("v=v2;") => {
            let tag = header_value(response.headers(), header::ETAG.as_str()).to_owned();
            Some((version_in(schema, response.body(), remote)?, tag))
        }
        // The server predates aggregated discovery.
        _ => {
            let response = ask(&remote.root(), &[(header::ACCEPT, "application/json")]).await?;
            let list = (response.status() == StatusCode::OK).then(|| decoded(schema, response.body()))??;
            Some((Some(legacy_discovery::version(remote.spec.version, &list)?), String::new()))
        }
    }
}

fn decoded(schema: Schema, body: &Bytes) -> Option<Object> {
    codec::decode(schema, Format::Json, body, None, false).ok().map(|decoded| decoded.object)
}

pub(super) fn objects(list: &[Value]) -> impl Iterator<Item = &Object> {
    list.iter().filter_map(Value::as_object)
}

/// The APIService's version in the server's aggregated discovery; the inner none if it is not served.
fn version_in(schema: Schema, body: &Bytes, remote: &ExtensionServer) -> Option<Option<Object>> {
    let document = decoded(schema, body)?;
    let name = |group: &Object| group.at(&["metadata", "name"]).and_then(Value::as_str).map(str::to_owned);
    let group = objects(document.list("items"))
        .find(|group| name(group).unwrap_or_default() == remote.spec.group)
        .cloned()
        .unwrap_or_default();
    let found = objects(group.list("versions")).find(|held| held.str("version") == Some(remote.spec.version));
    Some(found.cloned().map(with_kinds))
}

/// Fills in an empty `responseKind`, which 1.26 clients rely on.
fn with_kinds(mut version: Object) -> Object {
    let named = |mut object: Object| {
        if object.get("responseKind").is_none() {
            object.set("responseKind", kind("", "", ""));
        }
        object
    };
    let all = |list: &[Value], named: &dyn Fn(Object) -> Object| {
        Value::List(objects(list).cloned().map(|object| Value::Object(named(object))).collect())
    };
    let resources = all(version.list("resources"), &|mut resource| {
        if !resource.list("subresources").is_empty() {
            let parts = all(resource.list("subresources"), &named);
            resource.set("subresources", parts);
        }
        named(resource)
    });
    version.set("resources", resources);
    version
}

pub(super) fn kind(group: &str, version: &str, kind: &str) -> Value {
    let mut object = Object::new();
    for (name, value) in [("group", group), ("version", version), ("kind", kind)] {
        object.set(Text::fixed(name), Value::from(value));
    }
    Value::Object(object)
}

/// The OpenAPI documents of its group and version, from its own list.
async fn documents(server: &Server, remote: &ExtensionServer) -> Option<Vec<(String, String)>> {
    let url = remote.url(server, "/openapi/v3").await.ok()?;
    let response = remote.get(server, &url, &[], DISCOVERY_TIMEOUT).await.ok()?;
    if response.status() != StatusCode::OK {
        return None;
    }
    let list: serde_json::Value = serde_json::from_slice(response.body()).ok()?;
    let group = format!("apis/{}", remote.spec.group);
    let own = [format!("{group}/{}", remote.spec.version), group];
    let address = |name: String| {
        let address = list["paths"][&name]["serverRelativeURL"].as_str()?.to_owned();
        Some((name, address))
    };
    Some(own.into_iter().filter_map(address).collect())
}

impl Aggregation {
    /// OpenAPI documents of extension servers: names and addresses.
    pub(crate) fn documents(&self) -> Vec<(String, String)> {
        self.remotes().iter().flat_map(|remote| remote.discovery().documents.clone()).collect()
    }

    /// The local catalog plus the aggregated versions, which replace local ones of the same name.
    pub(crate) fn merged_catalog(&self, here: &Catalog) -> Catalog {
        let remotes = self.remotes();
        let mut all = here.groups().to_vec();
        for remote in remotes.iter() {
            let (name, version) = (remote.spec.group, remote.version());
            match all.iter_mut().find(|group| group.name == name) {
                Some(group) => {
                    group.versions.retain(|held| held.name != version.name);
                    group.versions.push(version);
                }
                None => all.push(Group { name, versions: vec![version] }),
            }
        }
        let priorities = |group: &str, version: &str| priorities(&remotes, group, version);
        for group in &mut all {
            let name = group.name;
            group
                .versions
                .sort_by_key(|held| Reverse((priorities(name, held.name).1, version_priority(held.name))));
        }
        all.sort_by_key(|group| {
            let highest = group.versions.iter().map(|held| priorities(group.name, held.name).0).max();
            (Reverse(highest), group.name)
        });
        here.with_groups(all)
    }
}

impl Aggregation {
    /// Groups in the order of legacy discovery. Equal priorities are ordered by APIService name, which begins with the version:
    /// `v1.b.example.com` comes before `v1beta1.a.example.com`. The group of the in-process extension is last.
    ///
    /// Source: k8s.io/kube-aggregator `pkg/apis/apiregistration/v1/helper` (`SortedByGroupAndVersion`).
    pub(crate) fn sorted_by_api_service<'a>(&self, groups: &'a [Group]) -> Vec<&'a Group> {
        let remotes = self.remotes();
        let mut all: Vec<&Group> = groups.iter().collect();
        let in_process = self.in_process(None).map(|found| found.group.name);
        all.sort_by_cached_key(|group| {
            let service = |version: &Version| {
                let (priority, _) = priorities(&remotes, group.name, version.name);
                (Reverse(priority), format!("{}.{}", version.name, group.name))
            };
            (Some(group.name) == in_process, group.versions.iter().map(service).min())
        });
        all
    }
}

fn priorities(remotes: &[Arc<ExtensionServer>], group: &str, version: &str) -> (i64, i64) {
    let remote = remotes.iter().find(|remote| (remote.spec.group, remote.spec.version) == (group, version));
    let own = || groups::priority(group, version).map(|(group, version)| (group.into(), version.into()));
    remote.map(|remote| remote.spec.priorities).or_else(own).unwrap_or(DEFAULT_PRIORITIES)
}

impl ExtensionServer {
    /// Its entry in discovery.
    fn version(&self) -> Version {
        debug_assert_ne!(self.spec.group, GROUP);
        let cached = self.discovery();
        let mut document = cached.version.clone().unwrap_or_default();
        document.set("version", Value::from(self.spec.version));
        document.set("freshness", Value::from(if cached.is_current { "Current" } else { "Stale" }));
        Version { name: self.spec.version, resources: Vec::new(), remote_discovery: Some(Arc::new(document)) }
    }
}
