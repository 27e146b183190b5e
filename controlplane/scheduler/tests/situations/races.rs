//! A pod waits, and the cause that lets it fit comes before, during or long after its attempt. Every request and every event of a
//! watch is late by a seeded time. The pod has its node a second after the cause, and one scheduler serves all runs.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use http::{Request, Response, StatusCode};
use keelson_client::{Api, ApiError, Body, Clock};
use keelson_simulation::{Cluster, World};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::situations::{
    HOST, NODES, PODS, Random, ZONE, add_node, beside_scheduler, node_of, pod, remove, requiring, seeds,
    set_taint, spreading, term,
};

const LATE_MILLISECONDS_MAX: usize = 20;

/// Seeded delays.
#[derive(Clone)]
struct Delays {
    world: Arc<World>,
    random: Arc<Mutex<Random>>,
}

impl Delays {
    fn below(&self, bound: usize) -> usize {
        self.random.lock().below(bound)
    }

    fn up_to(&self, milliseconds: usize) -> BoxFuture<'static, ()> {
        Clock::sleep(&*self.world, Duration::from_millis(self.below(milliseconds + 1) as u64))
    }
}

/// The scheduler's connection.
struct Slow {
    api: Arc<dyn Api>,
    delays: Delays,
    rejects_next_binding: AtomicBool,
}

#[async_trait]
impl Api for Slow {
    async fn round_trip(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        let is_rejected = request.uri().path().ends_with("/binding")
            && self.rejects_next_binding.swap(false, Ordering::Relaxed);
        self.delays.up_to(LATE_MILLISECONDS_MAX).await;
        if is_rejected {
            let status = json!({ "kind": "Status", "status": "Failure", "code": 400, "message": "a webhook denied it" });
            let response = Response::builder().status(StatusCode::BAD_REQUEST);
            return Ok(response.body(Body::Full(status.to_string().into())).expect("a response"));
        }
        let response = self.api.round_trip(request).await?;
        self.delays.up_to(LATE_MILLISECONDS_MAX).await;
        let delays = self.delays.clone();
        Ok(response.map(|body| match body {
            Body::Stream(pieces) => Body::Stream(
                pieces.then(move |piece| delays.up_to(LATE_MILLISECONDS_MAX).map(|()| piece)).boxed(),
            ),
            full @ Body::Full(_) => full,
        }))
    }
}

/// The cause that lets the waiting pod fit. Each run begins with the node `a` of one core in the zone `a`.
#[derive(Clone, Copy, Debug)]
enum Cause {
    NodeAppears,
    TaintGoes,
    RoomIsFreed,
    /// The binding of a pod that had reserved the room fails.
    BindingFails,
    PartnerArrives,
    PartnerIsLabelled,
    RivalLeaves,
    /// A pod leaves whose own anti-affinity kept the waiting one away.
    HostileLeaves,
    /// The other zone gets a pod.
    SkewIsEvened,
    /// The pod that made the skew begins to terminate.
    SkewTerminates,
    /// The only node of the empty zone is deleted.
    ZoneGoes,
}

const CAUSES: [Cause; 11] = [
    Cause::NodeAppears,
    Cause::TaintGoes,
    Cause::RoomIsFreed,
    Cause::BindingFails,
    Cause::PartnerArrives,
    Cause::PartnerIsLabelled,
    Cause::RivalLeaves,
    Cause::HostileLeaves,
    Cause::SkewIsEvened,
    Cause::SkewTerminates,
    Cause::ZoneGoes,
];

impl Cause {
    /// Makes the obstacle, and returns the pod that it holds up.
    async fn prepare(self, cluster: &Cluster) -> Value {
        let resident = async |app: &str, cores: usize, mut spec: Value| {
            spec["nodeName"] = "a".into();
            cluster.create(PODS, pod("other", app, cores, spec)).await;
        };
        let (cores, spec) = match self {
            Cause::NodeAppears => (2, json!({})),
            Cause::TaintGoes => {
                set_taint(cluster, "a", Some("busy")).await;
                (1, json!({}))
            }
            Cause::RoomIsFreed => {
                resident("other", 1, json!({})).await;
                (1, json!({}))
            }
            Cause::BindingFails => (1, json!({})),
            Cause::PartnerArrives | Cause::PartnerIsLabelled => {
                resident("other", 0, json!({})).await;
                (0, requiring("podAffinity", term("partner", ZONE)))
            }
            Cause::RivalLeaves => {
                resident("other", 0, json!({})).await;
                (0, requiring("podAntiAffinity", term("other", HOST)))
            }
            Cause::HostileLeaves => {
                resident("other", 0, requiring("podAntiAffinity", term("waiting", ZONE))).await;
                (0, json!({}))
            }
            Cause::SkewIsEvened | Cause::SkewTerminates | Cause::ZoneGoes => {
                add_node(cluster, "b", "b", 0).await;
                resident("waiting", 0, json!({})).await;
                (1, spreading("waiting", ZONE))
            }
        };
        pod("waiting", "waiting", cores, spec)
    }

    async fn happen(self, cluster: &Cluster) {
        let other = format!("{PODS}/other");
        match self {
            Cause::NodeAppears => add_node(cluster, "b", "b", 2).await,
            Cause::TaintGoes => set_taint(cluster, "a", None).await,
            Cause::RoomIsFreed | Cause::RivalLeaves | Cause::HostileLeaves => remove(cluster, "other").await,
            Cause::BindingFails => {}
            Cause::PartnerArrives => drop(cluster.create(PODS, pod("new", "partner", 0, json!({}))).await),
            Cause::PartnerIsLabelled => {
                cluster.patch(&other, json!({ "metadata": { "labels": { "app": "partner" } } })).await;
            }
            Cause::SkewIsEvened => {
                cluster.create(PODS, pod("new", "waiting", 0, json!({ "nodeName": "b" }))).await;
            }
            Cause::SkewTerminates => cluster.delete(&other, "Background").await,
            Cause::ZoneGoes => cluster.delete(&format!("{NODES}/b"), "Background").await,
        }
    }
}

async fn run(cluster: &Cluster, slow: &Slow, seed: u64) {
    *slow.delays.random.lock() = Random(seed);
    let cause = CAUSES[seed as usize % CAUSES.len()];
    add_node(cluster, "a", "a", 1).await;
    let waiting = cause.prepare(cluster).await;
    cluster.advance(1).await;
    if let Cause::BindingFails = cause {
        slow.rejects_next_binding.store(true, Ordering::Relaxed);
        cluster.create(PODS, pod("other", "other", 1, json!({}))).await;
    }
    cluster.create(PODS, waiting).await;
    if !matches!(cause, Cause::BindingFails) && slow.delays.below(5) == 0 {
        cluster.advance(1).await;
        assert_eq!(node_of(cluster, "waiting").await, "", "seed {seed}: bound before {cause:?}");
    }
    slow.delays.up_to(3 * LATE_MILLISECONDS_MAX).await;
    cause.happen(cluster).await;
    cluster.advance(1).await;
    assert_ne!(node_of(cluster, "waiting").await, "", "seed {seed}: pending a second after {cause:?}");

    if let Cause::BindingFails = cause {
        // The rejected pod is not forgotten. Its back-off of a second ends with a whole second, as upstream's.
        assert_eq!(node_of(cluster, "other").await, "", "seed {seed}: two pods have one core");
        remove(cluster, "waiting").await;
        cluster.advance(2).await;
        assert_eq!(node_of(cluster, "other").await, "a", "seed {seed}: pending after its back-off");
    }
    for all in [PODS, NODES] {
        let (status, response) =
            cluster.send("DELETE", &format!("{all}?gracePeriodSeconds=0"), Value::Null).await;
        assert_eq!(status, 200, "{response}");
    }
}

#[test]
fn a_pod_is_bound_within_a_second_of_the_cause_whenever_that_comes() {
    Cluster::run(|cluster| async move {
        let delays = Delays { world: Arc::clone(&cluster.world), random: Arc::new(Mutex::new(Random(0))) };
        let slow =
            Arc::new(Slow { api: cluster.api(), delays, rejects_next_binding: AtomicBool::new(false) });
        let runs = async {
            for seed in seeds(165) {
                run(&cluster, &slow, seed).await;
            }
        };
        beside_scheduler(&cluster, slow.clone(), runs).await;
    });
}
