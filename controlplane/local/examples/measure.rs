//! What watches and selectors cost, in CPU time: `cargo run --release -p keelson-local --example measure`.
//!
//! A member with the memory engine and an API server in front of it, without HTTP. Without sharing each watch has an API
//! server of its own, so that it finds nothing another one has made.

#[path = "../tests/common/mod.rs"]
mod common;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use http::Request;
use keelson_apiserver::access::{Identity, MASTERS};
use keelson_apiserver::response::Payload;
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::{Ambient, Options, Server, Sleep};
use keelson_apiserver::store::{Filter, Keys, Range, Store, Write, WriteOp};
use keelson_local::LocalStore;
use keelson_schema::Schema;
use keelson_schema::codec::{self, Format};
use serde_json::json;

const WATCHES: usize = 1000;
const EVENTS: usize = 200;
const PODS: usize = 10_000;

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

fn api_server(store: &Arc<dyn Store>) -> Arc<Server> {
    let options = Options {
        served_versions: ServedVersions::default(),
        address: "192.0.2.1:6443".to_owned(),
        version: Bytes::new(),
    };
    Arc::new(Server::new(Schema::current(), store.clone(), Arc::new(Patient), options))
}

/// CPU time of all threads: the one that serves, and those that read long ranges.
fn cpu() -> Duration {
    let threads = std::fs::read_dir("/proc/self/task").unwrap();
    let spent = |thread: std::io::Result<std::fs::DirEntry>| -> u64 {
        let text = std::fs::read_to_string(thread.unwrap().path().join("schedstat")).unwrap();
        text.split(' ').next().unwrap().parse().unwrap()
    };
    Duration::from_nanos(threads.map(spent).sum())
}

/// A pod of some 4 KB, as it is stored.
fn pod(number: usize, round: usize) -> Bytes {
    let env: Vec<_> = (0..40)
        .map(|at| json!({ "name": format!("VARIABLE_{at}"), "value": format!("what it is set to, {at}") }))
        .collect();
    let labels =
        json!({ "app": format!("app-{}", number % 100), "pod-template-hash": "5d4f8c7b9", "tier": "web" });
    let container = json!({
        "name": "main", "image": "registry.example.com/team/app:1.2.3", "env": env,
        "resources": { "requests": { "cpu": "100m", "memory": "128Mi" } },
        "volumeMounts": [{ "name": "data", "mountPath": "/data" }],
    });
    let text = json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {
            "name": format!("pod-{number:05}"), "namespace": "n", "labels": labels,
            "uid": format!("00000000-0000-4000-8000-{number:012}"), "creationTimestamp": "2026-01-02T03:04:05Z",
            "annotations": { "round": round.to_string() },
        },
        "spec": { "nodeName": format!("node-{}", number % 100), "containers": [container],
            "volumes": [{ "name": "data", "emptyDir": {} }] },
        "status": { "phase": "Running", "podIP": "10.0.0.1", "podIPs": [{ "ip": "10.0.0.1" }] },
    });
    let schema = Schema::current();
    let decoded = codec::decode(schema, Format::Json, &text.to_string().into(), None, false).unwrap();
    codec::encode(schema, Format::Protobuf, decoded.id, &decoded.object).into()
}

fn request(path: &str, media: &str) -> Request<Bytes> {
    let admin = Identity::new("admin", [MASTERS.to_owned()]);
    Request::get(path).header("Accept", media).extension(admin).body(Bytes::new()).unwrap()
}

async fn fan_out(store: &Arc<dyn Store>, servers: &[Arc<Server>], watches: usize, what: &str, query: &str) {
    let revision = store.get("/none").await.unwrap().revision;
    let path = format!("/api/v1/pods?watch=true&resourceVersion={revision}{query}");
    let mut tasks = Vec::new();
    for at in 0..watches {
        let request = request(&path, "application/json");
        let Payload::Events(mut events) = servers[at % servers.len()].handle(&request).await.into_body()
        else {
            panic!("a watch")
        };
        tasks.push(tokio::spawn(async move {
            let mut bytes = 0;
            for _ in 0..EVENTS {
                bytes += events.next().await.expect("an event").len();
            }
            bytes
        }));
    }
    let began = cpu();
    let mut after = 0;
    for round in 0..EVENTS {
        let writes = vec![Write {
            key: "/registry/pods/n/pod".into(),
            mod_revision: after,
            op: WriteOp::Put(pod(0, round), 0),
        }];
        let keelson_apiserver::store::Committed::Done(revision) = store.commit(writes).await.unwrap() else {
            panic!("nobody else writes")
        };
        after = revision;
    }
    let mut bytes = 0;
    for task in tasks {
        bytes += task.await.unwrap();
    }
    let took = cpu() - began;
    store.delete("/registry/pods/n/pod", after).await.unwrap();
    let per_event = took / u32::try_from(EVENTS).unwrap();
    let each = per_event / u32::try_from(watches).unwrap();
    println!("{what}: {watches} watches: {per_event:?} an event, {each:?} a watch and event, {bytes} bytes");
}

async fn timed<F: Future>(what: &str, times: u32, mut work: impl FnMut() -> F) {
    work().await;
    let began = cpu();
    for _ in 0..times {
        work().await;
    }
    println!("{what}: {:?}", (cpu() - began) / times);
}

fn main() {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(run());
}

async fn run() {
    let member = common::members::Member::alone().await;
    let store: Arc<dyn Store> = Arc::new(LocalStore::new(member.state.clone()));
    let shared = [api_server(&store)];
    fan_out(&store, &shared, 1, "one", "").await;
    fan_out(&store, &shared, WATCHES, "shared", "").await;
    fan_out(&store, &shared, WATCHES, "shared, selected by label", "&labelSelector=app%3Dapp-0").await;
    fan_out(&store, &shared, WATCHES, "shared, selected by node", "&fieldSelector=spec.nodeName%3Dnode-0")
        .await;
    let apart: Vec<_> = (0..100).map(|_| api_server(&store)).collect();
    fan_out(&store, &apart, apart.len(), "not shared", "").await;

    for first in (0..PODS).step_by(100) {
        let write = |number| Write {
            key: format!("/registry/pods/n/pod-{number:05}"),
            mod_revision: 0,
            op: WriteOp::Put(pod(number, 0), 0),
        };
        store.commit((first..first + 100).map(write).collect()).await.unwrap();
    }
    let server = &shared[0];
    println!("{PODS} pods of {} bytes", pod(0, 0).len());
    let range = || Range::of(Keys::Prefix("/registry/pods/".to_owned()));
    timed("read them all", 5, || async { store.list(range()).await.unwrap().found.items.len() }).await;
    let none = Filter::new(|_| false);
    timed("read them all and drop them", 5, || async {
        store.list(Range { filter: Some(none.clone()), ..range() }).await.unwrap().found.items.len()
    })
    .await;
    for (what, query, media) in [
        ("list 100 by label", "?labelSelector=app%3Dapp-7", "application/json"),
        ("list 100 by node", "?fieldSelector=spec.nodeName%3Dnode-7", "application/json"),
        ("list all, JSON", "", "application/json"),
        ("list all, protobuf", "", "application/vnd.kubernetes.protobuf"),
    ] {
        let path = format!("/api/v1/pods{query}");
        let answer =
            || async { server.handle(&request(&path, media)).await.into_body().collected().await.len() };
        println!("{what}: {} bytes", answer().await);
        timed(what, 5, answer).await;
    }
}
