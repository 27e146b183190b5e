//! Quantities, times and int-or-strings: resending an object is a no-op, however its values are spelled.
//!
//! `keelson-schema` and the corpus compare the spellings themselves with upstream's.

use std::sync::Arc;

use bytes::Bytes;
use http::Request;
use keelson_apiserver::server::Server;
use keelson_apiserver::store::Store;
use keelson_apiserver::store::memory::Memory;
use serde_json::{Value, json};

use crate::common;

const QUANTITIES: &[&str] = &[
    "0",
    "1",
    "+1",
    "1.50",
    "0.1",
    "100m",
    "1500m",
    "1e3",
    "1E3",
    "12e-1",
    "1k",
    "5M",
    "1Gi",
    "0.5Gi",
    "1024Mi",
    "1.25Ki",
    "3E",
    "1000000000000",
    "0.000000001",
];

async fn ask(server: &Server, method: &str, media_type: &str, path: &str, body: &Value) -> Value {
    let request = Request::builder().method(method).uri(path).header("Accept", "application/json");
    let request = request.header("Content-Type", media_type).extension(common::admin());
    let request = request.body(Bytes::from(body.to_string())).unwrap();
    let (parts, payload) = server.handle(&request).await.into_parts();
    let text = payload.collected().await;
    assert!(parts.status.is_success(), "{method} {path} {body}: {}", String::from_utf8_lossy(&text));
    serde_json::from_slice(&text).unwrap()
}

/// Each with the path at which its kind is.
fn objects() -> Vec<(&'static str, Value)> {
    let mut found = Vec::new();
    for (at, quantity) in QUANTITIES.iter().enumerate() {
        found.push((
            "/api/v1/namespaces/n/resourcequotas",
            json!({
                "apiVersion": "v1", "kind": "ResourceQuota", "metadata": { "name": format!("q{at}") },
                "spec": { "hard": { "requests.cpu": quantity, "requests.memory": quantity } },
            }),
        ));
    }
    for (at, port) in [json!(80), json!("http")].into_iter().enumerate() {
        found.push((
            "/api/v1/namespaces/n/services",
            json!({
                "apiVersion": "v1", "kind": "Service", "metadata": { "name": format!("s{at}") },
                "spec": { "clusterIP": "None", "ports": [{ "port": 80, "targetPort": port }] },
            }),
        ));
    }
    for (at, least) in [json!(0), json!(3), json!("50%")].into_iter().enumerate() {
        found.push((
            "/apis/policy/v1/namespaces/n/poddisruptionbudgets",
            json!({
                "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": { "name": format!("b{at}") },
                "spec": { "minAvailable": least, "selector": { "matchLabels": { "a": "b" } } },
            }),
        ));
    }
    for (at, time) in
        ["2026-01-02T03:04:05.000000Z", "2026-01-02T03:04:05.123456Z", "2026-01-02T05:04:05.500000+02:00"]
            .into_iter()
            .enumerate()
    {
        found.push((
            "/apis/coordination.k8s.io/v1/namespaces/n/leases",
            json!({
                "apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": { "name": format!("l{at}") },
                "spec": { "renewTime": time, "leaseDurationSeconds": 15 },
            }),
        ));
    }
    found
}

#[tokio::test]
async fn resending_an_object_writes_nothing() {
    let store = Arc::new(Memory::default());
    let server = common::server(store.clone(), "{}");
    let namespace = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": "n" } });
    ask(&server, "POST", "application/json", "/api/v1/namespaces", &namespace).await;
    for (path, object) in objects() {
        let path = format!("{path}/{}", object["metadata"]["name"].as_str().unwrap());
        let applied = format!("{path}?fieldManager=tests");
        let first = ask(&server, "PATCH", "application/apply-patch+yaml", &applied, &object).await;
        let revision = store.get(&path).await.unwrap().revision;
        let again = ask(&server, "PATCH", "application/apply-patch+yaml", &applied, &object).await;
        assert_eq!(again, first, "applied again");
        let replaced = ask(&server, "PUT", "application/json", &applied, &first).await;
        assert_eq!(replaced, first, "what was answered, sent back");
        // No revision is no event to anybody who watches.
        assert_eq!(store.get(&path).await.unwrap().revision, revision, "{object}");
    }
}
