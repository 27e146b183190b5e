//! The CRD and APIService controllers while they run: their order, and their work beside many CRDs.
//!
//! Work is counted as the CRDs and APIServices that the store hands out, since nothing is decoded without that.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt};
use http::Request;
use keelson_apiserver::aggregation;
use keelson_apiserver::crd::controller;
use keelson_apiserver::response::Payload;
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::Server;
use keelson_apiserver::store::memory::Memory;
use keelson_apiserver::store::{
    At, Committed, Found, Keys, Lease, Pages, Range, Store, StoreError, StoreEvent, StoredObject, Watch,
    Write,
};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::yield_now;

use super::{common, send_json};
use crate::clock::{Clock, settle};

const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const API_SERVICES: &str = "/apis/apiregistration.k8s.io/v1/apiservices";

/// A store that counts the CRDs and APIServices that it hands out, and whose watches of them can be broken.
#[derive(Default)]
struct Counting {
    inner: Memory,
    values: Arc<AtomicUsize>,
    breaks: watch::Sender<()>,
}

fn count<'a>(values: &AtomicUsize, stored: impl IntoIterator<Item = &'a StoredObject>) {
    let counted = stored.into_iter().filter(|stored| stored.key.starts_with(b"/registry/api")).count();
    values.fetch_add(counted, Ordering::Relaxed);
}

#[async_trait]
impl Store for Counting {
    async fn read(&self, key: &str, at: At) -> Result<Found<Option<StoredObject>>, StoreError> {
        self.inner.read(key, at).await.inspect(|read| count(&self.values, &read.found))
    }

    async fn scan(&self, range: Range) -> Result<Found<Pages>, StoreError> {
        let (Found { found, revision }, values) = (self.inner.scan(range).await?, Arc::clone(&self.values));
        Ok(Found { found: found.inspect_ok(move |page| count(&values, &page.items)).boxed(), revision })
    }

    async fn commit(&self, writes: Vec<Write>) -> Result<Committed, StoreError> {
        // Lets concurrent writers overtake each other.
        yield_now().await;
        self.inner.commit(writes).await
    }

    async fn watch(&self, keys: Keys, after: u64) -> Result<Watch, StoreError> {
        if !keys.start().starts_with("/registry/api") {
            return self.inner.watch(keys, after).await;
        }
        let Watch { changes, request_progress } = self.inner.watch(keys, after).await?;
        let (values, mut breaks) = (Arc::clone(&self.values), self.breaks.subscribe());
        let changes = changes.take_until(async move { breaks.changed().await }).inspect_ok(move |event| {
            if let StoreEvent::Change(change) = event {
                count(&values, &change.now);
            }
        });
        Ok(Watch { changes: changes.boxed(), request_progress })
    }

    async fn changed(
        &self,
        keys: &Keys,
        after: u64,
        at: At,
    ) -> Result<Option<Found<Vec<Bytes>>>, StoreError> {
        self.inner.changed(keys, after, at).await
    }

    async fn lease(&self, seconds: u64) -> Result<Lease, StoreError> {
        self.inner.lease(seconds).await
    }
}

#[derive(Default)]
struct Cluster {
    store: Arc<Counting>,
    clock: Arc<Clock>,
}

impl Cluster {
    /// Another server, with its controllers.
    async fn start(&self) -> Arc<Server> {
        let server = common::within(self.clock.clone(), ServedVersions::default(), self.store.clone(), "{}");
        let server = Arc::new(server);
        let running = Arc::clone(&server);
        tokio::spawn(async move { futures::join!(controller::run(&running), aggregation::run(&running)) });
        self.rest().await;
        server
    }

    /// Lets time pass until the controllers read nothing more. Returns the count of values so far.
    async fn rest(&self) -> usize {
        let values = || self.store.values.load(Ordering::Relaxed);
        loop {
            let before = values();
            for _ in 0..3 {
                settle().await;
                self.clock.advance(Duration::from_secs(1));
            }
            if values() == before {
                return before;
            }
        }
    }

    /// The values that `work` and its consequences take.
    async fn cost(&self, work: impl Future) -> usize {
        let before = self.rest().await;
        work.await;
        self.rest().await - before
    }
}

fn crd(plural: &str, kind: &str, group: &str) -> Value {
    let schema = json!({ "openAPIV3Schema": { "type": "object" } });
    let spec = json!({
        "group": group, "scope": "Cluster", "names": { "plural": plural, "kind": kind },
        "versions": [{ "name": "v1", "served": true, "storage": true, "schema": schema }],
    });
    json!({ "metadata": { "name": format!("{plural}.{group}") }, "spec": spec })
}

/// Creates CRDs in a group, all at once.
async fn define(server: &Server, group: &str, numbers: std::ops::Range<usize>) {
    let crds: Vec<_> = numbers.map(|at| crd(&format!("toy{at}s"), &format!("Toy{at}"), group)).collect();
    join_all(crds.iter().map(|crd| send_json(server, "POST", CRDS, crd))).await;
}

async fn get(server: &Server, path: &str) -> Value {
    send_json(server, "GET", path, &Value::Null).await
}

/// The names of a collection's objects that have a condition.
async fn having(server: &Server, path: &str, condition: &str) -> Vec<String> {
    let has = |object: &&Value| {
        let mut conditions = object["status"]["conditions"].as_array().into_iter().flatten();
        conditions.any(|held| held["type"] == condition && held["status"] == "True")
    };
    let list = get(server, path).await;
    let found = list["items"].as_array().unwrap().iter().filter(has);
    found.map(|object| object["metadata"]["name"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn establishing_a_crd_takes_the_same_work_beside_many_others() {
    let cluster = Cluster::default();
    let server = cluster.start().await;
    let costs = async |group: &str| {
        let one = cluster.cost(define(&server, group, 0..1)).await;
        let ten = cluster.cost(define(&server, group, 1..11)).await;
        let path = format!("{CRDS}/toy0s.{group}");
        [one, ten, cluster.cost(send_json(&server, "DELETE", &path, &Value::Null)).await]
    };
    let alone = costs("first.example.org").await;
    for group in 0..10 {
        define(&server, &format!("other{group}.example.org"), 0..3).await;
    }
    assert_eq!(costs("second.example.org").await, alone);
    assert!(alone[1] <= 10 * alone[0], "{alone:?}");
    assert_eq!(having(&server, CRDS, "Established").await.len(), 50);
    assert!(having(&server, API_SERVICES, "Available").await.contains(&"v1.second.example.org".to_owned()));
}

#[tokio::test]
async fn discovery_and_openapi_read_only_the_crds_that_changed() {
    let cluster = Cluster::default();
    let server = cluster.start().await;
    let fetch = async |group: &str| {
        let own = format!("/apis/{group}/v1");
        for path in ["/apis", &own, "/openapi/v3", &format!("/openapi/v3{own}"), "/openapi/v2"] {
            let request = Request::get(path).extension(common::admin()).body(Bytes::new()).unwrap();
            let body = server.handle(&request).await.into_body().collected().await;
            assert!(String::from_utf8_lossy(&body).contains(&format!("{group}/v1")), "{path}");
        }
    };
    let mut costs = Vec::new();
    for (others, group) in [(0..1, "first.example.org"), (1..30, "second.example.org")] {
        define(&server, "other.example.org", others).await;
        cluster.cost(fetch("other.example.org")).await;
        define(&server, group, 0..1).await;
        costs.push(cluster.cost(fetch(group)).await);
    }
    assert_eq!(costs[1], costs[0]);
}

/// `kubectl wait` fails if it finds `conditions: null`.
#[tokio::test]
async fn a_crd_is_established_when_its_creation_is_answered() {
    let server = Cluster::default().start().await;
    let created = send_json(&server, "POST", CRDS, &crd("toys", "Toy", "example.org")).await;
    assert_eq!(created["status"].get("conditions"), Some(&Value::Null), "as upstream");
    assert_eq!(having(&server, CRDS, "Established").await, ["toys.example.org"]);
}

/// The clock stands still, so the creation cannot end by its timeout.
#[tokio::test]
async fn a_denied_status_update_does_not_hold_up_the_creation_and_is_retried() {
    let cluster = Cluster::default();
    let server = cluster.start().await;
    let policies = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies";
    let bindings = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings";
    let rule = json!({
        "apiGroups": ["*"], "apiVersions": ["*"], "operations": ["UPDATE"], "resources": ["customresourcedefinitions/status"],
    });
    let spec = json!({ "matchConstraints": { "resourceRules": [rule] }, "validations": [{ "expression": "false" }] });
    send_json(&server, "POST", policies, &json!({ "metadata": { "name": "a" }, "spec": spec })).await;
    let spec = json!({ "policyName": "a", "validationActions": ["Deny"] });
    send_json(&server, "POST", bindings, &json!({ "metadata": { "name": "a" }, "spec": spec })).await;

    define(&server, "example.org", 0..1).await;
    assert_eq!(having(&server, CRDS, "Established").await, [""; 0]);
    send_json(&server, "DELETE", &format!("{bindings}/a"), &Value::Null).await;
    cluster.rest().await;
    assert_eq!(having(&server, CRDS, "Established").await, ["toy0s.example.org"]);
}

#[tokio::test]
async fn two_servers_give_a_contested_kind_to_one_crd_at_a_time() {
    let cluster = Cluster::default();
    let servers = [cluster.start().await, cluster.start().await];
    let crds = ["ds", "cs", "bs", "as"].map(|plural| crd(plural, "Toy", "example.org"));
    join_all(crds.iter().zip(servers.iter().cycle()).map(|(crd, at)| send_json(at, "POST", CRDS, crd))).await;
    for _ in &crds {
        cluster.rest().await;
        let established = having(&servers[0], CRDS, "Established").await;
        assert_eq!(established.len(), 1, "{established:?}");
        send_json(&servers[1], "DELETE", &format!("{CRDS}/{}", established[0]), &Value::Null).await;
    }
    cluster.rest().await;
    assert!(!having(&servers[0], API_SERVICES, "Available").await.contains(&"v1.example.org".to_owned()));
}

#[tokio::test]
async fn changes_during_a_broken_watch_are_found_by_the_next_list() {
    let cluster = Cluster::default();
    let server = cluster.start().await;
    define(&server, "old.example.org", 0..1).await;
    cluster.rest().await;
    get(&server, "/apis/old.example.org/v1").await;

    cluster.store.breaks.send_replace(());
    let key = "/registry/apiextensions.k8s.io/customresourcedefinitions/toy0s.old.example.org";
    let revision = cluster.store.get(key).await.unwrap().found.unwrap().revision;
    cluster.store.delete(key, revision).await.unwrap();
    cluster.clock.pass_until(define(&server, "new.example.org", 0..1)).await;
    cluster.rest().await;

    assert_eq!(having(&server, CRDS, "Established").await, ["toy0s.new.example.org"]);
    let mut services = having(&server, API_SERVICES, "Available").await;
    services.retain(|name| name.ends_with("example.org"));
    assert_eq!(services, ["v1.new.example.org"]);
    let groups = get(&server, "/apis").await.to_string();
    assert!(groups.contains("new.example.org") && !groups.contains("old.example.org"));
}

#[tokio::test]
async fn a_watch_follows_its_crd_again_after_a_failure() {
    let cluster = Cluster::default();
    let server = cluster.start().await;
    define(&server, "example.org", 0..1).await;
    let request = Request::get("/apis/example.org/v1/toy0s?watch=1").extension(common::admin());
    let response = server.handle(&request.body(Bytes::new()).unwrap()).await;
    let Payload::Events(events) = response.into_body() else { panic!("no watch") };
    let watch = tokio::spawn(events.count());
    cluster.rest().await;
    cluster.store.breaks.send_replace(());
    cluster.rest().await;
    assert!(!watch.is_finished());
    send_json(&server, "DELETE", &format!("{CRDS}/toy0s.example.org"), &Value::Null).await;
    cluster.rest().await;
    assert!(watch.is_finished());
}
