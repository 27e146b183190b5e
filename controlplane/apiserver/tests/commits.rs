//! The preconditions of a write are checked again at commit, whatever happened since admission.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use http::Request;
use keelson_apiserver::Fence;
use keelson_apiserver::server::Server;
use keelson_apiserver::store::memory::Memory;
use keelson_apiserver::store::{
    At, Committed, Found, Keys, Lease, Pages, Range, Store, StoreError, StoredObject, Watch, Write, WriteOp,
};
use serde_json::{Value, json};

use crate::common;

const CONFIGMAPS: &str = "/api/v1/namespaces/a/configmaps";
const QUOTAS: &str = "/api/v1/namespaces/a/resourcequotas";

/// A store in which somebody changes a key just before each object is written.
struct Meddled {
    inner: Memory,
    key: &'static str,
    then: WriteOp,
}

#[async_trait]
impl Store for Meddled {
    async fn read(&self, key: &str, at: At) -> Result<Found<Option<StoredObject>>, StoreError> {
        self.inner.read(key, at).await
    }

    async fn scan(&self, range: Range) -> Result<Found<Pages>, StoreError> {
        self.inner.scan(range).await
    }

    async fn commit(&self, writes: Vec<Write>) -> Result<Committed, StoreError> {
        if writes[0].key.contains("/configmaps/")
            && writes[0].op != WriteOp::Compare
            && let Some(held) = self.inner.get(self.key).await?.found
            && held.value != Bytes::from_static(b"meddled")
        {
            let write =
                Write { key: self.key.to_owned(), mod_revision: held.revision, op: self.then.clone() };
            self.inner.commit(vec![write]).await?;
        }
        self.inner.commit(writes).await
    }

    async fn watch(&self, keys: Keys, after: u64) -> Result<Watch, StoreError> {
        self.inner.watch(keys, after).await
    }

    async fn lease(&self, seconds: u64) -> Result<Lease, StoreError> {
        self.inner.lease(seconds).await
    }
}

async fn send(server: &Server, method: &str, path: &str, body: Value, fence: Option<Fence>) -> (u16, Value) {
    let mut request = Request::builder()
        .method(method)
        .uri(path)
        .header("Content-Type", "application/json")
        .extension(common::admin())
        .body(Bytes::from(body.to_string()))
        .unwrap();
    if let Some(fence) = fence {
        request.extensions_mut().insert(fence);
    }
    let answer = server.handle(&request).await;
    let status = answer.status().as_u16();
    (status, serde_json::from_slice(&answer.into_body().collected().await).unwrap())
}

fn object(kind: &str, name: &str) -> Value {
    json!({ "apiVersion": "v1", "kind": kind, "metadata": { "name": name } })
}

async fn with_namespace(store: Arc<dyn Store>) -> Server {
    let server = common::server(store, "{}");
    let (status, answer) = send(&server, "POST", "/api/v1/namespaces", object("Namespace", "a"), None).await;
    assert_eq!(status, 201, "{answer}");
    server
}

#[tokio::test]
async fn nothing_is_made_in_a_namespace_that_went_meanwhile() {
    let inner = Memory::default();
    let key = "/registry/namespaces/a";
    let server = with_namespace(Arc::new(Meddled { inner: inner.clone(), key, then: WriteOp::Delete })).await;
    let (status, answer) = send(&server, "POST", CONFIGMAPS, object("ConfigMap", "b"), None).await;
    assert_eq!((status, &answer["message"]), (404, &json!("namespaces \"a\" not found")));
    assert!(inner.get("/registry/configmaps/a/b").await.unwrap().found.is_none());
}

#[tokio::test]
async fn a_namespace_that_only_changed_holds_nobody_up() {
    let then = WriteOp::Put(Bytes::from_static(b"meddled"), 0);
    let inner = Memory::default();
    let server =
        with_namespace(Arc::new(Meddled { inner: inner.clone(), key: "/registry/namespaces/a", then })).await;
    let (status, answer) = send(&server, "POST", CONFIGMAPS, object("ConfigMap", "b"), None).await;
    assert_eq!(status, 201, "{answer}");
}

#[tokio::test]
async fn a_former_leader_cannot_write() {
    let server = with_namespace(Arc::new(Memory::default())).await;
    send(&server, "POST", "/api/v1/namespaces", object("Namespace", "kube-system"), None).await;
    let mut lease = object("Lease", "leader");
    lease["apiVersion"] = "coordination.k8s.io/v1".into();
    let leases = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";
    let (_, held) = send(&server, "POST", leases, lease, None).await;
    let version: u64 = held["metadata"]["resourceVersion"].as_str().unwrap().parse().unwrap();
    let now = Fence { lease: "leader", version };
    let past = Fence { version: version - 1, ..now.clone() };
    let one = format!("{CONFIGMAPS}/b");
    let mut changed = object("ConfigMap", "b");
    changed["data"] = json!({ "a": "b" });
    for (method, path, body) in [
        ("POST", CONFIGMAPS, object("ConfigMap", "b")),
        ("PUT", one.as_str(), changed),
        ("DELETE", one.as_str(), json!({ "kind": "DeleteOptions", "apiVersion": "v1" })),
    ] {
        let (status, answer) = send(&server, method, path, body.clone(), Some(past.clone())).await;
        assert_eq!((status, &answer["details"]["name"]), (409, &json!("leader")), "{method}: {answer}");
        let (status, answer) = send(&server, method, path, body, Some(now.clone())).await;
        assert!(status < 300, "{method}: {answer}");
    }
}

/// A quota that counts everything of `hard`, and has counted nothing.
async fn with_quota(server: &Server, name: &str, hard: Value) {
    let mut quota = object("ResourceQuota", name);
    quota["spec"] = json!({ "hard": hard });
    assert_eq!(send(server, "POST", QUOTAS, quota.clone(), None).await.0, 201);
    let used: serde_json::Map<_, _> =
        hard.as_object().unwrap().keys().map(|name| (name.clone(), json!("0"))).collect();
    quota["status"] = json!({ "hard": hard, "used": used });
    assert_eq!(send(server, "PUT", &format!("{QUOTAS}/{name}/status"), quota, None).await.0, 200);
}

/// The used amount of a resource in each quota.
async fn used(server: &Server, what: &str) -> Vec<String> {
    let (_, quotas) = send(server, "GET", QUOTAS, Value::Null, None).await;
    let used = quotas["items"].as_array().unwrap().iter().map(|quota| &quota["status"]["used"][what]);
    used.filter_map(|used| used.as_str().map(str::to_owned)).collect()
}

/// The store in memory refuses two quotas of one revision.
#[tokio::test]
async fn several_quotas_are_charged_at_a_revision_each() {
    let inner = Memory::default();
    let server = with_namespace(Arc::new(inner.clone())).await;
    let hard = json!({ "configmaps": "2", "resourcequotas": "3" });
    with_quota(&server, "a", hard.clone()).await;
    with_quota(&server, "b", hard.clone()).await;
    with_quota(&server, "c", hard).await;
    assert_eq!(used(&server, "resourcequotas").await, ["2", "1", "0"]);
    for (name, code) in [("a", 201), ("a", 409), ("b", 201), ("c", 403)] {
        let (status, answer) = send(&server, "POST", CONFIGMAPS, object("ConfigMap", name), None).await;
        assert_eq!(status, code, "{answer}");
    }
    assert_eq!(used(&server, "configmaps").await, ["2"; 3]);
}

#[tokio::test]
async fn an_object_that_is_not_written_charges_no_quota() {
    let inner = Memory::default();
    let key = "/registry/namespaces/a";
    let server = with_namespace(Arc::new(Meddled { inner: inner.clone(), key, then: WriteOp::Delete })).await;
    for name in ["a", "b", "c"] {
        with_quota(&server, name, json!({ "configmaps": "2" })).await;
    }
    let (status, answer) = send(&server, "POST", CONFIGMAPS, object("ConfigMap", "b"), None).await;
    assert_eq!((status, &answer["message"]), (404, &json!("namespaces \"a\" not found")));
    assert_eq!(used(&server, "configmaps").await, ["0"; 3]);
}

/// Everybody asks at once, of two servers that know nothing of each other.
#[tokio::test]
async fn a_quota_of_a_hundred_is_full_with_the_hundredth_object() {
    let store = Arc::new(Memory::default());
    let servers = [Arc::new(with_namespace(store.clone()).await), Arc::new(common::server(store, "{}"))];
    let mut quota = object("ResourceQuota", "q");
    quota["spec"] = json!({ "hard": { "configmaps": "100" } });
    assert_eq!(send(&servers[0], "POST", QUOTAS, quota.clone(), None).await.0, 201);
    quota["status"] = json!({ "hard": { "configmaps": "100" }, "used": { "configmaps": "0" } });
    assert_eq!(send(&servers[0], "PUT", &format!("{QUOTAS}/q/status"), quota, None).await.0, 200);
    let clients = (0..16).map(|client: usize| {
        let server = Arc::clone(&servers[client % 2]);
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            let makes = |at| {
                let map = object("ConfigMap", &format!("m-{client}-{at}"));
                let sent = send(&server, "POST", CONFIGMAPS, map, None);
                let (status, answer) = runtime.block_on(sent);
                assert!([201, 403].contains(&status), "{answer}");
                status == 201
            };
            (0..12).filter(|at| makes(*at)).count()
        })
    });
    let made: usize = clients.collect::<Vec<_>>().into_iter().map(|client| client.join().unwrap()).sum();
    let (_, kept) = send(&servers[0], "GET", CONFIGMAPS, Value::Null, None).await;
    let (_, quota) = send(&servers[1], "GET", &format!("{QUOTAS}/q"), Value::Null, None).await;
    assert_eq!((made, kept["items"].as_array().unwrap().len()), (100, 100));
    assert_eq!(quota["status"]["used"]["configmaps"], "100");
}
