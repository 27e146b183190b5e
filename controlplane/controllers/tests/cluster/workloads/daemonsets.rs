//! DaemonSets where pods run: limits and backoff over time. `recorded/sets.rs` compares settled states with upstream.

use std::time::Duration;

use keelson_client::Clock;
use keelson_simulation::{Cluster, object};
use serde_json::{Value, json};

use super::stage::{BROKEN, Stage, image, play, workload};

pub(super) const ALL: &str = "/apis/apps/v1/namespaces/default/daemonsets";
const WEB: &str = "/apis/apps/v1/namespaces/default/daemonsets/web";

/// The set `web`, with the image `one`.
pub(super) fn daemonset() -> Value {
    let mut set = workload("apps/v1", "DaemonSet", "web", 0, "one");
    set["spec"].as_object_mut().unwrap().remove("replicas");
    set
}

/// Adds the nodes `a`, `b` and `c`, without the taint that admission gives new ones.
pub(super) async fn add_nodes(cluster: &Cluster) {
    for name in ["a", "b", "c"] {
        cluster.create("/api/v1/nodes", object("v1", "Node", name)).await;
        cluster.patch(&format!("/api/v1/nodes/{name}"), json!({ "spec": { "taints": null } })).await;
    }
}

async fn start(stage: &Stage, set: Value) {
    add_nodes(&stage.cluster).await;
    stage.cluster.create(ALL, set).await;
    stage.until(|stage| stage.ready() == 3).await;
}

/// Reports every running pod as ready or not.
async fn report_ready(stage: &Stage, status: &str) {
    for pod in stage.active().iter().filter(|pod| &*pod.spec.containers[0].image != BROKEN) {
        let ready =
            json!({ "type": "Ready", "status": status, "lastTransitionTime": stage.cluster.world.now() });
        let status = json!({ "status": { "conditions": [ready] } });
        stage.change_pod(&format!("{}/status", pod.metadata.name), status).await;
    }
}

#[test]
fn a_surging_update_leaves_no_node_without_a_ready_pod() {
    play(async |stage| {
        let mut set = daemonset();
        set["spec"]["updateStrategy"] = json!({ "rollingUpdate": { "maxSurge": 1, "maxUnavailable": 0 } });
        start(&stage, set).await;
        let _checks = stage.at_every_revision(|stage| {
            assert!(stage.active().len() <= 4);
            for node in ["a", "b", "c"] {
                assert!(
                    stage.pods.on_node(node).iter().any(|pod| pod.is_active() && pod.is_ready()),
                    "{node}"
                );
            }
        });
        for (name, expected) in [(BROKEN, "one one one"), ("two", "two two two")] {
            stage.cluster.patch(WEB, image(name)).await;
            stage.cluster.advance(60).await;
            assert_eq!(stage.ready_images(), expected);
        }
    });
}

#[test]
fn a_bad_update_during_an_outage_takes_all_pods_unless_it_is_strict() {
    for (is_strict, survivors) in [("false", ""), ("true", "one one")] {
        play(async |stage| {
            let mut set = daemonset();
            set["metadata"]["annotations"] = json!({ "apps.keelson.dev/strict-update": is_strict });
            start(&stage, set).await;
            report_ready(&stage, "False").await;
            for attempt in ["1", "2", "3"] {
                let mut bad = image(BROKEN);
                bad["spec"]["template"]["metadata"] = json!({ "annotations": { "attempt": attempt } });
                stage.cluster.patch(WEB, bad).await;
                stage.cluster.advance(30).await;
            }
            report_ready(&stage, "True").await;
            stage.cluster.advance(30).await;
            assert_eq!(stage.ready_images(), survivors);
            stage.cluster.patch(WEB, image("two")).await;
            stage.cluster.advance(30).await;
            assert_eq!(stage.ready_images(), "two two two");
        });
    }
}

#[test]
fn pods_that_keep_failing_are_replaced_ever_more_slowly() {
    play(async |stage| {
        start(&stage, daemonset()).await;
        let (made, _subscription) = stage.count_created();
        for _ in 0..1200 {
            for pod in stage.pods.on_node("a").iter().filter(|pod| pod.is_ready() && pod.is_active()) {
                let status = json!({ "status": { "phase": "Failed" } });
                stage.change_pod(&format!("{}/status", pod.metadata.name), status).await;
            }
            stage.cluster.world.sleep(Duration::from_millis(250)).await;
        }
        // After 0, 1, 3, 7, ..., 255 of these 300 seconds, beside the three that were there.
        assert_eq!(*made.lock(), 3 + 9);
    });
}
