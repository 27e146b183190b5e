//! The pods and nodes that a request selects, read from the server's own API.
//!
//! # Invariants
//! - Nothing is cached or watched: label selectors use the store's index, and a server that does not lead keeps no pods.
//! - Lists are read in pages, of which only the fields below are kept.

use std::collections::BTreeSet;

use bytes::Bytes;
use http::{Request, header};
use keelson_apiserver::StatusError;
use keelson_apiserver::access::{Identity, MASTERS};
use keelson_apiserver::server::Server;
use keelson_apiserver::status_error::Qualified;
use keelson_client::Timestamp;
use keelson_node::runtime::DOMAIN;
use keelson_schema::selector::fields;
use keelson_schema::{Object, Value, json};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

const USER: &str = "system:resource-metrics";
const PAGE_ITEMS: usize = 500;
const RUNNING: &str = "status.phase=Running";

/// The objects that a request is about.
pub(crate) enum Selection<'a> {
    Named(&'a str),
    /// By the text of a label selector, and by name and namespace.
    Matching {
        labels: &'a str,
        fields: &'a fields::Selector,
    },
}

pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) labels: Vec<(String, String)>,
    pub(crate) kind: NodeKind,
}

/// The source of a node's usage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeKind {
    Real,
    Simulated,
    /// Its `Ready` condition is `Unknown`. It is not dialed, since each attempt would wait for its timeout.
    Silent,
}

/// A running pod.
#[derive(Debug, Default)]
pub(crate) struct Pod {
    pub(crate) namespace: String,
    pub(crate) name: String,
    pub(crate) labels: Vec<(String, String)>,
    pub(crate) node: String,
    /// Only those of the simulation.
    pub(crate) annotations: Vec<(String, String)>,
    /// The running containers, with their start times.
    pub(crate) containers: Vec<(String, Timestamp)>,
}

impl Node {
    fn of(object: &Object) -> Node {
        let name = text(object, &["metadata", "name"]);
        let is_silent =
            |one: &Object| (one.str("type"), one.str("status")) == (Some("Ready"), Some("Unknown"));
        let kind = if status_list(object, "conditions").any(is_silent) {
            NodeKind::Silent
        } else if keelson_node::is_simulated(name, Some(object)) {
            NodeKind::Simulated
        } else {
            NodeKind::Real
        };
        Node { name: name.to_owned(), labels: metadata_map(object, "labels", |_| true), kind }
    }
}

impl Pod {
    /// None unless the pod is running on a node.
    fn of(object: &Object) -> Option<Pod> {
        let node = text(object, &["spec", "nodeName"]);
        let running = |status: &Object| {
            let started = Timestamp::parse(text(status, &["state", "running", "startedAt"]))?;
            Some((status.str("name")?.to_owned(), started))
        };
        let statuses =
            status_list(object, "containerStatuses").chain(status_list(object, "initContainerStatuses"));
        (text(object, &["status", "phase"]) == "Running" && !node.is_empty()).then(|| Pod {
            namespace: text(object, &["metadata", "namespace"]).to_owned(),
            name: text(object, &["metadata", "name"]).to_owned(),
            labels: metadata_map(object, "labels", |_| true),
            node: node.to_owned(),
            annotations: metadata_map(object, "annotations", |key| key.contains(DOMAIN)),
            containers: statuses.filter_map(running).collect(),
        })
    }
}

/// The selected nodes, by name.
pub(crate) async fn nodes(server: &Server, selection: &Selection<'_>) -> Result<Vec<Node>, StatusError> {
    selected(server, "/api/v1", ("nodes", ""), selection, |object| Some(Node::of(object))).await
}

/// The selected running pods of a namespace, or of all for the empty one; by namespace and name.
pub(crate) async fn pods(
    server: &Server,
    namespace: &str,
    selection: &Selection<'_>,
) -> Result<Vec<Pod>, StatusError> {
    let root = match namespace {
        "" => "/api/v1".to_owned(),
        _ => format!("/api/v1/namespaces/{}", escaped(namespace)),
    };
    selected(server, &root, ("pods", RUNNING), selection, Pod::of).await
}

/// The running pods of one node, or of all.
pub(crate) async fn running_pods(server: &Server, node: Option<&str>) -> Result<Vec<Pod>, StatusError> {
    let fields = node.map_or_else(|| RUNNING.to_owned(), |node| format!("{RUNNING},spec.nodeName={node}"));
    list(server, "/api/v1/pods", "", &fields, Pod::of).await
}

/// The nodes of some pods, except deleted ones.
pub(crate) async fn nodes_of(server: &Server, pods: &[Pod]) -> Result<Vec<Node>, StatusError> {
    let names: BTreeSet<&str> = pods.iter().map(|pod| pod.node.as_str()).collect();
    let mut found = Vec::new();
    for name in names {
        found.extend(get(server, &format!("/api/v1/nodes/{}", escaped(name))).await?.as_ref().map(Node::of));
    }
    Ok(found)
}

/// The selected objects of a resource below `root`; a list is narrowed by a field selector of the caller's.
async fn selected<T>(
    server: &Server,
    root: &str,
    (resource, narrowed_by): (&str, &str),
    selection: &Selection<'_>,
    read: impl Fn(&Object) -> Option<T>,
) -> Result<Vec<T>, StatusError> {
    match selection {
        Selection::Named(name) => match get(server, &format!("{root}/{resource}/{}", escaped(name))).await? {
            Some(object) => Ok(read(&object).into_iter().collect()),
            None => Err(StatusError::not_found(Qualified { group: "", name: resource }, name)),
        },
        Selection::Matching { labels, fields } => {
            let read_matching = |object: &Object| {
                let value = |field: &str| text(object, &["metadata", field.trim_start_matches("metadata.")]);
                let is_match =
                    fields.terms().iter().all(|term| (value(&term.field) == term.value) == term.equal);
                if is_match { read(object) } else { None }
            };
            list(server, &format!("{root}/{resource}"), labels, narrowed_by, read_matching).await
        }
    }
}

async fn list<T>(
    server: &Server,
    path: &str,
    labels: &str,
    fields: &str,
    read: impl Fn(&Object) -> Option<T>,
) -> Result<Vec<T>, StatusError> {
    let first = format!(
        "{path}?limit={PAGE_ITEMS}&labelSelector={}&fieldSelector={}",
        escaped(labels),
        escaped(fields)
    );
    let (mut found, mut next) = (Vec::new(), first.clone());
    loop {
        let page = get(server, &next).await?.ok_or_else(StatusError::no_resource)?;
        found.extend(page.list("items").iter().filter_map(Value::as_object).filter_map(&read));
        match text(&page, &["metadata", "continue"]) {
            "" => return Ok(found),
            token => next = format!("{first}&continue={}", escaped(token)),
        }
    }
}

/// The document at a path; none for a 404.
async fn get(server: &Server, path: &str) -> Result<Option<Object>, StatusError> {
    let request = Request::get(path)
        .header(header::ACCEPT, "application/json")
        .header(header::USER_AGENT, "resource-metrics")
        .extension(Identity::new(USER, [MASTERS.to_owned()]))
        .body(Bytes::new())
        .map_err(|error| {
            StatusError::bad_request(format!("the name or the selector cannot be used: {error}"))
        })?;
    let response = server.handle(&request).await;
    let code = response.status().as_u16();
    let body = response.into_body().collected().await;
    match (code, json::decode_any(&body)) {
        (200, Ok(Value::Object(object))) => Ok(Some(object)),
        (404, _) => Ok(None),
        (400, Ok(Value::Object(status))) => Err(StatusError::bad_request(text(&status, &["message"]))),
        (_, Ok(Value::Object(status))) => {
            Err(StatusError::unavailable(format!("GET {path}: {}", text(&status, &["message"]))))
        }
        _ => Err(StatusError::unavailable(format!("GET {path}: the response is incomplete"))),
    }
}

fn escaped(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

fn text<'a>(object: &'a Object, path: &[&str]) -> &'a str {
    object.at(path).and_then(Value::as_str).unwrap_or_default()
}

fn status_list<'a>(object: &'a Object, name: &str) -> impl Iterator<Item = &'a Object> + use<'a> {
    object
        .object("status")
        .map(|status| status.list(name))
        .unwrap_or_default()
        .iter()
        .filter_map(Value::as_object)
}

/// Copies of the wanted labels or annotations. A tree's texts would keep the whole page in memory.
fn metadata_map(object: &Object, name: &str, is_wanted: fn(&str) -> bool) -> Vec<(String, String)> {
    let entries =
        object.at(&["metadata", name]).and_then(Value::as_object).map(Object::entries).unwrap_or_default();
    let wanted = entries.iter().filter(|(key, _)| is_wanted(key));
    wanted.map(|(key, value)| (key.to_string(), value.as_str().unwrap_or_default().to_owned())).collect()
}
