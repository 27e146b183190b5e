//! Node lifecycle, taint eviction, pod garbage collection and pod CIDRs.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::{Either, select};
use http::{Method, Request, Response};
use keelson_apiserver::crd::controller;
use keelson_client::{Api, ApiError, Body, Clock};
use keelson_simulation::{Cluster, object};
use serde_json::{Value, json};

use crate::service_cidrs::with_range;
use crate::world::{controllers, controllers_at, run_scenario, run_scenario_with_only};

const NODES: &str = "/api/v1/nodes";
const PODS: &str = "/api/v1/namespaces/default/pods";
const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
const UNREACHABLE: &str = "node.kubernetes.io/unreachable";

/// The kubelets of some nodes, as far as others see them.
struct Kubelets<'a> {
    cluster: &'a Cluster,
    alive: RefCell<BTreeSet<String>>,
}

impl Kubelets<'_> {
    /// Renews the Leases of all that are alive, every ten seconds.
    async fn run(&self) {
        loop {
            let alive = self.alive.borrow().clone();
            for name in alive {
                let node = self.cluster.get(&format!("{NODES}/{name}")).await;
                if node["status"]["conditions"][0]["status"] != "True" {
                    self.post_status(&name).await;
                }
                let renewed = json!({ "spec": { "renewTime": self.cluster.world.now().micro() } });
                self.cluster.patch(&format!("{LEASES}/{name}"), renewed).await;
            }
            self.cluster.advance(10).await;
        }
    }

    async fn post_status(&self, name: &str) {
        let now = self.cluster.world.now();
        let ready = json!({
            "type": "Ready", "status": "True", "reason": "KubeletReady", "lastHeartbeatTime": now, "lastTransitionTime": now,
        });
        let status = json!({ "status": { "conditions": [ready] } });
        self.cluster.patch(&format!("{NODES}/{name}/status"), status).await;
    }

    async fn register(&self, name: &str, zone: &str) {
        let mut node = object("v1", "Node", name);
        node["metadata"]["labels"] =
            json!({ "topology.kubernetes.io/zone": zone, "kubernetes.io/os": "linux" });
        self.cluster.create(NODES, node).await;
        self.cluster.create(LEASES, object("coordination.k8s.io/v1", "Lease", name)).await;
        self.post_status(name).await;
        self.alive.borrow_mut().insert(name.to_owned());
    }

    async fn register_zone(&self, zone: &str, size: usize) {
        for number in 0..size {
            self.register(&format!("{zone}{number}"), zone).await;
        }
    }

    /// The first of a zone are cut off, or back.
    fn set_alive(&self, zone: &str, count: usize, is_alive: bool) {
        let names = (0..count).map(|number| format!("{zone}{number}"));
        let mut alive = self.alive.borrow_mut();
        if is_alive { alive.extend(names) } else { names.for_each(|name| assert!(alive.remove(&name))) }
    }
}

/// Runs a scenario in which nodes have kubelets.
fn with_kubelets(scenario: impl AsyncFnOnce(&Kubelets<'_>)) {
    run_scenario(async |cluster| {
        cluster.create("/api/v1/namespaces", object("v1", "Namespace", "kube-node-lease")).await;
        let kubelets = Kubelets { cluster: &cluster, alive: RefCell::default() };
        if let Either::Left(_) = select(pin!(kubelets.run()), pin!(scenario(&kubelets))).await {
            panic!("kubelets never end");
        }
        assert!(cluster.forbidden.lock().is_empty(), "{:?}", cluster.forbidden.lock());
    });
}

/// Keys and effects of a node's taints.
fn taints(node: &Value) -> BTreeSet<String> {
    let taints = node["spec"]["taints"].as_array().into_iter().flatten();
    taints
        .map(|taint| format!("{}:{}", taint["key"].as_str().unwrap(), taint["effect"].as_str().unwrap()))
        .collect()
}

/// How many nodes pods are sent away from.
async fn evicted(cluster: &Cluster) -> usize {
    let nodes = cluster.get(NODES).await;
    let taint = format!("{UNREACHABLE}:NoExecute");
    nodes["items"].as_array().unwrap().iter().filter(|node| taints(node).contains(&taint)).count()
}

/// Reasons and messages of the events about an object.
async fn events(cluster: &Cluster, namespace: &str, name: &str) -> BTreeSet<(String, String)> {
    let events = cluster.get(&format!("/api/v1/namespaces/{namespace}/events")).await;
    let events =
        events["items"].as_array().unwrap().iter().filter(|event| event["involvedObject"]["name"] == name);
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    events.map(|event| (text(&event["reason"]), text(&event["message"]))).collect()
}

async fn with_pod(cluster: &Cluster, name: &str, node: &str, seconds: u32) {
    let mut pod = object("v1", "Pod", name);
    let toleration = json!({
        "key": UNREACHABLE, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds,
    });
    pod["spec"] = json!({ "nodeName": node, "containers": [{ "name": "c", "image": "i" }], "tolerations": [toleration] });
    cluster.create(PODS, pod).await;
    let ready = json!({ "type": "Ready", "status": "True", "reason": "Mine" });
    let status = json!({ "status": { "phase": "Running", "conditions": [ready] } });
    cluster.patch(&format!("{PODS}/{name}/status"), status).await;
}

/// The words are those of `pkg/controller/nodelifecycle` and `pkg/controller/tainteviction`.
#[test]
fn a_silent_node_becomes_unknown_and_its_pods_go_when_their_time_is_over() {
    with_kubelets(async |kubelets| {
        let cluster = kubelets.cluster;
        kubelets.register("a", "").await;
        kubelets.register("b", "").await;
        with_pod(cluster, "short", "a", 30).await;
        with_pod(cluster, "long", "a", 300).await;
        cluster.advance(100).await;
        let node = cluster.get(&format!("{NODES}/a")).await;
        assert_eq!((taints(&node).len(), &node["status"]["conditions"][0]["status"]), (0, &json!("True")));
        assert_eq!(node["metadata"]["labels"]["beta.kubernetes.io/os"], "linux");

        kubelets.alive.borrow_mut().remove("a");
        cluster.advance(38).await;
        assert!(taints(&cluster.get(&format!("{NODES}/a")).await).is_empty(), "it may come back");
        cluster.advance(24).await;
        let node = cluster.get(&format!("{NODES}/a")).await;
        let said =
            |condition: &Value| ["type", "status", "reason", "message"].map(|field| condition[field].clone());
        let conditions: Vec<_> = node["status"]["conditions"].as_array().unwrap().iter().map(said).collect();
        let never = |kind: &str| {
            json!([kind, "Unknown", "NodeStatusNeverUpdated", "Kubelet never posted node status."])
        };
        let expected = json!([
            ["Ready", "Unknown", "NodeStatusUnknown", "Kubelet stopped posting node status."],
            never("MemoryPressure"),
            never("DiskPressure"),
            never("PIDPressure"),
        ]);
        assert_eq!(json!(conditions), expected);
        let both = ["NoExecute", "NoSchedule"].map(|effect| format!("{UNREACHABLE}:{effect}"));
        assert_eq!(taints(&node), BTreeSet::from(both));
        let short = cluster.get(&format!("{PODS}/short")).await;
        assert!(short["metadata"]["deletionTimestamp"].is_null());
        let ready = &short["status"]["conditions"][0];
        assert_eq!((&ready["status"], &ready["reason"]), (&json!("False"), &json!("Mine")));

        cluster.advance(35).await;
        let short = cluster.get(&format!("{PODS}/short")).await;
        assert!(short["metadata"]["deletionTimestamp"].is_string());
        let conditions = short["status"]["conditions"].as_array().unwrap();
        let target = conditions.iter().find(|condition| condition["type"] == "DisruptionTarget").unwrap();
        assert_eq!(target["reason"], "DeletionByTaintManager");
        assert_eq!(target["message"], "Taint manager: deleting due to NoExecute taint");
        assert!(cluster.get(&format!("{PODS}/long")).await["metadata"]["deletionTimestamp"].is_null());

        kubelets.alive.borrow_mut().insert("a".to_owned());
        cluster.advance(400).await;
        assert!(taints(&cluster.get(&format!("{NODES}/a")).await).is_empty());
        assert!(
            cluster.get(&format!("{PODS}/long")).await["metadata"]["deletionTimestamp"].is_null(),
            "it was in time"
        );
        let told = |reason: &str, message: &str| (reason.to_owned(), message.to_owned());
        let of_node = events(cluster, "default", "a").await;
        assert!(
            of_node.contains(&told("RegisteredNode", "Node a event: Registered Node a in Controller")),
            "{of_node:?}"
        );
        assert!(of_node.contains(&told("NodeNotReady", "Node a status is now: NodeNotReady")), "{of_node:?}");
        let of_pod = events(cluster, "default", "short").await;
        let marked = told("TaintManagerEviction", "Marking for deletion Pod default/short");
        assert_eq!(of_pod, BTreeSet::from([told("NodeNotReady", "Node is not ready"), marked]));
        let cancelled = told("TaintManagerEviction", "Cancelling deletion of Pod default/long");
        assert!(events(cluster, "default", "long").await.contains(&cancelled));
    });
}

/// A pod that stays on a node for so long, whatever is wrong with that.
async fn with_patient_pod(cluster: &Cluster, name: &str, seconds: u32) {
    let mut pod = object("v1", "Pod", name);
    let toleration = json!({ "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds });
    pod["spec"] = json!({ "nodeName": "a", "containers": [{ "name": "c", "image": "i" }], "tolerations": [toleration] });
    cluster.create(PODS, pod).await;
}

#[test]
fn a_node_that_fails_and_then_falls_silent_is_down_since_it_failed() {
    with_kubelets(async |kubelets| {
        let cluster = kubelets.cluster;
        kubelets.register("a", "").await;
        kubelets.register("b", "").await;
        with_patient_pod(cluster, "p", 300).await;
        // Its kubelet says that it cannot run pods.
        kubelets.alive.borrow_mut().remove("a");
        for _ in 0..20 {
            let now = cluster.world.now();
            let failed = json!({ "type": "Ready", "status": "False", "lastHeartbeatTime": now });
            cluster
                .patch(&format!("{NODES}/a/status"), json!({ "status": { "conditions": [failed] } }))
                .await;
            cluster.patch(&format!("{LEASES}/a"), json!({ "spec": { "renewTime": now.micro() } })).await;
            cluster.advance(10).await;
        }
        cluster.advance(80).await;
        let taints = taints(&cluster.get(&format!("{NODES}/a")).await);
        assert!(taints.contains(&format!("{UNREACHABLE}:NoExecute")), "{taints:?}");
        let path = format!("{PODS}/p");
        assert!(cluster.get(&path).await["metadata"]["deletionTimestamp"].is_null());
        cluster.advance(30).await;
        assert!(cluster.get(&path).await["metadata"]["deletionTimestamp"].is_string());
    });
}

#[test]
fn new_crds_do_not_reset_the_grace_period() {
    with_kubelets(async |kubelets| {
        let cluster = kubelets.cluster;
        kubelets.register("a", "").await;
        kubelets.register("b", "").await;
        cluster.advance(20).await;
        kubelets.alive.borrow_mut().remove("a");
        for kind in ["Toy", "Game", "Book"] {
            let plural = format!("{}s", kind.to_lowercase());
            let name = format!("{plural}.example.org");
            let mut definition = object("apiextensions.k8s.io/v1", "CustomResourceDefinition", &name);
            let schema = json!({ "openAPIV3Schema": { "type": "object" } });
            definition["spec"] = json!({
                "group": "example.org", "scope": "Namespaced", "names": { "plural": plural, "kind": kind },
                "versions": [{ "name": "v1", "served": true, "storage": true, "schema": schema }],
            });
            cluster.create("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition).await;
            controller::reconcile(&cluster.server).await.unwrap();
            cluster.advance(20).await;
        }
        assert_eq!(evicted(cluster).await, 1);
    });
}

/// An API that does not let go of one pod.
struct Protected(Arc<dyn Api>);

#[async_trait]
impl Api for Protected {
    async fn round_trip(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        if request.method() == Method::DELETE && request.uri().path().ends_with("/a-protected") {
            return Err(ApiError::new("admission webhook denied the request"));
        }
        self.0.round_trip(request).await
    }
}

#[test]
fn a_pod_that_cannot_be_deleted_keeps_no_others_of_a_lost_node() {
    Cluster::run(async |cluster| {
        let controllers =
            controllers_at(&cluster, Arc::new(Protected(cluster.api())), "one", &["podgc", "serviceaccount"]);
        let scenario = pin!(async {
            cluster.create(NODES, object("v1", "Node", "a")).await;
            cluster.advance(1).await;
            for name in ["a-protected", "b", "c"] {
                with_patient_pod(&cluster, name, 300).await;
            }
            cluster.advance(5).await;
            cluster.delete(&format!("{NODES}/a"), "Background").await;
            cluster.advance(60).await;
            let pods = cluster.get(PODS).await;
            let names: Vec<_> =
                pods["items"].as_array().unwrap().iter().map(|pod| &pod["metadata"]["name"]).collect();
            assert_eq!(names, ["a-protected"]);
        });
        select(pin!(controllers.run()), scenario).await;
    });
}

/// The pace is that of `--node-eviction-rate`: a node of a zone in ten seconds.
#[test]
fn pods_are_evicted_at_the_pace_of_their_zone_and_not_while_all_are_silent() {
    with_kubelets(async |kubelets| {
        let cluster = kubelets.cluster;
        for zone in ["a", "b", "c"] {
            kubelets.register_zone(zone, 3).await;
        }
        cluster.advance(20).await;
        kubelets.set_alive("a", 3, false);
        let mut counts = Vec::new();
        for _ in 0..30 {
            cluster.advance(5).await;
            counts.push(evicted(cluster).await);
        }
        counts.dedup();
        assert_eq!(counts, [0, 1, 2, 3], "one after the other");

        kubelets.set_alive("b", 3, false);
        kubelets.set_alive("c", 3, false);
        cluster.advance(80).await;
        assert_eq!(evicted(cluster).await, 0, "nobody knows whether it is the nodes");
        cluster.advance(600).await;
        assert_eq!(evicted(cluster).await, 0);

        kubelets.set_alive("b", 3, true);
        cluster.advance(20).await;
        assert!(evicted(cluster).await <= 2, "one of each zone at most");
        cluster.advance(60).await;
        assert_eq!(evicted(cluster).await, 6, "those that are still silent");
        kubelets.set_alive("a", 3, true);
        kubelets.set_alive("c", 3, true);
        cluster.advance(20).await;
        assert_eq!(evicted(cluster).await, 0);
    });
}

/// Both rates, and the size of a zone from which the second counts, are those of `--node-eviction-rate`,
/// `--secondary-node-eviction-rate` and `--large-cluster-size-threshold`.
#[test]
fn a_zone_of_which_most_is_silent_is_emptied_slowly_if_large_and_not_at_all_if_small() {
    /// How many nodes pods are sent away from after so many further seconds.
    async fn after(cluster: &Cluster, seconds: u64) -> usize {
        cluster.advance(seconds).await;
        evicted(cluster).await
    }
    with_kubelets(async |kubelets| {
        let cluster = kubelets.cluster;
        for zone in ["a", "b", "c"] {
            kubelets.register_zone(zone, 20).await;
        }
        cluster.advance(20).await;
        kubelets.set_alive("a", 12, false);
        assert_eq!(after(cluster, 400).await, 0, "60 % of a small zone");
        kubelets.set_alive("b", 10, false);
        assert!(after(cluster, 60).await <= 2, "it is hardly noticed yet");
        assert_eq!(after(cluster, 120).await, 10, "a half is not most: a node in ten seconds");
    });
    with_kubelets(async |kubelets| {
        let cluster = kubelets.cluster;
        for (zone, size) in [("a", 52), ("b", 4), ("c", 4)] {
            kubelets.register_zone(zone, size).await;
        }
        cluster.advance(20).await;
        kubelets.set_alive("a", 30, false);
        // The first is due as soon as they are noticed.
        let first = after(cluster, 70).await;
        assert!(first <= 2, "{first}");
        let later = after(cluster, 500).await;
        assert_eq!(later - first, 5, "a node in a hundred seconds");
    });
}

/// kubernetes/kubernetes#133650, #50067: a third of the nodes falls silent, then all, then they are back, and the leader changes
/// in between.
#[test]
fn evictions_continue_across_leader_changes() {
    /// How many pods are on their way out.
    async fn leaving(cluster: &Cluster) -> usize {
        let pods = cluster.get(PODS).await;
        let pods = pods["items"].as_array().unwrap().iter();
        pods.filter(|pod| pod["metadata"]["deletionTimestamp"].is_string()).count()
    }
    Cluster::run(async |cluster| {
        cluster.create("/api/v1/namespaces", object("v1", "Namespace", "kube-node-lease")).await;
        let kubelets = Kubelets { cluster: &cluster, alive: RefCell::default() };
        let (one, two) = (controllers(&cluster, "one"), controllers(&cluster, "two"));
        let scenario = async {
            let first = async {
                cluster.advance(1).await;
                kubelets.register_zone("a", 9).await;
                for number in 0..9 {
                    with_pod(&cluster, &format!("p{number}"), &format!("a{number}"), 30).await;
                }
                cluster.advance(20).await;
                kubelets.set_alive("a", 3, false);
                cluster.advance(70).await;
                assert!((1..=3).contains(&evicted(&cluster).await));
            };
            select(pin!(one.run()), pin!(first)).await;
            one.release_lease().await;
            let second = async {
                cluster.advance(130).await;
                assert_eq!((evicted(&cluster).await, leaving(&cluster).await), (3, 3), "each is emptied");
                for number in 3..9 {
                    kubelets.alive.borrow_mut().remove(&format!("a{number}"));
                }
                cluster.advance(70).await;
                assert_eq!(evicted(&cluster).await, 0, "nobody knows whether it is the nodes");
            };
            select(pin!(two.run()), pin!(second)).await;
            two.release_lease().await;
            let third = async {
                cluster.advance(300).await;
                assert_eq!((evicted(&cluster).await, leaving(&cluster).await), (0, 3));
                kubelets.set_alive("a", 9, true);
                cluster.advance(100).await;
                assert_eq!((evicted(&cluster).await, leaving(&cluster).await), (0, 3));
                let nodes = cluster.get(NODES).await;
                assert!(nodes["items"].as_array().unwrap().iter().all(|node| taints(node).is_empty()));
            };
            select(pin!(one.run()), pin!(third)).await;
        };
        select(pin!(kubelets.run()), pin!(scenario)).await;
    });
}

#[test]
fn pod_cidrs_stay_unique_across_leader_changes() {
    Cluster::run(async |cluster| {
        // It covers a part of the range for pods.
        with_range(&cluster, "kubernetes", "10.244.4.0/23").await;
        let (one, two) = (controllers(&cluster, "one"), controllers(&cluster, "two"));
        for (turn, leader) in [&one, &two, &one, &two].into_iter().enumerate() {
            let scenario = pin!(async {
                // The Lease of the last one has to end first.
                cluster.advance(30).await;
                for number in 0..5 {
                    cluster.create(NODES, object("v1", "Node", &format!("n{turn}-{number}"))).await;
                }
                cluster.delete(&format!("{NODES}/n{turn}-0"), "Background").await;
                // The leader is cut off somewhere in the middle of its work.
                for _ in 0..turn * 7 {
                    cluster.advance(0).await;
                }
            });
            select(pin!(leader.run()), scenario).await;
        }
        select(pin!(one.run()), pin!(cluster.advance(60))).await;
        let nodes = cluster.get(NODES).await;
        let mut last = Vec::new();
        for node in nodes["items"].as_array().unwrap() {
            assert_eq!(node["spec"]["podCIDRs"], json!([node["spec"]["podCIDR"]]));
            last.push(node["spec"]["podCIDR"].as_str().expect("each has some").to_owned());
        }
        let all: BTreeSet<_> = last.iter().cloned().collect();
        assert_eq!((last.len(), all.len()), (16, 16), "{last:?}");
        assert!(!all.contains("10.244.4.0/24") && !all.contains("10.244.5.0/24"), "services have them");
    });
}

#[test]
fn nodes_without_a_pod_cidr_cost_nothing_until_one_is_released() {
    run_scenario_with_only(&["nodeipam"], async |cluster| {
        for number in 0..7 {
            cluster.create(NODES, object("v1", "Node", &format!("n{number}"))).await;
            cluster.advance(1).await;
        }
        let counts = async || {
            let events = cluster.get("/api/v1/namespaces/default/events").await;
            events["items"].as_array().unwrap().iter().map(|event| event["count"].clone()).collect::<Vec<_>>()
        };
        let cidr = async |name| cluster.get(&format!("{NODES}/{name}")).await["spec"]["podCIDR"].clone();
        cluster.advance(600).await;
        assert_eq!(counts().await, [1, 1, 1], "the range has room for four");
        let released = cidr("n1").await;
        for name in ["n4", "n1"] {
            cluster.delete(&format!("{NODES}/{name}"), "Background").await;
        }
        cluster.advance(1).await;
        assert_eq!([cidr("n5").await, cidr("n6").await], [released, Value::Null]);
        assert_eq!(counts().await, [1, 1, 1]);
    });
}
