//! The lifecycle of stored objects: create, every kind of read, watch, update, delete.
//!
//! # Invariants
//! - Cluster-wide lists have a label selector, since a server has objects of its own.
//! - No object is left behind.

use keelson_schema::codec::Format;
use serde_json::{Value, json};

use super::fields::{changed, places, plausible, wrong};
use super::{Request, Scene, subresources};
use crate::corpus::exchange::Part;

const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";
const PARTIAL: &str = "application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io";
const PARTIAL_LIST: &str = "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io";
const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";

/// Changes of single fields that are tried by an update and by a patch.
const CHANGES_MAX: usize = 24;

/// The whole life; `objects` are the bases of the resource.
pub(super) fn from_birth_to_death(scene: &mut Scene<'_>, objects: &[Value]) {
    let one = &objects[0];
    let name = one["metadata"]["name"].as_str().unwrap_or_default().to_owned();
    let path = format!("{}/{name}", scene.subject.collection);
    create(scene, objects);
    get(scene, &path);
    list(scene, &name);
    update(scene, &path, one);
    patch(scene, &path, one);
    subresources::of(scene, &path);
    watch(scene, &name);
    strangers(scene, &path, one);
    delete(scene, &path, one);
}

fn create(scene: &mut Scene<'_>, objects: &[Value]) {
    let collection = scene.subject.collection.clone();
    for (at, object) in objects.iter().enumerate() {
        let said = if at == 0 { "one".to_owned() } else { format!("other{at}") };
        scene.told(Part::Create, "to keep", &said, Request::post(&collection, object));
    }
    let one = &objects[0];
    scene.one(Part::Create, "what exists", Request::post(&collection, one));
    let mut second = one.clone();
    let name = one["metadata"]["name"].as_str().unwrap_or_default();
    second["metadata"]["name"] = json!(format!("{name}-b"));
    second["metadata"]["labels"] = json!({ "app": "web", "tier": "back" });
    if let Some(spec) = second["spec"].as_object_mut() {
        // Two services cannot have one address.
        spec.remove("clusterIP");
    }
    scene.told(Part::Create, "a second one", "two", Request::post(&collection, &second));
    let metadata = |change: Value| {
        let mut object = second.clone();
        object["metadata"] = change;
        object
    };
    let made = metadata(json!({ "generateName": "made-", "labels": { "app": "made" } }));
    scene.one(Part::Create, "with a made name", Request::post(&collection, &made));
    for (what, change) in [
        ("without a name", json!({})),
        ("with a bad name", json!({ "name": "Not_Good" })),
        ("with a revision", json!({ "name": "c", "resourceVersion": "3" })),
        ("in another namespace", json!({ "name": "c", "namespace": "default" })),
        ("with a bad label", json!({ "name": "c", "labels": { "a b": "c d" } })),
    ] {
        scene.one(Part::Create, what, Request::post(&collection, &metadata(change)));
    }
    for (what, query) in [
        ("tried in a way that is none", "dryRun=Some"),
        ("checked in a way that is none", "fieldValidation=Very"),
        ("by a manager with a bad name", "fieldManager=%07"),
        ("shown for people", "dryRun=All&pretty=true"),
        ("by a named manager", "dryRun=All&fieldManager=me"),
    ] {
        let mut object = one.clone();
        object["metadata"]["name"] = json!(format!("{name}-c"));
        scene.one(Part::Create, what, Request::post(&format!("{collection}?{query}"), &object));
    }
    let other = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "c" } });
    scene.one(Part::Create, "another kind", Request::post(&collection, &other));
    scene.one(Part::Create, "nothing", Request::new("POST", &collection));
    let form = Request::post(&collection, one).with("Content-Type", "text/plain");
    scene.one(Part::Create, "of an unknown media type", form);
    for (what, accept) in [("answered by a table", TABLE), ("answered by metadata", PARTIAL)] {
        let request = Request::post(&format!("{collection}?dryRun=All"), &second).with("Accept", accept);
        scene.one(Part::Create, what, request);
    }
}

fn get(scene: &mut Scene<'_>, path: &str) {
    scene.one(Part::Get, "as it is", Request::get(path));
    for accept in [
        "application/yaml",
        PROTOBUF,
        TABLE,
        PARTIAL,
        PARTIAL_LIST,
        "application/json;as=Table;v=v1beta1;g=meta.k8s.io",
        "application/vnd.kubernetes.protobuf;as=PartialObjectMetadata;v=v1;g=meta.k8s.io,application/json",
        "text/html",
        "application/cbor, application/json;q=0.5",
        "*/*",
    ] {
        scene.one(Part::Get, &format!("accepting {accept}"), Request::get(path).with("Accept", accept));
    }
    for query in ["pretty=true", "resourceVersion=0", "resourceVersion={revision:one}", "resourceVersion=x"] {
        scene.one(Part::Get, query, Request::get(&format!("{path}?{query}")));
    }
    scene.one(Part::Get, "with includeObject", {
        Request::get(&format!("{path}?includeObject=Object")).with("Accept", TABLE)
    });
    scene.one(Part::Get, "what is not there", Request::get(&format!("{path}-none")));
    scene.one(Part::Get, "by POST", Request::post(path, &json!({})));
    scene.one(Part::Get, "of a subresource that is none", Request::get(&format!("{path}/none")));
}

/// Fields by which objects of a resource can be selected besides their names, with a value that some have.
const SELECTABLE: [(&str, &[&str]); 10] = [
    (
        "pods",
        &[
            "spec.nodeName=",
            "status.phase=Pending",
            "spec.restartPolicy!=Always",
            "status.podIP=",
            "spec.host=",
        ],
    ),
    ("nodes", &["spec.unschedulable=false", "spec.unschedulable=true"]),
    ("replicationcontrollers", &["status.replicas=0"]),
    ("events", &["involvedObject.name=web-1", "regarding.name=web-1", "reason=Started", "type!=Normal"]),
    ("namespaces", &["status.phase=Active", "status.phase!=Active"]),
    ("secrets", &["type=Opaque", "type!=Opaque"]),
    ("services", &["spec.type=ClusterIP", "spec.clusterIP=None"]),
    ("jobs", &["status.successful=0"]),
    ("certificatesigningrequests", &["spec.signerName=example.com/signer"]),
    ("resourceslices", &["spec.nodeName=node-a", "spec.driver=other"]),
];

fn list(scene: &mut Scene<'_>, name: &str) {
    let path = format!("{}?labelSelector=app%3Dweb", scene.subject.collection);
    let all = |scene: &mut Scene<'_>, what: &str, query: &str| {
        scene.one(Part::List, what, Request::get(&format!("{path}{query}")));
    };
    all(scene, "by a label", "");
    for selector in [
        "app!=web,tier",
        "tier in (front,other)",
        "tier notin (front),app=web",
        "!tier,app=made",
        "tier==back",
        "app=web,tier=none",
        "app in web",
        "a b",
    ] {
        let encoded: String = form_urlencoded::byte_serialize(selector.as_bytes()).collect();
        let path = format!("{}?labelSelector={encoded}", scene.subject.collection);
        scene.one(Part::List, &format!("by labels {selector}"), Request::get(&path));
    }
    let resource = scene.subject.resource.name;
    let own = SELECTABLE.iter().find(|(known, _)| *known == resource).map_or(&[][..], |(_, fields)| fields);
    let named = [format!("metadata.name={name}"), format!("metadata.name!={name}")];
    let usual = ["metadata.namespace=default", "spec.nothing=a", "metadata.labels=a", "metadata.name"];
    let selectors = named.iter().map(String::as_str).chain(usual).chain(own.iter().copied());
    for selector in selectors.map(str::to_owned).collect::<Vec<_>>() {
        let encoded: String = form_urlencoded::byte_serialize(selector.as_bytes()).collect();
        all(scene, &format!("by fields {selector}"), &format!("&fieldSelector={encoded}"));
    }
    let first = Request::get(&format!("{path}&limit=1"));
    scene.told(Part::List, "the first page", "page", first);
    all(scene, "the page after it", "&limit=1&continue={continue:page}");
    all(scene, "a page of a token that is none", "&limit=1&continue=nonsense");
    for query in [
        "resourceVersion=0",
        "resourceVersion={revision:two}",
        "resourceVersion={revision:two}&resourceVersionMatch=NotOlderThan",
        "resourceVersion={revision:two}&resourceVersionMatch=Exact",
        "resourceVersionMatch=Exact",
        "resourceVersion=0&resourceVersionMatch=Exact",
        "resourceVersion=x",
        "sendInitialEvents=true",
        "limit=x",
        "timeoutSeconds=5",
    ] {
        all(scene, query, &format!("&{query}"));
    }
    for accept in ["application/yaml", PROTOBUF, TABLE, PARTIAL_LIST, PARTIAL, "text/html"] {
        let request = Request::get(&path).with("Accept", accept);
        scene.one(Part::List, &format!("accepting {accept}"), request);
    }
    let everywhere = format!("{}?labelSelector=app%3Dweb%2Ctier%3Dback", scene.subject.everywhere);
    scene.one(Part::List, "in all namespaces", Request::get(&everywhere));
    scene.one(Part::List, "by PUT", Request::put(&scene.subject.collection.clone(), &json!({})));
}

fn update(scene: &mut Scene<'_>, path: &str, one: &Value) {
    scene.told(Part::Update, "nothing changed", "now", Request::put(path, one));
    let metadata = |field: &str, value: Value| {
        let mut object = one.clone();
        object["metadata"][field] = value;
        object
    };
    let labels = json!({ "app": "web", "tier": "front", "more": "yes" });
    for (what, object) in [
        ("another label", metadata("labels", labels)),
        ("at its revision", metadata("resourceVersion", json!("{revision:now}"))),
        ("at an old revision", metadata("resourceVersion", json!("1"))),
        ("at a revision that is none", metadata("resourceVersion", json!("x"))),
        ("under another name", metadata("name", json!("other"))),
        ("in another namespace", metadata("namespace", json!("default"))),
        ("of another id", metadata("uid", json!("7b2a51f8-0001-4000-8000-000000000000"))),
    ] {
        scene.told(Part::Update, what, "now", Request::put(path, &object));
    }
    let missing = metadata("name", json!("none"));
    let elsewhere = path.rsplit_once('/').expect("a name").0.to_owned() + "/none";
    scene.one(Part::Update, "what is not there", Request::put(&format!("{elsewhere}?dryRun=All"), &missing));
    let current = metadata("resourceVersion", json!("{revision:now}"));
    for (format, what) in [(Format::Yaml, "as yaml"), (Format::Protobuf, "as protobuf")] {
        let encoded = scene.encoded(format, one);
        let request = Request { method: "PUT".to_owned(), path: format!("{path}?dryRun=All"), ..encoded };
        scene.one(Part::Update, what, request);
    }
    for (what, object) in changes(scene, &current) {
        scene.one(Part::Update, &what, Request::put(&format!("{path}?dryRun=All"), &object));
    }
}

/// Single fields changed, added and taken away: some must not change once an object exists.
fn changes(scene: &mut Scene<'_>, object: &Value) -> Vec<(String, Value)> {
    let mut all = places(scene.schema, scene.subject.id, object);
    all.retain(|place| !place.pointer.starts_with("/metadata") && !place.pointer.starts_with("/status"));
    scene.random.shuffle(&mut all);
    let count = (CHANGES_MAX as f64 * scene.thoroughness) as usize;
    let mut found = Vec::new();
    for place in all.iter().take(count) {
        let (how, value) = if place.present && scene.random.below(3) == 0 {
            let mut ways = wrong(scene.schema, place, object.pointer(&place.pointer));
            ways.swap_remove(scene.random.below(ways.len()))
        } else {
            ("another", Some(plausible(scene.schema, &mut scene.random, place)))
        };
        found.push((format!("{} {how}", place.path()), changed(object, place, value)));
    }
    found
}

fn patch(scene: &mut Scene<'_>, path: &str, one: &Value) {
    let merge = |labels: Value| json!({ "metadata": { "labels": labels } });
    for (what, media_type, body) in [
        ("merge a label", "merge-patch+json", merge(json!({ "more": null, "new": "yes" }))),
        ("merge nothing", "merge-patch+json", json!({})),
        (
            "merge a label strategically",
            "strategic-merge-patch+json",
            merge(json!({ "new": null, "newer": "yes" })),
        ),
        (
            "merge a finalizer",
            "strategic-merge-patch+json",
            json!({ "metadata": { "finalizers": ["example.com/wait"] } }),
        ),
        (
            "delete a finalizer",
            "strategic-merge-patch+json",
            json!({ "metadata": { "$deleteFromPrimitiveList/finalizers": ["example.com/wait"] } }),
        ),
        (
            "replace labels",
            "strategic-merge-patch+json",
            merge(json!({ "$patch": "replace", "app": "web", "tier": "front" })),
        ),
        (
            "add by an operation",
            "json-patch+json",
            json!([{ "op": "add", "path": "/metadata/labels/op", "value": "yes" }]),
        ),
        (
            "test and remove",
            "json-patch+json",
            json!([{ "op": "test", "path": "/metadata/labels/op", "value": "yes" }, { "op": "remove", "path": "/metadata/labels/op" }]),
        ),
        (
            "a test that fails",
            "json-patch+json",
            json!([{ "op": "test", "path": "/metadata/labels/app", "value": "no" }]),
        ),
        (
            "remove what is not there",
            "json-patch+json",
            json!([{ "op": "remove", "path": "/metadata/labels/none" }]),
        ),
        ("an operation that is none", "json-patch+json", json!([{ "op": "change", "path": "/a" }])),
        ("of a wrong type", "json-patch+json", json!({ "a": 1 })),
        ("an unknown field", "merge-patch+json", json!({ "unknown": 1 })),
        ("another name", "merge-patch+json", json!({ "metadata": { "name": "other" } })),
        ("at an old revision", "merge-patch+json", json!({ "metadata": { "resourceVersion": "1" } })),
        ("in a way that is none", "other-patch+json", json!({})),
    ] {
        scene.one(Part::Patch, what, Request::patch(path, media_type, &body));
    }
    scene.one(
        Part::Patch,
        "what is not there",
        Request::patch(&format!("{path}-none"), "merge-patch+json", &json!({})),
    );
    apply(scene, path, one);
    let current = one.clone();
    for (what, object) in changes(scene, &current) {
        // The difference of the two: a patch of one field.
        let difference = difference(&current, &object);
        for (how, media_type) in
            [("merged", "merge-patch+json"), ("merged strategically", "strategic-merge-patch+json")]
        {
            let request = Request::patch(&format!("{path}?dryRun=All"), media_type, &difference);
            scene.one(Part::Patch, &format!("{what}, {how}"), request);
        }
    }
}

fn apply(scene: &mut Scene<'_>, path: &str, one: &Value) {
    let small = |labels: Value| json!({ "apiVersion": one["apiVersion"], "kind": one["kind"], "metadata": { "name": one["metadata"]["name"], "labels": labels } });
    let mut whole = one.clone();
    whole["metadata"]["labels"]["tier"] = json!("changed");
    for (what, query, body) in [
        ("apply without a manager", "", small(json!({}))),
        ("apply a label", "fieldManager=a", small(json!({ "a": "1" }))),
        ("apply the same", "fieldManager=a", small(json!({ "a": "1" }))),
        ("apply against another", "fieldManager=b", small(json!({ "a": "2" }))),
        ("apply by force", "fieldManager=b&force=true", small(json!({ "a": "2" }))),
        ("apply no longer", "fieldManager=b", small(json!({}))),
        ("apply all", "fieldManager=c&dryRun=All", whole.clone()),
        ("apply all by force", "fieldManager=c&force=true&dryRun=All", whole),
    ] {
        scene.one(Part::Patch, what, Request::patch(&format!("{path}?{query}"), "apply-patch+yaml", &body));
    }
    let missing = format!("{path}-applied?fieldManager=a&dryRun=All");
    let mut object = one.clone();
    object["metadata"]["name"] =
        json!(format!("{}-applied", one["metadata"]["name"].as_str().unwrap_or_default()));
    scene.one(Part::Patch, "apply what is not there", Request::patch(&missing, "apply-patch+yaml", &object));
}

/// The merge patch that makes one object of another.
fn difference(from: &Value, to: &Value) -> Value {
    let (Some(old), Some(new)) = (from.as_object(), to.as_object()) else { return to.clone() };
    let gone = old.keys().filter(|name| !new.contains_key(*name)).map(|name| (name.clone(), Value::Null));
    let changed = new.iter().filter(|(name, value)| old.get(*name) != Some(value));
    let changed = changed
        .map(|(name, value)| (name.clone(), difference(&old.get(name).cloned().unwrap_or_default(), value)));
    Value::Object(gone.chain(changed).collect())
}

fn watch(scene: &mut Scene<'_>, name: &str) {
    if !scene.subject.has("watch") {
        return;
    }
    let path = format!("{}?watch=true&timeoutSeconds=1", scene.subject.collection);
    let since = "&resourceVersion={revision:one}";
    let request = |query: &str, accept: &str| {
        let request = Request::get(&format!("{path}{query}"));
        if accept.is_empty() { request } else { request.with("Accept", accept) }
    };
    let all = [
        ("since the first", request(since, "")),
        ("by a label", request(&format!("{since}&labelSelector=tier%3Dfront"), "")),
        ("by a name", request(&format!("{since}&fieldSelector=metadata.name%3D{name}-b"), "")),
        ("what exists", request("&labelSelector=app%3Dweb", "")),
        (
            "what exists, marked",
            request(
                "&labelSelector=app%3Dweb&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true",
                "",
            ),
        ),
        ("as protobuf", request(since, PROTOBUF)),
        ("as a table", request(since, TABLE)),
        ("as metadata", request(since, PARTIAL)),
        ("as yaml", request(since, "application/yaml")),
        ("since a revision that is none", request("&resourceVersion=x", "")),
        ("matching without a revision", request("&resourceVersionMatch=Exact", "")),
    ];
    scene.at_once(
        Part::Watch,
        all.into_iter().map(|(what, request)| (what.to_owned(), String::new(), request)).collect(),
    );
}

/// Who has no rights.
fn strangers(scene: &mut Scene<'_>, path: &str, one: &Value) {
    let collection = scene.subject.collection.clone();
    for (part, request) in [
        (Part::Get, Request::get(path)),
        (Part::List, Request::get(&collection)),
        (Part::Create, Request::post(&collection, one)),
        (Part::Update, Request::put(path, one)),
        (Part::Delete, Request::new("DELETE", path)),
    ] {
        scene.one(part, "without rights", request.by("nobody"));
    }
}

fn delete(scene: &mut Scene<'_>, path: &str, one: &Value) {
    for (what, options) in [
        ("of another id", json!({ "preconditions": { "uid": "7b2a51f8-0001-4000-8000-000000000000" } })),
        ("at an old revision", json!({ "preconditions": { "resourceVersion": "1" } })),
        ("only tried", json!({ "dryRun": ["All"] })),
        ("in a way that is none", json!({ "propagationPolicy": "Some" })),
        ("in two ways", json!({ "propagationPolicy": "Orphan", "orphanDependents": true })),
        ("with negative grace", json!({ "gracePeriodSeconds": -1, "dryRun": ["All"] })),
        ("by another kind of options", json!({ "kind": "Pod", "apiVersion": "v1" })),
    ] {
        scene.one(Part::Delete, what, Request::delete(path, &options));
    }
    scene.one(Part::Delete, "what is not there", Request::new("DELETE", &format!("{path}-none")));
    let finalizers = |value: Value| {
        Request::patch(path, "merge-patch+json", &json!({ "metadata": { "finalizers": value } }))
    };
    scene.one(Part::Patch, "a finalizer", finalizers(json!(["example.com/wait"])));
    scene.one(
        Part::Delete,
        "what has a finalizer",
        Request::delete(path, &json!({ "propagationPolicy": "Foreground" })),
    );
    scene.one(Part::Get, "while it is deleted", Request::get(path));
    scene.one(Part::Delete, "once more", Request::delete(path, &json!({ "gracePeriodSeconds": 0 })));
    scene.one(
        Part::Patch,
        "another finalizer while it is deleted",
        finalizers(json!(["example.com/wait", "example.com/new"])),
    );
    scene.one(Part::Patch, "no finalizer", finalizers(Value::Null));
    scene.one(Part::Get, "after it is deleted", Request::get(path));
    // Whatever it takes.
    scene.one(Part::Delete, "the rest of it", Request::delete(path, &json!({ "gracePeriodSeconds": 0 })));
    let made = format!("{}?labelSelector=app%3Dmade", scene.subject.collection);
    scene.one(Part::Delete, "a collection, tried", Request::new("DELETE", &format!("{made}&dryRun=All")));
    scene.one(Part::Delete, "a collection", Request::new("DELETE", &made));
    let name = one["metadata"]["name"].as_str().unwrap_or_default();
    let second = format!("{}/{name}-b", scene.subject.collection);
    let exact = json!({ "preconditions": { "uid": "{uid:two}" }, "gracePeriodSeconds": 0 });
    scene.one(Part::Delete, "by its id", Request::delete(&second, &exact));
    let rest = format!("{}?labelSelector=app%3Dweb", scene.subject.collection);
    scene.one(Part::Delete, "all others", Request::delete(&rest, &json!({ "gracePeriodSeconds": 0 })));
    scene.one(Part::List, "when nothing is left", Request::get(&rest));
    let events =
        format!("{}?watch=true&timeoutSeconds=1&resourceVersion={{revision:one}}", scene.subject.collection);
    let of_one = format!("{events}&fieldSelector=metadata.name%3D{name}");
    let all =
        [("all that happened", Request::get(&events)), ("all that happened to one", Request::get(&of_one))];
    scene.at_once(Part::Watch, all.map(|(what, request)| (what.to_owned(), String::new(), request)).into());
}
