//! The changes that concern a scheduler, from a watch of the store.
//!
//! # Invariants
//! - No API server and none of the scheduler's views stand between the store and the objects.
//! - A change of nothing that a plugin reads is left out.

use std::collections::BTreeMap;

use futures::{StreamExt, stream};
use keelson_proto::etcdserverpb as pb;
use keelson_proto::mvccpb::{Event, event::EventType};
use keelson_simulation::observed;
use keelson_tests::client::Client;
use keelson_tests::cluster::READY_WAIT;
use serde_json::{Value, json};

use crate::workloads::text;

/// The folders of the store with objects that the workload's decisions depend on.
const FOLDERS: [&str; 5] = ["minions", "namespaces", "pods", "replicasets", "services/specs"];

/// A write of the scheduler. It acts on its later decisions before it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Write {
    Binding,
    Nomination,
    /// The end of a nomination without a binding.
    Withdrawal,
}

#[derive(Clone, Debug)]
pub(super) struct Change {
    pub(super) revision: i64,
    pub(super) key: String,
    pub(super) before: Option<Value>,
    pub(super) after: Option<Value>,
    /// None for the changes of everybody else.
    pub(super) write: Option<Write>,
}

impl Change {
    /// The object as it is, or was last.
    pub(super) fn object(&self) -> &Value {
        self.after.as_ref().or(self.before.as_ref()).expect("a change has an object")
    }
}

pub(super) struct History {
    store: String,
    /// The last revision that was read.
    revision: i64,
    objects: BTreeMap<String, Value>,
    changes: Vec<Change>,
}

impl History {
    /// An empty history of the store at a URL.
    pub(super) fn new(store: String) -> History {
        History { store, revision: 1, objects: BTreeMap::new(), changes: Vec::new() }
    }

    pub(super) fn changes(&self) -> &[Change] {
        &self.changes
    }

    /// Reads on to the store's current revision.
    pub(super) fn read(&mut self) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(async {
            let client = Client::for_streams(&self.store);
            let now = client.status().await.expect("a status").header.expect("a header").revision;
            let all = pb::WatchCreateRequest {
                key: b"\0".as_slice().into(),
                range_end: b"\0".as_slice().into(),
                start_revision: self.revision + 1,
                ..Default::default()
            };
            let create =
                pb::WatchRequest { request_union: Some(pb::watch_request::RequestUnion::CreateRequest(all)) };
            let requests = stream::iter([create]).chain(stream::pending());
            let mut responses = client.watch().watch(requests).await.expect("a watch").into_inner();
            while self.revision < now {
                let next = tokio::time::timeout(READY_WAIT, responses.message()).await.expect("a response");
                let response = next.expect("no error").expect("an open watch");
                assert!(!response.canceled, "{response:?}");
                response.events.iter().for_each(|event| self.note(event));
            }
        });
    }

    fn note(&mut self, event: &Event) {
        let stored = event.kv.as_ref().expect("a key");
        self.revision = stored.mod_revision;
        let key = String::from_utf8_lossy(&stored.key).into_owned();
        if !FOLDERS.iter().any(|folder| key.starts_with(&format!("/registry/{folder}/"))) {
            return;
        }
        let after = (event.r#type() == EventType::Put).then(|| relevant(&observed::json(&stored.value)));
        let before = match &after {
            Some(object) => self.objects.insert(key.clone(), object.clone()),
            None => self.objects.remove(&key),
        };
        if before != after {
            let write = before.as_ref().zip(after.as_ref()).and_then(|(before, after)| write(before, after));
            self.changes.push(Change { revision: self.revision, key, before, after, write });
        }
    }
}

/// The fields of an object that plugins read.
fn relevant(object: &Value) -> Value {
    let only = |part: &str, fields: &[&str]| -> Value {
        fields.iter().filter_map(|field| Some((*field, object[part].get(field)?.clone()))).collect()
    };
    let (spec, status) = match text(object, "/kind") {
        "Pod" => {
            let mut status = only("status", &["nominatedNodeName"]);
            if matches!(text(object, "/status/phase"), "Succeeded" | "Failed") {
                status["phase"] = object["status"]["phase"].clone();
            }
            (object["spec"].clone(), status)
        }
        "Node" => (only("spec", &["taints", "unschedulable"]), only("status", &["allocatable", "images"])),
        _ => (only("spec", &["selector"]), json!({})),
    };
    let metadata =
        only("metadata", &["name", "namespace", "uid", "labels", "ownerReferences", "deletionTimestamp"]);
    json!({ "kind": object["kind"], "metadata": metadata, "spec": spec, "status": status })
}

fn write(before: &Value, after: &Value) -> Option<Write> {
    let [node, nominated] = ["/spec/nodeName", "/status/nominatedNodeName"];
    if !text(before, node).is_empty() {
        None
    } else if !text(after, node).is_empty() {
        Some(Write::Binding)
    } else if text(before, nominated) == text(after, nominated) {
        None
    } else if text(after, nominated).is_empty() {
        Some(Write::Withdrawal)
    } else {
        Some(Write::Nomination)
    }
}
