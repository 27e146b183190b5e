//! Anonymous clients, pods, and the users of one namespace.

use super::*;

/// The ways to the cluster's tokens, to a node's identity and to its containers.
async fn has_no_way_up(caller: &Caller) {
    let join = request(NODE_CLIENT, &node_subject("w9", &[]), &key());
    caller
        .is_forbidden(&[
            ("GET", SYSTEM_SECRETS, Value::Null),
            ("GET", "/api/v1/secrets", Value::Null),
            ("POST", SYSTEM_SECRETS, named("bootstrap-token-abcdef")),
            ("DELETE", "/api/v1/namespaces/kube-system/configmaps", Value::Null),
            ("POST", REQUESTS, join),
            ("POST", NODES, named("w9")),
            ("GET", "/api/v1/nodes/w1/proxy/pods", Value::Null),
        ])
        .await;
}

#[tokio::test]
async fn an_anonymous_client_gets_the_ca_certificate_and_no_other_object() {
    let cluster = Cluster::new();
    let anonymous = cluster.anonymous();
    assert_eq!(anonymous.get("/api/v1/namespaces/kube-public/configmaps/cluster-info").await, 200);
    has_no_way_up(&anonymous).await;
    let paths = [PODS, NODES, "/metrics", "/api/v1/namespaces/kube-public/configmaps"];
    anonymous.is_forbidden(&paths.map(|path| ("GET", path, Value::Null))).await;
}

#[tokio::test]
async fn a_pods_token_reads_no_object_and_ends_with_the_pod() {
    let cluster = Cluster::new();
    let worker = cluster.worker("w1").await;
    cluster.pod_on("w1").await;
    let path = format!("{PODS}/w1");
    let uid = worker.send("GET", &path, Value::Null).await.json()["metadata"]["uid"].take();
    let bound = json!({ "spec": { "boundObjectRef": { "apiVersion": "v1", "kind": "Pod", "name": "w1", "uid": uid } } });
    let issued = worker.create("/api/v1/namespaces/default/serviceaccounts/default/token", bound).await;
    let pod = Caller { token: issued["status"]["token"].as_str().map(str::to_owned), ..cluster.anonymous() };
    assert_eq!(pod.user().await.unwrap(), "system:serviceaccount:default:default");
    has_no_way_up(&pod).await;
    pod.is_forbidden(&[PODS, SECRETS, NODES].map(|path| ("GET", path, Value::Null))).await;
    cluster.admin.send("DELETE", &path, json!({ "gracePeriodSeconds": 0 })).await;
    assert_eq!(pod.user().await, None);
}

#[tokio::test]
async fn the_user_of_a_namespace_stays_in_it() {
    const BINDINGS: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings";
    let cluster = Cluster::new();
    let binding = |role: &str| {
        let subjects = [json!({ "kind": "User", "name": "jane" })];
        json!({ "metadata": { "name": role }, "roleRef": { "kind": "ClusterRole", "name": role }, "subjects": subjects })
    };
    cluster.admin.create(BINDINGS, binding("admin")).await;
    cluster.pod_on("w1").await;
    let level =
        |level: &str| json!({ "metadata": { "labels": { "pod-security.kubernetes.io/enforce": level } } });
    cluster.admin.send("PATCH", "/api/v1/namespaces/default", level("baseline")).await;
    let jane = cluster.signed(&subject("jane", "people", &[]));
    until("the aggregated role", async || jane.get(SECRETS).await == 200).await;
    has_no_way_up(&jane).await;
    let mut pod = json!({ "metadata": { "generateName": "p" }, "spec": { "containers": [{ "name": "c", "image": "i" }] } });
    jane.create(PODS, pod.clone()).await;
    pod["spec"]["hostPID"] = true.into();
    jane.is_forbidden(&[
        ("POST", BINDINGS, binding("cluster-admin")),
        ("PATCH", &format!("{PODS}/w1/status"), json!({ "status": { "podIP": "127.0.0.1" } })),
        ("PATCH", "/api/v1/namespaces/default", level("privileged")),
        ("POST", PODS, pod),
    ])
    .await;
}
