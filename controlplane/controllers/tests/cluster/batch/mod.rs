//! Jobs and CronJobs under faults and over time. The scenarios end pods themselves.

mod cron_jobs;
mod jobs;

use std::pin::pin;
use std::sync::Arc;

use futures::future;
use keelson_client::Api;
use keelson_simulation::Cluster;
use serde_json::{Value, json};

use crate::world::controllers_at;

const ENABLED: [&str; 5] = ["cronjob", "job", "garbagecollector", "namespace", "serviceaccount"];

/// Runs a part of a scenario beside a new process with controllers, which then dies and gives up its Lease.
async fn with_leader(cluster: &Cluster, api: Arc<dyn Api>, scenario: impl Future<Output = ()>) {
    let controllers = controllers_at(cluster, api, "one", &ENABLED);
    future::select(pin!(controllers.run()), pin!(scenario)).await;
    // The process may be unable to reach the API.
    let lease = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/keelson-controllers";
    cluster.send("DELETE", lease, Value::Null).await;
}

/// The spec of a Job, with a template.
fn job_spec(mut spec: Value) -> Value {
    spec["template"] =
        json!({ "spec": { "restartPolicy": "Never", "containers": [{ "name": "c", "image": "i" }] } });
    spec
}

async fn items(cluster: &Cluster, path: &str) -> Vec<Value> {
    cluster.get(path).await["items"].as_array().cloned().unwrap_or_default()
}
