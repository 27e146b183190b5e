//! YAML request bodies: upstream's dialect and errors, and the warning about documents after the first.

use std::sync::Arc;

use bytes::Bytes;
use http::Request;
use keelson_apiserver::crd::controller;
use keelson_apiserver::server::Server;
use keelson_apiserver::store::memory::Memory;
use serde_json::{Value, json};

use crate::common;

const CONFIG_MAPS: &str = "/api/v1/namespaces/n/configmaps";
const TOYS: &str = "/apis/example.org/v1/toys";
/// The collection of a built-in and of a custom kind, each with the start of its objects.
const KINDS: [(&str, &str); 2] =
    [(CONFIG_MAPS, "apiVersion: v1\nkind: ConfigMap\n"), (TOYS, "apiVersion: example.org/v1\nkind: Toy\n")];

const DEFINITION: &str = "\
metadata: {name: toys.example.org}
spec:
  group: example.org
  scope: Cluster
  names: {plural: toys, kind: Toy}
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
";

struct Answer {
    status: u16,
    warnings: Vec<String>,
    object: Value,
}

/// Sends YAML; a PATCH is an apply.
async fn send(server: &Server, method: &str, path: &str, body: impl Into<Bytes>) -> Answer {
    let media_type = if method == "PATCH" { "application/apply-patch+yaml" } else { "application/yaml" };
    let request = Request::builder().method(method).uri(path).header("Content-Type", media_type);
    let request = request.header("Accept", "application/json").extension(common::admin());
    let (parts, payload) = server.handle(&request.body(body.into()).unwrap()).await.into_parts();
    Answer {
        status: parts.status.as_u16(),
        warnings: parts
            .headers
            .get_all("Warning")
            .iter()
            .map(|value| value.to_str().unwrap().to_owned())
            .collect(),
        object: serde_json::from_slice(&payload.collected().await).unwrap(),
    }
}

async fn server() -> Server {
    let server = common::server(Arc::new(Memory::default()), "{}");
    let definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    for (path, body) in [("/api/v1/namespaces", "metadata: {name: 'n'}"), (definitions, DEFINITION)] {
        let answer = send(&server, "POST", path, body).await;
        assert_eq!(answer.status, 201, "{}", answer.object);
    }
    controller::reconcile(&server).await.unwrap();
    server
}

#[tokio::test]
async fn documents_after_the_first_are_left_out_with_a_warning() {
    let server = server().await;
    let warning = |others: &str| {
        let start = "only the first YAML document of the request body was read";
        vec![format!("299 - \"{start}, {others} left out: send each in a request of its own\"")]
    };
    for (path, head) in KINDS {
        let other = format!("---\n{head}metadata: {{name: other}}\n");
        let rests = [
            (other.clone(), warning("1 more was")),
            (format!("{other}---\n# none\n{other}{other}---\n"), warning("3 more were")),
            ("---\n".to_owned(), Vec::new()),
            ("# end\n--- # of all\n\n# documents".to_owned(), Vec::new()),
        ];
        for (rest, expected) in rests {
            for validation in ["Warn", "Strict", "Ignore"] {
                let mut version = String::new();
                for (step, (method, name, status)) in
                    [("POST", "a", 201), ("PUT", "a", 200), ("PATCH", "a", 200), ("PATCH", "b", 201)]
                        .into_iter()
                        .enumerate()
                {
                    let target = if method == "POST" { path.to_owned() } else { format!("{path}/{name}") };
                    let target = format!("{target}?fieldManager=tests&fieldValidation={validation}");
                    let known = if method == "PUT" {
                        format!(", resourceVersion: '{version}'")
                    } else {
                        String::new()
                    };
                    let body =
                        format!("---\n{head}metadata: {{name: {name}{known}}}\ndata: {{k{step}: v}}\n{rest}");
                    let answer = send(&server, method, &target, body).await;
                    let what = format!("{method} {target} {rest:?}: {}", answer.object);
                    assert_eq!((answer.status, &answer.warnings), (status, &expected), "{what}");
                    assert_eq!(answer.object["data"][format!("k{step}")], "v", "{what}");
                    version = answer.object["metadata"]["resourceVersion"].as_str().unwrap().to_owned();
                }
                for (name, status) in [("a", 200), ("b", 200), ("other", 404)] {
                    assert_eq!(send(&server, "DELETE", &format!("{path}/{name}"), "").await.status, status);
                }
            }
        }
    }
}

#[tokio::test]
async fn bodies_are_read_as_upstream_reads_them() {
    let server = server().await;
    for (path, head) in KINDS {
        for (method, name, is_utf_16) in [("POST", "a", false), ("POST", "b", true), ("PATCH", "c", true)] {
            let data = "data:\n  wrapped: 'one\n  two'\n  <<: {address: 2001:db8::}\n  block: |\n    end";
            let text = format!("\u{feff}{head}metadata:\n  name: {name}\n{data}").replace('\n', "\r\n");
            let body: Vec<u8> = if is_utf_16 {
                text.encode_utf16().flat_map(u16::to_le_bytes).collect()
            } else {
                text.into()
            };
            let target =
                if method == "POST" { path.to_owned() } else { format!("{path}/{name}?fieldManager=tests") };
            let answer = send(&server, method, &target, body).await;
            let expected = json!({ "wrapped": "one two", "address": "2001:db8::", "block": "end" });
            assert_eq!(answer.object["data"], expected, "{method} {target}: {}", answer.object);
        }
    }
}

#[tokio::test]
async fn an_apply_reports_faults_of_yaml_as_upstream_does() {
    let server = server().await;
    let target = format!("{CONFIG_MAPS}/a?fieldManager=tests");
    for (body, message) in [
        ("a: [", "error encoding patch: yaml: line 1: did not find expected node content"),
        (
            "{a: [",
            "error decoding patch: error converting YAML to JSON: yaml: line 1: did not find expected node content",
        ),
        (
            "- a",
            "error decoding patch: error unmarshaling JSON: while decoding JSON: \
             json: cannot unmarshal array into Go value of type map[string]interface {}",
        ),
    ] {
        let answer = send(&server, "PATCH", &target, body).await;
        assert_eq!((answer.status, answer.object["message"].as_str()), (400, Some(message)));
    }
    let twice = format!("{}data:\n  a: b\n  a: c\n  a: d\nmetadata: {{name: a}}\n", KINDS[0].1);
    let expected = [5, 6].map(|line| format!(r#"299 - "line {line}: key \"a\" already set in map""#));
    assert_eq!(send(&server, "PATCH", &target, twice).await.warnings, expected);
}
