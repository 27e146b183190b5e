//! Admission webhooks: the reviews that a real kube-apiserver sent, and how it handled the responses
//! (`tests/fixtures/kubernetes/webhooks.json`).

use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::Request;
use keelson_apiserver::access::{Identity, MASTERS};
use keelson_apiserver::admission::Settings;
use keelson_apiserver::crd::controller;
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::{Options, Server};
use keelson_apiserver::store::memory::Memory;
use keelson_schema::Schema;
use serde_json::{Value, json};

use super::exchange::{Answered, Recorded, Wrong, differs};
use super::world::{Others, Way};

/// Where the webhooks are.
pub(crate) const PLACE: &str = "https://127.0.0.1:9443";

/// Requests whose answers or questions still differ, and why.
const WAITING: &[(&str, &str)] = &[];

pub(crate) async fn server(others: &Arc<Others>) -> Server {
    let address = "192.0.2.1:6443".to_owned();
    let options =
        Options { served_versions: ServedVersions::default(), address, version: Bytes::from_static(b"{}") };
    // As the peer that the record is from.
    let admission = Settings { disabled: vec!["ServiceAccount".to_owned()], ..Settings::default() };
    let server = Server::new(Schema::current(), Arc::new(Memory::default()), others.clock.clone(), options)
        .with_admission(&admission)
        .with_network(Arc::new(Way(Arc::clone(others))));
    for name in ["default", "kube-system"] {
        let body = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name } });
        let request = Request::post("/api/v1/namespaces").header("Content-Type", "application/json");
        let request = request.extension(admin()).body(Bytes::from(body.to_string()));
        assert_eq!(server.handle(&request.unwrap()).await.status(), 201);
    }
    server
}

pub(crate) fn admin() -> Identity {
    let mut who = Identity::new("admin", [MASTERS.to_owned()]);
    let id = vec!["X509SHA256=0".to_owned()];
    who.extra.insert("authentication.kubernetes.io/credential-id".to_owned(), id);
    who
}

/// Compares the questions that webhooks were asked.
fn questions(asked: &mut [Value], wanted: &Value) -> Option<String> {
    let path = |call: &Value| call["path"].as_str().unwrap().to_owned();
    asked.sort_by_key(path);
    let paths = |calls: &[Value]| calls.iter().map(path).collect::<Vec<_>>();
    let wanted = wanted.as_array().map(Vec::as_slice).unwrap_or_default();
    if paths(asked) != paths(wanted) {
        return Some(format!("asked {:?} instead of {:?}", paths(asked), paths(wanted)));
    }
    asked.iter().zip(wanted).find_map(|(found, wanted)| {
        let text = |call: &Value| call["body"].as_str().unwrap().to_owned();
        let headers = found["headers"] != wanted["headers"];
        let headers =
            headers.then(|| format!("headers {} instead of {}", found["headers"], wanted["headers"]));
        headers.or_else(|| {
            Some(format!("question {}", differs(text(found).trim_end(), text(wanted).trim_end())?))
        })
    })
}

#[tokio::test]
async fn webhooks_are_asked_and_obeyed_as_upstream_does() {
    let record = include_str!("../../../../tests/fixtures/kubernetes/webhooks.json");
    let exchanges: Vec<Value> = serde_json::from_str(record).unwrap();
    let world = Recorded::new().await;
    let mut wrong = Wrong::new(WAITING);
    for exchange in &exchanges {
        let Answered { warnings, difference, mut asked } = world.replay(exchange).await;
        let expected = exchange["answer"]["headers"].get("Warning").unwrap_or(&json!([])).clone();
        let told =
            (expected != json!(warnings)).then(|| format!("warning {warnings:?} instead of {expected}"));
        let difference = difference.or(told).or_else(|| questions(&mut asked, &exchange["calls"]));
        wrong.note(exchange, difference);
    }
    assert!(exchanges.len() >= 100, "{} exchanges", exchanges.len());
    wrong.check(exchanges.len());
}

/// Webhooks and policies that match another version of a custom resource see it as its conversion webhook returns it.
#[tokio::test]
async fn admission_converts_to_equivalent_versions_as_upstream_does() {
    let record = include_str!("../../../../tests/fixtures/kubernetes/equivalent.json");
    let exchanges: Vec<Value> = serde_json::from_str(record).unwrap();
    let world = Recorded::new().await;
    let mut wrong = Wrong::new(&[]);
    for exchange in &exchanges {
        let Answered { difference, mut asked, .. } = world.replay(exchange).await;
        controller::reconcile(&world.server).await.unwrap();
        wrong.note(exchange, difference.or_else(|| questions(&mut asked, &exchange["calls"])));
    }
    wrong.check(exchanges.len());
}

/// A hundred writes wait for a webhook that never answers: each is refused or done as its `failurePolicy` says, once the time of the
/// webhook is over, and whoever asks for something else meanwhile is answered at once.
#[tokio::test]
async fn a_hanging_webhook_blocks_only_matching_requests() {
    for policy in ["Fail", "Ignore"] {
        let others = Others::silent();
        let server = server(&others).await;
        let send = async |method: &str, path: &str, body: Value| {
            let request =
                Request::builder().method(method).uri(path).header("Content-Type", "application/json");
            let answer =
                server.handle(&request.extension(admin()).body(body.to_string().into()).unwrap()).await;
            let status = answer.status().as_u16();
            (status, String::from_utf8(answer.into_body().collected().await.into()).unwrap())
        };
        let hook = json!({
            "name": "slow.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None", "timeoutSeconds": 7,
            "failurePolicy": policy,
            "clientConfig": { "url": format!("{PLACE}/slow"), "caBundle": BASE64_STANDARD.encode(&others.authority) },
            "rules": [{ "apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"] }],
        });
        let hooks = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
        let (status, text) =
            send("POST", hooks, json!({ "metadata": { "name": "slow" }, "webhooks": [hook] })).await;
        assert_eq!(status, 201, "{text}");
        let configmaps = "/api/v1/namespaces/default/configmaps";
        let writes = futures::future::join_all((0..100).map(|at| {
            let object = json!({ "metadata": { "name": format!("a{at}") } });
            send("POST", configmaps, object)
        }));
        let meanwhile = async {
            while *others.connections.lock() < 100 {
                tokio::task::yield_now().await;
            }
            for at in 0..20 {
                let secret = json!({ "metadata": { "name": format!("b{at}") } });
                assert_eq!(send("POST", "/api/v1/namespaces/default/secrets", secret).await.0, 201);
                assert_eq!(send("GET", configmaps, Value::Null).await.0, 200);
            }
            // Nobody was answered yet; now the time of the webhook is over.
            others.clock.advance(std::time::Duration::from_secs(8));
        };
        let (writes, ()) = futures::join!(writes, meanwhile);
        for (status, text) in writes {
            match policy {
                "Fail" => {
                    let why = "failed calling webhook \\\"slow.example.com\\\"";
                    assert!(
                        status == 500 && text.contains(why) && text.contains("context deadline exceeded"),
                        "{text}"
                    );
                }
                _ => assert_eq!(status, 201, "{text}"),
            }
        }
    }
}

#[tokio::test]
async fn a_custom_resource_is_pruned_and_defaulted_after_each_webhook() {
    let specs = Arc::new(parking_lot::Mutex::new(Vec::new()));
    let seen = Arc::clone(&specs);
    let others = Others::new(move |request| {
        let review: Value = serde_json::from_slice(request.body()).unwrap();
        seen.lock().push(review["request"]["object"]["spec"].clone());
        let patch = BASE64_STANDARD.encode(r#"[{"op":"add","path":"/spec","value":{"unknown":1}}]"#);
        let response = json!({ "uid": review["request"]["uid"], "allowed": true, "patchType": "JSONPatch", "patch": patch });
        let review =
            json!({ "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response });
        Some(super::world::json(&review))
    });
    let server = server(&others).await;
    let create = async |path: &str, body: Value| {
        let request = Request::post(path).header("Content-Type", "application/json").extension(admin());
        let (head, body) = server.handle(&request.body(body.to_string().into()).unwrap()).await.into_parts();
        let body: Value = serde_json::from_slice(&body.collected().await).unwrap();
        assert_eq!(head.status, 201, "{body}");
        body
    };
    let spec = json!({ "type": "object", "properties": { "size": { "type": "integer", "default": 3 } } });
    let schema = json!({ "openAPIV3Schema": { "type": "object", "properties": { "spec": spec } } });
    let spec = json!({
        "group": "example.org", "scope": "Cluster", "names": { "plural": "toys", "kind": "Toy" },
        "versions": [{ "name": "v1", "served": true, "storage": true, "schema": schema }],
    });
    let crd = json!({ "metadata": { "name": "toys.example.org" }, "spec": spec });
    create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", crd).await;
    controller::reconcile(&server).await.unwrap();
    let hooks = ["first.example.org", "second.example.org"].map(|name| {
        json!({
            "name": name, "admissionReviewVersions": ["v1"], "sideEffects": "None",
            "clientConfig": { "url": format!("{PLACE}/toys"), "caBundle": BASE64_STANDARD.encode(&others.authority) },
            "rules": [{ "apiGroups": ["example.org"], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["toys"] }],
        })
    });
    let configuration = json!({ "metadata": { "name": "toys" }, "webhooks": hooks });
    create("/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations", configuration).await;

    let toy = json!({ "apiVersion": "example.org/v1", "kind": "Toy", "metadata": { "name": "a" } });
    assert_eq!(create("/apis/example.org/v1/toys", toy).await["spec"], json!({ "size": 3 }));
    assert_eq!(*specs.lock(), [Value::Null, json!({ "size": 3 })]);
}
