//! StatefulSets where pods run: order, claims and revisions over time. `recorded/sets.rs` compares settled states with upstream.

use keelson_simulation::{Cluster, object};
use serde_json::{Value, json};

use super::stage::{BROKEN, Stage, image, play, workload};

pub(super) const ALL: &str = "/apis/apps/v1/namespaces/default/statefulsets";
const WEB: &str = "/apis/apps/v1/namespaces/default/statefulsets/web";
const REVISIONS: &str = "/apis/apps/v1/namespaces/default/controllerrevisions";
const CLAIMS: &str = "/api/v1/namespaces/default/persistentvolumeclaims";

/// The set `web`, with the image `one` and a claim for each pod.
pub(super) fn statefulset(replicas: i32) -> Value {
    let mut set = workload("apps/v1", "StatefulSet", "web", replicas, "one");
    let spec = json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } });
    set["spec"]["volumeClaimTemplates"] = json!([{ "metadata": { "name": "data" }, "spec": spec }]);
    set
}

/// The number and image of each ControllerRevision.
pub(super) async fn history(cluster: &Cluster) -> String {
    let line = |revision: &Value| {
        let image = &revision["data"]["spec"]["template"]["spec"]["containers"][0]["image"];
        format!("{}:{}", revision["revision"], image.as_str().unwrap_or_default())
    };
    let mut lines: Vec<_> =
        cluster.get(REVISIONS).await["items"].as_array().unwrap().iter().map(line).collect();
    lines.sort();
    lines.join(" ")
}

async fn claim_uid(stage: &Stage, ordinal: u32) -> Value {
    stage.cluster.get(&format!("{CLAIMS}/data-web-{ordinal}")).await["metadata"]["uid"].take()
}

#[test]
fn at_no_revision_is_a_pod_ahead_of_a_lower_one() {
    play(async |stage| {
        let _checks = stage.at_every_revision(|stage| {
            let count = stage.pods.len();
            for ordinal in 0..count.saturating_sub(1) {
                let pod = stage.pods.get("default", &format!("web-{ordinal}"));
                assert!(pod.is_some_and(|pod| pod.is_ready() && pod.is_active()), "web-{ordinal} of {count}");
            }
        });
        let mut set = statefulset(4);
        set["spec"]["minReadySeconds"] = 10.into();
        stage.cluster.create(ALL, set).await;
        stage.cluster.advance(15).await;
        assert_eq!(stage.pods.len(), 2, "each waits for the last one to be available");
        stage.cluster.advance(40).await;
        assert_eq!(stage.cluster.get(WEB).await["status"]["availableReplicas"], 4);
        stage.cluster.patch(WEB, json!({ "spec": { "replicas": 0 } })).await;
        stage.until(|stage| stage.pods.is_empty()).await;
        assert_eq!(stage.cluster.get(CLAIMS).await["items"].as_array().unwrap().len(), 4);
    });
}

#[test]
fn a_pod_that_is_scaled_down_and_up_gets_a_new_claim_only_if_the_policy_says_so() {
    for (when_scaled, is_kept) in [("Retain", true), ("Delete", false)] {
        play(async |stage| {
            let mut set = statefulset(2);
            set["spec"]["persistentVolumeClaimRetentionPolicy"] = json!({ "whenScaled": when_scaled });
            stage.cluster.create(ALL, set).await;
            stage.until(|stage| stage.ready() == 2).await;
            let before = [claim_uid(&stage, 0).await, claim_uid(&stage, 1).await];
            stage.cluster.patch(WEB, json!({ "spec": { "replicas": 1 } })).await;
            // The old pod is still terminating when its ordinal is wanted again.
            stage.until(|stage| stage.ready() == 1).await;
            stage.cluster.patch(WEB, json!({ "spec": { "replicas": 2 } })).await;
            stage.until(|stage| stage.ready() == 2).await;
            stage.cluster.advance(60).await;
            assert_eq!(claim_uid(&stage, 0).await, before[0]);
            assert_eq!(claim_uid(&stage, 1).await == before[1], is_kept);
            let claim = stage.cluster.get(&format!("{CLAIMS}/data-web-1")).await;
            assert!(claim["metadata"]["deletionTimestamp"].is_null(), "{claim}");
        });
    }
}

#[test]
fn a_corrected_template_replaces_a_stuck_pod_on_request() {
    play(async |stage| {
        stage.cluster.create(ALL, statefulset(3)).await;
        stage.until(|stage| stage.ready() == 3).await;
        let _checks = stage.at_every_revision(|stage| assert!(stage.ready() >= 2));
        for name in [BROKEN, "two"] {
            stage.cluster.patch(WEB, image(name)).await;
            stage.cluster.advance(300).await;
            assert_eq!(stage.ready_images(), "one one");
        }
        let annotations = json!({ "apps.keelson.dev/replace-stuck-pods": "true" });
        stage.cluster.patch(WEB, json!({ "metadata": { "annotations": annotations } })).await;
        stage.cluster.advance(30).await;
        assert_eq!(stage.ready_images(), "two two two");
        let expected = ["Replacing Pod web-2, which is not ready and blocks the update"];
        assert_eq!(stage.event_messages("StuckPod").await, expected);
    });
}

#[test]
fn a_revision_whose_name_is_taken_gets_another() {
    play(async |stage| {
        let cluster = &stage.cluster;
        cluster.create(ALL, statefulset(1)).await;
        cluster.advance(5).await;
        let name = cluster.get(WEB).await["status"]["updateRevision"].as_str().unwrap().to_owned();
        cluster.delete(WEB, "Foreground").await;
        cluster.advance(30).await;
        assert_eq!(history(cluster).await, "");
        let mut squatter = object("apps/v1", "ControllerRevision", &name);
        squatter["data"] = json!({ "other": true });
        cluster.create(REVISIONS, squatter).await;
        cluster.create(ALL, statefulset(1)).await;
        cluster.advance(5).await;
        let status = cluster.get(WEB).await["status"].take();
        assert!(status["collisionCount"] == 1 && status["updateRevision"] != name, "{status}");
        assert_eq!((stage.ready(), history(cluster).await.as_str()), (1, "0: 1:one"));
    });
}

#[test]
fn a_set_that_is_recreated_at_once_waits_for_the_pods_of_the_old_one() {
    play(async |stage| {
        stage.cluster.create(ALL, statefulset(2)).await;
        stage.until(|stage| stage.ready() == 2).await;
        stage.cluster.delete(WEB, "Background").await;
        let (made, _subscription) = stage.count_created();
        stage.cluster.create(ALL, statefulset(2)).await;
        stage.cluster.advance(10).await;
        // The count begins with the two that were there.
        assert_eq!((stage.ready(), *made.lock()), (2, 4));
        assert_eq!(history(&stage.cluster).await, "1:one");
    });
}
