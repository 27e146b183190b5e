//! A new leader continues wherever the previous one stopped.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future;
use http::{Method, Request, Response};
use keelson_client::{Api, ApiError, Body};
use parking_lot::Mutex;
use serde_json::json;

use super::stage::{beside, image, stage, workload};

const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
const WEB: &str = "/apis/apps/v1/namespaces/default/deployments/web";

/// The API to a process that dies after some writes of workloads.
struct Mortal {
    api: Arc<dyn Api>,
    writes_left: Mutex<usize>,
}

#[async_trait]
impl Api for Mortal {
    async fn round_trip(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        let path = request.uri().path();
        let is_counted = request.method() != Method::GET
            && ["/pods", "/replicasets", "/deployments"].iter().any(|name| path.contains(name));
        let is_dead = {
            let mut left = self.writes_left.lock();
            let is_dead = *left == 0;
            *left = left.saturating_sub(usize::from(is_counted));
            is_dead
        };
        if is_dead {
            return future::pending().await;
        }
        self.api.round_trip(request).await
    }
}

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
