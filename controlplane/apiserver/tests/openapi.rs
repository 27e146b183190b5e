//! The OpenAPI documents: their encodings, and their content against upstream's.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use bytes::Bytes;
use http::{Request, Response};
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::Server;
use keelson_apiserver::store::memory::Memory;
use serde_json::Value;

use crate::common;
use crate::common::admin;

async fn ask(server: &Server, path: &str, headers: &[(&str, &str)]) -> Response<Bytes> {
    let mut request = Request::get(path);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let mut request = request.body(Bytes::new()).expect("a request");
    request.extensions_mut().insert(admin());
    let (parts, body) = server.handle(&request).await.into_parts();
    Response::from_parts(parts, body.collected().await)
}

fn served(offer: ServedVersions) -> Server {
    common::offering(offer, std::sync::Arc::new(Memory::default()), r#"{"gitVersion":"unversioned"}"#)
}

/// The addresses in the index, by name.
async fn index(server: &Server) -> BTreeMap<String, String> {
    let answer = ask(server, "/openapi/v3", &[]).await;
    let index: Value = serde_json::from_slice(answer.body()).expect("JSON");
    let paths = index["paths"].as_object().expect("paths").iter();
    paths
        .map(|(name, at)| (name.clone(), at["serverRelativeURL"].as_str().expect("an address").to_owned()))
        .collect()
}

#[tokio::test]
async fn a_url_with_a_hash_can_be_cached_forever() {
    let server = common::server(std::sync::Arc::new(Memory::default()), r#"{"gitVersion":"v1.37.0"}"#);
    let address = &index(&server).await["apis/apps/v1"];
    let header = |answer: &Response<Bytes>, name: &str| {
        answer.headers().get(name).map(|value| value.to_str().expect("text").to_owned()).unwrap_or_default()
    };
    let found = ask(&server, address, &[]).await;
    assert_eq!(found.status(), 200);
    assert_eq!(header(&found, "content-type"), "application/json");
    assert_eq!(header(&found, "cache-control"), "public, immutable");
    assert_eq!(header(&found, "expires"), "Sat, 02 Jan 2027 03:04:05 GMT");
    let tag = header(&found, "etag");
    assert!(address.ends_with(tag.trim_matches('"')), "{address} {tag}");

    let known = ask(&server, "/openapi/v3/apis/apps/v1", &[("if-none-match", &tag)]).await;
    assert_eq!((known.status().as_u16(), known.body().len()), (304, 0));
    assert_eq!(header(&known, "cache-control"), "no-cache, private");
    let old = ask(&server, "/openapi/v3/apis/apps/v1?hash=OLD", &[]).await;
    assert_eq!((old.status().as_u16(), &header(&old, "location")), (301, address));

    let packed = ask(&server, address, &[("accept-encoding", "gzip")]).await;
    assert_eq!(header(&packed, "content-encoding"), "gzip");
    assert!(packed.body().len() * 8 < found.body().len(), "{} bytes packed", packed.body().len());
    assert_eq!(ask(&server, "/openapi/v3/apis/apps/v9", &[]).await.status(), 404);
}

#[tokio::test]
async fn clients_get_the_form_they_ask_for() {
    let server = common::server(std::sync::Arc::new(Memory::default()), r#"{"gitVersion":"v1.37.0"}"#);
    for (path, accept, expected) in [
        ("/openapi/v2", "", "application/json"),
        ("/openapi/v2", "application/json", "application/json"),
        (
            "/openapi/v2",
            "application/com.github.proto-openapi.spec.v2@v1.0+protobuf",
            "application/com.github.proto-openapi.spec.v2.v1.0+protobuf",
        ),
        (
            "/openapi/v3/api/v1",
            "application/com.github.proto-openapi.spec.v3@v1.0+protobuf",
            "application/com.github.proto-openapi.spec.v3.v1.0+protobuf",
        ),
        ("/openapi/v3/api/v1", "text/html, */*", "application/json"),
        ("/openapi/v2", "application/com.github.proto-openapi.spec.v3@v1.0+protobuf", ""),
        ("/openapi/v3/api/v1", "text/html", ""),
    ] {
        let found = ask(&server, path, &[("accept", accept)]).await;
        let media_type =
            found.headers().get("content-type").map_or("", |value| value.to_str().expect("text"));
        assert_eq!(
            (found.status().as_u16(), media_type),
            (if expected.is_empty() { 406 } else { 200 }, expected)
        );
    }
}

/// What clients look for. The names of shared parameters are hashes of them: these are upstream's.
#[tokio::test]
async fn operations_and_types_are_found_by_their_kinds() {
    let server = common::server(std::sync::Arc::new(Memory::default()), "{}");
    let read = async |path: &str| -> Value {
        serde_json::from_slice(ask(&server, path, &[]).await.body()).expect("JSON")
    };
    let apps = read("/openapi/v3/apis/apps/v1").await;
    let patch = &apps["paths"]["/apis/apps/v1/namespaces/{namespace}/deployments/{name}"]["patch"];
    let names: Vec<_> =
        patch["parameters"].as_array().expect("a list").iter().map(|known| &known["name"]).collect();
    assert_eq!(names, ["dryRun", "fieldManager", "fieldValidation", "force"]);
    let kind = serde_json::json!({ "group": "apps", "kind": "Deployment", "version": "v1" });
    assert_eq!(patch["x-kubernetes-group-version-kind"], kind);
    let deployment = &apps["components"]["schemas"]["io.k8s.api.apps.v1.Deployment"];
    assert_eq!(deployment["x-kubernetes-group-version-kind"][0], kind);
    assert!(deployment["properties"]["spec"]["description"].is_string());

    let all = read("/openapi/v2").await;
    for name in ["pretty-tJGM1-ng", "namespace-vgWSWtn3", "body-2Y1dVQaQ", "body-78PwaGsr", "limit-1NfNmdNH"]
    {
        assert!(all["parameters"][name].is_object(), "{name}");
    }
}

/// The folder of upstream's documents, in the module that the tests' peers are built from.
fn upstream() -> PathBuf {
    let peers = "../../tests/peers/kubernetes";
    let run = |arguments: &[&str]| {
        let output = Command::new("go").args(arguments).current_dir(peers).output().expect("run go");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("text").trim().to_owned()
    };
    run(&["mod", "download", "k8s.io/kubernetes"]);
    PathBuf::from(run(&["list", "-m", "-f", "{{.Dir}}", "k8s.io/kubernetes"])).join("api/openapi-spec")
}

/// Makes two documents comparable: without what upstream publishes only under switches that are off by default (CBOR), and
/// without what they were published without although it is on (the values of enums). The texts of two things are in no
/// package: lists that are newer than k8s-pb, and the parameter `shardSelector`.
fn comparable(value: &mut Value) {
    match value {
        Value::String(text) if text.starts_with("#/parameters/shardSelector-") => text.truncate(26),
        Value::Array(items) => {
            items.retain(|item| !is_cbor(item.as_str().unwrap_or_default()));
            items.iter_mut().for_each(comparable);
        }
        Value::Object(members) => {
            members.retain(|name, value| !(is_cbor(name) || name == "enum" && value.is_array()));
            if members.get("name").is_some_and(|name| name == "shardSelector") {
                members.remove("description");
            }
            if let Some(Value::String(text)) = members.get_mut("description") {
                let end = text.find("Possible enum values:").unwrap_or(text.len());
                // Markdown of the package that has the texts knows no tabs.
                *text = text[..end].split_whitespace().collect::<Vec<_>>().join(" ");
                if text.is_empty() {
                    members.remove("description");
                }
            }
            members.values_mut().for_each(comparable);
        }
        _ => {}
    }
}

fn is_cbor(word: &str) -> bool {
    word.starts_with("application/") && word.contains("cbor")
}

/// Collects the places where two documents differ.
fn differences(place: &str, expected: &Value, got: &Value, found: &mut Vec<String>) {
    match (expected, got) {
        (Value::Object(expected), Value::Object(got)) => {
            for (name, value) in expected {
                let place = format!("{place} {name}");
                match got.get(name) {
                    Some(other) => differences(&place, value, other, found),
                    None => found.push(format!("{place}: is missing")),
                }
            }
            let more = got.keys().filter(|name| !expected.contains_key(*name));
            found.extend(more.map(|name| format!("{place} {name}: is none of upstream's")));
        }
        (Value::Array(expected), Value::Array(got)) if expected.len() == got.len() => {
            for (at, (expected, got)) in expected.iter().zip(got).enumerate() {
                differences(&format!("{place} {at}"), expected, got, found);
            }
        }
        _ if expected == got => {}
        _ => found.push(format!("{place}: {expected} is {got}")),
    }
}

/// Letters and digits, in which Go's names of functions and ours of types are alike.
fn plain(name: &str) -> String {
    name.replace("k8sio", "k8s")
        .chars()
        .filter(char::is_ascii_alphanumeric)
        .collect::<String>()
        .to_lowercase()
}

/// The values of enums in the source from which upstream's documents are made: by function and field.
fn declared_values(source: &str) -> BTreeMap<String, BTreeMap<String, Value>> {
    let (mut found, mut model, mut field) = (BTreeMap::<_, BTreeMap<_, _>>::new(), String::new(), "");
    for line in source.lines() {
        if let Some(name) = line.strip_prefix("func schema_") {
            model = plain(name.split('(').next().unwrap_or_default());
            found.entry(model.clone()).or_default();
        } else if let Some(name) = line.strip_prefix("\t\t\t\t\t\"") {
            field = name.split('"').next().unwrap_or_default();
        } else if let Some((_, values)) = line.split_once("[]interface{}{").filter(|_| line.contains("Enum:"))
        {
            let values = format!("[{}]", values.trim_end_matches("},"));
            let values = serde_json::from_str(&values).expect("a list of strings");
            found.entry(model.clone()).or_default().insert(field.to_owned(), values);
        }
    }
    found
}

/// Where documents may differ: a part of the place, and another one behind it.
const KNOWN: [(&str, &str); 13] = [
    // Texts that no package has, see `comparable`.
    ("List description", ""),
    ("List properties items description", ""),
    ("List properties metadata description", ""),
    ("parameters shardSelector-", ""),
    // Not served yet.
    ("v2 paths /logs/", "is missing"),
    ("v2 parameters logpath-", "is missing"),
    ("v2 paths /openid/v1/jwks/", "is missing"),
    ("v2 paths /.well-known/openid-configuration/", "is missing"),
    // Its grammar stands between quotes there.
    ("resource.Quantity description", ""),
    // Upstream names versions too that it knows and never serves.
    ("v2 definitions io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions x-kubernetes-group-version-kind", ""),
    ("v2 definitions io.k8s.apimachinery.pkg.apis.meta.v1.WatchEvent x-kubernetes-group-version-kind", ""),
    // Answers with the object in two versions, and with a Status in the newest.
    ("/v1alpha3/devicetaintrules/{name} delete responses", "DeviceTaintRule"),
    ("/v1beta2/devicetaintrules/{name} delete responses", "DeviceTaintRule"),
];

#[tokio::test]
#[ignore = "stage schema"]
async fn documents_say_what_upstreams_say() {
    let server = served("api/all=true".parse().unwrap());
    let folder = upstream();
    let mut found = Vec::new();
    let mut compare = |name: &str, file: &Path, got: &[u8]| {
        let read = |bytes: &[u8]| {
            let mut value = serde_json::from_slice(bytes).expect("JSON");
            comparable(&mut value);
            value
        };
        let expected =
            read(&std::fs::read(file).unwrap_or_else(|error| panic!("{}: {error}", file.display())));
        differences(name, &expected, &read(got), &mut found);
    };
    let index = index(&server).await;
    for (name, address) in &index {
        let file = folder.join(format!("v3/{}_openapi.json", name.replace('/', "__")));
        compare(name, &file, ask(&server, address, &[]).await.body());
    }
    assert!(index.len() > 55, "only {} documents", index.len());
    compare("v2", &folder.join("swagger.json"), ask(&server, "/openapi/v2", &[]).await.body());
    for (part, end) in KNOWN {
        let before = found.len();
        found.retain(|difference| !(difference.contains(part) && difference.contains(end)));
        assert!(found.len() < before, "no difference any more: take {part:?} off the list");
    }
    assert!(found.is_empty(), "{} differences:\n{}", found.len(), found[..found.len().min(60)].join("\n"));
}

#[tokio::test]
#[ignore = "stage schema"]
async fn enums_have_the_values_that_upstream_declares() {
    let server = served("api/all=true".parse().unwrap());
    let source = upstream().join("../../pkg/generated/openapi/zz_generated.openapi.go");
    let declared = declared_values(&std::fs::read_to_string(source).expect("read the source"));
    let document: Value =
        serde_json::from_slice(ask(&server, "/openapi/v2", &[]).await.body()).expect("JSON");
    let mut compared = 0;
    for (name, definition) in document["definitions"].as_object().expect("definitions") {
        let values = |field: &Value| {
            let places = [field, &field["items"], &field["additionalProperties"]];
            places.into_iter().find_map(|place| place.get("enum").cloned())
        };
        let fields = definition["properties"].as_object().into_iter().flatten();
        let got: BTreeMap<_, _> =
            fields.filter_map(|(name, field)| Some((name.clone(), values(field)?))).collect();
        let name = plain(name);
        let expected =
            declared.iter().find(|(function, _)| name.ends_with(*function)).map(|(_, values)| values);
        assert_eq!(Some(&got), expected, "{name}");
        compared += got.len();
    }
    assert!(compared > 100, "only {compared} fields");
}
