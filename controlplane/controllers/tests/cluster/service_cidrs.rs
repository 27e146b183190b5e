//! Deletion of ServiceCIDRs.

use keelson_simulation::{Cluster, object};
use serde_json::{Value, json};

use crate::world::run_scenario;

const RANGES: &str = "/apis/networking.k8s.io/v1/servicecidrs";
const SERVICES: &str = "/api/v1/namespaces/default/services";

pub(crate) async fn with_range(cluster: &Cluster, name: &str, range: &str) {
    let mut object = object("networking.k8s.io/v1", "ServiceCIDR", name);
    object["spec"] = json!({ "cidrs": [range] });
    cluster.create(RANGES, object).await;
}

/// Status, reason and message of the one condition.
fn ready(range: &Value) -> [&str; 3] {
    let condition = &range["status"]["conditions"][0];
    ["status", "reason", "message"].map(|field| condition[field].as_str().unwrap_or_default())
}

/// The words are those of `pkg/controller/servicecidrs/servicecidrs_controller.go`.
#[test]
fn a_service_cidr_is_deleted_when_no_service_needs_it() {
    run_scenario(|cluster| async move {
        with_range(&cluster, "kubernetes", "10.96.0.0/28").await;
        with_range(&cluster, "more", "10.97.0.0/28").await;
        cluster.advance(1).await;
        let more = format!("{RANGES}/more");
        let range = cluster.get(&more).await;
        assert_eq!(ready(&range), ["True", "", "Kubernetes Service CIDR is ready"]);
        assert_eq!(range["metadata"]["finalizers"], json!(["networking.k8s.io/service-cidr-finalizer"]));

        let mut service = object("v1", "Service", "web");
        service["spec"] = json!({ "clusterIP": "10.97.0.3", "ports": [{ "port": 80 }] });
        cluster.create(SERVICES, service).await;
        cluster.delete(&more, "Background").await;
        cluster.advance(20).await;
        let why = "There are still IPAddresses referencing the ServiceCIDR, please remove them or create a new ServiceCIDR";
        assert_eq!(ready(&cluster.get(&more).await), ["False", "Terminating", why]);
        let mut late = object("v1", "Service", "late");
        late["spec"] = json!({ "clusterIP": "10.97.0.4", "ports": [{ "port": 80 }] });
        let (status, refused) = cluster.send("POST", SERVICES, late).await;
        assert_eq!(status, 422, "nothing is given of a range that goes: {refused}");

        cluster.delete(&format!("{SERVICES}/web"), "Background").await;
        cluster.advance(1).await;
        assert!(!cluster.exists(&more).await);
    });
}

#[test]
fn one_inside_another_is_not_needed() {
    run_scenario(|cluster| async move {
        with_range(&cluster, "kubernetes", "10.96.0.0/24").await;
        with_range(&cluster, "part", "10.96.0.0/28").await;
        let mut service = object("v1", "Service", "web");
        service["spec"] = json!({ "clusterIP": "10.96.0.3", "ports": [{ "port": 80 }] });
        cluster.create(SERVICES, service).await;
        cluster.advance(1).await;
        let part = format!("{RANGES}/part");
        cluster.delete(&part, "Background").await;
        cluster.advance(5).await;
        assert!(cluster.exists(&part).await, "a server beside ours may still give of it");
        cluster.advance(10).await;
        assert!(!cluster.exists(&part).await);
    });
}
