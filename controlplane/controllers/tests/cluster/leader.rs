//! Leader election of the controllers, and ClusterRole aggregation.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::{Either, select};
use http::{Method, Request, Response};
use keelson_client::{Api, ApiError, Body};
use keelson_simulation::{Cluster, object};
use serde_json::{Value, json};

use crate::world::{controllers, controllers_at, run_scenario};

const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/keelson-controllers";

async fn holder(cluster: &Cluster) -> Value {
    cluster.get(LEASE).await["spec"]["holderIdentity"].clone()
}

/// Runs `work` beside a scenario, which ends it.
async fn beside(work: impl Future<Output = ()>, scenario: impl Future<Output = ()>) {
    if let Either::Left(_) = select(pin!(work), pin!(scenario)).await {
        panic!("controllers never end");
    }
}

#[test]
fn one_leads_until_it_is_gone_or_gives_way() {
    Cluster::run(|cluster| async move {
        let (one, two) = (controllers(&cluster, "one"), controllers(&cluster, "two"));
        let second = two.run();
        beside(second, async {
            cluster.advance(1).await;
            assert_eq!(holder(&cluster).await, "two");
            beside(one.run(), async {
                cluster.advance(60).await;
                assert_eq!(holder(&cluster).await, "two", "it renews its Lease");
                assert_eq!(cluster.get(LEASE).await["spec"]["leaseTransitions"], 0);
            })
            .await;
        })
        .await;

        // Nobody renews it any more, as if its machine had lost power.
        beside(one.run(), async {
            cluster.advance(10).await;
            assert_eq!(holder(&cluster).await, "two", "it may still be there");
            cluster.advance(15).await;
            assert_eq!(holder(&cluster).await, "one");
            assert_eq!(cluster.get(LEASE).await["spec"]["leaseTransitions"], 1);
        })
        .await;
        one.release_lease().await;
        beside(two.run(), async {
            cluster.advance(1).await;
            assert_eq!(holder(&cluster).await, "two", "nobody has to wait for one that gave way");
        })
        .await;
    });
}

#[test]
fn losing_the_lease_stops_the_controllers() {
    run_scenario(|cluster| async move {
        let spec = json!({ "holderIdentity": "real", "leaseDurationSeconds": 15 });
        cluster.patch(LEASE, json!({ "spec": spec })).await;
        // It has not noticed yet, and what it writes is rejected.
        cluster.create("/api/v1/namespaces", object("v1", "Namespace", "late")).await;
        cluster.advance(6).await;
        assert!(!cluster.exists("/api/v1/namespaces/late/serviceaccounts/default").await);
        cluster.advance(30).await;
        assert_eq!(holder(&cluster).await, "one", "the other did not renew it");
        cluster.advance(1).await;
        assert!(cluster.exists("/api/v1/namespaces/late/serviceaccounts/default").await);
    });
}

/// An API that can lose the answer to a renewal, and counts how often somebody begins to work.
struct Lossy {
    api: Arc<dyn Api>,
    loses_answer: AtomicBool,
    begun: AtomicUsize,
}

#[async_trait]
impl Api for Lossy {
    async fn round_trip(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        let is_renewal = request.method() == Method::PUT && request.uri().path() == LEASE;
        // Whoever begins asks what is served.
        self.begun.fetch_add(usize::from(request.uri().path() == "/apis"), Ordering::Relaxed);
        let answer = self.api.round_trip(request).await;
        if is_renewal && self.loses_answer.swap(false, Ordering::Relaxed) {
            return Err(ApiError::new("connection reset by peer"));
        }
        answer
    }
}

#[test]
fn the_leader_survives_a_lost_response_and_an_edited_lease() {
    Cluster::run(|cluster| async move {
        let api = Lossy { api: cluster.api(), loses_answer: false.into(), begun: 0.into() };
        let api = Arc::new(api);
        let controllers = controllers_at(&cluster, api.clone(), "one", &["*"]);
        beside(controllers.run(), async {
            cluster.advance(6).await;
            let begun = api.begun.load(Ordering::Relaxed);
            api.loses_answer.store(true, Ordering::Relaxed);
            cluster.advance(6).await;
            assert!(!api.loses_answer.load(Ordering::Relaxed));
            let note = json!({ "metadata": { "annotations": { "example.com/note": "mine" } } });
            cluster.patch(LEASE, note).await;
            cluster.advance(6).await;
            assert_eq!((holder(&cluster).await, api.begun.load(Ordering::Relaxed)), (json!("one"), begun));
        })
        .await;
    });
}

#[test]
fn workloads_are_left_to_a_kube_controller_manager_that_works() {
    const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";
    const SETS: &str = "/apis/apps/v1/namespaces/default/replicasets";
    run_scenario(|cluster| async move {
        let observed = async |name: &str| {
            cluster.advance(1).await;
            cluster.get(&format!("{SETS}/{name}")).await["status"]["observedGeneration"].is_u64()
        };
        let set = |name: &str| {
            let mut set = object("apps/v1", "ReplicaSet", name);
            let container = json!({ "name": "c", "image": "i" });
            set["spec"] = json!({
                "replicas": 0,
                "selector": { "matchLabels": { "app": name } },
                "template": { "metadata": { "labels": { "app": name } }, "spec": { "containers": [container] } },
            });
            set
        };
        cluster.create(SETS, set("before")).await;
        assert!(observed("before").await);

        let mut lease = object("coordination.k8s.io/v1", "Lease", "kube-controller-manager");
        lease["spec"] = json!({ "holderIdentity": "real", "leaseDurationSeconds": 15 });
        cluster.create(LEASES, lease).await;
        cluster.advance(1).await;
        cluster.create(SETS, set("during")).await;
        cluster.create("/api/v1/namespaces", object("v1", "Namespace", "during")).await;
        for second in 0..30 {
            assert!(!observed("during").await);
            let renewed = json!({ "spec": { "leaseTransitions": second } });
            cluster.patch(&format!("{LEASES}/kube-controller-manager"), renewed).await;
        }
        assert!(cluster.exists("/api/v1/namespaces/during/serviceaccounts/default").await, "that goes on");

        cluster.advance(13).await;
        assert!(!observed("during").await, "it may still be there");
        cluster.advance(3).await;
        assert!(observed("during").await, "it did not renew its Lease");
        let renewed = json!({ "spec": { "holderIdentity": "real", "leaseTransitions": 99 } });
        cluster.patch(&format!("{LEASES}/kube-controller-manager"), renewed).await;
        cluster.advance(1).await;
        cluster.create(SETS, set("after")).await;
        assert!(!observed("after").await);
        let released = json!({ "spec": { "holderIdentity": "" } });
        cluster.patch(&format!("{LEASES}/kube-controller-manager"), released).await;
        assert!(observed("after").await, "it gave its Lease back");
    });
}

#[test]
fn aggregated_cluster_roles_get_their_rules() {
    run_scenario(|cluster| async move {
        let roles = "/apis/rbac.authorization.k8s.io/v1/clusterroles";
        let mut role = object("rbac.authorization.k8s.io/v1", "ClusterRole", "extra");
        role["metadata"]["labels"] = json!({ "rbac.authorization.k8s.io/aggregate-to-view": "true" });
        role["rules"] = json!([{ "verbs": ["get"], "apiGroups": ["example.com"], "resources": ["things"] }]);
        cluster.create(roles, role).await;
        cluster.advance(1).await;
        // `view` collects it, `edit` what `view` has, and `admin` what `edit` has.
        for name in ["view", "edit", "admin"] {
            let found = cluster.get(&format!("{roles}/{name}")).await;
            let has = found["rules"]
                .as_array()
                .unwrap()
                .iter()
                .any(|rule| rule["apiGroups"] == json!(["example.com"]));
            assert!(has, "{name}: {found}");
        }
        cluster.delete(&format!("{roles}/extra"), "Background").await;
        cluster.advance(1).await;
        assert!(!cluster.get(&format!("{roles}/admin")).await["rules"].to_string().contains("example.com"));
    });
}
