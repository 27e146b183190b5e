//! `ImagePolicyWebhook`: the reviews that a real kube-apiserver sent, and how it handled the responses
//! (`tests/fixtures/kubernetes/images.json`).

use std::sync::Arc;

use bytes::Bytes;
use http::Response;
use keelson_apiserver::admission::{Settings, configuration};
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::{Options, Server};
use keelson_apiserver::store::memory::Memory;
use keelson_schema::Schema;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::admission_webhooks::admin;
use super::world::{Others, Way};
use crate::replay::request;

/// What somebody says to every question, and what they were asked.
#[derive(Default)]
struct Said {
    answer: Value,
    asked: Vec<Value>,
}

/// A server that asks them, with the settings of the record.
async fn server(others: &Arc<Others>, settings: &Value) -> Server {
    let kubeconfig = json!({
        "current-context": "c", "contexts": [{ "name": "c", "context": { "cluster": "k" } }],
        "clusters": [{ "name": "k", "cluster": {
            "server": "https://127.0.0.1:9443/images", "certificate-authority": "authority",
        } }],
    });
    let files = |name: &str| match name {
        "kubeconfig" => Ok(Bytes::from(kubeconfig.to_string())),
        "authority" => Ok(Bytes::from(others.authority.clone())),
        other => Err(format!("nobody named {other}")),
    };
    let mut admission = Settings {
        enabled: vec!["ImagePolicyWebhook".to_owned()],
        disabled: vec!["ServiceAccount".to_owned()],
        ..Settings::default()
    };
    assert_eq!(admission.validate().len(), 1, "it needs its settings");
    configuration::read(&mut admission, &settings.to_string().into(), &files).unwrap();
    assert_eq!(admission.validate(), Vec::<String>::new());
    let options =
        Options { served_versions: ServedVersions::default(), address: String::new(), version: "{}".into() };
    let server = Server::new(Schema::current(), Arc::new(Memory::default()), others.clock.clone(), options)
        .with_admission(&admission)
        .with_network(Arc::new(Way(Arc::clone(others))));
    let asked = json!({
        "method": "POST", "path": "/api/v1/namespaces", "headers": { "Content-Type": "application/json" },
        "body": json!({ "metadata": { "name": "default" } }).to_string(),
    });
    assert_eq!(send(&server, &asked).await.0, 201);
    server
}

async fn send(server: &Server, asked: &Value) -> (u16, Value) {
    let mut asked = request(asked);
    asked.extensions_mut().insert(admin());
    let answer = server.handle(&asked).await;
    let status = answer.status().as_u16();
    (status, serde_json::from_slice(&answer.into_body().collected().await).unwrap())
}

#[tokio::test]
async fn the_image_policy_webhook_matches_upstream() {
    let record: Value =
        serde_json::from_str(include_str!("../../../../tests/fixtures/kubernetes/images.json")).unwrap();
    for round in record.as_array().unwrap() {
        let said = Arc::new(Mutex::new(Said::default()));
        let others = Others::new({
            let said = Arc::clone(&said);
            move |asked| {
                let mut said = said.lock();
                said.asked.push(json!({
                    "path": asked.uri().path_and_query().unwrap().as_str(),
                    "agent": asked.headers()["user-agent"].to_str().unwrap(),
                    "body": String::from_utf8_lossy(asked.body()).trim_end(),
                }));
                let answer = Response::builder().status(said.answer["status"].as_u64().unwrap() as u16);
                let answer = answer.header("Content-Type", said.answer["type"].as_str().unwrap());
                Some(answer.body(said.answer["body"].as_str().unwrap().to_owned().into()).unwrap())
            }
        });
        let server = server(&others, &round["settings"]).await;
        for exchange in round["exchanges"].as_array().unwrap() {
            let name = exchange["name"].as_str().unwrap();
            *said.lock() = Said { answer: exchange["says"].clone(), asked: Vec::new() };
            // Whoever fails is asked again after a while.
            let sent = send(&server, &exchange["request"]);
            let (status, answer) = others.clock.pass_until(sent).await;
            assert_eq!(status, exchange["status"], "{name}: {answer}");
            if status >= 300 {
                assert_eq!(answer["message"], exchange["message"], "{name}");
            }
            assert_eq!(Value::from(said.lock().asked.clone()), exchange["asked"], "{name}");
        }
    }
}
