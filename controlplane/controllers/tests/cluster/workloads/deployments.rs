//! Deployments.

use std::collections::BTreeSet;

use keelson_client::views::condition;
use serde_json::{Value, json};

use super::stage::{BROKEN, Stage, image, play, workload};

const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
const WEB: &str = "/apis/apps/v1/namespaces/default/deployments/web";

fn rolling(replicas: i32, surge: Value, unavailable: Value) -> Value {
    let mut deployment = workload("apps/v1", "Deployment", "web", replicas, "one");
    let update = json!({ "maxSurge": surge, "maxUnavailable": unavailable });
    deployment["spec"]["strategy"] = json!({ "type": "RollingUpdate", "rollingUpdate": update });
    deployment
}

fn reason(deployment: &Value, kind: &str) -> String {
    let conditions = deployment["status"]["conditions"].as_array().into_iter().flatten();
    let found =
        conditions.filter(|condition| condition["type"] == kind).map(|held| held["reason"].as_str().unwrap());
    found.collect()
}

/// The images of all pods that run or will.
fn images(stage: &Stage) -> BTreeSet<String> {
    stage.active().iter().map(|pod| pod.spec.containers[0].image.to_string()).collect()
}

fn only(image: &str) -> BTreeSet<String> {
    [image.to_owned()].into()
}

#[test]
fn a_rolling_update_stays_within_its_bounds_at_every_revision() {
    for (replicas, surge, unavailable) in [(10, 3, 2), (4, 1, 0), (4, 0, 1), (1, 1, 0)] {
        play(async |stage| {
            let cluster = &stage.cluster;
            cluster.create(DEPLOYMENTS, rolling(replicas, json!(surge), json!(unavailable))).await;
            cluster.advance(10).await;
            let wanted = usize::try_from(replicas).unwrap();
            assert_eq!(stage.ready(), wanted);
            let least = usize::try_from(replicas - unavailable).unwrap();
            let _judged = stage.at_every_revision(move |stage| {
                let sizes: Vec<i32> = stage.sets.list().iter().map(|set| set.spec.replicas).collect();
                assert!(sizes.iter().sum::<i32>() <= replicas + surge, "{sizes:?}");
                assert!(stage.ready() >= least, "only {} of {replicas} are available", stage.ready());
            });
            cluster.patch(WEB, image("two")).await;
            cluster.advance(120).await;
            assert_eq!((images(&stage), stage.ready(), stage.pods.len()), (only("two"), wanted, wanted));
            let deployment = cluster.get(WEB).await;
            let mut status = deployment["status"].clone();
            let conditions = status["conditions"].take();
            let expected = json!({
                "observedGeneration": 2, "replicas": replicas, "updatedReplicas": replicas, "readyReplicas": replicas,
                "availableReplicas": replicas, "terminatingReplicas": 0, "conditions": null,
            });
            assert_eq!(status, expected, "{conditions}");
            assert_eq!(reason(&deployment, "Progressing"), "NewReplicaSetAvailable");
            assert_eq!(reason(&deployment, "Available"), "MinimumReplicasAvailable");
            assert_eq!(deployment["metadata"]["annotations"]["deployment.kubernetes.io/revision"], "2");
        });
    }
}

#[test]
fn new_pods_wait_for_the_end_of_the_old_ones_where_that_is_wanted() {
    play(async |stage| {
        let cluster = &stage.cluster;
        let mut deployment = workload("apps/v1", "Deployment", "web", 3, "one");
        deployment["spec"]["strategy"] = json!({ "type": "Recreate" });
        cluster.create(DEPLOYMENTS, deployment).await;
        cluster.advance(10).await;
        let _judged = stage.at_every_revision(|stage| {
            let pods = stage.pods.list();
            let left: BTreeSet<_> = pods.iter().map(|pod| &pod.spec.containers[0].image).collect();
            assert!(left.len() < 2, "{left:?} run at once");
        });
        cluster.patch(WEB, image("two")).await;
        cluster.advance(1).await;
        assert!(stage.active().is_empty() && stage.pods.len() == 3, "they are ending");
        cluster.advance(20).await;
        assert_eq!((images(&stage), stage.ready()), (only("two"), 3));
        assert_eq!(reason(&cluster.get(WEB).await, "Progressing"), "NewReplicaSetAvailable");
    });
}

#[test]
fn an_old_template_gets_a_new_number_and_few_old_ones_are_kept() {
    play(async |stage| {
        let cluster = &stage.cluster;
        let mut deployment = rolling(2, json!(1), json!(0));
        deployment["spec"]["revisionHistoryLimit"] = 2.into();
        deployment["metadata"]["annotations"] = json!({ "example.com/note": "first" });
        cluster.create(DEPLOYMENTS, deployment).await;
        cluster.advance(20).await;
        let first = stage.revision("1").unwrap();
        let annotations = &stage.get_set(&first.metadata.name).await["metadata"]["annotations"];
        assert_eq!(annotations["example.com/note"], "first");
        cluster.patch(WEB, json!({ "metadata": { "annotations": { "example.com/note": "second" } } })).await;
        cluster.advance(1).await;
        let annotations = &stage.get_set(&first.metadata.name).await["metadata"]["annotations"];
        assert_eq!(annotations["example.com/note"], "second");

        cluster.patch(WEB, image("two")).await;
        cluster.advance(30).await;
        cluster.patch(WEB, image("one")).await;
        cluster.advance(30).await;
        assert!(stage.revision("1").is_none());
        let third = stage.revision("3").unwrap();
        assert_eq!(third.metadata.uid, first.metadata.uid);
        let annotations = &stage.get_set(&third.metadata.name).await["metadata"]["annotations"];
        assert_eq!(annotations["deployment.kubernetes.io/revision-history"], "1");
        assert_eq!((images(&stage), stage.ready(), stage.sets.len()), (only("one"), 2, 2));

        // As clients of older versions ask for it.
        let back = json!({ "metadata": { "annotations": { "deprecated.deployment.rollback.to": "0" } } });
        cluster.patch(WEB, back).await;
        cluster.advance(30).await;
        assert_eq!((images(&stage), stage.revision("4").is_some()), (only("two"), true));
        assert_eq!(
            stage.event_messages("DeploymentRollback").await,
            ["Rolled back deployment \"web\" to revision 2"]
        );

        for image_of in ["three", "four", "five"] {
            cluster.patch(WEB, image(image_of)).await;
            cluster.advance(30).await;
        }
        let numbers: BTreeSet<String> = stage
            .sets
            .list()
            .iter()
            .map(|set| set.metadata.annotations.get("deployment.kubernetes.io/revision").unwrap().to_owned())
            .collect();
        assert_eq!(numbers, ["5", "6", "7"].map(str::to_owned).into());
    });
}

#[test]
fn a_paused_deployment_changes_its_size_alone() {
    play(async |stage| {
        let cluster = &stage.cluster;
        cluster.create(DEPLOYMENTS, rolling(2, json!(1), json!(0))).await;
        cluster.advance(10).await;
        cluster.patch(WEB, json!({ "spec": { "paused": true } })).await;
        cluster.patch(WEB, image("two")).await;
        cluster.patch(WEB, json!({ "spec": { "replicas": 4 } })).await;
        cluster.advance(30).await;
        assert_eq!((images(&stage), stage.ready(), stage.sets.len()), (only("one"), 4, 1));
        assert_eq!(reason(&cluster.get(WEB).await, "Progressing"), "DeploymentPaused");
        cluster.patch(WEB, json!({ "spec": { "paused": false } })).await;
        cluster.advance(60).await;
        assert_eq!((images(&stage), stage.ready()), (only("two"), 4));
        assert_eq!(reason(&cluster.get(WEB).await, "Progressing"), "NewReplicaSetAvailable");
    });
}

/// k/k#138036: upstream waits for ever where the size is right and only what a ReplicaSet remembers of it is old.
#[test]
fn a_rollout_ends_whose_size_was_changed_on_the_way() {
    for (surge, unavailable) in [(0, 1), (2, 1)] {
        for wanted in [1, 2, 3, 5, 9, 0] {
            play(async |stage| {
                let cluster = &stage.cluster;
                cluster.create(DEPLOYMENTS, rolling(4, json!(surge), json!(unavailable))).await;
                cluster.advance(10).await;
                cluster.patch(WEB, image("two")).await;
                stage.until(|stage| images(stage).len() == 2).await;
                cluster.patch(WEB, json!({ "spec": { "replicas": wanted } })).await;
                cluster.advance(120).await;
                let expected = if wanted == 0 { BTreeSet::new() } else { only("two") };
                assert_eq!((images(&stage), stage.ready()), (expected, wanted));
                assert_eq!(reason(&cluster.get(WEB).await, "Progressing"), "NewReplicaSetAvailable");
            });
        }
    }
}

#[test]
fn a_rollout_without_progress_fails_after_its_time() {
    play(async |stage| {
        let cluster = &stage.cluster;
        let mut deployment = rolling(3, json!(1), json!(0));
        deployment["spec"]["progressDeadlineSeconds"] = 60.into();
        cluster.create(DEPLOYMENTS, deployment).await;
        cluster.advance(10).await;
        cluster.patch(WEB, image(BROKEN)).await;
        cluster.advance(55).await;
        assert_eq!(reason(&cluster.get(WEB).await, "Progressing"), "ReplicaSetUpdated");
        cluster.advance(15).await;
        let deployment = cluster.get(WEB).await;
        assert_eq!(reason(&deployment, "Progressing"), "ProgressDeadlineExceeded");
        assert_eq!(
            (stage.ready(), &deployment["status"]["unavailableReplicas"]),
            (3, &json!(1)),
            "nothing is lost"
        );
        cluster.patch(WEB, image("two")).await;
        cluster.advance(60).await;
        assert_eq!(reason(&cluster.get(WEB).await, "Progressing"), "NewReplicaSetAvailable");
        assert_eq!((images(&stage), stage.ready()), (only("two"), 3));
    });
}

#[test]
fn a_deployment_says_why_its_pods_cannot_be_made() {
    play(async |stage| {
        let cluster = &stage.cluster;
        let quota = json!({
            "apiVersion": "v1", "kind": "ResourceQuota", "metadata": { "name": "none" },
            "spec": { "hard": { "pods": "0" } },
        });
        cluster.create("/api/v1/namespaces/default/resourcequotas", quota).await;
        cluster.advance(1).await;
        cluster.create(DEPLOYMENTS, rolling(2, json!(1), json!(0))).await;
        cluster.advance(5).await;
        let deployment = cluster.get(WEB).await;
        let set = stage.revision("1").unwrap();
        assert!(condition(&set.status.conditions, "ReplicaFailure").is_some());
        assert_eq!(reason(&deployment, "ReplicaFailure"), "FailedCreate");
        assert_eq!(reason(&deployment, "Available"), "MinimumReplicasUnavailable");
    });
}
