//! The status of ResourceClaims: device allocation, device status, and the permissions for them.
//!
//! # Invariants
//! - Every object created here is deleted at the end.

use serde_json::{Value, json};

use super::Request;

const ROLES: &str = "/apis/rbac.authorization.k8s.io/v1/clusterroles";
const BINDINGS: &str = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";
const ROLE: &str = "corpus-claims";

/// The life of a claim of its own; `collection` is where claims are.
pub(super) fn shared(collection: &str) -> Vec<(&'static str, Request)> {
    let path = format!("{collection}/shared");
    let write = |status: Value| {
        Request::patch(&format!("{path}/status"), "merge-patch+json", &json!({ "status": status }))
    };
    let allocated = |result: Value| json!({ "allocation": { "devices": { "results": [result] } } });
    let with = |field: &str, value: Value| {
        let mut result = device("gpu-0");
        result["request"] = json!("gpu");
        result[field] = value;
        write(allocated(result))
    };
    let says = |devices: Value| write(json!({ "devices": devices }));
    let user = json!({ "resource": "pods", "name": "a", "uid": "7b2a51f8-0001-4000-8000-000000000000" });
    let mut all = begin(collection);
    all.extend([
        ("devices without a right to share them out", with("request", json!("gpu")).by("nobody")),
        ("devices for no request", with("request", json!("none"))),
        ("devices of no pool", with("pool", json!("a//b"))),
        ("devices in use", with("adminAccess", json!(true))),
        ("devices that wait for what cannot fail", with("bindingConditions", json!(["example.com/a"]))),
        ("what is said of no device", says(json!([device("gpu-0")]))),
        ("a user of nothing", write(json!({ "reservedFor": [user] }))),
        ("devices", with("request", json!("gpu"))),
        ("other devices", with("device", json!("gpu-1"))),
        ("a user without a right to share out", write(json!({ "reservedFor": [user] })).by("nobody")),
        ("a user", write(json!({ "reservedFor": [user] }))),
        ("a user twice", write(json!({ "reservedFor": [user, user] }))),
        ("a user without a name", write(json!({ "reservedFor": [{ "resource": "pods" }] }))),
        ("what is said without a right", says(json!([device("gpu-0")])).by("nobody")),
        ("what is said twice", says(json!([device("gpu-0"), device("gpu-0")]))),
        ("what is said of another device", says(json!([device("gpu-1")]))),
        ("a bad address", says(json!([networked("192.0.2.1")]))),
        ("an unusual address", says(json!([networked("2001:DB8::1/64")]))),
        ("an address", says(json!([networked("192.0.2.1/24")]))),
        ("given back", write(json!({ "allocation": null, "reservedFor": null }))),
        ("when it is given back", Request::get(&path)),
        ("the claim goes", Request::new("DELETE", &path)),
        ("the rights go", Request::new("DELETE", &format!("{BINDINGS}/{ROLE}"))),
        ("the role goes", Request::new("DELETE", &format!("{ROLES}/{ROLE}"))),
    ]);
    all
}

/// A claim, and somebody who may write its status and no more.
fn begin(collection: &str) -> Vec<(&'static str, Request)> {
    let claim = json!({
        "apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaim", "metadata": { "name": "shared" },
        "spec": { "devices": { "requests": [{ "name": "gpu", "exactly": { "deviceClassName": "gpu.example.com" } }] } },
    });
    let role = json!({
        "metadata": { "name": ROLE },
        "rules": [{ "apiGroups": ["resource.k8s.io"], "resources": ["resourceclaims/status"], "verbs": ["patch"] }],
    });
    let binding = json!({
        "metadata": { "name": ROLE },
        "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": ROLE },
        "subjects": [{ "apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "nobody" }],
    });
    let nothing = format!("{ROLES}?watch=true&timeoutSeconds=1&fieldSelector=metadata.name%3Dnone");
    vec![
        ("a claim to share out", Request::post(collection, &claim)),
        ("a role for its status", Request::post(ROLES, &role)),
        ("the role for somebody", Request::post(BINDINGS, &binding)),
        // The real server learns of rights a moment later.
        ("a second of nothing", Request::get(&nothing)),
    ]
}

fn device(name: &str) -> Value {
    json!({ "driver": "gpu.example.com", "pool": "node-a", "device": name })
}

fn networked(address: &str) -> Value {
    let mut device = device("gpu-0");
    device["networkData"] = json!({ "interfaceName": "net1", "ips": [address] });
    device
}
