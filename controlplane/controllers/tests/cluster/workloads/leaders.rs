//! A new leader continues wherever the previous one stopped.

use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::stage::{beside, image, stage, workload};
use super::{daemonsets, statefulsets};
use crate::faulty::Mortal;

const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
const WEB: &str = "/apis/apps/v1/namespaces/default/deployments/web";

#[test]
fn a_new_leader_between_any_two_writes_doubles_no_pod() {
    for writes in 1.. {
        let is_over = Arc::new(Mutex::new(false));
        let over = Arc::clone(&is_over);
        stage(async |stage| {
            let cluster = &stage.cluster;
            let (made, _subscription) = stage.count_created();
            let mortal = Arc::new(Mortal { api: cluster.api(), writes_left: Mutex::new(writes) });
            let one = stage.controllers(mortal.clone(), "one");
            beside(one.run(), async {
                cluster.advance(1).await;
                cluster.create(DEPLOYMENTS, workload("apps/v1", "Deployment", "web", 3, "one")).await;
                cluster.advance(10).await;
            })
            .await;
            *over.lock() = *mortal.writes_left.lock() > 0;
            let two = stage.controllers(cluster.api(), "two");
            beside(two.run(), async {
                cluster.advance(60).await;
                assert_eq!(
                    (*made.lock(), stage.ready(), stage.sets.len()),
                    (3, 3, 1),
                    "after {writes} writes"
                );
                let status = cluster.get(WEB).await["status"].clone();
                assert_eq!(status["availableReplicas"], 3, "after {writes} writes: {status}");
            })
            .await;
        });
        if *is_over.lock() {
            assert!(writes > 8, "one died never, though it wrote more than {writes} times");
            return;
        }
    }
}

#[test]
fn a_leader_that_comes_back_knows_what_another_did_meanwhile() {
    stage(async |stage| {
        let cluster = &stage.cluster;
        let (made, _subscription) = stage.count_created();
        let (one, two) = (stage.controllers(cluster.api(), "one"), stage.controllers(cluster.api(), "two"));
        beside(one.run(), async {
            cluster.advance(1).await;
            cluster.create(DEPLOYMENTS, workload("apps/v1", "Deployment", "web", 2, "one")).await;
            cluster.advance(10).await;
            assert_eq!(stage.ready(), 2);
        })
        .await;
        one.release_lease().await;
        beside(two.run(), async {
            cluster.advance(10).await;
            cluster.patch(WEB, json!({ "spec": { "replicas": 6 } })).await;
            cluster.advance(10).await;
            assert_eq!((stage.ready(), *made.lock()), (6, 6));
        })
        .await;
        two.release_lease().await;
        // Its caches are from before.
        beside(one.run(), async {
            cluster.advance(20).await;
            assert_eq!((stage.ready(), *made.lock()), (6, 6));
            cluster.patch(WEB, image("two")).await;
            cluster.advance(60).await;
            assert_eq!((stage.ready(), *made.lock()), (6, 12));
        })
        .await;
    });
}

/// Creates a set of three pods and updates it under a leader that dies after each number of writes in turn.
fn survives_every_death(all: &str, set: &Value) {
    for writes in 1.. {
        let is_over = Arc::new(Mutex::new(false));
        stage(async |stage| {
            let cluster = &stage.cluster;
            daemonsets::add_nodes(cluster).await;
            let (made, _subscription) = stage.count_created();
            let mortal = Arc::new(Mortal { api: cluster.api(), writes_left: Mutex::new(usize::MAX) });
            let one = stage.controllers(mortal.clone(), "one");
            beside(one.run(), async {
                cluster.advance(1).await;
                cluster.create(all, set.clone()).await;
                cluster.advance(10).await;
                *mortal.writes_left.lock() = writes;
                cluster.patch(&format!("{all}/web"), image("two")).await;
                cluster.advance(30).await;
            })
            .await;
            *is_over.lock() = *mortal.writes_left.lock() > 0;
            let _checks =
                stage.at_every_revision(move |stage| assert!(stage.ready() >= 2, "after {writes} writes"));
            let two = stage.controllers(cluster.api(), "two");
            beside(two.run(), cluster.advance(60)).await;
            let found = (*made.lock(), stage.ready_images());
            assert_eq!(found, (6, "two two two".to_owned()), "after {writes} writes");
            assert_eq!(statefulsets::history(cluster).await, "1:one 2:two", "after {writes} writes");
        });
        if *is_over.lock() {
            assert!(writes > 8, "the update took only {writes} writes");
            return;
        }
    }
}

#[test]
fn a_new_leader_between_any_two_writes_finishes_the_update_of_a_statefulset() {
    survives_every_death(statefulsets::ALL, &statefulsets::statefulset(3));
}

#[test]
fn a_new_leader_between_any_two_writes_finishes_the_update_of_a_daemonset() {
    survives_every_death(daemonsets::ALL, &daemonsets::daemonset());
}
