//! Custom resources: what a real kube-apiserver answered (`tests/fixtures/kubernetes`), and what we answer.

mod running;

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::Request;
use keelson_apiserver::access::{Identity, boot};
use keelson_apiserver::admission::Settings;
use keelson_apiserver::crd::controller;
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::Server;
use keelson_apiserver::store::memory::Memory;
use keelson_apiserver::store::{Keys, Range, Store};
use serde_json::{Value, json};

use crate::common;
use crate::replay::{agree, masked, request};

/// A server with the namespaces every cluster has, and its store.
async fn server() -> (Server, Arc<Memory>) {
    let store = Arc::new(Memory::default());
    let world = Arc::new(common::World::default());
    let server = common::within(world, ServedVersions::default(), store.clone(), "{}");
    for name in ["default", "kube-system", "kube-public", "kube-node-lease"] {
        let body = format!(r#"{{"apiVersion":"v1","kind":"Namespace","metadata":{{"name":"{name}"}}}}"#);
        let request = Request::post("/api/v1/namespaces").header("Content-Type", "application/json");
        let answer =
            server.handle(&request.extension(common::admin()).body(Bytes::from(body)).unwrap()).await;
        assert_eq!(answer.status(), 201);
    }
    boot::run(&server).await.unwrap();
    (server, store)
}

/// Answers that are still others, and why.
const THINGS_WAITING: &[(&str, &str)] = &[];

#[tokio::test]
async fn custom_objects_are_what_upstream_makes_of_them() {
    let (server, store) = server().await;
    compare(&server, &store, include_str!("../../../tests/fixtures/kubernetes/custom.json"), THINGS_WAITING)
        .await;
}

const DEFINITIONS_WAITING: &[(&str, &str)] = &[];

#[tokio::test]
async fn crds_are_served_as_upstream_does() {
    let (server, store) = server().await;
    let record = include_str!("../../../tests/fixtures/kubernetes/definitions.json");
    compare(&server, &store, record, DEFINITIONS_WAITING).await;
}

/// Definitions that were kept before their schemas had to be structural are served on, and say what is wrong with them.
#[tokio::test]
async fn old_crds_report_non_structural_schemas() {
    let (server, store) = server().await;
    compare(&server, &store, include_str!("../../../tests/fixtures/kubernetes/old_definitions.json"), &[])
        .await;
}

/// Policies have custom objects as parameters, and who ties an object to a custom one must have the right to hold that up.
#[tokio::test]
async fn admission_knows_custom_kinds_as_upstreams() {
    let (server, store) = server().await;
    let settings = Settings {
        enabled: vec!["OwnerReferencesPermissionEnforcement".to_owned()],
        disabled: vec!["ServiceAccount".to_owned()],
        ..Settings::default()
    };
    let record = include_str!("../../../tests/fixtures/kubernetes/custom_admission.json");
    compare(&server.with_admission(&settings), &store, record, &[]).await;
}

/// Sends all requests in their order, and lets definitions settle in between. Every answer agrees, except those of `waiting`,
/// which must not.
async fn compare(server: &Server, store: &Memory, record: &str, waiting: &[(&str, &str)]) {
    let exchanges: Vec<Value> = serde_json::from_str(record).unwrap();
    let mut wrong = Vec::new();
    for exchange in &exchanges {
        let name = exchange["name"].as_str().unwrap();
        let difference = difference(server, store, exchange).await;
        controller::reconcile(server).await.unwrap();
        match (difference, waiting.iter().any(|(waiting, _)| name == *waiting)) {
            (Some(difference), false) => wrong.push(format!("{name}: {difference}")),
            (None, true) => wrong.push(format!("{name}: agrees, and is listed as waiting")),
            _ => {}
        }
    }
    assert!(wrong.is_empty(), "{} of {}:\n{}", wrong.len(), exchanges.len(), wrong.join("\n"));
}

async fn difference(server: &Server, store: &Memory, exchange: &Value) -> Option<String> {
    let expected = &exchange["answer"];
    let wanted = match expected["binary"].as_str() {
        Some(binary) => STANDARD.decode(binary).unwrap(),
        None => expected["body"].as_str().unwrap_or_default().as_bytes().to_vec(),
    };
    if exchange["request"]["method"] == "STORED" {
        let kept = store.get(exchange["request"]["path"].as_str().unwrap()).await.unwrap().found.unwrap();
        return told(&masked(&kept.value), &masked(&wanted));
    }
    if exchange["request"]["method"] == "STORE" {
        let value = exchange["request"]["body"].as_str().unwrap().to_owned();
        store.put(exchange["request"]["path"].as_str().unwrap(), 0, value.into()).await.unwrap();
        return None;
    }
    let mut asked = request(&exchange["request"]);
    match exchange["user"].as_str() {
        Some(user) => drop(asked.extensions_mut().insert(Identity::new(user, []))),
        None => drop(asked.extensions_mut().insert(common::admin())),
    }
    let (answer, body) = server.handle(&asked).await.into_parts();
    let body = body.collected().await;
    if answer.status.as_u16() != expected["status"] {
        return Some(format!("{} instead of {}: {}", answer.status, expected["status"], body.escape_ascii()));
    }
    for (name, values) in expected["headers"].as_object().unwrap() {
        let found: Vec<_> =
            answer.headers.get_all(name).iter().map(|value| value.to_str().unwrap()).collect();
        if serde_json::json!(found) != *values {
            return Some(format!("header {name}: {found:?} instead of {values}"));
        }
    }
    // A time that an object says itself is masked in what we answer too.
    let wanted = match String::from_utf8(wanted) {
        Ok(text) => text.replace("2020-01-01T00:00:00Z", "<time>").into_bytes(),
        Err(binary) => binary.into_bytes(),
    };
    told(&with_sorted_conditions(masked(&body)), &with_sorted_conditions(wanted))
}

/// An old definition with its conditions by name: upstream's controllers write them in any order. Others stay as they are.
fn with_sorted_conditions(body: Vec<u8>) -> Vec<u8> {
    let Ok(mut object) = serde_json::from_slice::<Value>(&body) else { return body };
    match object["status"].get_mut("conditions").and_then(Value::as_array_mut) {
        Some(all) if all.iter().any(|condition| condition["type"] == "NonStructuralSchema") => {
            all.sort_by_key(|condition| condition["type"].as_str().unwrap_or_default().to_owned());
            object.to_string().into_bytes()
        }
        _ => body,
    }
}

/// Where two texts part.
fn told(found: &[u8], wanted: &[u8]) -> Option<String> {
    if agree(found, wanted) {
        return None;
    }
    let at = found.iter().zip(wanted).take_while(|(one, other)| one == other).count();
    let part = |bytes: &[u8]| {
        bytes[at.saturating_sub(60).min(bytes.len())..(at + 100).min(bytes.len())].escape_ascii().to_string()
    };
    Some(format!("at byte {at}\n  found    {}\n  expected {}", part(found), part(wanted)))
}

/// Whatever a store has, so that it is told where a test fails.
async fn kept(store: &Memory, prefix: &str) -> Vec<String> {
    let range = Range::of(Keys::Prefix(prefix.to_owned()));
    let page = store.list(range).await.unwrap().found;
    page.items.iter().map(|kept| String::from_utf8_lossy(&kept.key).into_owned()).collect()
}

#[tokio::test]
async fn a_crd_is_deleted_after_its_objects() {
    let (server, store) = server().await;
    let send = async |method: &str, path: &str, body: &str| {
        let request = Request::builder().method(method).uri(path).header("Content-Type", "application/json");
        let request = request.extension(common::admin()).body(Bytes::from(body.to_owned())).unwrap();
        let (answer, body) = server.handle(&request).await.into_parts();
        let body = body.collected().await;
        assert!(answer.status.is_success(), "{method} {path}: {}", body.escape_ascii());
        controller::reconcile(&server).await.unwrap()
    };
    let definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    let definition = r#"{"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition","metadata":{"name":"toys.example.org"},
        "spec":{"group":"example.org","scope":"Cluster","names":{"plural":"toys","kind":"Toy"},
        "versions":[{"name":"v1","served":true,"storage":true,"schema":{"openAPIV3Schema":{"type":"object"}}}]}}"#;
    send("POST", definitions, definition).await;
    let toy = |metadata: &str| {
        format!(r#"{{"apiVersion":"example.org/v1","kind":"Toy","metadata":{{{metadata}}}}}"#)
    };
    let toys = "/apis/example.org/v1/toys";
    for metadata in
        [r#""name":"a""#, r#""name":"b","finalizers":["example.org/hold"]"#, r#""generateName":"c-""#]
    {
        send("POST", toys, &toy(metadata)).await;
    }
    let seen = send("DELETE", &format!("{definitions}/toys.example.org"), "").await;
    assert_eq!(kept(&store, "/registry/example.org/").await, ["/registry/example.org/toys/b"]);
    assert!(seen.requeue, "one object is held");
    let free = r#"[{"op":"remove","path":"/metadata/finalizers"}]"#;
    let request = Request::patch(format!("{toys}/b")).header("Content-Type", "application/json-patch+json");
    let request = request.extension(common::admin()).body(Bytes::from(free)).unwrap();
    assert_eq!(server.handle(&request).await.status(), 200);
    assert!(!controller::reconcile(&server).await.unwrap().requeue);
    let left = kept(&store, "/registry/apiextensions.k8s.io/").await;
    assert!(left.is_empty(), "{left:?}");
}

/// Clients of before 1.27 know of kinds by the document of version 2 alone.
#[tokio::test]
async fn a_crd_is_in_every_document_until_it_is_deleted() {
    let (server, _) = server().await;
    let ask = async |method: &str, path: &str, accept: &str, body: &str| {
        let request = Request::builder().method(method).uri(path).header("Accept", accept);
        let request = request.header("Content-Type", "application/json").extension(common::admin());
        let answer = server.handle(&request.body(Bytes::from(body.to_owned())).unwrap()).await;
        let tag = answer.headers().get("etag").map(|tag| tag.to_str().unwrap().to_owned());
        assert!(answer.status().is_success(), "{method} {path}: {}", answer.status());
        controller::reconcile(&server).await.unwrap();
        (answer.into_body().collected().await, tag)
    };
    let has = |document: &[u8], word: &str| document.windows(word.len()).any(|part| part == word.as_bytes());
    let protobuf =
        |version: u8| format!("application/com.github.proto-openapi.spec.v{version}@v1.0+protobuf");
    let (before, old) = ask("GET", "/openapi/v2", "application/json", "").await;

    let record: Value =
        serde_json::from_str(include_str!("../../../tests/fixtures/kubernetes/custom_openapi.json")).unwrap();
    let definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    for definition in record["definitions"].as_array().unwrap() {
        ask("POST", definitions, "", &definition.to_string()).await;
    }
    let (now, new) = ask("GET", "/openapi/v2", "application/json", "").await;
    assert_ne!(new, old);
    let wanted = &record["documents"]["/openapi/v2"]["json"]["definitions"];
    let found: Value = serde_json::from_slice(&now).unwrap();
    for (name, wanted) in wanted.as_object().unwrap() {
        assert_eq!(found["definitions"][name], *wanted, "{name}");
    }
    let list = "com.example.documents.v1.GadgetList";
    assert!(has(&ask("GET", "/openapi/v2", &protobuf(2), "").await.0, list));
    let path = "/openapi/v3/apis/documents.example.com/v1";
    assert!(has(&ask("GET", path, &protobuf(3), "").await.0, list));
    assert!(has(&ask("GET", path, "application/json", "").await.0, list));

    for definition in ["gadgets", "engines"] {
        ask("DELETE", &format!("{definitions}/{definition}.documents.example.com"), "", "").await;
    }
    assert_eq!(ask("GET", "/openapi/v2", "application/json", "").await, (before, old));
}

/// Sends a request that must succeed, and returns the response body.
async fn send_json(server: &Server, method: &str, path: &str, body: &Value) -> Value {
    let request = Request::builder().method(method).uri(path).header("Content-Type", "application/json");
    let body = if body.is_null() { Bytes::new() } else { body.to_string().into() };
    let (head, body) =
        server.handle(&request.extension(common::admin()).body(body).unwrap()).await.into_parts();
    let body = body.collected().await;
    assert!(head.status.is_success(), "{method} {path}: {}", body.escape_ascii());
    serde_json::from_slice(&body).unwrap()
}

/// Establishes a namespaced CRD in `example.org/v1` with the status subresource.
async fn establish(server: &Server, plural: &str, kind: &str, schema: &Value) {
    let version = json!({
        "name": "v1", "served": true, "storage": true,
        "subresources": { "status": {} }, "schema": { "openAPIV3Schema": schema },
    });
    let names = json!({ "plural": plural, "kind": kind });
    let crd = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": { "name": format!("{plural}.example.org") },
        "spec": { "group": "example.org", "scope": "Namespaced", "names": names, "versions": [version] },
    });
    send_json(server, "POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", &crd).await;
    controller::reconcile(server).await.unwrap();
}

#[tokio::test]
async fn a_custom_resource_named_bindings_is_served() {
    let (server, _) = server().await;
    establish(&server, "bindings", "Binding", &json!({ "type": "object" })).await;
    let bindings = "/apis/example.org/v1/namespaces/default/bindings";
    let binding = json!({ "apiVersion": "example.org/v1", "kind": "Binding", "metadata": { "name": "a" } });
    let created = send_json(&server, "POST", bindings, &binding).await;
    assert_eq!(send_json(&server, "GET", &format!("{bindings}/a"), &Value::Null).await, created);
    send_json(&server, "DELETE", &format!("{bindings}/a"), &Value::Null).await;
    assert_eq!(send_json(&server, "GET", bindings, &Value::Null).await["items"], json!([]));
}

#[tokio::test]
async fn the_response_to_a_create_has_the_default_status() {
    let (server, _) = server().await;
    let pending = json!({ "phase": "Pending" });
    let status =
        json!({ "type": "object", "default": pending, "properties": { "phase": { "type": "string" } } });
    establish(&server, "toys", "Toy", &json!({ "type": "object", "properties": { "status": status } })).await;
    let toy = json!({ "apiVersion": "example.org/v1", "kind": "Toy", "metadata": { "name": "a" } });
    for query in ["?dryRun=All", ""] {
        let path = format!("/apis/example.org/v1/namespaces/default/toys{query}");
        assert_eq!(send_json(&server, "POST", &path, &toy).await["status"], pending, "{path}");
    }
}
