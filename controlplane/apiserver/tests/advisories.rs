//! Regression tests for Kubernetes security advisories (`docs/security.md`).

use std::collections::BTreeSet;
use std::sync::Arc;

use http::Request;
use keelson_apiserver::access::Identity;
use keelson_apiserver::admission::Settings;
use keelson_apiserver::catalog::Catalog;
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::Server;
use keelson_apiserver::store::Store;
use keelson_apiserver::store::memory::Memory;
use keelson_schema::Schema;
use serde_json::{Value, json};

use crate::common;

async fn send(server: &Server, method: &str, path: &str, kind: &str, body: String) -> (u16, String) {
    send_as(server, &common::admin(), method, path, kind, body).await
}

async fn send_as(
    server: &Server,
    who: &Identity,
    method: &str,
    path: &str,
    kind: &str,
    body: String,
) -> (u16, String) {
    let request = Request::builder().method(method).uri(path).header("Content-Type", kind);
    let answer = server.handle(&request.extension(who.clone()).body(body.into()).unwrap()).await;
    let status = answer.status().as_u16();
    (status, String::from_utf8_lossy(&answer.into_body().collected().await).into_owned())
}

/// A server with a Secret and a ConfigMap in one namespace.
async fn server(store: &Memory) -> Server {
    let server = common::server(Arc::new(store.clone()), "{}");
    for (path, name) in [
        ("/api/v1/namespaces", "n"),
        ("/api/v1/namespaces/n/secrets", "hidden"),
        ("/api/v1/namespaces/n/configmaps", "a"),
    ] {
        let object = json!({ "metadata": { "name": name } }).to_string();
        assert_eq!(send(&server, "POST", path, "application/json", object).await.0, 201);
    }
    server
}

/// CVE-2015-5305 and the audit of 2021: a namespace or name with a path in it reached other keys of the store.
#[tokio::test]
async fn no_name_escapes_its_storage_prefix() {
    let store = Memory::default();
    let server = server(&store).await;
    let before = store.get("/registry/").await.unwrap().revision;
    let object = json!({ "kind": "ConfigMap", "apiVersion": "v1", "data": { "a": "b" } }).to_string();
    let long = "a".repeat(254);
    for name in [
        "..",
        ".",
        "%2e%2e",
        "..%2f..%2fsecrets%2fn%2fhidden",
        "%2e%2e%2f%2e%2e%2fsecrets%2fn%2fhidden",
        "a%2f..%2fa",
        "a%00",
        "a%0a",
        "%252e%252e",
        &long,
    ] {
        for path in [
            format!("/api/v1/namespaces/n/configmaps/{name}"),
            format!("/api/v1/namespaces/{name}/configmaps/a"),
            format!("/api/v1/namespaces/{name}/configmaps"),
        ] {
            for method in ["GET", "PUT", "POST", "DELETE"] {
                let body = if method == "GET" { String::new() } else { object.clone() };
                let (status, text) = send(&server, method, &path, "application/json", body).await;
                assert!(!text.contains("hidden") || status >= 400, "{method} {path}: {text}");
                // A list of a namespace that there cannot be is empty, and so is its deletion.
                let is_list = path.ends_with("configmaps") && matches!(method, "GET" | "DELETE");
                let is_empty = text.contains("\"items\":[]") || text.contains("\"items\":null");
                assert!(status >= 400 || (is_list && is_empty), "{method} {path}: {status} {text}");
            }
        }
        for field in ["name", "namespace", "generateName"] {
            let name = percent_encoding::percent_decode_str(name).decode_utf8().unwrap().into_owned();
            let mut object = json!({ "metadata": { "name": "b" } });
            object["metadata"][field] = name.into();
            if field == "generateName" {
                object["metadata"]["name"] = Value::Null;
            }
            let path = "/api/v1/namespaces/n/configmaps";
            let (status, text) = send(&server, "POST", path, "application/json", object.to_string()).await;
            // What is too long to begin a name is cut.
            let is_cut = field == "generateName" && text.contains(&long[..200]);
            assert!(status >= 400 || is_cut, "{field}: {text}");
        }
    }
    let after = store.get("/registry/").await.unwrap().revision;
    assert!(after - before <= 1, "nothing was written but one object with a long name");
}

/// CVE-2022-3162: who might list one resource read another one, whose keys began alike.
#[test]
fn storage_prefixes_do_not_overlap() {
    let catalog = Catalog::new(Schema::current(), &"api/all=true".parse::<ServedVersions>().unwrap());
    let versions = catalog.groups().iter().flat_map(|group| &group.versions);
    let served = versions.flat_map(|version| &version.resources);
    let folders: BTreeSet<String> =
        served.filter_map(|served| served.stored.as_ref()).map(|stored| stored.key("", "")).collect();
    assert!(folders.len() > 60, "{folders:?}");
    for folder in &folders {
        assert!(folder.ends_with('/'), "{folder}");
        let others = folders.iter().filter(|other| *other != folder && other.starts_with(folder.as_str()));
        assert_eq!(others.collect::<Vec<_>>(), Vec::<&String>::new(), "{folder}");
    }
}

/// CVE-2019-1002100: a JSON patch of very many operations occupied the server. Upstream's words.
#[tokio::test]
async fn a_json_patch_has_a_limit() {
    let server = server(&Memory::default()).await;
    let patch = |count: usize| {
        let one = json!({ "op": "add", "path": "/metadata/labels", "value": {} });
        Value::from(vec![one; count]).to_string()
    };
    let path = "/api/v1/namespaces/n/configmaps/a";
    let kind = "application/json-patch+json";
    assert_eq!(send(&server, "PATCH", path, kind, patch(10_000)).await.0, 200);
    let (status, text) = send(&server, "PATCH", path, kind, patch(10_001)).await;
    let why = "The allowed maximum operations in a JSON patch is 10000, got 10001";
    assert!(status == 413 && text.contains(why), "{status} {text}");
    // Each copy doubles what the next one copies.
    let copies: Vec<Value> =
        (0..40).map(|at| json!({ "op": "copy", "from": "/data", "path": format!("/data/a{at}") })).collect();
    let begin = [json!({ "op": "add", "path": "/data", "value": { "a": "b" } })];
    let (status, text) =
        send(&server, "PATCH", path, kind, Value::from([&begin[..], &copies].concat()).to_string()).await;
    assert!(status >= 400, "{status} {text}");
}

/// CVE-2019-11253 and -11254: short texts that stand for long ones, or are read again and again.
#[tokio::test]
async fn yaml_costs_what_its_length_allows() {
    let server = server(&Memory::default()).await;
    let aliases = |count: usize| {
        let lines =
            (1..count).map(|at| format!("a{at}: &a{at} [{}]\n", vec![format!("*a{}", at - 1); 9].join(",")));
        format!("a0: &a0 [x,x,x,x,x,x,x,x,x]\n{}", lines.collect::<String>())
    };
    let path = "/api/v1/namespaces/n/configmaps";
    for text in [
        aliases(9),
        aliases(10_000),
        format!("? {}", "- ".repeat(500_000)),
        "{a: ".repeat(250_000),
        format!("a: {}", "\"\\u0041".repeat(140_000)),
        format!("a: |\n{}", " \n".repeat(500_000)),
        "a: &a\n".repeat(160_000),
    ] {
        let begin = text[..40].escape_default().to_string();
        let work = send(&server, "POST", path, "application/yaml", text);
        let done = tokio::time::timeout(std::time::Duration::from_secs(120), work).await;
        let (status, told) = done.unwrap_or_else(|_| panic!("{begin} takes too long"));
        assert!((400..500).contains(&status), "{begin}: {}", &told[..told.len().min(200)]);
    }
    assert_eq!(send(&server, "GET", path, "", String::new()).await.0, 200);
}

/// CVE-2021-25737: an EndpointSlice led a service to the nodes themselves. The words are those of a kube-apiserver 1.37.
#[tokio::test]
async fn no_service_leads_to_the_nodes_themselves() {
    let server = server(&Memory::default()).await;
    let loopback = "may not be in the loopback range (127.0.0.0/8, ::1/128)";
    let link = "may not be in the link-local range (169.254.0.0/16, fe80::/10)";
    for (address, why) in [
        ("127.0.0.1", loopback),
        ("::1", loopback),
        ("169.254.169.254", link),
        ("224.0.0.1", "may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)"),
        ("0.0.0.0", "may not be unspecified (0.0.0.0)"),
    ] {
        let kind = if address.contains(':') { "IPv6" } else { "IPv4" };
        let slice = json!({ "metadata": { "name": "s" }, "addressType": kind, "endpoints": [{ "addresses": [address] }] });
        let endpoints =
            json!({ "metadata": { "name": "e" }, "subsets": [{ "addresses": [{ "ip": address }] }] });
        for (path, object, place) in [
            ("/apis/discovery.k8s.io/v1/namespaces/n/endpointslices", slice, "endpoints[0].addresses[0]"),
            ("/api/v1/namespaces/n/endpoints", endpoints, "subsets[0].addresses[0].ip"),
        ] {
            let (status, text) = send(&server, "POST", path, "application/json", object.to_string()).await;
            let told: Value = serde_json::from_str(&text).unwrap();
            let message = told["message"].as_str().unwrap();
            let wanted = format!("{place}: Invalid value: \"{address}\": {why}");
            assert!(status == 422 && message.ends_with(&wanted), "{text}");
        }
    }
}

/// CVE-2025-5187: an agent gave its node an owner that was not there, so that the node was deleted, and made a new one with the labels
/// it wanted. CVE-2025-4563: it made a pod with a device of others. The words are those of a kube-apiserver 1.37.
#[tokio::test]
async fn an_agent_gives_its_node_no_owner() {
    let settings = Settings {
        enabled: vec!["NodeRestriction".to_owned()],
        disabled: vec!["ServiceAccount".to_owned()],
        ..Settings::default()
    };
    let server = server(&Memory::default()).await.with_admission(&settings);
    let everybody = json!({
        "metadata": { "name": "agents" },
        "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "all" },
        "subjects": [{ "apiGroup": "rbac.authorization.k8s.io", "kind": "Group", "name": "system:nodes" }],
    });
    let all = json!({
        "metadata": { "name": "all" }, "rules": [{ "verbs": ["*"], "apiGroups": ["*"], "resources": ["*"] }],
    });
    let agent = Identity::new("system:node:one", ["system:nodes".to_owned()]);
    let rights = "/apis/rbac.authorization.k8s.io/v1";
    let json = "application/json";
    for (path, object) in [
        (format!("{rights}/clusterroles"), all),
        (format!("{rights}/clusterrolebindings"), everybody),
        ("/api/v1/nodes".to_owned(), json!({ "metadata": { "name": "one" } })),
    ] {
        assert_eq!(send(&server, "POST", &path, json, object.to_string()).await.0, 201);
    }
    let (_, node) = send(&server, "GET", "/api/v1/nodes/one", json, String::new()).await;
    let uid = serde_json::from_str::<Value>(&node).unwrap()["metadata"]["uid"].clone();
    let owner = json!({ "apiVersion": "v1", "kind": "Node", "name": "one", "uid": uid, "controller": true });
    let owned = json!({ "metadata": { "ownerReferences": [owner] } }).to_string();
    let (status, text) =
        send_as(&server, &agent, "PATCH", "/api/v1/nodes/one", "application/merge-patch+json", owned).await;
    let why = r#"nodes \"one\" is forbidden: node \"one\" is not allowed to modify ownerReferences"#;
    assert!(status == 403 && text.contains(why), "{text}");
    let pod = json!({
        "metadata": {
            "name": "x", "annotations": { "kubernetes.io/config.mirror": "x" }, "ownerReferences": [owner],
        },
        "spec": {
            "nodeName": "one", "containers": [{ "name": "c", "image": "i" }],
            "resourceClaims": [{ "name": "d", "resourceClaimName": "other" }],
        },
    });
    let path = "/api/v1/namespaces/n/pods";
    let (status, text) = send_as(&server, &agent, "POST", path, json, pod.to_string()).await;
    assert!(status == 403 && text.contains("resourceclaims"), "{text}");
}
