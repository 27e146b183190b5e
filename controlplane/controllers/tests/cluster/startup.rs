//! Controllers start when their caches have synced.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::{Either, select};
use http::{Request, Response};
use keelson_client::{Api, ApiError, Body};
use keelson_simulation::{Cluster, object};
use serde_json::{Value, json};

use crate::world::controllers_at;

const LEAVING: &str = "/api/v1/namespaces/leaving";
const BUDGETS: &str = "/apis/policy/v1/namespaces/default/poddisruptionbudgets";

/// The API, which tells nobody of all pods for a while.
struct Blind {
    api: Arc<dyn Api>,
    is_blind: AtomicBool,
}

#[async_trait]
impl Api for Blind {
    async fn round_trip(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        if self.is_blind.load(Ordering::Relaxed) && request.uri().path() == "/api/v1/pods" {
            return Err(ApiError::new("nobody knows"));
        }
        self.api.round_trip(request).await
    }
}

#[test]
fn only_a_controller_of_all_kinds_begins_without_some() {
    Cluster::run(|cluster| async move {
        let accounts = "/api/v1/namespaces/default/serviceaccounts";
        cluster.create(accounts, object("v1", "ServiceAccount", "default")).await;
        let mut pod = object("v1", "Pod", "p");
        pod["metadata"]["labels"] = json!({ "app": "web" });
        pod["spec"] = json!({ "containers": [{ "name": "c", "image": "i" }] });
        cluster.create("/api/v1/namespaces/default/pods", pod).await;
        let mut budget = object("policy/v1", "PodDisruptionBudget", "b");
        budget["spec"] = json!({ "minAvailable": 1, "selector": { "matchLabels": { "app": "web" } } });
        cluster.create(BUDGETS, budget).await;
        cluster.create("/api/v1/namespaces", object("v1", "Namespace", "leaving")).await;
        cluster.delete(LEAVING, "Background").await;

        let api = Arc::new(Blind { api: cluster.api(), is_blind: AtomicBool::new(true) });
        let controllers = controllers_at(&cluster, api.clone(), "one", &["disruption", "namespace"]);
        let scenario = pin!(async {
            let status = async || cluster.get(&format!("{BUDGETS}/b")).await["status"].clone();
            cluster.advance(60).await;
            assert!(!cluster.exists(LEAVING).await, "a broken kind must not hold all namespaces");
            assert_eq!(status().await["conditions"], Value::Null, "no pod is known yet");
            api.is_blind.store(false, Ordering::Relaxed);
            cluster.advance(70).await;
            assert_eq!(status().await["expectedPods"], 1);
        });
        if let Either::Left(_) = select(pin!(controllers.run()), scenario).await {
            panic!("controllers never end");
        }
    });
}
