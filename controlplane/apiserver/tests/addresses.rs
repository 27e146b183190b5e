//! Allocation of cluster IPs and node ports, with concurrent servers and crashes.

use std::collections::HashSet;
use std::future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::{Either, join_all, select};
use http::Request;
use keelson_apiserver::addresses::PortRange;
use keelson_apiserver::addresses::repair::Repair;
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::{Ambient, Server, Sleep};
use keelson_apiserver::store::memory::Memory;
use keelson_apiserver::store::{
    At, Committed, Found, Keys, Lease, Pages, Range, Store, StoreError, StoredObject, Watch, Write, WriteOp,
};
use keelson_schema::special::time::{self, Precision};
use serde_json::{Value, json};

use crate::common;
use crate::far::Far;

const SERVICES: &str = "/api/v1/namespaces/default/services";
const ADDRESSES: &str = "/apis/networking.k8s.io/v1/ipaddresses";

async fn send(server: &Server, method: &str, path: &str, body: Value) -> (u16, Value) {
    let body = if body.is_null() { Bytes::new() } else { Bytes::from(body.to_string()) };
    let media_type = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
    let request = Request::builder().method(method).uri(path).header("Content-Type", media_type);
    let request = request.extension(common::admin()).body(body).unwrap();
    let answer = server.handle(&request).await;
    let status = answer.status().as_u16();
    (status, serde_json::from_slice(&answer.into_body().collected().await).unwrap())
}

async fn get(server: &Server, path: &str) -> Value {
    let (status, found) = send(server, "GET", path, Value::Null).await;
    assert_eq!(status, 200, "{found}");
    found
}

/// A server with a namespace and these ranges.
async fn cluster(store: &Memory, ranges: Value) -> Server {
    let server = common::server(Arc::new(store.clone()), "{}");
    send(&server, "POST", "/api/v1/namespaces", json!({ "metadata": { "name": "default" } })).await;
    let range = json!({ "metadata": { "name": "kubernetes" }, "spec": { "cidrs": ranges } });
    let (status, made) = send(&server, "POST", "/apis/networking.k8s.io/v1/servicecidrs", range).await;
    assert_eq!(status, 201, "{made}");
    server
}

fn service(name: &str, spec: Value) -> Value {
    let mut service = json!({ "metadata": { "name": name }, "spec": { "ports": [{ "port": 80 }] } });
    for (field, value) in spec.as_object().unwrap() {
        service["spec"][field] = value.clone();
    }
    service
}

async fn make(server: &Server, name: &str, spec: Value) -> Value {
    let (status, made) = send(server, "POST", SERVICES, service(name, spec)).await;
    assert_eq!(status, 201, "{made}");
    made
}

fn texts(list: &Value) -> Vec<&str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str).collect()
}

/// Names of the addresses that are given.
async fn given(server: &Server) -> Vec<String> {
    let list = get(server, ADDRESSES).await;
    let names = list["items"].as_array().unwrap().iter().map(|item| &item["metadata"]["name"]);
    names.map(|name| name.as_str().unwrap().to_owned()).collect()
}

/// Every address that is given is one service's, and every service's address is given.
async fn check_exact(server: &Server) -> usize {
    let services = get(server, SERVICES).await;
    let services = services["items"].as_array().unwrap();
    let held: Vec<String> =
        services.iter().flat_map(|one| texts(&one["spec"]["clusterIPs"])).map(str::to_owned).collect();
    let distinct: HashSet<&String> = held.iter().collect();
    assert_eq!(distinct.len(), held.len(), "two services have one address");
    let mut given = given(server).await;
    let mut held = held.clone();
    given.sort();
    held.sort();
    assert_eq!(given, held);
    let findings = Repair::default().run(server).await.unwrap();
    assert_eq!(findings, [], "the repair finds nothing");
    held.len()
}

/// Lets a request go on for so many steps, and drops it.
async fn interrupted<F: Future>(steps: usize, request: F) {
    let count = AtomicUsize::new(steps);
    let over = std::future::poll_fn(|context| {
        context.waker().wake_by_ref();
        let left = count.load(Ordering::Relaxed);
        count.store(left.saturating_sub(1), Ordering::Relaxed);
        if left == 0 { std::task::Poll::Ready(()) } else { std::task::Poll::Pending }
    });
    match select(pin!(request), over).await {
        Either::Left(_) | Either::Right(_) => {}
    }
}

#[tokio::test]
async fn fifty_clients_on_three_servers_get_every_address_once() {
    let store = Far::default();
    cluster(&store.0, json!(["10.96.0.0/28"])).await;
    let servers = [(); 3].map(|()| common::server(Arc::new(store.clone()), "{}"));
    for round in 0..4 {
        let clients = (0..50).map(async |client| {
            let (server, name) = (&servers[client % 3], format!("s{round}-{client}"));
            // Half of all requests end somewhere on their way.
            if client % 2 == 0 {
                let service = service(&name, json!({ "type": "NodePort" }));
                return interrupted(client, send(server, "POST", SERVICES, service)).await;
            }
            let (status, answer) = send(server, "POST", SERVICES, service(&name, json!({}))).await;
            let is_full = format!(
                "Internal error occurred: failed to allocate a serviceIP for Service \"{name}\": range is full"
            );
            assert!(status == 201 || answer["message"] == is_full, "{answer}");
        });
        join_all(clients).await;
        assert_eq!(check_exact(&servers[round % 3]).await, 14, "exactly as many as the range has");
        let gone = (0..50).map(async |client| {
            let path = format!("{SERVICES}/s{round}-{client}");
            let request = send(&servers[client % 3], "DELETE", &path, Value::Null);
            if client % 4 == 1 { interrupted(client / 4, request).await } else { drop(request.await) }
        });
        join_all(gone).await;
        check_exact(&servers[round % 3]).await;
        send(&servers[0], "DELETE", SERVICES, Value::Null).await;
        assert_eq!(check_exact(&servers[1]).await, 0);
    }
}

#[tokio::test]
async fn a_type_change_releases_unneeded_allocations() {
    let store = Memory::default();
    let server = cluster(&store, json!(["10.96.0.0/16", "fd00::/112"])).await;
    let one = format!("{SERVICES}/web");
    let made = make(&server, "web", json!({ "type": "NodePort", "ipFamilyPolicy": "PreferDualStack" })).await;
    assert_eq!(made["spec"]["ipFamilies"], json!(["IPv4", "IPv6"]));
    assert_eq!(made["spec"]["clusterIP"], made["spec"]["clusterIPs"][0]);
    let port = made["spec"]["ports"][0]["nodePort"].as_i64().unwrap();
    assert!((30_086..=32_767).contains(&port), "{port} is not one that is drawn");
    assert_eq!(check_exact(&server).await, 2);

    let change = |spec: Value| send(&server, "PATCH", &one, json!({ "spec": spec }));
    let (status, single) = change(json!({ "ipFamilyPolicy": "SingleStack" })).await;
    assert_eq!(
        (status, &single["spec"]["clusterIPs"]),
        (200, &json!([made["spec"]["clusterIP"]])),
        "{single}"
    );
    assert_eq!(check_exact(&server).await, 1);
    let (status, outside) = change(json!({ "type": "ExternalName", "externalName": "db.example.com" })).await;
    assert_eq!((status, &outside["spec"]["clusterIP"]), (200, &Value::Null), "{outside}");
    assert_eq!(check_exact(&server).await, 0);
    let taken = json!({ "type": "NodePort", "ports": [{ "port": 80, "nodePort": port }] });
    make(&server, "next", taken).await;
    let (status, back) = change(json!({ "type": "ClusterIP", "externalName": null })).await;
    assert_eq!(status, 200, "{back}");
    assert_eq!(check_exact(&server).await, 2);
}

/// The words are upstream's (`ipallocator/interfaces.go`, `portallocator/allocator.go`).
#[tokio::test]
async fn allocated_or_out_of_range_requests_are_rejected() {
    let store = Memory::default();
    let server = cluster(&store, json!(["10.96.0.0/16"])).await;
    make(&server, "web", json!({ "clusterIP": "10.96.0.9", "type": "NodePort", "ports": [{ "port": 80, "nodePort": 30_001 }] })).await;
    let refused = async |spec: Value, why: &str| {
        let (status, answer) = send(&server, "POST", SERVICES, service("other", spec)).await;
        assert_eq!((status, answer["message"].as_str().unwrap()), (422, why));
    };
    let address = "Service \"other\" is invalid: spec.clusterIPs: Invalid value:";
    refused(
        json!({ "clusterIP": "10.96.0.9" }),
        &format!(
            "{address} [\"10.96.0.9\"]: failed to allocate IP 10.96.0.9: provided IP is already allocated"
        ),
    )
    .await;
    refused(
        json!({ "clusterIP": "10.97.0.1" }),
        &format!("{address} [\"10.97.0.1\"]: failed to allocate IP 10.97.0.1: the provided network does not match the current range"),
    )
    .await;
    let port = "Service \"other\" is invalid: spec.ports[0].nodePort: Invalid value:";
    refused(
        json!({ "type": "NodePort", "ports": [{ "port": 80, "nodePort": 30_001 }] }),
        &format!("{port} 30001: provided port is already allocated"),
    )
    .await;
    refused(
        json!({ "type": "NodePort", "ports": [{ "port": 80, "nodePort": 80 }] }),
        &format!(
            "{port} 80: provided port is not in the valid range. The range of valid ports is 30000-32767"
        ),
    )
    .await;
    assert_eq!(check_exact(&server).await, 1);
}

#[tokio::test]
async fn repair_fixes_inconsistent_allocations() {
    let store = Memory::default();
    let server = cluster(&store, json!(["10.96.0.0/16"])).await;
    make(&server, "web", json!({ "clusterIP": "10.96.0.9", "type": "NodePort", "ports": [{ "port": 80, "nodePort": 30_001 }] })).await;
    for key in ["/registry/ipaddresses/10.96.0.9", "/registry/ranges/servicenodeports"] {
        let held = store.get(key).await.unwrap().found.unwrap();
        store.delete(key, held.revision).await.unwrap();
    }
    let held = json!({
        "metadata": { "name": "10.96.0.10", "labels": { "ipaddress.kubernetes.io/managed-by": "ipallocator.k8s.io", "ipaddress.kubernetes.io/ip-family": "IPv4" } },
        "spec": { "parentRef": { "resource": "pods", "namespace": "default", "name": "web" } },
    });
    assert_eq!(send(&server, "POST", ADDRESSES, held).await.0, 201);
    let findings = Repair::default().run(&server).await.unwrap();
    let notes: Vec<&str> = findings.iter().map(|finding| finding.note.as_str()).collect();
    assert_eq!(
        notes,
        [
            "Cluster IP [IPv4]: 10.96.0.9 is not allocated; repairing",
            "IPAddress 10.96.0.10 appears to have been modified, not referencing a Service \
             &ParentReference{Group:,Resource:pods,Namespace:default,Name:web,}: cleaning up",
            "Port 30001 is not allocated; repairing",
        ]
    );
    assert_eq!(check_exact(&server).await, 1);
    let all = store.list(Range::of(Keys::Prefix("/registry/ranges/".to_owned()))).await.unwrap();
    assert_eq!(all.found.items.len(), 1);
}

/// `tests/fixtures/kubernetes/node_ports.json`: what a real kube-apiserver takes as a range, and what one with ten ports answers.
#[tokio::test]
async fn ports_of_nodes_are_those_of_the_range_as_upstream() {
    let record: Value =
        serde_json::from_str(include_str!("../../../tests/fixtures/kubernetes/node_ports.json")).unwrap();
    for flag in record["flags"].as_array().unwrap() {
        let here = flag["value"].as_str().unwrap().parse::<PortRange>();
        // Upstream calls the default nothing until it is used.
        let there = flag["range"].as_str().map(|range| if range.is_empty() { "30000-32767" } else { range });
        assert_eq!(here.ok().map(|range| range.to_string()).as_deref(), there, "{flag}");
    }
    let store = Memory::default();
    let server = cluster(&store, json!(["10.96.0.0/16"])).await;
    let server = server.with_node_ports("31000-31009".parse().unwrap());
    for exchange in record["answers"].as_array().unwrap() {
        let (status, answer) = send(&server, "POST", SERVICES, exchange["service"].clone()).await;
        assert_eq!(status, exchange["status"], "{answer}");
        if status != 201 {
            assert_eq!(answer["message"], exchange["message"]);
        }
    }
}

#[tokio::test]
async fn another_range_of_ports_leaves_services_theirs() {
    let store = Memory::default();
    let ranged = |server: Server, range: &str| server.with_node_ports(range.parse().unwrap());
    let before = ranged(cluster(&store, json!(["10.96.0.0/16"])).await, "31000-31009");
    let at = |port: i64| json!({ "type": "NodePort", "ports": [{ "port": 80, "nodePort": port }] });
    make(&before, "outside", at(31_001)).await;
    make(&before, "inside", at(31_008)).await;
    let after = ranged(common::server(Arc::new(store.clone()), "{}"), "31005-31014");
    let notes: Vec<String> =
        Repair::default().run(&after).await.unwrap().into_iter().map(|finding| finding.note).collect();
    let note = "Port 31001 is not within the port range 31005-31014; please recreate service";
    assert_eq!(notes, [note]);
    let (status, refused) = send(&after, "POST", SERVICES, service("other", at(31_008))).await;
    assert_eq!(status, 422, "{refused}");
    make(&after, "new", at(31_014)).await;
    // Whoever still has the range of before follows the new one until it looks at everything itself.
    make(&before, "late", at(31_013)).await;
    assert_eq!(send(&after, "DELETE", &format!("{SERVICES}/outside"), Value::Null).await.0, 200);
}

/// A hook between the reservation of addresses and the write of their service.
#[derive(Clone, Copy)]
enum Trouble {
    /// The server dies.
    Crash,
    /// Somebody deletes a key.
    Deletion(&'static str),
}

struct Troubled {
    inner: Memory,
    trouble: Trouble,
}

#[async_trait]
impl Store for Troubled {
    async fn read(&self, key: &str, at: At) -> Result<Found<Option<StoredObject>>, StoreError> {
        self.inner.read(key, at).await
    }

    async fn scan(&self, range: Range) -> Result<Found<Pages>, StoreError> {
        self.inner.scan(range).await
    }

    async fn commit(&self, writes: Vec<Write>) -> Result<Committed, StoreError> {
        let is_service = writes[0].key.contains("/services/specs/") && writes[0].op != WriteOp::Compare;
        match self.trouble {
            Trouble::Crash if is_service => future::pending().await,
            Trouble::Deletion(key) if is_service => {
                if let Some(held) = self.inner.get(key).await?.found {
                    self.inner.delete(key, held.revision).await?;
                }
            }
            _ => {}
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

/// So many seconds after the time at which requests of the other servers here are made.
#[derive(Default)]
struct Later(AtomicI64);

impl Ambient for Later {
    fn now(&self) -> String {
        let mut now = time::parse(&common::Still::default().now(), Precision::Second).unwrap();
        now.seconds += self.0.load(Ordering::Relaxed);
        time::format(now, Precision::Second)
    }

    fn uptime(&self) -> Duration {
        Duration::ZERO
    }

    fn sleep(&self, _: Duration) -> Sleep {
        Box::pin(future::ready(()))
    }

    fn random(&self, bytes: &mut [u8]) {
        bytes.fill(7);
    }
}

/// A store with two addresses, reserved by a request whose server died before it wrote the service `web`.
async fn with_leaked_addresses() -> Memory {
    let store = Memory::default();
    cluster(&store, json!(["10.96.0.0/16", "fd00::/112"])).await;
    let dying = Troubled { inner: store.clone(), trouble: Trouble::Crash };
    let dying = common::server(Arc::new(dying), "{}");
    let both = json!(["10.96.0.9", "fd00::9"]);
    let spec = json!({ "ipFamilyPolicy": "RequireDualStack", "clusterIP": both[0], "clusterIPs": both });
    interrupted(100, send(&dying, "POST", SERVICES, service("web", spec))).await;
    store
}

#[tokio::test]
async fn addresses_of_a_crashed_request_come_free_after_the_grace_period() {
    let store = with_leaked_addresses().await;
    let later = Arc::new(Later::default());
    let server = common::within(later.clone(), ServedVersions::default(), Arc::new(store), "{}");
    let leaked = ["10.96.0.9", "fd00::9"];
    for seconds in [0, 60] {
        later.0.store(seconds, Ordering::Relaxed);
        assert_eq!(Repair::default().run(&server).await.unwrap(), []);
        assert_eq!(given(&server).await, leaked, "the service may still be written");
    }
    later.0.store(61, Ordering::Relaxed);
    let findings = Repair::default().run(&server).await.unwrap();
    let notes: Vec<&str> = findings.iter().map(|finding| finding.note.as_str()).collect();
    let note =
        |address| format!("IPAddress: {address} for Service default/web appears to have leaked: cleaning up");
    assert_eq!(notes, leaked.map(note));
    make(&server, "other", json!({ "clusterIP": "10.96.0.9" })).await;
    assert_eq!(check_exact(&server).await, 1);
}

/// The first service of a cluster has a fixed address, and several servers make it at once.
#[tokio::test]
async fn the_service_for_which_an_address_is_reserved_gets_it_at_once() {
    let store = with_leaked_addresses().await;
    let server = common::server(Arc::new(store), "{}");
    let asked = json!({ "clusterIP": "10.96.0.9" });
    let (status, refused) = send(&server, "POST", SERVICES, service("other", asked.clone())).await;
    assert_eq!(status, 422, "{refused}");
    make(&server, "web", asked.clone()).await;
    let (status, again) = send(&server, "POST", SERVICES, service("web", asked)).await;
    let why = "provided IP is already allocated";
    assert!(status == 422 && again["message"].as_str().unwrap().ends_with(why), "{again}");
    let second =
        json!({ "spec": { "ipFamilyPolicy": "RequireDualStack", "clusterIPs": ["10.96.0.9", "fd00::9"] } });
    let (status, both) = send(&server, "PATCH", &format!("{SERVICES}/web"), second).await;
    assert_eq!(status, 200, "{both}");
    assert_eq!(check_exact(&server).await, 2);
}

#[tokio::test]
async fn a_rejected_service_leaks_no_address() {
    let store = Memory::default();
    let server = cluster(&store, json!(["10.96.0.0/16", "fd00::/112"])).await;
    make(&server, "web", json!({})).await;
    let both = |port: i64| json!({ "ipFamilyPolicy": "RequireDualStack", "ports": [{ "port": port }] });
    for (name, port, code) in [("web", 80, 409), ("other", 0, 422)] {
        let (status, refused) = send(&server, "POST", SERVICES, service(name, both(port))).await;
        assert_eq!(status, code, "{refused}");
        assert_eq!(check_exact(&server).await, 1);
    }
    // Refused at the last moment: the addresses are reserved by then.
    let trouble = Trouble::Deletion("/registry/namespaces/default");
    let late = common::server(Arc::new(Troubled { inner: store.clone(), trouble }), "{}");
    let before = store.get("").await.unwrap().revision;
    let (status, refused) = send(&late, "POST", SERVICES, service("other", both(80))).await;
    assert_eq!((status, &refused["message"]), (404, &json!("namespaces \"default\" not found")));
    let after = store.get("").await.unwrap().revision;
    assert_eq!(after, before + 5, "two are reserved and released, and the namespace went");
    assert_eq!(check_exact(&server).await, 1);
}
