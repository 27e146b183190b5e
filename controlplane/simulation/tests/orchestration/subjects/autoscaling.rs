//! Horizontal pod autoscalers on the built-in metrics API: one StatefulSet is always overloaded, and one always idle.
//!
//! # Invariants
//! - The user only widens the ranges, so the checks hold however old an autoscaler's information is.

use std::pin::pin;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future;
use http::{Method, Request};
use keelson_resource_metrics::ResourceMetrics;
use keelson_simulation::{Cluster, object};
use serde_json::{Value, json};

use super::{NewSubject, Subject};
use crate::invariants::Invariant;
use crate::network::Faults;
use crate::observed::{Change, Object, Observed, list, text};
use crate::planted::{Bug, change};
use crate::processes::{EVERY_CONTROLLER, run_nodes, run_server};
use crate::random::Random;
use crate::user::User;

const SETS: &str = "/apis/apps/v1/namespaces/default/statefulsets";
const AUTOSCALERS: &str = "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers";
const BUSY: &str = "hpa-busy";
const IDLE: &str = "hpa-idle";

pub(super) struct Autoscaling {
    /// The `maxReplicas` of the busy set.
    max: u64,
    /// The `minReplicas` of the idle one.
    min: u64,
}

impl Default for Autoscaling {
    fn default() -> Autoscaling {
        Autoscaling { max: 4, min: 5 }
    }
}

/// A workload whose pods request 100m.
fn workload(kind: &str, name: &str, usage: &str, replicas: u64) -> Value {
    let labels = json!({ "app": name });
    let container = json!({ "name": "c", "image": "one", "resources": { "requests": { "cpu": "100m" } } });
    let mut workload = object("apps/v1", kind, name);
    workload["spec"] = json!({
        "replicas": replicas, "selector": { "matchLabels": labels },
        "template": {
            "metadata": { "labels": labels, "annotations": { "simulation.keelson.dev/cpu-usage": usage } },
            "spec": { "containers": [container] },
        },
    });
    workload
}

/// The autoscaler of a workload, with a target of 50 %.
fn autoscaler(kind: &str, name: &str, [min, max]: [u64; 2], window_seconds: u64) -> Value {
    let cpu = json!({ "name": "cpu", "target": { "type": "Utilization", "averageUtilization": 50 } });
    let mut autoscaler = object("autoscaling/v2", "HorizontalPodAutoscaler", name);
    autoscaler["spec"] = json!({
        "scaleTargetRef": { "apiVersion": "apps/v1", "kind": kind, "name": name },
        "minReplicas": min, "maxReplicas": max, "metrics": [{ "type": "Resource", "resource": cpu }],
        "behavior": { "scaleDown": { "stabilizationWindowSeconds": window_seconds } },
    });
    autoscaler
}

/// Creates a set and its autoscaler.
async fn create(user: &User, name: &str, usage: &str, [min, replicas, max]: [u64; 3]) {
    let mut set = workload("StatefulSet", name, usage, replicas);
    set["spec"]["podManagementPolicy"] = "Parallel".into();
    user.cluster.create(SETS, set).await;
    user.cluster.create(AUTOSCALERS, autoscaler("StatefulSet", name, [min, max], 30)).await;
}

fn named<'a>(observed: &'a Observed, kind: &'a str, name: &str) -> Option<&'a Value> {
    observed.of_kind(kind).find(|object| object["metadata"]["name"] == name)
}

#[async_trait(?Send)]
impl Subject for Autoscaling {
    fn invariants(&self) -> Vec<Box<dyn Invariant>> {
        vec![Box::new(WithinRange), Box::new(FollowsLoad)]
    }

    async fn begin(&mut self, user: &User) {
        // One pod of the busy set asks for more replicas than it may ever have.
        create(user, BUSY, "1", [1, 2, self.max]).await;
        create(user, IDLE, "1m", [self.min, 8, 10]).await;
    }

    async fn act(&mut self, user: &User) {
        let (name, spec) = if user.faults.random.permille(500) {
            self.max = (self.max + 1).min(10);
            (BUSY, json!({ "maxReplicas": self.max }))
        } else {
            self.min = (self.min - 1).max(2);
            (IDLE, json!({ "minReplicas": self.min }))
        };
        user.cluster.patch(&format!("{AUTOSCALERS}/{name}"), json!({ "spec": spec })).await;
    }

    fn unsettled(&self, observed: &Observed) -> Option<String> {
        [(BUSY, self.max), (IDLE, self.min)].into_iter().find_map(|(name, wanted)| {
            let status =
                named(observed, "HorizontalPodAutoscaler", name).map_or(&Value::Null, |one| &one["status"]);
            let pods: Vec<_> = observed.pods.values().filter(|pod| pod.app == name).collect();
            let is_at_rest = pods.len() as u64 == wanted
                && pods.iter().all(|pod| pod.is_active() && pod.ready_since.is_some())
                && status["currentReplicas"] == wanted
                && list(&status["conditions"]).any(|condition| condition["reason"] == "ReadyForNewScale");
            (!is_at_rest)
                .then(|| format!("{name} is to have {wanted} ready pods, has {}, and {status}", pods.len()))
        })
    }

    /// Up to five syncs of each autoscaler with three requests each, and three discoveries with two.
    fn idle_requests_max(&self) -> u64 {
        2 * 5 * 3 + 3 * 2
    }
}

/// The name of one of the two sets, and its replicas before and after a change of them.
fn rescale(change: &Change) -> Option<(String, u64, u64)> {
    let (Some(Object::Other(old)), Some(Object::Other(new))) = (&change.before, &change.after) else {
        return None;
    };
    let name = text(&new["metadata"]["name"]);
    let (from, to) = (old["spec"]["replicas"].as_u64()?, new["spec"]["replicas"].as_u64()?);
    ([BUSY, IDLE].contains(&name.as_str()) && from != to).then_some((name, from, to))
}

struct WithinRange;

impl Invariant for WithinRange {
    fn name(&self) -> &'static str {
        "scaled within range"
    }

    fn check(&mut self, observed: &Observed, change: &Change) -> Result<(), String> {
        let Some((name, _, to)) = rescale(change) else { return Ok(()) };
        let spec = &named(observed, "HorizontalPodAutoscaler", &name).ok_or("no autoscaler")?["spec"];
        let range = spec["minReplicas"].as_u64()..=spec["maxReplicas"].as_u64();
        if range.contains(&Some(to)) {
            Ok(())
        } else {
            Err(format!("{name} is scaled to {to}, outside {range:?}"))
        }
    }
}

struct FollowsLoad;

impl Invariant for FollowsLoad {
    fn name(&self) -> &'static str {
        "scaled with the load"
    }

    fn check(&mut self, _: &Observed, change: &Change) -> Result<(), String> {
        match rescale(change) {
            Some((name, from, to)) if (name == BUSY) != (to > from) => {
                Err(format!("{name} is scaled from {from} to {to}"))
            }
            _ => Ok(()),
        }
    }
}

const ALONE: &[NewSubject] = &[|| Box::new(Autoscaling::default())];

/// Replaces the count in every rescale.
fn scales_to<const REPLICAS: u64>(request: &mut Request<Bytes>) {
    if request.method() == Method::PUT && request.uri().path().ends_with("/scale") {
        change(request, |scale| scale["spec"]["replicas"] = REPLICAS.into());
    }
}

#[test]
fn a_rescale_beyond_the_maximum_is_found() {
    crate::finds_among(ALONE, Bug::OnRequest(scales_to::<11>), "scaled within range");
}

#[test]
fn a_rescale_against_the_load_is_found() {
    crate::finds_among(ALONE, Bug::OnRequest(scales_to::<9>), "scaled with the load");
}

/// Rolls a Deployment of eight pods out, and looks at it between any two syncs of its autoscaler.
async fn roll_out_silently(cluster: &Cluster, name: &str, millicores: u64, surge: &str) {
    let deployments = "/apis/apps/v1/namespaces/default/deployments";
    let mut deployment = workload("Deployment", name, &format!("{millicores}m"), 8);
    deployment["spec"]["minReadySeconds"] = 40.into();
    deployment["spec"]["strategy"] = json!({ "rollingUpdate": { "maxSurge": surge, "maxUnavailable": 0 } });
    cluster.create(deployments, deployment).await;
    // Without a stabilization window, a single wrong recommendation would show.
    cluster.create(AUTOSCALERS, autoscaler("Deployment", name, [1, 30], 0)).await;
    cluster.advance(90).await;

    let path = format!("{deployments}/{name}");
    let metadata = json!({ "annotations": { "simulation.keelson.dev/usage-delay": "60s" } });
    cluster.patch(&path, json!({ "spec": { "template": { "metadata": metadata } } })).await;
    let metrics = format!("/apis/metrics.k8s.io/v1/namespaces/default/pods?labelSelector=app%3D{name}");
    let mut partly_silent = 0;
    for _ in 0..30 {
        cluster.advance(10).await;
        let deployment = cluster.get(&path).await;
        assert_eq!(deployment["spec"]["replicas"], 8, "{name}");
        let ready = deployment["status"]["readyReplicas"].as_u64().unwrap();
        let reporting = list(&cluster.get(&metrics).await["items"]).count() as u64;
        partly_silent += u32::from((1..ready).contains(&reporting));
    }
    assert!(partly_silent >= 3, "{name}: no sync saw pods with and without metrics");
    let status = &cluster.get(&path).await["status"];
    assert!(status["replicas"] == 8 && status["updatedReplicas"] == 8, "{name}: {status}");
    let status = &cluster.get(&format!("{AUTOSCALERS}/{name}")).await["status"];
    let percent = &status["currentMetrics"][0]["resource"]["current"]["averageUtilization"];
    assert!(*percent == millicores && status["lastScaleTime"].is_null(), "{name}: {status}");
}

#[test]
fn a_rollout_of_pods_that_report_nothing_for_a_minute_keeps_the_replicas() {
    Cluster::run(|cluster| async move {
        cluster.server.set_extension(Arc::new(ResourceMetrics::new(cluster.world.clone())));
        cluster.create("/api/v1/namespaces", object("v1", "Namespace", "kube-node-lease")).await;
        let (faults, wire) = Faults::new(&cluster.world, Random::new(1), None);
        faults.end();
        let server = run_server(cluster.clone(), Arc::clone(&faults), "one", EVERY_CONTROLLER);
        let processes = future::join3(wire, server, run_nodes(cluster.clone(), faults, 4));
        // At the target, and on each side of it within the tolerance.
        let cases = [("below", 46, "25%"), ("at", 50, "100%"), ("above", 54, "25%"), ("doubled", 46, "100%")];
        let rollouts = cases.map(|(name, used, surge)| roll_out_silently(&cluster, name, used, surge));
        future::select(pin!(processes), future::join_all(rollouts)).await;
    });
}
