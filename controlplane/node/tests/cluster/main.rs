//! Nodes in an in-memory cluster, whose API server authorizes them as nodes: simulated ones here, a real one in [`kubelet`].

mod kubelet;
mod machine;
mod recording;
mod replay;
mod scale;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::{self, Either};
use http::{Method, Request, Response};
use keelson_apiserver::admission::Settings;
use keelson_apiserver::server::{Options as ServerOptions, Server};
use keelson_client::{Api, ApiError, Body};
use keelson_node::{Options, SimulatedNodes, is_simulated};
use keelson_schema::{Schema, json as tree};
use keelson_simulation::{Cluster, object};
use serde_json::{Value, json};

const PODS: &str = "/api/v1/namespaces/default/pods";

/// Runs a scenario in a cluster with simulated nodes, whose requests are looked at by `NodeRestriction`. Whatever a node may not
/// do fails it.
fn tell<F: Future<Output = ()>>(options: Options, story: impl FnOnce(Cluster, Arc<SimulatedNodes>) -> F) {
    Cluster::run(|cluster| async move {
        let cluster = restricted(cluster).await;
        let nodes = nodes(&cluster, options);
        let running = pin!(nodes.run());
        let story = pin!(async {
            cluster.advance(1).await;
            story(cluster.clone(), nodes.clone()).await;
        });
        assert!(matches!(future::select(running, story).await, Either::Right(_)), "nodes run for ever");
        assert_eq!(*cluster.forbidden.lock(), [""; 0], "nodes have the rights that they need");
    });
}

/// The cluster with `NodeRestriction`, and with the objects that nodes and pods need.
async fn restricted(cluster: Cluster) -> Cluster {
    let settings = Settings { enabled: vec!["NodeRestriction".to_owned()], ..Settings::default() };
    let served = ServerOptions {
        served_versions: Default::default(),
        address: "192.0.2.1:6443".to_owned(),
        version: Bytes::from_static(b"{}"),
    };
    let store = Arc::new(cluster.store.clone());
    let server = Server::new(Schema::current(), store, cluster.world.clone(), served);
    let cluster = Cluster { server: Arc::new(server.with_admission(&settings)), ..cluster };
    cluster.create("/api/v1/namespaces", object("v1", "Namespace", "kube-node-lease")).await;
    cluster
        .create("/api/v1/namespaces/default/serviceaccounts", object("v1", "ServiceAccount", "default"))
        .await;
    cluster
}

fn nodes(cluster: &Cluster, options: Options) -> Arc<SimulatedNodes> {
    nodes_at(cluster, cluster.api(), options)
}

/// Nodes that reach the API in their own way.
fn nodes_at(cluster: &Cluster, api: Arc<dyn Api>, options: Options) -> Arc<SimulatedNodes> {
    Arc::new(SimulatedNodes::new(api, cluster.world.clone(), options))
}

/// An API that rejects the first write that ends a pod.
struct Overloaded {
    api: Arc<dyn Api>,
    has_refused: AtomicBool,
}

#[async_trait]
impl Api for Overloaded {
    async fn round_trip(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        let ends_pod = request.method() == Method::DELETE && request.uri().path().starts_with(PODS);
        if ends_pod && !self.has_refused.swap(true, Ordering::Relaxed) {
            return Err(ApiError::new("connection reset by peer"));
        }
        self.api.round_trip(request).await
    }
}

/// Makes a pod that is bound to the first node.
async fn run(cluster: &Cluster, name: &str, policy: &str, container: Value) -> Value {
    let mut pod = object("v1", "Pod", name);
    pod["spec"] = json!({
        "nodeName": "simulated-1", "restartPolicy": policy, "automountServiceAccountToken": false,
        "tolerations": [{ "operator": "Exists" }],
        "containers": [{ "name": "c", "image": "busybox" }],
    });
    pod["spec"]["containers"][0].as_object_mut().unwrap().extend(container.as_object().unwrap().clone());
    cluster.create(PODS, pod).await
}

async fn status(cluster: &Cluster, name: &str) -> Value {
    cluster.get(&format!("{PODS}/{name}")).await["status"].clone()
}

async fn events(cluster: &Cluster, name: &str) -> Vec<String> {
    let all = cluster.get("/api/v1/namespaces/default/events").await;
    let all = all["items"].as_array().unwrap().iter().filter(|event| event["involvedObject"]["name"] == name);
    let mut all: Vec<String> =
        all.map(|event| format!("{} {}", event["reason"].as_str().unwrap(), event["count"])).collect();
    all.sort();
    all
}

#[test]
fn a_node_registers_itself_and_shows_that_it_lives() {
    let zones = vec!["a".to_owned(), "b".to_owned()];
    tell(Options { count: 3, zones, ..Options::default() }, |cluster, _| async move {
        let node = cluster.get("/api/v1/nodes/simulated-3").await;
        assert_eq!(node["metadata"]["labels"]["topology.kubernetes.io/zone"], "a");
        let object = tree::decode_any(&node.to_string().into()).unwrap();
        assert!(is_simulated("simulated-3", object.as_object()) && is_simulated("simulated-3", None));
        let path = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/simulated-3";
        let first = cluster.get(path).await;
        assert_eq!(first["metadata"]["ownerReferences"][0]["uid"], node["metadata"]["uid"]);
        cluster.advance(11).await;
        let second = cluster.get(path).await;
        assert_ne!(first["spec"]["renewTime"], second["spec"]["renewTime"]);
        cluster.advance(180).await;
        let heartbeat = |node: &Value| node["status"]["conditions"][3]["lastHeartbeatTime"].clone();
        assert_eq!(heartbeat(&cluster.get("/api/v1/nodes/simulated-3").await), heartbeat(&node));
        cluster.advance(120).await;
        assert_ne!(heartbeat(&cluster.get("/api/v1/nodes/simulated-3").await), heartbeat(&node));
    });
}

#[test]
fn a_config_map_says_how_many_nodes_there_are() {
    const MAPS: &str = "/api/v1/namespaces/kube-system/configmaps";
    async fn names(cluster: &Cluster) -> String {
        cluster.advance(1).await;
        let nodes = cluster.get("/api/v1/nodes").await;
        let names = nodes["items"].as_array().unwrap().iter().map(|node| node["metadata"]["name"].as_str());
        names.map(|name| name.unwrap().trim_start_matches("simulated-")).collect()
    }
    tell(Options { count: 2, ..Options::default() }, |cluster, _| async move {
        assert_eq!(names(&cluster).await, "12");
        let mut map = object("v1", "ConfigMap", "simulated-nodes");
        map["data"] = json!({ "nodes": "4\n" });
        cluster.create(MAPS, map).await;
        assert_eq!(names(&cluster).await, "1234");

        let path = format!("{MAPS}/simulated-nodes");
        let say = async |nodes: &str| {
            cluster.patch(&path, json!({ "data": { "nodes": nodes } })).await;
            names(&cluster).await
        };
        assert_eq!(say("1").await, "1", "the last ones go first");
        assert_eq!(say("three").await, "1", "what cannot be understood changes nothing");
        let events = cluster.get("/api/v1/namespaces/kube-system/events").await;
        assert_eq!(
            events["items"][0]["message"],
            r#"data.nodes: Invalid value: "three": must be a number from 0 to 16384"#
        );
        assert_eq!(say("3").await, "123");
        cluster.delete(&path, "Background").await;
        assert_eq!(names(&cluster).await, "12", "the options count again");
    });
}

#[test]
fn a_bound_pod_runs_until_it_is_deleted() {
    tell(Options::default(), |cluster, _| async move {
        run(&cluster, "web", "Always", json!({})).await;
        cluster.advance(1).await;
        let pod = cluster.get(&format!("{PODS}/web")).await;
        let status = &pod["status"];
        assert_eq!((&status["phase"], &status["podIP"]), (&json!("Running"), &json!("100.64.0.2")));
        assert_eq!(status["containerStatuses"][0]["image"], "docker.io/library/busybox:latest");
        assert_eq!(events(&cluster, "web").await, ["Created 1", "Pulled 1", "Pulling 1", "Started 1"]);
        cluster.advance(600).await;
        let later = cluster.get(&format!("{PODS}/web")).await;
        assert_eq!(
            later["metadata"]["resourceVersion"], pod["metadata"]["resourceVersion"],
            "an idle pod is not written"
        );
        let node = cluster.get("/api/v1/nodes/simulated-1").await;
        assert_eq!(node["status"]["images"][0]["names"][1], "docker.io/library/busybox:latest");

        cluster.delete(&format!("{PODS}/web"), "Background").await;
        cluster.advance(1).await;
        assert!(!cluster.exists(&format!("{PODS}/web")).await);
        assert!(events(&cluster, "web").await.contains(&"Killing 1".to_owned()));
    });
}

/// Found by the simulation of all parts: such a pod stayed for ever, and with it whoever waited for its end.
#[test]
fn a_pod_whose_end_cannot_be_written_at_once_ends_later() {
    tell(Options { count: 0, ..Options::default() }, |cluster, _| async move {
        let api = Arc::new(Overloaded { api: cluster.api(), has_refused: AtomicBool::new(false) });
        let nodes = nodes_at(&cluster, api.clone(), Options::default());
        let story = pin!(async {
            cluster.advance(1).await;
            run(&cluster, "web", "Always", json!({})).await;
            cluster.advance(5).await;
            cluster.delete(&format!("{PODS}/web"), "Background").await;
            cluster.advance(60).await;
            assert!(api.has_refused.load(Ordering::Relaxed) && !cluster.exists(&format!("{PODS}/web")).await);
        });
        future::select(nodes.run(), story).await;
    });
}

#[test]
fn pods_end_as_their_commands_say() {
    tell(Options::default(), |cluster, _| async move {
        run(&cluster, "good", "Never", json!({ "command": ["sleep", "5"] })).await;
        run(&cluster, "bad", "Never", json!({ "command": ["sh", "-c", "sleep 2; exit 3"] })).await;
        cluster.advance(1).await;
        assert_eq!(status(&cluster, "good").await["phase"], "Running");
        cluster.advance(5).await;
        assert_eq!(status(&cluster, "good").await["phase"], "Succeeded");
        let bad = status(&cluster, "bad").await;
        assert_eq!(
            (&bad["phase"], &bad["containerStatuses"][0]["state"]["terminated"]["exitCode"]),
            (&json!("Failed"), &json!(3))
        );
    });
}

#[test]
fn a_container_that_keeps_failing_backs_off() {
    tell(Options::default(), |cluster, _| async move {
        run(&cluster, "bad", "Always", json!({ "command": ["exit", "3"] })).await;
        let mut restarts = Vec::new();
        for seconds in [5, 10, 20, 40] {
            cluster.advance(seconds).await;
            let container = status(&cluster, "bad").await["containerStatuses"][0].clone();
            assert_eq!(container["state"]["waiting"]["reason"], "CrashLoopBackOff");
            assert_eq!(container["lastState"]["terminated"]["exitCode"], 3);
            restarts.push(container["restartCount"].as_u64().unwrap());
        }
        assert_eq!(restarts, [1, 2, 3, 4]);
        assert_eq!(
            events(&cluster, "bad").await,
            ["BackOff 4", "Created 5", "Pulled 5", "Pulling 5", "Started 5"]
        );
    });
}

#[test]
fn pods_that_do_not_fit_are_refused() {
    tell(Options { cpu: 2, ..Options::default() }, |cluster, _| async move {
        let asking = |cpu: &str| json!({ "resources": { "requests": { "cpu": cpu } } });
        // Both are bound before either is looked at.
        run(&cluster, "first", "Always", asking("1500m")).await;
        run(&cluster, "second", "Always", asking("1")).await;
        cluster.advance(1).await;
        let mut phases = Vec::new();
        for name in ["first", "second"] {
            phases.push(status(&cluster, name).await["phase"].clone());
        }
        phases.sort_by_key(Value::to_string);
        assert_eq!(phases, ["Failed", "Running"], "one of them fits");
        run(&cluster, "huge", "Always", asking("3")).await;
        cluster.advance(1).await;
        let huge = status(&cluster, "huge").await;
        assert_eq!(huge["reason"], "OutOfcpu");
        assert_eq!(events(&cluster, "huge").await, ["OutOfcpu 1"]);
    });
}

#[test]
fn another_process_goes_on_with_running_pods() {
    tell(Options { count: 0, ..Options::default() }, |cluster, _| async move {
        let first = nodes(&cluster, Options::default());
        {
            let running = pin!(first.run());
            let story = pin!(async {
                cluster.advance(1).await;
                run(&cluster, "web", "Always", json!({})).await;
                run(&cluster, "job", "Never", json!({ "command": ["sleep", "60"] })).await;
                cluster.advance(10).await;
            });
            future::select(running, story).await;
        }
        drop(first);
        let before = cluster.get(&format!("{PODS}/web")).await;
        assert_eq!(before["status"]["phase"], "Running");
        cluster.advance(20).await;
        let second = nodes(&cluster, Options::default());
        let running = pin!(second.run());
        let story = pin!(async {
            cluster.advance(20).await;
            assert_eq!(cluster.get(&format!("{PODS}/web")).await, before, "nothing changes by a restart");
            assert_eq!(status(&cluster, "job").await["phase"], "Running");
            cluster.advance(15).await;
            assert_eq!(
                status(&cluster, "job").await["phase"],
                "Succeeded",
                "it ends when it would have ended"
            );
            cluster.delete(&format!("{PODS}/web"), "Background").await;
            cluster.advance(1).await;
            assert!(!cluster.exists(&format!("{PODS}/web")).await);
        });
        future::select(running, story).await;
    });
}

#[test]
fn a_pod_waits_for_the_secrets_and_config_maps_that_it_needs() {
    tell(Options::default(), |cluster, _| async move {
        let key = json!({ "name": "db", "key": "password" });
        let env = json!([{ "name": "PASSWORD", "valueFrom": { "secretKeyRef": key } }]);
        run(&cluster, "keyed", "Always", json!({ "env": env })).await;
        let mut mounting = object("v1", "Pod", "mounting");
        mounting["spec"] = json!({
            "nodeName": "simulated-1", "automountServiceAccountToken": false,
            "volumes": [{ "name": "settings", "configMap": { "name": "web" } }],
            "containers": [{ "name": "c", "image": "busybox" }],
        });
        cluster.create(PODS, mounting).await;
        cluster.advance(1).await;
        let waiting = status(&cluster, "keyed").await["containerStatuses"][0]["state"]["waiting"].clone();
        assert_eq!(
            waiting,
            json!({ "reason": "CreateContainerConfigError", "message": "secret \"db\" not found" })
        );
        let mounting = status(&cluster, "mounting").await;
        assert_eq!(mounting["containerStatuses"][0]["state"]["waiting"]["reason"], "ContainerCreating");
        assert_eq!(events(&cluster, "mounting").await, ["FailedMount 1"]);

        let mut secret = object("v1", "Secret", "db");
        secret["stringData"] = json!({ "user": "x" });
        cluster.create("/api/v1/namespaces/default/secrets", secret).await;
        cluster.create("/api/v1/namespaces/default/configmaps", object("v1", "ConfigMap", "web")).await;
        cluster.advance(12).await;
        let waiting = status(&cluster, "keyed").await["containerStatuses"][0]["state"]["waiting"].clone();
        assert_eq!(waiting["message"], "couldn't find key password in Secret default/db");
        assert_eq!(status(&cluster, "mounting").await["phase"], "Running");
        let change = json!({ "stringData": { "password": "x" } });
        cluster.patch("/api/v1/namespaces/default/secrets/db", change).await;
        cluster.advance(12).await;
        assert_eq!(status(&cluster, "keyed").await["phase"], "Running");
    });
}

#[test]
fn devices_that_somebody_says_a_node_has_are_for_its_pods() {
    tell(Options::default(), |cluster, _| async move {
        let node = "/api/v1/nodes/simulated-1";
        let devices = json!({ "status": { "capacity": { "nvidia.com/gpu": "8" } } });
        cluster.patch(&format!("{node}/status"), devices).await;
        for seconds in [11, 400] {
            cluster.advance(seconds).await;
            let status = cluster.get(node).await["status"].clone();
            let [capacity, allocatable] =
                ["capacity", "allocatable"].map(|list| status[list]["nvidia.com/gpu"].clone());
            assert_eq!([capacity, allocatable], ["8", "8"]);
        }
    });
}
