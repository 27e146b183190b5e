//! An API server in memory for the agents of several nodes: watches, annotations and Events.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::channel::mpsc;
use http::{Method, Request, Response};
use keelson_client::{Api, ApiError, Body, Client, User};
use parking_lot::Mutex;
use serde_json::{Value, json};

#[derive(Default)]
pub(super) struct Server(Mutex<State>);

#[derive(Default)]
struct State {
    revision: u64,
    /// By resource and name.
    objects: BTreeMap<(String, String), Value>,
    watches: Vec<Watch>,
    /// Each as `object reason`.
    events: Vec<String>,
    /// Whether a node may read only its own Node.
    hides_nodes: bool,
    /// Whether new watches of EndpointSlices are refused.
    hides_slices: bool,
}

struct Watch {
    node: String,
    resource: String,
    /// That of a field selector.
    name: Option<String>,
    lines: mpsc::UnboundedSender<Bytes>,
    /// The events that are kept from a node which is behind.
    held: Option<Vec<Bytes>>,
}

/// The connection of one node.
struct Connection(Arc<Server>, String);

impl Server {
    pub(super) fn client(self: &Arc<Server>, node: &str) -> Client {
        Client::new(Arc::new(Connection(Arc::clone(self), node.to_owned())), User::new(node, []), "test")
    }

    /// Creates or replaces an object.
    pub(super) fn apply(&self, object: Value) {
        self.0.lock().write("MODIFIED", object);
    }

    /// Changes an object, if it exists.
    pub(super) fn update(&self, resource: &str, name: &str, change: impl FnOnce(&mut Value)) {
        let mut state = self.0.lock();
        if let Some(mut object) = state.objects.get(&(resource.to_owned(), name.to_owned())).cloned() {
            change(&mut object);
            state.write("MODIFIED", object);
        }
    }

    pub(super) fn get(&self, resource: &str, name: &str) -> Value {
        self.0.lock().objects[&(resource.to_owned(), name.to_owned())].clone()
    }

    pub(super) fn delete(&self, resource: &str, name: &str) {
        let object = self.get(resource, name);
        self.0.lock().write("DELETED", object);
    }

    /// Keeps the changes of EndpointSlices from a node, or delivers them.
    pub(super) fn hold_slices(&self, node: &str, holds: bool) {
        for watch in &mut self.0.lock().watches {
            if watch.node == node && watch.resource == "endpointslices" {
                let held = std::mem::replace(&mut watch.held, holds.then(Vec::new));
                held.into_iter().flatten().for_each(|line| drop(watch.lines.unbounded_send(line)));
            }
        }
    }

    pub(super) fn hide_nodes(&self) {
        self.0.lock().hides_nodes = true;
    }

    pub(super) fn hide_slices(&self) {
        self.0.lock().hides_slices = true;
    }

    pub(super) fn events(&self) -> Vec<String> {
        self.0.lock().events.clone()
    }
}

impl State {
    fn hides(&self, resource: &str, query: &str) -> bool {
        match resource {
            "nodes" => self.hides_nodes && !query.contains("metadata.name"),
            "endpointslices" => self.hides_slices,
            _ => false,
        }
    }

    fn write(&mut self, kind: &str, mut object: Value) {
        self.revision += 1;
        object["metadata"]["resourceVersion"] = self.revision.to_string().into();
        let resource = format!("{}s", object["kind"].as_str().unwrap().to_lowercase());
        let key = (resource, object["metadata"]["name"].as_str().unwrap().to_owned());
        self.watches.iter_mut().for_each(|watch| watch.send(&key, kind, &object));
        if kind == "DELETED" {
            self.objects.remove(&key);
        } else {
            self.objects.insert(key, object);
        }
    }
}

impl Watch {
    fn send(&mut self, (resource, name): &(String, String), kind: &str, object: &Value) {
        if *resource == self.resource && self.name.as_ref().is_none_or(|selected| selected == name) {
            let line = line(kind, object);
            match &mut self.held {
                Some(held) => held.push(line),
                None => drop(self.lines.unbounded_send(line)),
            }
        }
    }
}

fn line(kind: &str, object: &Value) -> Bytes {
    format!("{}\n", json!({ "type": kind, "object": object })).into()
}

#[async_trait]
impl Api for Connection {
    async fn round_trip(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        let Connection(server, node) = self;
        let last = request.uri().path().rsplit('/').next().unwrap();
        let query = request.uri().query().unwrap_or_default();
        let mut body: Value = serde_json::from_slice(request.body()).unwrap_or_default();
        if request.uri().path().contains("/events") {
            let (about, reason) = (&body["involvedObject"]["name"], &body["reason"]);
            server
                .0
                .lock()
                .events
                .extend(about.as_str().zip(reason.as_str()).map(|(about, why)| format!("{about} {why}")));
        } else if request.method() == Method::PATCH {
            server.update("nodes", last, |node| {
                super::objects::merge(&mut node["metadata"]["annotations"], &body["metadata"]["annotations"]);
                node["metadata"]["annotations"].as_object_mut().unwrap().retain(|_, value| !value.is_null());
            });
        } else if last == "servicecidrs" {
            body = json!({ "items": [{ "spec": { "cidrs": ["10.96.0.0/12", "fd00:96::/108"] } }] });
        } else if server.0.lock().hides(last, query) {
            return Ok(Response::builder().status(403).body(Body::Full(Bytes::new())).unwrap());
        } else if !query.contains("watch=") {
            body = json!({ "items": [] });
        } else {
            let name = query.split_once("metadata.name%3D").map(|(_, name)| name.to_owned());
            let (lines, stream) = mpsc::unbounded();
            let mut watch = Watch { node: node.clone(), resource: last.to_owned(), name, lines, held: None };
            let mut state = server.0.lock();
            state.objects.iter().for_each(|(key, object)| watch.send(key, "ADDED", object));
            let annotations = json!({ "k8s.io/initial-events-end": "true" });
            let metadata =
                json!({ "resourceVersion": state.revision.to_string(), "annotations": annotations });
            watch.lines.unbounded_send(line("BOOKMARK", &json!({ "metadata": metadata }))).unwrap();
            state.watches.push(watch);
            return Ok(Response::new(Body::Stream(stream.boxed())));
        }
        Ok(Response::new(Body::Full(body.to_string().into())))
    }
}
