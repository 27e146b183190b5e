//! The horizontal pod autoscaler beside upstream's, on scripted metrics.
//!
//! No other controller runs, so the pods stay as a scenario wrote them, whatever the target's replicas become.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future;
use http::{Request, Response};
use keelson_apiserver::crd;
use keelson_client::{Api, ApiError, Body};
use keelson_controllers::AutoscalerOptions;
use keelson_simulation::{Cluster, object};
use serde_json::json;

use super::{Other, compare, stories};
use crate::world::controllers_at;

/// The period of the recording.
const SYNC_PERIOD: Duration = Duration::from_secs(3);
const AUTOSCALERS: &str = "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers";
const CUSTOM: &str = "/apis/custom.metrics.k8s.io";

const DIFFERENCES: &[Other] = &[(
    "a share of a value without replicas",
    "/apis/autoscaling/v2/namespaces/share/horizontalpodautoscalers/web#/status/currentMetrics",
    "",
    "upstream divides by zero replicas and shows the least 64-bit number; ours shows the whole value",
)];

/// The counterpart of `tests/peers/kubernetes/peer/metrics.go`: metrics APIs whose responses are ConfigMaps.
struct ScriptedMetrics {
    cluster: Cluster,
    /// The served versions of the custom metrics API, the preferred one first.
    custom_versions: &'static [&'static str],
}

impl ScriptedMetrics {
    async fn respond(&self, uri: &str) -> (u16, String) {
        if let Some(preferred) = self.custom_versions.first().filter(|_| uri == CUSTOM) {
            let versions: Vec<_> =
                self.custom_versions.iter().map(|name| json!({ "version": name })).collect();
            return (
                200,
                json!({ "preferredVersion": { "version": preferred }, "versions": versions }).to_string(),
            );
        }
        let namespace = uri.split('/').nth(5).unwrap_or("default");
        let scripts = self.cluster.get(&format!("/api/v1/namespaces/{namespace}/configmaps")).await;
        let script = scripts["items"].as_array().unwrap().iter().find(|script| script["data"]["uri"] == uri);
        match script.and_then(|script| script["data"]["body"].as_str()) {
            None => (404, "404 page not found\n".to_owned()),
            Some("") => (503, "service unavailable\n".to_owned()),
            Some(body) => (200, body.to_owned()),
        }
    }
}

#[async_trait]
impl Api for ScriptedMetrics {
    async fn round_trip(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        if !request.uri().path().contains("metrics.k8s.io") {
            return self.cluster.api().round_trip(request).await;
        }
        let (code, body) = self.respond(&decoded(&request.uri().to_string())).await;
        Ok(Response::builder().status(code).body(Body::Full(body.into())).unwrap())
    }
}

/// Undoes the percent-encoding of ASCII.
fn decoded(uri: &str) -> String {
    let mut pieces = uri.split('%');
    let mut text = pieces.next().unwrap().to_owned();
    for piece in pieces {
        text.push(u8::from_str_radix(&piece[..2], 16).unwrap().into());
        text.push_str(&piece[2..]);
    }
    text
}

fn run<F: Future<Output = ()>>(
    custom_versions: &'static [&'static str],
    scenario: impl FnOnce(Cluster) -> F,
) {
    Cluster::run(|cluster| async move {
        let api = Arc::new(ScriptedMetrics { cluster: cluster.clone(), custom_versions });
        let controllers =
            controllers_at(&cluster, api, "one", &["horizontalpodautoscaling", "serviceaccount"])
                .with_autoscaler(AutoscalerOptions {
                    sync_period: SYNC_PERIOD,
                    ..AutoscalerOptions::default()
                });
        let running = pin!(future::join(controllers.run(), crd::controller::run(&cluster.server)));
        let scenario = pin!(async {
            cluster.advance(1).await;
            scenario(cluster.clone()).await;
        });
        future::select(running, scenario).await;
    });
}

#[test]
fn targets_are_scaled_as_by_upstreams_autoscaler() {
    run(&["v1beta2"], async |cluster| compare(&cluster, stories("autoscaling.json"), DIFFERENCES).await);
}

/// The message of the condition `ScalingActive` of an autoscaler on a metric of its namespace, which only `v1beta1` has.
async fn with_namespace_metric(cluster: &Cluster, metric: &str) -> String {
    let template = json!({ "metadata": { "labels": { "a": "b" } }, "spec": { "containers": [{ "name": "c", "image": "i" }] } });
    let mut target = object("v1", "ReplicationController", "web");
    target["spec"] = json!({ "replicas": 1, "template": template });
    cluster.create("/api/v1/namespaces/default/replicationcontrollers", target).await;
    let mut script = object("v1", "ConfigMap", "script");
    let uri = format!("{CUSTOM}/v1beta1/namespaces/default/metrics/hits");
    script["data"] = json!({ "uri": uri, "body": r#"{"items":[{"metricName":"hits","value":"5"}]}"# });
    cluster.create("/api/v1/namespaces/default/configmaps", script).await;
    let source = json!({
        "describedObject": { "kind": "Namespace", "name": "kube-system" },
        "metric": { "name": metric },
        "target": { "type": "Value", "value": "5" },
    });
    let mut autoscaler = object("autoscaling/v2", "HorizontalPodAutoscaler", "web");
    autoscaler["spec"] = json!({
        "scaleTargetRef": { "apiVersion": "v1", "kind": "ReplicationController", "name": "web" },
        "maxReplicas": 3,
        "metrics": [{ "type": "Object", "object": source }],
    });
    cluster.create(AUTOSCALERS, autoscaler).await;
    cluster.advance(1).await;
    let status = &cluster.get(&format!("{AUTOSCALERS}/web")).await["status"];
    status["conditions"][1]["message"].as_str().unwrap_or_else(|| panic!("{status}")).to_owned()
}

#[test]
fn the_custom_metrics_api_is_asked_in_a_version_that_it_serves() {
    // Each byte takes three of a URL. An object above 64 KiB would be handled on a thread that virtual time does not wait for.
    let long = "|".repeat(21_000);
    for (versions, metric, end) in [
        (&["v9", "v1beta1"][..], "hits", "a replica count from Namespace metric hits"),
        (&["v9"], "hits", "no known available metric versions found"),
        (&[], "hits", "no custom metrics API (custom.metrics.k8s.io) registered"),
        (&["v1beta1"], long.as_str(), "at most 60000 fit"),
    ] {
        run(versions, async |cluster| {
            let message = with_namespace_metric(&cluster, metric).await;
            assert!(message.ends_with(end), "{versions:?}: {message}");
        });
    }
}
