//! A Job's counters and finalizers, whichever write a leader dies after and however late its watch is.

use std::sync::Arc;

use keelson_client::Clock;
use keelson_simulation::{Cluster, object};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::{items, job_spec, with_leader};
use crate::faulty::{Held, Mortal};

const SPACE: &str = "/api/v1/namespaces/space";
const PODS: &str = "/api/v1/namespaces/space/pods";
const WORK: &str = "/apis/batch/v1/namespaces/space/jobs/work";

async fn create_job(cluster: &Cluster, spec: Value) {
    cluster.create("/api/v1/namespaces", object("v1", "Namespace", "space")).await;
    cluster.advance(1).await;
    let mut job = object("batch/v1", "Job", "work");
    job["spec"] = job_spec(spec);
    cluster.create("/apis/batch/v1/namespaces/space/jobs", job).await;
}

/// Ends all pods that have not ended; returns their number.
async fn end_pods(cluster: &Cluster, phase: &str) -> usize {
    let pods = items(cluster, &format!("{PODS}?fieldSelector=status.phase%3DPending")).await;
    let ready = json!({ "type": "Ready", "status": "False", "lastTransitionTime": cluster.world.now() });
    for pod in &pods {
        let path = format!("{PODS}/{}/status", pod["metadata"]["name"].as_str().unwrap());
        cluster.send("PATCH", &path, json!({ "status": { "phase": phase, "conditions": [ready] } })).await;
    }
    pods.len()
}

/// Runs a scenario with a leader that dies after 1, 2, 3, ... writes, until one survives it.
fn with_every_death(scenario: impl AsyncFn(&Cluster, Arc<Mortal>, usize)) {
    for writes in 1.. {
        let (scenario, has_survived) = (&scenario, &Mutex::new(false));
        Cluster::run(|cluster| async move {
            let mortal = Arc::new(Mortal { api: cluster.api(), writes_left: Mutex::new(writes) });
            scenario(&cluster, Arc::clone(&mortal), writes).await;
            *has_survived.lock() = *mortal.writes_left.lock() > 0;
        });
        if *has_survived.lock() {
            assert!(writes > 8, "the leader wrote only {writes} times");
            return;
        }
    }
}

#[test]
fn a_new_leader_between_any_two_writes_counts_every_pod_once() {
    for mode in ["NonIndexed", "Indexed"] {
        with_every_death(async |cluster, mortal, writes| {
            let work = async || {
                for _ in 0..5 {
                    cluster.advance(3).await;
                    end_pods(cluster, "Succeeded").await;
                }
            };
            with_leader(cluster, mortal, async {
                create_job(cluster, json!({ "completions": 5, "parallelism": 2, "completionMode": mode }))
                    .await;
                work().await;
            })
            .await;
            with_leader(cluster, cluster.api(), work()).await;
            let (status, pods) = (cluster.get(WORK).await["status"].take(), items(cluster, PODS).await);
            assert_eq!(
                (&status["succeeded"], pods.len()),
                (&json!(5), 5),
                "{mode}, {writes} writes: {status}"
            );
            assert_eq!(status["conditions"][1]["type"], "Complete", "{mode}, {writes} writes: {status}");
            assert!(pods.iter().all(|pod| pod["metadata"]["finalizers"].is_null()));
        });
    }
}

/// k/k#108645, #109429: pods kept the finalizer, and their namespace never went.
#[test]
fn no_pod_keeps_the_finalizer_of_a_deleted_job() {
    for policy in ["Background", "Foreground", "Orphan"] {
        with_every_death(async |cluster, mortal, writes| {
            with_leader(cluster, mortal, async {
                create_job(cluster, json!({ "completions": 6, "parallelism": 2 })).await;
                for _ in 0..2 {
                    cluster.advance(3).await;
                    end_pods(cluster, "Succeeded").await;
                }
                cluster.delete(WORK, policy).await;
                cluster.advance(5).await;
            })
            .await;
            with_leader(cluster, cluster.api(), async {
                cluster.advance(10).await;
                for pod in items(cluster, PODS).await {
                    assert!(pod["metadata"]["finalizers"].is_null(), "{policy}, {writes} writes: {pod}");
                }
                assert!(!cluster.exists(WORK).await, "{policy}, {writes} writes");
                cluster.delete(SPACE, "Background").await;
                cluster.advance(30).await;
                assert!(!cluster.exists(SPACE).await, "{policy}, {writes} writes");
            })
            .await;
        });
    }
}

#[test]
fn a_watch_that_is_held_back_doubles_neither_pods_nor_counts() {
    Cluster::run(|cluster| async move {
        let (cluster, (gate, is_open)) = (&cluster, watch::channel(true));
        with_leader(cluster, Arc::new(Held { api: cluster.api(), is_open }), async {
            cluster.advance(2).await;
            gate.send_replace(false);
            create_job(cluster, json!({ "completions": 20, "parallelism": 10 })).await;
            cluster.advance(400).await;
            assert_eq!(end_pods(cluster, "Succeeded").await, 10);
            // The cache sees the pods end, but not that they lose their finalizers.
            gate.send_replace(true);
            cluster.advance(0).await;
            gate.send_replace(false);
            cluster.advance(400).await;
            assert_eq!(cluster.get(WORK).await["status"]["succeeded"], 10);
            gate.send_replace(true);
            cluster.advance(15).await;
            assert_eq!(end_pods(cluster, "Succeeded").await, 10);
            cluster.advance(15).await;
            assert_eq!(cluster.get(WORK).await["status"]["succeeded"], 20);
            assert_eq!(items(cluster, PODS).await.len(), 20);
        })
        .await;
    });
}

/// No pod is created meanwhile, so no sync waits for the cache.
#[test]
fn a_pod_is_counted_once_though_the_cache_still_shows_its_finalizer() {
    Cluster::run(|cluster| async move {
        let (cluster, (gate, is_open)) = (&cluster, watch::channel(true));
        with_leader(cluster, Arc::new(Held { api: cluster.api(), is_open }), async {
            create_job(cluster, json!({ "completions": 3, "parallelism": 3 })).await;
            cluster.advance(15).await;
            let pods = items(cluster, PODS).await;
            let first = format!("{PODS}/{}/status", pods[0]["metadata"]["name"].as_str().unwrap());
            cluster.send("PATCH", &first, json!({ "status": { "phase": "Succeeded" } })).await;
            cluster.advance(0).await;
            gate.send_replace(false);
            for deadline in [1000, 2000] {
                cluster.advance(15).await;
                assert_eq!(cluster.get(WORK).await["status"]["succeeded"], 1);
                cluster.send("PATCH", WORK, json!({ "spec": { "activeDeadlineSeconds": deadline } })).await;
            }
        })
        .await;
    });
}

#[test]
fn replacements_wait_twice_as_long_each_time_up_to_ten_minutes() {
    let per_index = json!({ "completionMode": "Indexed", "completions": 1, "backoffLimitPerIndex": 7 });
    for spec in [json!({ "backoffLimit": 7 }), per_index] {
        Cluster::run(|cluster| async move {
            let cluster = &cluster;
            with_leader(cluster, cluster.api(), async {
                create_job(cluster, spec).await;
                cluster.advance(3).await;
                assert_eq!(end_pods(cluster, "Failed").await, 1);
                for delay in [10, 20, 40, 80, 160, 320, 600] {
                    cluster.advance(delay - 2).await;
                    assert_eq!(end_pods(cluster, "Failed").await, 0, "before {delay} s");
                    cluster.advance(4).await;
                    assert_eq!(end_pods(cluster, "Failed").await, 1, "after {delay} s");
                }
                cluster.advance(5).await;
                let status = cluster.get(WORK).await["status"].take();
                assert_eq!(
                    (&status["failed"], &status["conditions"][1]["type"]),
                    (&json!(8), &json!("Failed"))
                );
            })
            .await;
        });
    }
}

#[test]
fn a_job_of_more_pods_than_one_sync_takes_completes() {
    Cluster::run(|cluster| async move {
        let cluster = &cluster;
        with_leader(cluster, cluster.api(), async {
            create_job(cluster, json!({ "completions": 600, "parallelism": 600 })).await;
            cluster.advance(10).await;
            assert_eq!(end_pods(cluster, "Succeeded").await, 600);
            cluster.advance(10).await;
            let status = cluster.get(WORK).await["status"].take();
            assert_eq!(
                (&status["succeeded"], &status["conditions"][1]["type"]),
                (&json!(600), &json!("Complete"))
            );
        })
        .await;
    });
}
