//! The horizontal pod autoscaler on the usage of real containers.

use serde_json::json;

use crate::harness::{self, Agent, Cluster, NODE, own_world, pod, until};

/// A loop that is throttled at 50m uses more than the 10m that it requests.
fn scales_a_busy_deployment(cluster: &Cluster) {
    let (namespace, labels) = (cluster.namespace(), json!({"app": "busy"}));
    let mut spec = pod("busy", "while :; do :; done")["spec"].take();
    spec["containers"][0]["resources"] = json!({"requests": {"cpu": "10m"}, "limits": {"cpu": "50m"}});
    let template = json!({"metadata": {"labels": labels}, "spec": spec});
    let deployment = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "busy"},
        "spec": {"selector": {"matchLabels": labels}, "template": template},
    });
    namespace.create(&deployment);
    let lines = |arguments: &str, count: usize| {
        let found = namespace.try_kubectl(arguments)?;
        if found.lines().count() == count { Ok(found) } else { Err(found) }
    };
    until("the usage of one pod", || lines("top pods --no-headers", 1));
    namespace.kubectl("autoscale deployment busy --cpu=50% --max=2");
    let event = namespace.event("busy", "SuccessfulRescale");
    assert_eq!(event, "New size: 2; reason: cpu resource utilization (percentage of request) above target");
    until("the usage of both pods", || lines("top pods --no-headers", 2));
    let row = until("the usage of the node", || lines(&format!("top node {NODE} --no-headers"), 1));
    assert_eq!(row.matches('%').count(), 2, "{row}");
}

#[test]
fn a_busy_deployment_is_scaled_up() {
    scales_a_busy_deployment(harness::shared());
}

#[test]
#[ignore = "stage kubelet"]
fn a_busy_deployment_is_scaled_up_on_a_kubelet() {
    own_world(|| scales_a_busy_deployment(&Cluster::foreign_unrecorded(Agent::Kubelet)));
}
