//! Horizontal pod autoscalers on the built-in metrics API: one StatefulSet is always overloaded, and one always idle.
//!
//! # Invariants
//! - The user only widens the ranges, so the checks hold however old an autoscaler's information is.

use async_trait::async_trait;
use bytes::Bytes;
use http::{Method, Request};
use keelson_simulation::object;
use serde_json::{Value, json};

use super::{NewSubject, Subject};
use crate::invariants::Invariant;
use crate::observed::{Change, Object, Observed, list, text};
use crate::planted::{Bug, change};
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

/// Creates a set whose pods request 100m, and its autoscaler with a target of 50 %.
async fn create(user: &User, name: &str, usage: &str, [min, replicas, max]: [u64; 3]) {
    let labels = json!({ "app": name });
    let container = json!({ "name": "c", "image": "one", "resources": { "requests": { "cpu": "100m" } } });
    let mut set = object("apps/v1", "StatefulSet", name);
    set["spec"] = json!({
        "replicas": replicas, "podManagementPolicy": "Parallel", "selector": { "matchLabels": labels },
        "template": {
            "metadata": { "labels": labels, "annotations": { "simulation.keelson.dev/cpu-usage": usage } },
            "spec": { "containers": [container] },
        },
    });
    user.cluster.create(SETS, set).await;
    let cpu = json!({ "name": "cpu", "target": { "type": "Utilization", "averageUtilization": 50 } });
    let mut autoscaler = object("autoscaling/v2", "HorizontalPodAutoscaler", name);
    autoscaler["spec"] = json!({
        "scaleTargetRef": { "apiVersion": "apps/v1", "kind": "StatefulSet", "name": name },
        "minReplicas": min, "maxReplicas": max, "metrics": [{ "type": "Resource", "resource": cpu }],
        "behavior": { "scaleDown": { "stabilizationWindowSeconds": 30 } },
    });
    user.cluster.create(AUTOSCALERS, autoscaler).await;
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
