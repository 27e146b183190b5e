//! Objects as a real kube-apiserver stores them (`tests/fixtures/kubernetes/objects.json`), read by ours.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::Request;
use keelson_apiserver::store::memory::Memory;
use keelson_apiserver::store::{Store, Written};
use keelson_schema::Schema;
use keelson_schema::codec::{self, Format};
use serde_json::Value;

use crate::common;

/// Objects that a real server changes when it reads them, and how.
const WAITING: &[(&str, &str)] = &[
    ("certificatesigningrequests jane", "the record hides a digest"),
    ("customresourcedefinitions things.example.com", "was changed by a controller between answer and look"),
];

fn exchanges() -> Vec<Value> {
    serde_json::from_str(include_str!("../../../tests/fixtures/kubernetes/objects.json")).unwrap()
}

/// The stored values by what was created.
fn stored(exchanges: &[Value]) -> impl Iterator<Item = (&str, &Value)> {
    exchanges
        .iter()
        .filter_map(|exchange| Some((exchange["name"].as_str()?.strip_prefix("stored ")?, exchange)))
}

fn value(exchange: &Value) -> Bytes {
    STANDARD.decode(exchange["answer"]["binary"].as_str().unwrap()).unwrap().into()
}

#[tokio::test]
async fn objects_stored_by_upstream_are_served_identically() {
    let exchanges = exchanges();
    let store = Arc::new(Memory::default());
    let server = common::server(store.clone(), "{}");
    let (mut wrong, mut seen) = (Vec::new(), 0);
    for (what, exchange) in stored(&exchanges) {
        let key = exchange["request"]["path"].as_str().unwrap();
        let written = store.put(key, 0, value(exchange)).await.unwrap();
        assert!(matches!(written, Written::Done(_)), "{key} is there twice");
        let created = exchanges.iter().find(|other| other["name"] == format!("create {what}")).unwrap();
        let expected = created["answer"]["body"].as_str().unwrap();
        let name = key.rsplit('/').next().unwrap();
        let path =
            format!("{}/{name}", created["request"]["path"].as_str().unwrap().split('?').next().unwrap());
        let request = Request::get(&path)
            .header("Accept", "application/json")
            .extension(common::admin())
            .body(Bytes::new())
            .unwrap();
        let body = server.handle(&request).await.into_body().collected().await;
        // The second time it may come straight from the stored bytes.
        assert_eq!(server.handle(&request).await.into_body().collected().await, body, "{what}");
        let found = masked(std::str::from_utf8(&body).unwrap());
        seen += 1;
        let waits = WAITING.iter().any(|(waiting, _)| *waiting == what);
        if waits && found == masked(expected) {
            wrong.push(format!("{what}: agrees, and is listed as waiting"));
        } else if !waits && found != masked(expected) {
            let at = found.bytes().zip(expected.bytes()).take_while(|(one, other)| one == other).count();
            let part = |text: &str| {
                text[at.saturating_sub(80).min(text.len())..(at + 80).min(text.len())].to_owned()
            };
            wrong.push(format!("{what}:\n  found    {}\n  expected {}", part(&found), part(expected)));
        }
    }
    assert!(seen > 40, "only {seen} objects");
    assert!(wrong.is_empty(), "{} of {seen}:\n{}", wrong.len(), wrong.join("\n"));
}

#[tokio::test]
async fn a_status_is_patched_as_a_real_server_patches_it() {
    let exchanges = exchanges();
    let store = Arc::new(Memory::default());
    let server = common::server(store.clone(), "{}");
    for (_, exchange) in stored(&exchanges) {
        store.put(exchange["request"]["path"].as_str().unwrap(), 0, value(exchange)).await.unwrap();
    }
    let (mut wrong, mut seen) = (Vec::new(), 0);
    for exchange in &exchanges {
        let what = exchange["name"].as_str().unwrap().strip_prefix("status of ");
        if !stored(&exchanges).any(|(kept, _)| Some(kept) == what) {
            continue;
        }
        let asked = &exchange["request"];
        let mut request = Request::patch(asked["path"].as_str().unwrap())
            .header("Accept", "application/json")
            .extension(common::admin());
        for (name, value) in asked["headers"].as_object().into_iter().flatten() {
            request = request.header(name, value.as_str().unwrap());
        }
        let body = Bytes::from(asked["body"].as_str().unwrap().to_owned());
        let answer = server.handle(&request.body(body).unwrap()).await.into_body().collected().await;
        let found: Value = serde_json::from_slice(&answer).unwrap();
        // What the record hides stands bare where a field was.
        let expected = exchange["answer"]["body"].as_str().unwrap().replace(",<any>", "");
        let expected: Value = serde_json::from_str(&expected).unwrap();
        seen += 1;
        if found["status"] != expected["status"] {
            wrong.push(format!("{}:\n  found    {found}\n  expected {expected}", exchange["name"]));
        }
    }
    assert!(seen > 6, "only {seen} patches");
    assert!(wrong.is_empty(), "{} of {seen}:\n{}", wrong.len(), wrong.join("\n"));
}

/// Objects that are not kept as a real server keeps them yet, and why.
const KEPT_WAITING: &[(&str, &str)] =
    &[("certificatesigningrequests jane", "the id of the certificate that asks")];

#[tokio::test]
async fn created_objects_are_stored_as_upstream_stores_them() {
    let exchanges = exchanges();
    let store = Arc::new(Memory::default());
    let server = common::server(store.clone(), "{}");
    for name in ["default", "kube-system"] {
        let body = format!(r#"{{"apiVersion":"v1","kind":"Namespace","metadata":{{"name":"{name}"}}}}"#);
        let request = Request::post("/api/v1/namespaces").extension(common::admin());
        let request = request.header("Content-Type", "application/json").body(Bytes::from(body)).unwrap();
        assert_eq!(server.handle(&request).await.status(), 201);
    }
    let (mut wrong, mut seen) = (Vec::new(), 0);
    for (what, exchange) in stored(&exchanges) {
        let created = exchanges.iter().find(|other| other["name"] == format!("create {what}")).unwrap();
        let asked = &created["request"];
        let request = Request::post(asked["path"].as_str().unwrap())
            .header("Content-Type", "application/json")
            .extension(common::admin())
            .body(Bytes::from(asked["body"].as_str().unwrap().to_owned()))
            .unwrap();
        let _ = server.handle(&request).await;
        let kept = store.get(exchange["request"]["path"].as_str().unwrap()).await.unwrap();
        let found = kept.found.map_or_else(String::new, |kept| shown(&kept.value));
        let expected = shown(&value(exchange));
        seen += 1;
        let waits = KEPT_WAITING.iter().any(|(waiting, _)| *waiting == what);
        if waits == (found == expected) {
            let at = found.bytes().zip(expected.bytes()).take_while(|(one, other)| one == other).count();
            let part = |text: &str| {
                text[at.saturating_sub(80).min(text.len())..(at + 80).min(text.len())].to_owned()
            };
            wrong.push(format!("{what}:\n  found    {}\n  expected {}", part(&found), part(&expected)));
        }
    }
    assert!(seen > 40, "only {seen} objects");
    assert!(wrong.is_empty(), "{} of {seen}:\n{}", wrong.len(), wrong.join("\n"));
}

/// A stored value as JSON, without what a run chooses and who owns which field.
fn shown(value: &Bytes) -> String {
    let format = if value.starts_with(b"{") { Format::Json } else { Format::Protobuf };
    let mut decoded = codec::decode(Schema::current(), format, value, None, false).unwrap();
    if let Some(metadata) = decoded.object.get_mut("metadata").and_then(|value| value.as_object_mut()) {
        metadata.remove("managedFields");
    }
    let text = codec::encode(Schema::current(), Format::Json, decoded.id, &decoded.object);
    let mut text = String::from_utf8(text).unwrap().replace("2026-01-02T03:04:05Z", "<time>");
    for number in 0..=u8::MAX {
        text = text.replace(&keelson_apiserver::metadata::uid([number; 16]), "<uid>");
    }
    masked(&text)
}

#[test]
fn objects_stored_by_upstream_round_trip_byte_for_byte() {
    let schema = Schema::current();
    for (what, exchange) in stored(&exchanges()) {
        let value = value(exchange);
        // Kinds of extensions are kept as JSON, by upstream too.
        if value.starts_with(b"{") {
            continue;
        }
        let decoded = codec::decode(schema, Format::Protobuf, &value, None, true).unwrap();
        let written = codec::encode(schema, Format::Protobuf, decoded.id, &decoded.object);
        assert!(written == value, "{what} changes its bytes");
    }
}

/// Ids, times and revisions as the record has them.
fn masked(text: &str) -> String {
    let mut text = text.replace("2020-01-01T00:00:00Z", "<time>");
    while let Some(at) = text.find("00000000-0000-4000-8000-") {
        text.replace_range(at..at + 36, "<uid>");
    }
    let begin = "\"resourceVersion\":\"";
    let mut joined = String::new();
    for (at, part) in text.split(begin).enumerate() {
        let rest = if at == 0 {
            part
        } else {
            part.trim_start_matches(|character: char| character.is_ascii_digit())
        };
        if at > 0 {
            joined.push_str(begin);
        }
        if rest.len() < part.len() {
            joined.push_str("<revision>");
        }
        joined.push_str(rest);
    }
    joined
}
