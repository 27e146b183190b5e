//! Many simulated nodes: zones, silence, slow servers, and the takeover by another process.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future;
use http::{Method, Request, Response};
use keelson_client::{Api, ApiError, Body, Clock};
use keelson_node::Options;
use keelson_simulation::{Cluster, object};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::{PODS, events, nodes, nodes_at, run, status, tell};

const MAPS: &str = "/api/v1/namespaces/kube-system/configmaps";
const NODE: &str = "/api/v1/nodes/simulated-1";
const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/simulated-1";

/// An API that takes its time, and notes each request.
struct Slow {
    cluster: Cluster,
    delay: Duration,
    requests: Mutex<Vec<(Method, String)>>,
}

impl Slow {
    fn new(cluster: &Cluster, millis: u64) -> Arc<Slow> {
        Arc::new(Slow {
            cluster: cluster.clone(),
            delay: Duration::from_millis(millis),
            requests: Mutex::default(),
        })
    }

    /// The places of some requests among all.
    fn places(&self, wanted: &Method, part: &str) -> Vec<usize> {
        let requests = self.requests.lock();
        let found =
            requests.iter().enumerate().filter(|(_, (method, path))| method == wanted && path.contains(part));
        found.map(|(at, _)| at).collect()
    }
}

#[async_trait]
impl Api for Slow {
    async fn round_trip(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        self.requests.lock().push((request.method().clone(), request.uri().path().to_owned()));
        self.cluster.world.sleep(self.delay).await;
        self.cluster.api().round_trip(request).await
    }
}

fn count(count: u32) -> Options {
    Options { count, pods: 500, ..Options::default() }
}

async fn version(cluster: &Cluster, path: &str) -> Value {
    cluster.get(path).await["metadata"]["resourceVersion"].clone()
}

#[test]
fn a_config_map_says_the_zones_and_which_events_are_recorded() {
    tell(count(1), |cluster, _| async move {
        let mut map = object("v1", "ConfigMap", "simulated-nodes");
        map["data"] = json!({ "nodes": "3", "zones": "a, b", "events": "warnings" });
        cluster.create(MAPS, map).await;
        let zones = async || {
            cluster.advance(2).await;
            let nodes = cluster.get("/api/v1/nodes").await;
            let zone = |node: &Value| node["metadata"]["labels"]["topology.kubernetes.io/zone"].clone();
            nodes["items"].as_array().unwrap().iter().map(zone).collect::<Vec<_>>()
        };
        assert_eq!(zones().await, ["a", "b", "a"]);
        let invalid = json!({ "data": { "zones": "c,-d", "events": "none" } });
        cluster.patch(&format!("{MAPS}/simulated-nodes"), invalid).await;
        assert_eq!(zones().await, ["a", "b", "a"]);
        let said = cluster.get("/api/v1/namespaces/kube-system/events").await["items"].to_string();
        assert!(
            said.contains("data.zones: Invalid value") && said.contains("data.events: Invalid value"),
            "{said}"
        );

        run(&cluster, "web", "Always", json!({})).await;
        run(&cluster, "huge", "Always", json!({ "resources": { "requests": { "cpu": "9" } } })).await;
        cluster.advance(1).await;
        assert_eq!(status(&cluster, "web").await["phase"], "Running");
        assert_eq!(events(&cluster, "web").await, [""; 0]);
        assert_eq!(events(&cluster, "huge").await, ["OutOfcpu 1"]);
    });
}

#[test]
fn a_silent_node_writes_nothing_and_catches_up_afterwards() {
    tell(count(2), |cluster, _| async move {
        let silence =
            |value: Value| json!({ "metadata": { "labels": { "simulation.keelson.dev/silent": value } } });
        run(&cluster, "old", "Always", json!({})).await;
        cluster.advance(1).await;
        cluster.patch(NODE, silence("true".into())).await;
        cluster.advance(1).await;
        let other = LEASE.replace("simulated-1", "simulated-2");
        let before =
            [version(&cluster, NODE).await, version(&cluster, LEASE).await, version(&cluster, &other).await];
        run(&cluster, "new", "Always", json!({})).await;
        cluster.delete(&format!("{PODS}/old"), "Background").await;
        cluster.advance(400).await;
        assert_eq!([version(&cluster, NODE).await, version(&cluster, LEASE).await], before[..2]);
        assert_ne!(version(&cluster, &other).await, before[2]);
        assert_eq!(status(&cluster, "new").await["phase"], "Pending");
        assert_eq!(status(&cluster, "old").await["phase"], "Running");

        cluster.patch(NODE, silence(Value::Null)).await;
        cluster.advance(11).await;
        assert_ne!(version(&cluster, LEASE).await, before[1]);
        assert_eq!(status(&cluster, "new").await["phase"], "Running");
        assert!(!cluster.exists(&format!("{PODS}/old")).await);
    });
}

/// Few nodes at a very slow server have as many Leases in flight as many nodes at a busy one.
#[test]
fn leases_do_not_wait_for_each_other_at_a_slow_server() {
    tell(count(0), |cluster, _| async move {
        let api = Slow::new(&cluster, 25_000);
        let nodes = nodes_at(&cluster, api.clone(), count(100));
        let story = pin!(async {
            cluster.advance(301).await;
            api.requests.lock().clear();
            cluster.advance(35).await;
            assert_eq!(api.places(&Method::PUT, "/leases/").len(), 100);
        });
        future::select(nodes.run(), story).await;
    });
}

#[test]
fn a_takeover_serves_leases_and_new_pods_first() {
    tell(count(0), |cluster, _| async move {
        let first = nodes(&cluster, count(20));
        let story = pin!(async {
            cluster.advance(1).await;
            for number in 0..200 {
                run(&cluster, &format!("old-{number}"), "Always", json!({})).await;
            }
            cluster.advance(5).await;
        });
        future::select(first.run(), story).await;
        drop(first);
        // The last of the list.
        run(&cluster, "young", "Always", json!({})).await;

        let api = Slow::new(&cluster, 10);
        future::select(nodes_at(&cluster, api.clone(), count(20)).run(), pin!(cluster.advance(5))).await;
        let (leases, statuses) =
            (api.places(&Method::PUT, "/leases/"), api.places(&Method::PATCH, "/nodes/"));
        assert_eq!((leases.len(), statuses.len()), (20, 20));
        assert!(leases[19] < statuses[0]);
        assert!(api.places(&Method::POST, "/nodes").is_empty());
        let (old, young) = (api.places(&Method::GET, "/pods/old-"), api.places(&Method::GET, "/pods/young"));
        assert_eq!(old.len(), 200, "each is read once");
        assert!(young[0] < old[64], "a new pod waits for few");
    });
}

#[test]
fn a_pod_that_starts_at_once_can_do_without_its_first_status() {
    for (statuses, writes) in [("all", 2), ("lasting", 1)] {
        tell(count(0), |cluster, _| async move {
            let api = Slow::new(&cluster, 0);
            let nodes = nodes_at(&cluster, api.clone(), count(1));
            let mut map = object("v1", "ConfigMap", "simulated-nodes");
            map["data"] = json!({ "statuses": statuses });
            cluster.create(MAPS, map).await;
            let story = pin!(async {
                cluster.advance(1).await;
                run(&cluster, "web", "Always", json!({})).await;
                run(
                    &cluster,
                    "waiting",
                    "Always",
                    json!({ "envFrom": [{ "secretRef": { "name": "none" } }] }),
                )
                .await;
                cluster.advance(1).await;
                assert_eq!(status(&cluster, "web").await["phase"], "Running");
                assert_eq!(api.places(&Method::PATCH, "/pods/web/status").len(), writes);
                let waiting =
                    status(&cluster, "waiting").await["containerStatuses"][0]["state"]["waiting"].clone();
                assert_eq!(waiting["reason"], "CreateContainerConfigError");
            });
            future::select(nodes.run(), story).await;
        });
    }
}
