//! Adds the resource metrics API to a server, and the role that lets users read it.
//!
//! # Invariants
//! - No object has a name of metrics-server's, so its manifests and its chart install unchanged.

use std::sync::Arc;

use keelson_client::backoff::Backoff;
use keelson_client::{Client, User};
use keelson_inprocess::InProcess;
use keelson_resource_metrics::ResourceMetrics;
use serde_json::json;

use crate::ambient::SystemClock;
use crate::serve::ControlPlane;

/// The counterpart of metrics-server's `system:aggregated-metrics-reader`.
const READER_ROLE: &str = "keelson:aggregated-metrics-reader";

/// Serves `metrics.k8s.io` from now on. The returned future extends the roles `view`, `edit` and `admin` to it, and ends when
/// it has succeeded.
///
/// # Panics
/// If it is called twice for a control plane.
pub fn serve(control_plane: &ControlPlane) -> impl Future<Output = ()> + Send + use<> {
    let server = control_plane.server();
    server.set_extension(Arc::new(ResourceMetrics::new(Arc::new(SystemClock))));
    let user = User::new("system:apiserver", ["system:masters".to_owned()]);
    apply_reader_role(Client::new(Arc::new(InProcess(server)), user, "keelson"))
}

async fn apply_reader_role(client: Client) {
    let role = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "ClusterRole",
        // `edit` includes `view`, and `admin` includes `edit`.
        "metadata": { "name": READER_ROLE, "labels": { "rbac.authorization.k8s.io/aggregate-to-view": "true" } },
        "rules": [{ "apiGroups": ["metrics.k8s.io"], "resources": ["nodes", "pods"], "verbs": ["get", "list"] }],
    });
    let path = format!("/apis/rbac.authorization.k8s.io/v1/clusterroles/{READER_ROLE}");
    let mut backoff = Backoff::new(Arc::new(SystemClock));
    loop {
        backoff.wait().await;
        match client.apply(&path, "keelson", role.to_string().into()).await {
            Ok(()) => return,
            Err(error) => tracing::warn!(role = READER_ROLE, %error, "cannot apply a ClusterRole; retrying"),
        }
    }
}
