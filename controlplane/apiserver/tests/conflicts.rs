//! Concurrent updates of one object on several servers: responses match the stored history, and every conflict is real.
//!
//! Source: the rules of resourceVersion (`apiserver/pkg/storage/etcd3/store.go`, `GuaranteedUpdate`) and of who owns a field
//! (sigs.k8s.io/structured-merge-diff).

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use http::Request;
use keelson_apiserver::server::Server;
use keelson_apiserver::store::Store;
use serde_json::{Value, json};

use crate::common;
use crate::far::Far;

const ALL: &str = "/api/v1/namespaces/n/configmaps";
const ONE: &str = "/api/v1/namespaces/n/configmaps/shared";
const CLIENTS: usize = 50;
const ROUNDS: usize = 4;

async fn send(server: &Server, method: &str, path: &str, kind: &str, body: &Value) -> (u16, Value) {
    let request = Request::builder().method(method).uri(path).header("Content-Type", kind);
    let body = if body.is_null() { Bytes::new() } else { body.to_string().into() };
    let answer = server.handle(&request.extension(common::admin()).body(body).unwrap()).await;
    let status = answer.status().as_u16();
    (status, serde_json::from_slice(&answer.into_body().collected().await).unwrap())
}

fn version(object: &Value) -> u64 {
    object["metadata"]["resourceVersion"].as_str().unwrap().parse().unwrap()
}

/// What a client did, and what became of it.
struct Done {
    /// The version that an update was made from.
    from: Option<u64>,
    /// Whoever else had to be asked.
    manager: String,
    status: u16,
    answer: Value,
    /// The newest version before the request, and after its answer.
    between: (u64, u64),
}

async fn newest(store: &Far) -> u64 {
    store.0.get("/registry/").await.unwrap().revision
}

/// Reads and replaces, adds a field of its own, counts with a test before it, or applies what others apply, too.
async fn step(server: &Server, store: &Far, client: usize, round: usize) -> Done {
    let own = format!("c{client}");
    let manager = format!("m{client}");
    let (mut from, before) = (None, newest(store).await);
    let path = format!("{ONE}?fieldManager={manager}");
    let (status, answer) = match (client + round) % 4 {
        0 => {
            let (_, mut object) = send(server, "GET", ONE, "", &Value::Null).await;
            from = Some(version(&object));
            object["data"][&own] = round.to_string().into();
            send(server, "PUT", &path, "application/json", &object).await
        }
        1 => {
            let patch = json!({ "data": { own: round.to_string() } });
            send(server, "PATCH", &path, "application/merge-patch+json", &patch).await
        }
        2 => {
            let value = round.to_string();
            let patch = json!([{ "op": "add", "path": format!("/data/{own}"), "value": value }]);
            send(server, "PATCH", &path, "application/json-patch+json", &patch).await
        }
        _ => {
            let object = json!({
                "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "shared" },
                "data": { "wanted-by-all": manager },
            });
            send(server, "PATCH", &path, "application/apply-patch+yaml", &object).await
        }
    };
    Done { from, manager, status, answer, between: (before, newest(store).await) }
}

/// Every state that the object had, by its version.
async fn history(server: &Server, since: u64) -> BTreeMap<u64, Value> {
    let query = format!("{ALL}?watch=true&resourceVersion={}", since - 1);
    let request = Request::get(query).header("Accept", "application/json").extension(common::admin());
    let events = server.handle(&request.body(Bytes::new()).unwrap()).await.into_body().collected().await;
    let events = serde_json::Deserializer::from_slice(&events).into_iter::<Value>();
    let objects = events.map(|event| event.unwrap()["object"].take());
    objects.filter(|object| object["kind"] == "ConfigMap").map(|object| (version(&object), object)).collect()
}

#[tokio::test]
async fn fifty_clients_change_one_object_and_every_answer_is_justified() {
    let store = Far::default();
    let servers = [(); 3].map(|()| common::server(Arc::new(store.clone()), "{}"));
    let json = "application/json";
    send(&servers[0], "POST", "/api/v1/namespaces", json, &json!({ "metadata": { "name": "n" } })).await;
    let object = json!({ "metadata": { "name": "shared" }, "data": { "first": "" } });
    let (_, made) = send(&servers[0], "POST", ALL, json, &object).await;
    let clients = (0..CLIENTS).map(async |client| {
        let mut done = Vec::new();
        for round in 0..ROUNDS {
            done.push(step(&servers[client % 3], &store, client, round).await);
        }
        done
    });
    let done: Vec<Done> = join_all(clients).await.into_iter().flatten().collect();
    let history = history(&servers[1], version(&made)).await;
    let (mut changed, mut overtaken, mut disputed) = (0, 0, 0);
    for Done { from, manager, status, answer, between } in &done {
        match (status, from) {
            (200, _) => {
                let version = version(answer);
                assert_eq!(history.get(&version), Some(answer), "what is answered is what was kept");
                changed += 1;
                if let Some(from) = from.filter(|from| *from != version) {
                    let before = history.range(..version).next_back().unwrap().0;
                    assert_eq!(*before, from, "nothing was between what it read and what it wrote");
                }
            }
            (409, Some(from)) => {
                let next = history.range(from + 1..).next().map(|(version, _)| *version);
                assert!(next.is_some_and(|next| next <= between.1), "{answer}: nobody was faster");
                overtaken += 1;
            }
            (409, None) => {
                let cause = answer["details"]["causes"][0]["message"].as_str().unwrap();
                let owner = cause.strip_prefix("conflict with \"").unwrap().split('"').next().unwrap();
                assert_ne!(owner, manager);
                let owns = |object: &Value| {
                    let mut entries = object["metadata"]["managedFields"].as_array().unwrap().iter();
                    entries.any(|entry| {
                        entry["manager"] == owner && !entry["fieldsV1"]["f:data"]["f:wanted-by-all"].is_null()
                    })
                };
                let first = history.range(..=between.0).next_back().map_or(0, |(version, _)| *version);
                let mut seen = history.range(first..=between.1);
                assert!(seen.any(|(_, object)| owns(object)), "{owner} never owned it: {answer}");
                disputed += 1;
            }
            other => panic!("{other:?}: {answer}"),
        }
    }
    assert!(changed > 50 && overtaken > 10 && disputed > 10, "{changed} {overtaken} {disputed}");
}
