//! Situations from upstream's issues in which pods waited for ever, or were evicted without end. All run in virtual time.
//!
//! - `races.rs`: the cause that lets a pod fit comes while it is being tried, through the API (kubernetes#102790, #49314).
//! - `wakeups.rs`: the same by brute force on the core: after any event, no pod waits that fits.
//! - `preemption.rs`: the nominated node dies, and another scheduler refills it (kubernetes#95752, #130429).

mod preemption;
mod races;
mod wakeups;

use std::ops::RangeInclusive;
use std::sync::Arc;

use futures::future::{self, Either};
use keelson_client::Api;
use keelson_scheduler::{Options, Scheduler};
use keelson_simulation::{Cluster, object};
use serde_json::{Value, json};

const PODS: &str = "/api/v1/namespaces/default/pods";
const NODES: &str = "/api/v1/nodes";
const HOST: &str = "kubernetes.io/hostname";
const ZONE: &str = "topology.kubernetes.io/zone";

/// The seeds from 1 on, or those of `KEELSON_SITUATION_SEEDS`: one, or the first and the last with a `-` between them.
fn seeds(count: u64) -> RangeInclusive<u64> {
    let Ok(text) = std::env::var("KEELSON_SITUATION_SEEDS") else { return 1..=count };
    let (first, last) = text.split_once('-').unwrap_or((&text, &text));
    let [first, last] = [first, last].map(|text| text.parse().expect("a seed is a number"));
    first..=last
}

/// Seeded choices (SplitMix64).
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }

    /// One of several, if there are any.
    fn pick<'a, T>(&mut self, all: &'a [T]) -> Option<&'a T> {
        (!all.is_empty()).then(|| &all[self.below(all.len())])
    }
}

/// Tells a story while one scheduler runs, which reaches the cluster through `api`.
async fn beside_scheduler(cluster: &Cluster, api: Arc<dyn Api>, story: impl Future<Output = ()>) {
    let accounts = "/api/v1/namespaces/default/serviceaccounts";
    cluster.create(accounts, object("v1", "ServiceAccount", "default")).await;
    let scheduler = Scheduler::new(api, cluster.world.clone(), Options::new("one"));
    let story = async {
        // It leads, and has its caches.
        cluster.advance(5).await;
        story.await;
    };
    match future::select(Box::pin(story), Box::pin(scheduler.run())).await {
        Either::Left(_) => assert_eq!(*cluster.forbidden.lock(), [""; 0]),
        Either::Right(_) => panic!("the scheduler runs until it is dropped"),
    }
}

fn node(name: &str, zone: &str, cores: usize) -> Value {
    let mut node = object("v1", "Node", name);
    node["metadata"]["labels"] = json!({ HOST: name, ZONE: zone });
    node["status"] = json!({ "allocatable": { "cpu": cores.to_string(), "memory": "16Gi", "pods": "110" } });
    node
}

/// A pod with a label `app`.
fn pod(name: &str, app: &str, cores: usize, mut spec: Value) -> Value {
    let resources = json!({ "requests": { "cpu": cores.to_string() } });
    spec["containers"] = json!([{ "name": "c", "image": "i", "resources": resources }]);
    let mut pod = object("v1", "Pod", name);
    pod["metadata"]["labels"] = json!({ "app": app });
    pod["spec"] = spec;
    pod
}

fn term(app: &str, key: &str) -> Value {
    json!({ "labelSelector": { "matchLabels": { "app": app } }, "topologyKey": key })
}

/// A spec with one required term of `podAffinity` or `podAntiAffinity`.
fn requiring(kind: &str, term: Value) -> Value {
    json!({ "affinity": { kind: { "requiredDuringSchedulingIgnoredDuringExecution": [term] } } })
}

/// A spec that allows a skew of one.
fn spreading(app: &str, key: &str) -> Value {
    let mut constraint = term(app, key);
    constraint["maxSkew"] = 1.into();
    constraint["whenUnsatisfiable"] = "DoNotSchedule".into();
    json!({ "topologySpreadConstraints": [constraint] })
}

/// Creates a node, and removes the taint of new nodes as their controller would.
async fn add_node(cluster: &Cluster, name: &str, zone: &str, cores: usize) {
    cluster.create(NODES, node(name, zone, cores)).await;
    set_taint(cluster, name, None).await;
}

async fn set_taint(cluster: &Cluster, node: &str, key: Option<&str>) {
    let taints = key.map(|key| json!([{ "key": key, "effect": "NoSchedule" }]));
    cluster.patch(&format!("{NODES}/{node}"), json!({ "spec": { "taints": taints } })).await;
}

/// Removes a pod, as its node does once the containers have stopped.
async fn remove(cluster: &Cluster, pod: &str) {
    let (status, response) =
        cluster.send("DELETE", &format!("{PODS}/{pod}?gracePeriodSeconds=0"), Value::Null).await;
    assert_eq!(status, 200, "{response}");
}

/// A pod's node; empty while it has none.
async fn node_of(cluster: &Cluster, pod: &str) -> String {
    cluster.get(&format!("{PODS}/{pod}")).await["spec"]["nodeName"].as_str().unwrap_or_default().to_owned()
}
