//! The audit webhook backend, against a real kube-apiserver (`tests/fixtures/kubernetes/audit_webhook.json`).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use keelson_apiserver::audit::{Audit, BatchConfig, Format, Mode, Policy, Webhook, WebhookSettings};
use keelson_apiserver::outgoing::Peer;
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::{Options, Server};
use keelson_apiserver::store::memory::Memory;
use keelson_schema::Schema;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::admission_webhooks::admin;
use super::world::{Others, Way};
use crate::clock::settle;
use crate::replay::request;

/// Somebody who takes events, or does not.
struct Kit {
    others: Arc<Others>,
    posts: Arc<Mutex<Vec<Value>>>,
    takes: Arc<Mutex<bool>>,
    audit: Arc<Audit>,
    server: Server,
}

impl Kit {
    async fn new(mode: Mode, event_bytes_max: Option<usize>) -> Kit {
        let (posts, takes): (Arc<Mutex<Vec<Value>>>, _) = (Arc::default(), Arc::new(Mutex::new(true)));
        let others = Others::new({
            let (posts, takes) = (Arc::clone(&posts), Arc::clone(&takes));
            move |asked: &Request<Bytes>| {
                let header = |name: &str| asked.headers()[name].to_str().unwrap().to_owned();
                posts.lock().push(json!({
                    "path": asked.uri().path_and_query().unwrap().as_str(),
                    "headers": {
                        "User-Agent": header("user-agent"), "Accept": header("accept"), "Content-Type": header("content-type"),
                    },
                    "body": String::from_utf8_lossy(asked.body()),
                }));
                Some(
                    Response::builder()
                        .status(if *takes.lock() { 200 } else { 500 })
                        .body("{}".into())
                        .unwrap(),
                )
            }
        });
        let settings = WebhookSettings {
            url: "https://127.0.0.1:9443/audit".to_owned(),
            peer: Peer { ca_bundle: others.authority.clone().into(), ..Peer::default() },
            initial_backoff: Duration::from_secs(10),
            mode,
            event_bytes_max,
        };
        let network = Arc::new(Way(Arc::clone(&others)));
        let webhook = Webhook::new(settings, network, others.clock.clone());
        // What must not begin without a record is written when it begins.
        let omitted = if mode == Mode::BlockingStrict { "ResponseComplete" } else { "RequestReceived" };
        let policy = "apiVersion: audit.k8s.io/v1\nkind: Policy\nomitStages: [OMITTED]\nrules:\n\
                      - {level: RequestResponse, namespaces: [large]}\n\
                      - {level: Metadata, namespaces: [default], resources: [{group: '', resources: [configmaps]}]}\n- level: None\n";
        let policy = Policy::parse(policy.replace("OMITTED", omitted).as_bytes()).unwrap();
        let audit = Audit::new(policy, vec![(Format::Json, Box::new(webhook))], others.clock.clone());
        let options = Options {
            served_versions: ServedVersions::default(),
            address: String::new(),
            version: "{}".into(),
        };
        let server =
            Server::new(Schema::current(), Arc::new(Memory::default()), others.clock.clone(), options)
                .with_audit(Arc::clone(&audit));
        let kit = Kit { others, posts, takes, audit, server };
        for name in ["default", "large"] {
            kit.make("/api/v1/namespaces", json!({ "metadata": { "name": name } })).await;
        }
        kit
    }

    async fn send(&self, asked: &Value) -> (u16, String) {
        let mut asked = request(asked);
        asked.headers_mut().insert("user-agent", "fixture".parse().unwrap());
        asked.extensions_mut().insert(admin());
        let answer = self.server.handle(&asked).await;
        let status = answer.status().as_u16();
        (status, String::from_utf8(answer.into_body().collected().await.into()).unwrap())
    }

    async fn make(&self, path: &str, object: Value) -> (u16, String) {
        let headers = json!({ "Content-Type": "application/json" });
        self.send(&json!({ "method": "POST", "path": path, "headers": headers, "body": object.to_string() }))
            .await
    }

    /// Lets time pass until somebody was sent so many times something.
    async fn posts(&self, count: usize) -> Vec<Value> {
        for _ in 0..2_000 {
            if self.posts.lock().len() >= count {
                return self.posts.lock().clone();
            }
            settle().await;
            self.others.clock.advance(Duration::from_secs(1));
        }
        panic!("only {} came", self.posts.lock().len());
    }
}

/// Without what a run chooses, and the address that only a socket has.
fn settled(post: &Value) -> Value {
    let mut post = post.clone();
    let mut body: Value = serde_json::from_str(post["body"].as_str().unwrap()).unwrap();
    for event in body["items"].as_array_mut().unwrap() {
        for chosen in ["auditID", "requestReceivedTimestamp", "stageTimestamp", "sourceIPs"] {
            event[chosen] = Value::Null;
        }
        event["user"]["extra"] = Value::Null;
        // Two bindings allow it there, and the reason is the one that was found first.
        event["annotations"]["authorization.k8s.io/reason"] = Value::Null;
    }
    post["body"] = body;
    post
}

#[tokio::test]
async fn events_are_sent_in_batches_as_upstream_sends_them() {
    let record: Value =
        serde_json::from_str(include_str!("../../../../tests/fixtures/kubernetes/audit_webhook.json"))
            .unwrap();
    let kit = Kit::new(Mode::Batch(BatchConfig::default()), None).await;
    for asked in record["requests"].as_array().unwrap() {
        kit.send(asked).await;
    }
    assert!(kit.posts.lock().is_empty(), "no request waits, and a batch has its time");
    let posts = kit.posts(1).await;
    assert_eq!(posts.iter().map(settled).collect::<Vec<_>>(), [settled(&record["post"])]);
    let begin = |post: &Value| post["body"].as_str().unwrap().split("auditID").next().unwrap().to_owned();
    assert_eq!(begin(&posts[0]), begin(&record["post"]));
}

#[tokio::test]
async fn a_full_batch_is_sent_at_once_and_retried_on_failure() {
    let batches = BatchConfig { events_max: 2, buffer_size: 3, throttle: None, ..BatchConfig::default() };
    let kit = Kit::new(Mode::Batch(batches), None).await;
    *kit.takes.lock() = false;
    let path = "/api/v1/namespaces/default/configmaps";
    for name in ["a", "b"] {
        assert_eq!(kit.make(path, json!({ "metadata": { "name": name } })).await.0, 201);
    }
    let posts = kit.posts(2).await;
    assert_eq!(posts[0], posts[1], "the same events again");
    *kit.takes.lock() = true;
    kit.posts(3).await;
    let taken = kit.posts.lock().len();
    assert_eq!(kit.make(path, json!({ "metadata": { "name": "c" } })).await.0, 201);
    let finished = kit.audit.finish();
    let finished = tokio::time::timeout(Duration::from_secs(120), finished).await;
    assert!(finished.is_ok(), "the last events need no time of a batch");
    assert_eq!(kit.posts.lock().len(), taken + 1);
}

#[tokio::test]
async fn blocking_mode_waits_for_delivery() {
    let path = "/api/v1/namespaces/default/configmaps";
    let kit = Kit::new(Mode::Blocking, Some(900)).await;
    assert_eq!(kit.make(path, json!({ "metadata": { "name": "a" } })).await.0, 201);
    assert_eq!(kit.posts.lock().len(), 1, "before the answer");
    let object = json!({ "metadata": { "name": "a" }, "data": { "a": "b".repeat(2_000) } });
    assert_eq!(kit.make("/api/v1/namespaces/large/configmaps", object).await.0, 201);
    let event = kit.posts.lock()[1]["body"].as_str().unwrap().to_owned();
    assert!(event.contains("\"audit.k8s.io/truncated\":\"true\"") && !event.contains("bbbb"), "{event}");
    *kit.takes.lock() = false;
    let (answer, ()) = futures::join!(kit.make(path, json!({ "metadata": { "name": "b" } })), async {
        kit.posts(7).await;
    });
    assert_eq!(answer.0, 201, "nobody took it, and the request is done nevertheless");

    let kit = Kit::new(Mode::BlockingStrict, None).await;
    *kit.takes.lock() = false;
    let (answer, _) = futures::join!(kit.make(path, json!({ "metadata": { "name": "a" } })), kit.posts(5));
    let why = format!("Internal Server Error: \"{path}\": failed to store audit event\n");
    assert_eq!(answer, (500, why));
}
