//! ReplicaSets and ReplicationControllers.

use std::sync::Arc;

use serde_json::{Value, json};
use tokio::sync::watch;

use super::stage::{BROKEN, Stage, beside, play, stage, workload};
use crate::faulty::Held;

const SETS: &str = "/apis/apps/v1/namespaces/default/replicasets";
const CONTROLLERS: &str = "/api/v1/namespaces/default/replicationcontrollers";
const PODS: &str = "/api/v1/namespaces/default/pods";

#[test]
fn there_are_as_many_pods_as_wanted() {
    for (all, api_version, kind) in
        [(SETS, "apps/v1", "ReplicaSet"), (CONTROLLERS, "v1", "ReplicationController")]
    {
        play(async |stage| {
            let (cluster, path) = (&stage.cluster, format!("{all}/web"));
            cluster.create(all, workload(api_version, kind, "web", 3, "one")).await;
            cluster.advance(5).await;
            assert_eq!((stage.active().len(), stage.ready()), (3, 3));
            let status = cluster.get(&path).await["status"].clone();
            let mut expected = json!({
                "replicas": 3, "fullyLabeledReplicas": 3, "readyReplicas": 3, "availableReplicas": 3,
                "observedGeneration": 1,
            });
            if kind == "ReplicaSet" {
                expected["terminatingReplicas"] = 0.into();
            }
            assert_eq!(status, expected);
            assert_eq!(stage.event_messages("SuccessfulCreate").await.len(), 3);

            let by_hand = stage.active()[0].clone();
            cluster.delete(&format!("{PODS}/{}", by_hand.metadata.name), "Background").await;
            cluster.advance(5).await;
            assert_eq!(stage.ready(), 3);
            assert!(stage.active().iter().all(|pod| pod.metadata.uid != by_hand.metadata.uid));

            for wanted in [7, 2, 0] {
                cluster.patch(&path, json!({ "spec": { "replicas": wanted } })).await;
                cluster.advance(5).await;
                assert_eq!((stage.pods.len(), stage.ready()), (wanted, wanted), "{kind}");
                assert_eq!(cluster.get(&path).await["status"]["replicas"], wanted);
            }
            assert_eq!(stage.event_messages("SuccessfulDelete").await.len(), 7);
        });
    }
}

#[test]
fn pods_are_adopted_and_released_by_their_labels() {
    play(async |stage| {
        let cluster = &stage.cluster;
        let mut orphan = workload("v1", "Pod", "orphan", 0, "one");
        orphan["spec"] = orphan["spec"]["template"]["spec"].take();
        orphan["metadata"]["labels"] = json!({ "app": "web" });
        cluster.create(PODS, orphan).await;
        let set = cluster.create(SETS, workload("apps/v1", "ReplicaSet", "web", 2, "one")).await;
        cluster.advance(5).await;
        assert_eq!(stage.ready(), 2, "one was there already");
        let owner = json!([{
            "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web", "uid": set["metadata"]["uid"],
            "controller": true, "blockOwnerDeletion": true,
        }]);
        let orphan = format!("{PODS}/orphan");
        assert_eq!(cluster.get(&orphan).await["metadata"]["ownerReferences"], owner);

        stage.change_pod("orphan", json!({ "metadata": { "labels": { "app": "other" } } })).await;
        cluster.advance(5).await;
        assert_eq!(cluster.get(&orphan).await["metadata"]["ownerReferences"], Value::Null);
        assert_eq!(
            (stage.ready(), cluster.get(&format!("{SETS}/web")).await["status"]["replicas"].clone()),
            (3, json!(2))
        );

        // It comes back, and there is one too many.
        stage.change_pod("orphan", json!({ "metadata": { "labels": { "app": "web" } } })).await;
        cluster.advance(5).await;
        assert_eq!(stage.ready(), 2);
    });
}

/// A pod that is over, with the reason of its node.
async fn fail(stage: &Stage, name: &str, reason: &str) {
    let status = json!({ "status": { "phase": "Failed", "reason": reason } });
    stage.cluster.patch(&format!("{PODS}/{name}/status"), status).await;
}

#[test]
fn a_failed_pod_whose_labels_have_changed_keeps_nobody_waiting() {
    stage(async |stage| {
        let cluster = &stage.cluster;
        let one = stage.controllers(cluster.api(), "one");
        beside(one.run(), async {
            cluster.create(SETS, workload("apps/v1", "ReplicaSet", "web", 2, "one")).await;
            cluster.advance(5).await;
            let name = stage.active()[0].metadata.name.clone();
            fail(&stage, &name, "Evicted").await;
            stage.change_pod(&name, json!({ "metadata": { "labels": { "app": "other" } } })).await;
            cluster.advance(5).await;
            assert_eq!(stage.ready(), 2);
        })
        .await;
        one.release_lease().await;
        let two = stage.controllers(cluster.api(), "two");
        beside(two.run(), async {
            cluster.advance(2).await;
            cluster.patch(&format!("{SETS}/web"), json!({ "spec": { "replicas": 3 } })).await;
            cluster.advance(5).await;
            assert_eq!(stage.ready(), 3);
        })
        .await;
    });
}

#[test]
fn pods_of_others_that_nodes_reject_keep_no_set_waiting() {
    play(async |stage| {
        let cluster = &stage.cluster;
        for number in 0..8 {
            let mut pod = workload("v1", "Pod", &format!("job-{number}"), 0, BROKEN);
            pod["spec"] = pod["spec"]["template"]["spec"].take();
            cluster.create(PODS, pod).await;
            fail(&stage, &format!("job-{number}"), "OutOfcpu").await;
            cluster.advance(1).await;
        }
        cluster.create(SETS, workload("apps/v1", "ReplicaSet", "web", 2, "one")).await;
        cluster.advance(3).await;
        assert_eq!(stage.ready(), 2);
    });
}

#[test]
fn a_set_says_why_it_cannot_make_pods_and_goes_on_when_it_can() {
    play(async |stage| {
        let cluster = &stage.cluster;
        let quotas = "/api/v1/namespaces/default/resourcequotas";
        let quota = json!({
            "apiVersion": "v1", "kind": "ResourceQuota", "metadata": { "name": "few" },
            "spec": { "hard": { "pods": "2" } },
        });
        cluster.create(quotas, quota).await;
        cluster.advance(1).await;
        cluster.create(SETS, workload("apps/v1", "ReplicaSet", "web", 5, "one")).await;
        cluster.advance(5).await;
        assert_eq!(stage.ready(), 2);
        let status = cluster.get(&format!("{SETS}/web")).await["status"].clone();
        let failure = &status["conditions"][0];
        assert_eq!(
            (&failure["type"], &failure["status"], &failure["reason"]),
            (&json!("ReplicaFailure"), &json!("True"), &json!("FailedCreate"))
        );
        let message = failure["message"].as_str().unwrap();
        assert!(
            message.contains(
                "is forbidden: exceeded quota: few, requested: pods=1, used: pods=2, limited: pods=2"
            ),
            "{message}"
        );
        let told = stage.event_messages("FailedCreate").await;
        let text = |told: &str| told.trim_start_matches("(combined from similar events): ").to_owned();
        assert!(told.iter().all(|told| text(told).starts_with("Error creating: pods \"web-")), "{told:#?}");

        cluster.patch(&format!("{quotas}/few"), json!({ "spec": { "hard": { "pods": "9" } } })).await;
        cluster.advance(70).await;
        assert_eq!(
            (stage.ready(), &cluster.get(&format!("{SETS}/web")).await["status"]["conditions"]),
            (5, &Value::Null)
        );
    });
}

/// k/k#129795: upstream's expectations end after five minutes, and then all pods are made again.
#[test]
fn a_watch_that_is_held_back_doubles_no_pods() {
    stage(async |stage| {
        let cluster = &stage.cluster;
        let (gate, is_open) = watch::channel(true);
        let controllers = stage.controllers(Arc::new(Held { api: cluster.api(), is_open }), "one");
        beside(controllers.run(), async {
            cluster.advance(2).await;
            gate.send_replace(false);
            let (made, _subscription) = stage.count_created();
            cluster.create(SETS, workload("apps/v1", "ReplicaSet", "web", 100, "one")).await;
            cluster.advance(400).await;
            assert_eq!((*made.lock(), stage.ready()), (100, 100));
            // It must not take more than its due either.
            cluster.patch(&format!("{SETS}/web"), json!({ "spec": { "replicas": 90 } })).await;
            cluster.advance(400).await;
            assert_eq!((*made.lock(), stage.ready()), (100, 100), "it does not know yet which there are");
            gate.send_replace(true);
            cluster.advance(20).await;
            assert_eq!((*made.lock(), stage.ready()), (100, 90));
            let status = cluster.get(&format!("{SETS}/web")).await["status"].clone();
            assert_eq!((&status["replicas"], &status["availableReplicas"]), (&json!(90), &json!(90)));
        })
        .await;
    });
}
