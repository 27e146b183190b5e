//! Lists with selectors, with an index of what is selected and without one.
//!
//! The in-memory store has no index and scans. Both must agree at every revision, for any writer and any encoding.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use http::Request;
use keelson_apiserver::catalog::Catalog;
use keelson_apiserver::selector::{fields, labels, terms};
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::Server;
use keelson_apiserver::store::memory::Memory;
use keelson_apiserver::store::{Filter, IndexQuery, Keys, Range, Store, Written};
use keelson_local::LocalStore;
use keelson_schema::Schema;
use keelson_schema::codec::{self, Format};
use serde_json::{Value, json};

use crate::common::members::Member;
use crate::server;

const PODS: usize = 400;

/// A pod as our server writes it, as one who writes JSON does, or as nobody can read it.
fn pod(number: usize, round: usize) -> Bytes {
    let app = format!("app-{}", (number + round) % 40);
    let text = json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": { "name": name(number), "namespace": "n", "labels": { "app": app, "tier": "web" } },
        "spec": { "nodeName": format!("node-{}", number % 50), "containers": [{ "name": "main", "image": "i" }] },
        "status": { "phase": if number.is_multiple_of(97) { "Failed" } else { "Running" } },
    });
    let text = Bytes::from(text.to_string());
    if number % 101 == 7 {
        return text;
    }
    let decoded = codec::decode(Schema::current(), Format::Json, &text, None, false).unwrap();
    codec::encode(Schema::current(), Format::Protobuf, decoded.id, &decoded.object).into()
}

fn name(number: usize) -> String {
    format!("pod-{number:04}")
}

/// Two stores with the same history, and a server before each.
struct Pair {
    stores: [Arc<dyn Store>; 2],
    servers: [Server; 2],
    _member: Member,
}

impl Pair {
    async fn new() -> Pair {
        let member = Member::alone().await;
        let local: Arc<dyn Store> = Arc::new(LocalStore::new(member.state.clone()));
        let memory: Arc<dyn Store> = Arc::new(Memory::default());
        let servers = [&local, &memory].map(|store| server::server(store.clone(), "{}"));
        Pair { stores: [local, memory], servers, _member: member }
    }

    /// Writes the same into both, past the servers; none deletes.
    async fn write(&self, number: usize, value: Option<Bytes>) {
        let key = format!("/registry/pods/n/{}", name(number));
        for store in &self.stores {
            let held = store.get(&key).await.unwrap().found.map_or(0, |kept| kept.revision);
            let written = match &value {
                Some(value) => store.put(&key, held, value.clone()).await,
                None => store.delete(&key, held).await,
            };
            assert!(matches!(written, Ok(Written::Done(_))), "{key}");
        }
    }

    /// How many values the local store reads to find one app.
    async fn looked_at(&self) -> usize {
        let catalog = Catalog::new(Schema::current(), &ServedVersions::default());
        let selector = labels::Selector::parse("app=app-3").unwrap();
        let groups = terms::required(&selector, None::<&fields::Selector>).into();
        let sought = IndexQuery { terms: Arc::new(terms::Terms::new(&catalog)), groups };
        let looked_at = Arc::new(AtomicUsize::new(0));
        let counted = looked_at.clone();
        let wants = move |_: &Bytes| {
            counted.fetch_add(1, Ordering::Relaxed);
            false
        };
        let filter = Some(Filter { index_query: Some(sought), ..Filter::new(wants) });
        let range = Range { filter, ..Range::of(Keys::Prefix("/registry/pods/".to_owned())) };
        self.stores[0].list(range).await.unwrap();
        looked_at.load(Ordering::Relaxed)
    }

    /// What both answer, as names; `query` may hold the revision of each.
    async fn list(&self, query: impl Fn(usize) -> String) -> Vec<String> {
        let mut answers = Vec::new();
        for (at, server) in self.servers.iter().enumerate() {
            answers.push(names_of_all_pages(server, &query(at)).await);
        }
        assert_eq!(answers[0], answers[1], "{}", query(0));
        answers.remove(0)
    }
}

/// The names of all pages, a `|` after each page.
async fn names_of_all_pages(server: &Server, query: &str) -> Vec<String> {
    let (mut names, mut query) = (Vec::new(), query.to_owned());
    loop {
        let request = Request::get(format!("/api/v1/pods?{query}")).header("Accept", "application/json");
        let request = request.extension(server::admin()).body(Bytes::new()).unwrap();
        let answer = server.handle(&request).await.into_body().collected().await;
        let answer: Value = serde_json::from_slice(&answer).unwrap();
        let Some(items) = answer["items"].as_array() else { panic!("{query}: {answer}") };
        names.extend(items.iter().map(|item| item["metadata"]["name"].as_str().unwrap().to_owned()));
        names.push("|".to_owned());
        let Some(token) = answer["metadata"]["continue"].as_str() else { return names };
        let first = query.split("&continue").next().unwrap().split("&resourceVersion").next().unwrap();
        query = format!("{first}&continue={token}");
    }
}

#[tokio::test]
async fn a_list_with_selectors_is_the_same_with_an_index_at_every_revision() {
    let pair = Pair::new().await;
    for number in 0..PODS {
        pair.write(number, Some(pod(number, 0))).await;
    }
    let selectors = [
        ("labelSelector=app%3Dapp-3", 10),
        ("labelSelector=app+in+(app-3,app-4),tier", 20),
        ("labelSelector=app%3Dapp-3,tier!%3Dweb", 0),
        ("fieldSelector=spec.nodeName%3Dnode-7", 8),
        ("fieldSelector=status.phase%3DFailed", 5),
        ("fieldSelector=spec.nodeName%3Dnode-7&labelSelector=app%3Dapp-7", 2),
        ("labelSelector=none", 0),
        ("labelSelector=app!%3Dapp-3", PODS - 10),
    ];
    for (selector, expected) in selectors {
        let found = pair.list(|_| selector.to_owned()).await;
        assert_eq!(found.len() - 1, expected, "{selector}");
    }
    // The first question begins to build the index, which then finds those sought, and those in JSON.
    while pair.looked_at().await > 20 {
        tokio::task::yield_now().await;
    }
    let mut revisions = Vec::new();
    for round in 1..3 {
        for number in (0..PODS).step_by(1 + round) {
            pair.write(number, Some(pod(number, round))).await;
        }
        for number in (0..PODS).step_by(31) {
            pair.write(number, None).await;
            pair.write(number, Some(pod(number, round * 5))).await;
        }
        pair.write(round, None).await;
        let mut newest = [0; 2];
        for (at, store) in pair.stores.iter().enumerate() {
            newest[at] = store.get("/none").await.unwrap().revision;
        }
        revisions.push(newest);
        assert!(pair.looked_at().await < 60, "the index follows");
        for (selector, _) in selectors {
            let all = pair.list(|_| selector.to_owned()).await;
            let paged = pair.list(|_| format!("{selector}&limit=3")).await;
            let without_ends =
                |names: Vec<String>| names.into_iter().filter(|name| name != "|").collect::<Vec<_>>();
            assert_eq!(without_ends(paged), without_ends(all), "{selector}");
            for past in &revisions {
                let exactly = "resourceVersionMatch=Exact&resourceVersion";
                pair.list(|at| format!("{selector}&limit=70&{exactly}={}", past[at])).await;
            }
        }
    }
}
