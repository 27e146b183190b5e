//! Preemption that does not go as planned. No node runs here, so a victim terminates until the story removes it.

use keelson_simulation::{Cluster, object};
use serde_json::{Value, json};

use crate::situations::{NODES, PODS, add_node, beside_scheduler, node_of, pod, remove, set_taint};

/// Tells a story in a cluster with the PriorityClasses `middle` and `high`.
fn tell(story: impl AsyncFnOnce(&Cluster)) {
    Cluster::run(|cluster| async move {
        for (name, value) in [("middle", 10), ("high", 100)] {
            let mut class = object("scheduling.k8s.io/v1", "PriorityClass", name);
            class["value"] = value.into();
            cluster.create("/apis/scheduling.k8s.io/v1/priorityclasses", class).await;
        }
        beside_scheduler(&cluster, cluster.api(), story(&cluster)).await;
    });
}

async fn create_urgent(cluster: &Cluster) {
    cluster.create(PODS, pod("urgent", "urgent", 1, json!({ "priorityClassName": "high" }))).await;
    cluster.advance(1).await;
}

async fn nomination(cluster: &Cluster) -> Value {
    cluster.get(&format!("{PODS}/urgent")).await["status"]["nominatedNodeName"].take()
}

async fn is_terminating(cluster: &Cluster, pod: &str) -> bool {
    cluster.get(&format!("{PODS}/{pod}")).await["metadata"]["deletionTimestamp"].is_string()
}

/// `urgent` is nominated to `a`, whose pod terminates. The pod of `b` is the second choice.
async fn preempt_on_a(cluster: &Cluster) {
    add_node(cluster, "a", "a", 1).await;
    add_node(cluster, "b", "b", 1).await;
    cluster.create(PODS, pod("first", "low", 1, json!({ "nodeName": "a" }))).await;
    cluster
        .create(PODS, pod("second", "low", 1, json!({ "nodeName": "b", "priorityClassName": "middle" })))
        .await;
    create_urgent(cluster).await;
    cluster.advance(20).await;
    assert_eq!(nomination(cluster).await, "a");
    assert_eq!(
        [is_terminating(cluster, "first").await, is_terminating(cluster, "second").await],
        [true, false]
    );
}

/// `urgent` takes `b` instead, while the first victim never ends.
async fn moves_to_b(cluster: &Cluster) {
    cluster.advance(1).await;
    assert_eq!(nomination(cluster).await, "b");
    assert!(is_terminating(cluster, "second").await);
    remove(cluster, "second").await;
    cluster.advance(1).await;
    assert_eq!(node_of(cluster, "urgent").await, "b");
}

#[test]
fn a_preemptor_goes_elsewhere_when_its_node_becomes_unreachable() {
    tell(async |cluster| {
        preempt_on_a(cluster).await;
        set_taint(cluster, "a", Some("node.kubernetes.io/unreachable")).await;
        moves_to_b(cluster).await;
    });
}

#[test]
fn a_preemptor_goes_elsewhere_when_its_node_is_deleted() {
    tell(async |cluster| {
        preempt_on_a(cluster).await;
        cluster.delete(&format!("{NODES}/a"), "Background").await;
        moves_to_b(cluster).await;
    });
}

#[test]
fn a_preemptor_takes_free_room_without_waiting_for_its_victim() {
    tell(async |cluster| {
        preempt_on_a(cluster).await;
        add_node(cluster, "c", "c", 1).await;
        cluster.advance(1).await;
        assert_eq!(node_of(cluster, "urgent").await, "c");
        assert!(!is_terminating(cluster, "second").await);
    });
}

#[test]
fn evictions_are_bounded_when_another_scheduler_refills_the_node() {
    tell(async |cluster| {
        let refill = async |number: usize| {
            let spec = json!({ "nodeName": "a", "schedulerName": "another" });
            let mut pod = pod(&format!("batch-{number}"), "batch", 1, spec);
            pod["metadata"]["ownerReferences"] = json!([{ "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "batch", "uid": "batch", "controller": true }]);
            cluster.create(PODS, pod).await;
        };
        add_node(cluster, "a", "a", 1).await;
        refill(0).await;
        create_urgent(cluster).await;
        // The other scheduler always wins the room. Without a bound there is an eviction in each of these turns.
        let mut evictions = 0;
        for _ in 0..60 {
            let victim = format!("batch-{evictions}");
            if is_terminating(cluster, &victim).await {
                evictions += 1;
                refill(evictions).await;
                remove(cluster, &victim).await;
            }
            cluster.advance(2).await;
        }
        assert_eq!(evictions, 3, "the limit for one pod on one node");
        let urgent = cluster.get(&format!("{PODS}/urgent")).await;
        let message = urgent["status"]["conditions"][0]["message"].as_str().expect("a message");
        assert!(
            message.contains("1 node(s) were refilled after repeated preemptions for this pod"),
            "{message}"
        );
        assert_eq!(nomination(cluster).await, Value::Null);

        remove(cluster, &format!("batch-{evictions}")).await;
        cluster.advance(1).await;
        assert_eq!(node_of(cluster, "urgent").await, "a");
    });
}
