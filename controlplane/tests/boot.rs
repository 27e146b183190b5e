//! The bootstrap objects compared with a kube-apiserver's (`tests/fixtures/kubernetes/boot.json`).

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use keelson_apiserver::access::{Identity, MASTERS};
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::{Ambient, Options, Server, Sleep};
use keelson_apiserver::store::Store;
use keelson_apiserver::store::memory::Memory;
use keelson_controlplane::ambient::SystemClock;
use keelson_controlplane::authentication_trust::ClusterAuthenticationInfo;
use keelson_controlplane::bootstrap::Bootstrap;
use keelson_controlplane::registration::Registration;
use keelson_schema::Schema;
use serde_json::Value;

/// What a server chooses by itself.
const CHOSEN: [&str; 3] = ["uid", "resourceVersion", "creationTimestamp"];

fn server(store: &Arc<Memory>) -> Server {
    server_at(store, Arc::new(SystemClock))
}

fn server_at(store: &Arc<Memory>, ambient: Arc<dyn Ambient>) -> Server {
    let options = Options {
        served_versions: ServedVersions::default(),
        address: "192.0.2.1:6443".to_owned(),
        version: Bytes::new(),
    };
    Server::new(Schema::current(), store.clone(), ambient, options)
}

fn presence(address: &str) -> Registration {
    let trust =
        ClusterAuthenticationInfo { client_ca: "<any>\n".to_owned(), ..ClusterAuthenticationInfo::default() };
    Registration {
        address: address.parse().unwrap(),
        host: "vm".to_owned(),
        trust,
        reconciles_endpoints: true,
    }
}

async fn list(server: &Server, path: &str) -> Vec<Value> {
    let request = Request::get(path)
        .header("Accept", "application/json")
        .extension(Identity::new("admin", [MASTERS.to_owned()]))
        .body(Bytes::new())
        .unwrap();
    let answer = server.handle(&request).await;
    let mut list: Value = serde_json::from_slice(&answer.into_body().collected().await).unwrap();
    list["items"]
        .as_array_mut()
        .unwrap_or_else(|| panic!("{path} is no list"))
        .drain(..)
        .map(settled)
        .collect()
}

fn settled(mut object: Value) -> Value {
    let metadata = object["metadata"].as_object_mut().unwrap();
    metadata.retain(|name, _| !CHOSEN.contains(&name.as_str()));
    let entries = metadata.get_mut("managedFields").and_then(Value::as_array_mut);
    entries.into_iter().flatten().for_each(|entry| entry["time"] = "<time>".into());
    if let Some(since) = object.pointer_mut("/data/since") {
        *since = "<day>".into();
    }
    if let Some(conditions) = object.pointer_mut("/status/conditions").and_then(Value::as_array_mut) {
        conditions.iter_mut().for_each(|condition| condition["lastTransitionTime"] = "<time>".into());
    }
    object
}

async fn newest(store: &Memory) -> u64 {
    store.get("/registry/").await.unwrap().revision
}

#[tokio::test]
async fn a_cluster_begins_with_what_a_real_one_has() {
    let store = Arc::new(Memory::default());
    let boot = Bootstrap { services: "10.96.0.0/12".parse().unwrap(), port: 6443, node_port: None };
    let made = boot.run(&server(&store)).await.unwrap();
    let present = presence("192.0.2.1:6443");
    present.reconcile(&server(&store), &*store, "one").await.unwrap();
    let exchanges: Vec<Value> =
        serde_json::from_str(include_str!("../../tests/fixtures/kubernetes/boot.json")).unwrap();
    let (mut wrong, mut seen) = (Vec::new(), 0);
    for exchange in &exchanges {
        let name = exchange["name"].as_str().unwrap();
        let found = list(&server(&store), exchange["request"]["path"].as_str().unwrap()).await;
        // What a run chose stands in the text as no JSON.
        let Ok(mut expected) = serde_json::from_str::<Value>(exchange["answer"]["body"].as_str().unwrap())
        else {
            assert_eq!(name, "leases", "the record is no JSON");
            continue;
        };
        let expected: Vec<Value> = expected["items"].as_array_mut().unwrap().drain(..).map(settled).collect();
        seen += found.len();
        if found != expected {
            let differs = found.iter().zip(&expected).find(|(found, expected)| found != expected);
            wrong.push(format!("{name}: {} instead of {}: {differs:?}", found.len(), expected.len()));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert_eq!((made, seen), (190, 195));

    let revision = newest(&store).await;
    assert_eq!(boot.run(&server(&store)).await.unwrap(), 0, "a restart makes nothing");
    assert_eq!(newest(&store).await, revision, "a restart writes nothing");
}

/// One first start in fifteen met the end of a second, and failed: the status of an APIService, which has the time of its
/// creation, was written again without the revision that its kind demands.
#[tokio::test]
async fn a_cluster_begins_though_the_clock_moves() {
    /// A clock that has moved on since the objects were read.
    struct Later;

    impl Ambient for Later {
        fn now(&self) -> String {
            "2099-01-01T00:00:00Z".to_owned()
        }

        fn uptime(&self) -> Duration {
            SystemClock.uptime()
        }

        fn sleep(&self, time: Duration) -> Sleep {
            SystemClock.sleep(time)
        }

        fn random(&self, bytes: &mut [u8]) {
            SystemClock.random(bytes);
        }
    }

    let store = Arc::new(Memory::default());
    let boot = Bootstrap { services: "10.96.0.0/12".parse().unwrap(), port: 6443, node_port: None };
    assert!(boot.run(&server_at(&store, Arc::new(Later))).await.unwrap() > 100);
}

#[tokio::test]
async fn servers_come_and_go() {
    let store = Arc::new(Memory::default());
    let server = server(&store);
    let boot = Bootstrap { services: "10.96.0.0/12".parse().unwrap(), port: 6443, node_port: None };
    boot.run(&server).await.unwrap();
    let addresses = async || {
        let endpoints = list(&server, "/api/v1/endpoints").await;
        let slices = list(&server, "/apis/discovery.k8s.io/v1/endpointslices").await;
        let subset = endpoints[0]["subsets"][0]["addresses"].as_array().cloned().unwrap_or_default();
        let told: Vec<Value> = subset.iter().map(|address| address["ip"].clone()).collect();
        let slice = slices[0]["endpoints"].as_array().cloned().unwrap_or_default();
        let same: Vec<Value> = slice.iter().map(|endpoint| endpoint["addresses"][0].clone()).collect();
        assert_eq!(told, same);
        told
    };
    let (one, other) =
        (presence("192.0.2.1:6443"), Registration { host: "other".to_owned(), ..presence("192.0.2.2:6443") });
    one.reconcile(&server, &*store, "one").await.unwrap();
    other.reconcile(&server, &*store, "other").await.unwrap();
    assert_eq!(addresses().await, ["192.0.2.1", "192.0.2.2"]);
    let leases = list(&server, "/apis/coordination.k8s.io/v1/leases").await;
    let holders: HashSet<&str> =
        leases.iter().map(|lease| lease["spec"]["holderIdentity"].as_str().unwrap()).collect();
    assert_eq!(holders, HashSet::from(["one", "other"]));
    assert_eq!(leases[0]["metadata"]["labels"]["apiserver.kubernetes.io/identity"], "kube-apiserver");
    one.deregister(&server, &*store).await.unwrap();
    assert_eq!(addresses().await, ["192.0.2.2"]);
    assert_eq!(list(&server, "/apis/coordination.k8s.io/v1/leases").await.len(), 1);
    other.deregister(&server, &*store).await.unwrap();
    assert_eq!(addresses().await, [""; 0]);
    // Back under an address of another family, which no slice changes to.
    let six = presence("[2001:db8::1]:6443");
    six.reconcile(&server, &*store, "one").await.unwrap();
    assert_eq!(addresses().await, ["2001:db8::1"]);
}

#[tokio::test]
async fn what_others_rest_on_comes_back_and_gets_a_second_family() {
    let store = Arc::new(Memory::default());
    let server = server(&store);
    let boot =
        |services: &str| Bootstrap { services: services.parse().unwrap(), port: 6443, node_port: None };
    boot("10.96.0.0/12").run(&server).await.unwrap();
    let service = "/registry/services/specs/default/kubernetes";
    let held = store.get(service).await.unwrap().found.unwrap();
    store.delete(service, held.revision).await.unwrap();
    let address = "/registry/ipaddresses/10.96.0.1";
    let held = store.get(address).await.unwrap().found.unwrap();
    store.delete(address, held.revision).await.unwrap();
    let both = boot("10.96.0.0/12,fd00::/112");
    both.restore(&server).await.unwrap();
    let ranges = list(&server, "/apis/networking.k8s.io/v1/servicecidrs").await;
    assert_eq!(ranges[0]["spec"]["cidrs"], serde_json::json!(["10.96.0.0/12", "fd00::/112"]));
    let services = list(&server, "/api/v1/services").await;
    assert_eq!(services[0]["spec"]["clusterIPs"], serde_json::json!(["10.96.0.1"]));
    assert!(store.get(address).await.unwrap().found.is_some(), "it has its address again");
    let revision = newest(&store).await;
    both.restore(&server).await.unwrap();
    assert_eq!(newest(&store).await, revision, "what is as it should be is not written");
}
