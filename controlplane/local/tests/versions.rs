//! What a `resourceVersion` means, in reads, lists and watches, on every store.
//!
//! Expectations: Kubernetes' documentation of API concepts ("Resource versions"), and the recorded answers of a real
//! kube-apiserver in `tests/fixtures/kubernetes/lists.json` and `requests.json`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use http::Request;
use keelson_apiserver::response::Payload;
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::{Ambient, Options, Server, Sleep};
use keelson_apiserver::store::Store;
use keelson_schema::Schema;
use serde_json::{Value, json};

use crate::common::Kit;
use crate::server;

const PATH: &str = "/api/v1/namespaces/n/configmaps";

async fn ask(server: &Server, method: &str, path: &str, body: Option<Value>) -> (u16, Value) {
    let (code, text) = ask_text(server, method, path, body).await;
    (code, serde_json::from_str(&text).unwrap_or(Value::Null))
}

async fn ask_text(server: &Server, method: &str, path: &str, body: Option<Value>) -> (u16, String) {
    let request = Request::builder().method(method).uri(path).header("Accept", "application/json");
    let request = request.header("Content-Type", "application/json").extension(server::admin());
    let body = body.map_or(Bytes::new(), |body| body.to_string().into());
    let (parts, payload) = server.handle(&request.body(body).unwrap()).await.into_parts();
    (parts.status.as_u16(), String::from_utf8(payload.collected().await.to_vec()).unwrap())
}

fn config_map(name: &str, data: &str) -> Option<Value> {
    let metadata = json!({ "name": name });
    Some(json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": { "k": data } }))
}

fn revision(object: &Value) -> u64 {
    object["metadata"]["resourceVersion"].as_str().expect("it has one").parse().unwrap()
}

async fn namespace(server: &Server) {
    let namespace = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": "n" } });
    assert_eq!(ask(server, "POST", "/api/v1/namespaces", Some(namespace)).await.0, 201);
}

/// `a=1 b=2`: the names of a list with their data; or the code and reason of a refusal.
fn summary((code, answer): (u16, Value)) -> String {
    let shown = |item: &Value| {
        format!("{}={}", item["metadata"]["name"].as_str().unwrap(), item["data"]["k"].as_str().unwrap())
    };
    match (code, answer["items"].as_array()) {
        (200, Some(items)) => items.iter().map(shown).collect::<Vec<_>>().join(" "),
        (200, None) => shown(&answer),
        _ => format!("{code} {}", answer["reason"].as_str().unwrap_or("-")),
    }
}

#[tokio::test]
async fn a_resource_version_means_the_same_on_every_store() {
    for kit in Kit::all().await {
        let server = server::server(kit.store.clone(), "{}");
        namespace(&server).await;
        // a=1 at `first`, b=1 at `second`, a=2 at `third`, c=1 at `newest`.
        let first = revision(&ask(&server, "POST", PATH, config_map("a", "1")).await.1);
        let second = revision(&ask(&server, "POST", PATH, config_map("b", "1")).await.1);
        let third = revision(&ask(&server, "PUT", &format!("{PATH}/a"), config_map("a", "2")).await.1);
        let newest = revision(&ask(&server, "POST", PATH, config_map("c", "1")).await.1);
        let (_, page) = ask(&server, "GET", &format!("{PATH}?limit=1"), None).await;
        let fresh = page["metadata"]["continue"].as_str().unwrap();
        let (_, page) = ask(&server, "GET", &format!("{PATH}?limit=1&resourceVersion={second}"), None).await;
        let old = page["metadata"]["continue"].as_str().unwrap();
        let (all, future) = ("a=2 b=1 c=1", newest + 1000);
        kit.compact(third).await;

        let exact = "&resourceVersionMatch=Exact";
        let at_least = "&resourceVersionMatch=NotOlderThan";
        let rows = [
            ("/a".to_owned(), "a=2"),
            ("/a?resourceVersion=0".to_owned(), "a=2"),
            (format!("/a?resourceVersion={first}"), "a=2"),
            (format!("/a?resourceVersion={future}"), "504 Timeout"),
            (String::new(), all),
            ("?resourceVersion=".to_owned(), all),
            ("?resourceVersion=0".to_owned(), all),
            // From memory, whole: the limit does not count.
            ("?resourceVersion=0&limit=1".to_owned(), all),
            (format!("?resourceVersion=0{at_least}"), all),
            (format!("?resourceVersion=0{exact}"), "422 Invalid"),
            (format!("?resourceVersion={first}"), all),
            (format!("?resourceVersion={first}{at_least}"), all),
            (format!("?resourceVersion={first}&limit=5{at_least}"), all),
            (format!("?resourceVersion={future}{at_least}"), "504 Timeout"),
            (format!("?resourceVersion={future}"), "504 Timeout"),
            (format!("?resourceVersion={future}{exact}"), "504 Timeout"),
            (format!("?resourceVersion={third}{exact}"), "a=2 b=1"),
            (format!("?resourceVersion={newest}{exact}"), all),
            (format!("?resourceVersion={second}{exact}"), "410 Expired"),
            // With a limit and nothing else said, as it always was.
            (format!("?resourceVersion={third}&limit=5"), "a=2 b=1"),
            (format!("?resourceVersion={first}&limit=5"), "410 Expired"),
            (format!("?limit=5&continue={fresh}"), "b=1 c=1"),
            (format!("?limit=5&continue={old}"), "410 Expired"),
            (format!("?limit=5&continue={fresh}&resourceVersion={newest}"), "400 BadRequest"),
            ("?resourceVersionMatch=Exact".to_owned(), "422 Invalid"),
        ];
        for (query, expected) in rows {
            let found = summary(ask(&server, "GET", &format!("{PATH}{query}"), None).await);
            assert_eq!(found, expected, "{}: {query}", kit.name);
        }

        // What is left of a list whose revision is gone can be had as of now.
        let (_, refusal) = ask(&server, "GET", &format!("{PATH}?limit=1&continue={old}"), None).await;
        let go_on = refusal["metadata"]["continue"].as_str().expect("a token");
        let found = summary(ask(&server, "GET", &format!("{PATH}?limit=5&continue={go_on}"), None).await);
        assert_eq!(found, "b=1 c=1", "{}", kit.name);
        watches(&kit, &server, [first, third, newest, future]).await;
    }
}

/// The events of a watch that ends at once, `ADDED a=1`, and only those that are there at once.
async fn watches(kit: &Kit, server: &Server, [first, third, newest, future]: [u64; 4]) {
    let rows = [
        (String::new(), "ADDED a=2, ADDED b=1, ADDED c=1"),
        ("&resourceVersion=0".to_owned(), "ADDED a=2, ADDED b=1, ADDED c=1"),
        (format!("&resourceVersion={third}"), "ADDED c=1"),
        (format!("&resourceVersion={newest}"), ""),
        (format!("&resourceVersion={future}"), ""),
        (format!("&resourceVersion={first}"), "ERROR Expired"),
    ];
    for (query, expected) in rows {
        let request = Request::get(format!("{PATH}?watch=true{query}")).header("Accept", "application/json");
        let request = request.extension(server::admin()).body(Bytes::new()).unwrap();
        let patient = patient(kit.store.clone());
        // A server where time does not pass, so that the events of a store behind a network come before the end.
        let _ = server;
        let Payload::Events(mut events) = patient.handle(&request).await.into_body() else {
            panic!("a watch")
        };
        let mut found = Vec::new();
        let count = expected.split(", ").filter(|event| !event.is_empty()).count();
        for _ in 0..count {
            let event: Value = serde_json::from_slice(&events.next().await.unwrap()).unwrap();
            let object = &event["object"];
            let what = match event["type"].as_str().unwrap() {
                "ERROR" => object["reason"].as_str().unwrap().to_owned(),
                _ => summary((200, object.clone())),
            };
            found.push(format!("{} {what}", event["type"].as_str().unwrap()));
        }
        assert_eq!(found.join(", "), expected, "{}: {query}", kit.name);
        let more = tokio::time::timeout(Duration::from_millis(50), events.next()).await;
        assert!(matches!(more, Err(_) | Ok(None)), "{}: {query}: {more:?}", kit.name);
    }
}

/// A world where no time is ever over.
struct Patient;

impl Ambient for Patient {
    fn now(&self) -> String {
        "2026-01-02T03:04:05Z".to_owned()
    }

    fn uptime(&self) -> Duration {
        Duration::ZERO
    }

    fn sleep(&self, _: Duration) -> Sleep {
        Box::pin(std::future::pending())
    }

    fn random(&self, bytes: &mut [u8]) {
        bytes.fill(7);
    }
}

fn patient(store: Arc<dyn Store>) -> Server {
    let options = Options {
        served_versions: ServedVersions::default(),
        address: "192.0.2.1:6443".to_owned(),
        version: Bytes::new(),
    };
    Server::new(Schema::current(), store, Arc::new(Patient), options)
}

#[tokio::test]
async fn a_read_waits_for_a_revision_that_is_on_its_way() {
    for kit in Kit::all().await {
        let server = patient(kit.store.clone());
        namespace(&server).await;
        let newest = revision(&ask(&server, "POST", PATH, config_map("a", "1")).await.1);
        for (name, query) in [("b", ""), ("c", "&resourceVersionMatch=Exact"), ("d", "&limit=9")] {
            let next = revision(&ask(&server, "GET", PATH, None).await.1) + 1;
            let ahead = format!("{PATH}?resourceVersion={next}{query}");
            let (found, _) = futures::join!(ask(&server, "GET", &ahead, None), async {
                ask(&server, "POST", PATH, config_map(name, "1")).await
            });
            assert_eq!(found.0, 200, "{}: {}", kit.name, found.1);
            assert!(revision(&found.1) == next && next > newest, "{}: {}", kit.name, found.1);
        }
    }
}
