//! The holder of a worker's token.

use rcgen::{DnValue, SanType};

use super::*;

/// A user that may read all Secrets, and whose name is longer than a node's.
const MANAGER: &str = "system:kube-controller-manager";

fn with_two_names(first: &str, last: DnValue) -> CertificateParams {
    let mut subject = subject(first, "system:nodes", &[]);
    subject.distinguished_name.push(DnType::CustomDnType(vec![2, 5, 4, 3]), last);
    subject
}

#[tokio::test]
async fn a_request_with_two_names_gives_only_the_node() {
    const NODE: &str = "system:node:w1";
    let cluster = Cluster::new();
    let key = key();
    let mut caller = cluster.bearer("--uses=1");
    // A join, then renewals.
    let legacy =
        [DnValue::BmpString(NODE.try_into().unwrap()), DnValue::TeletexString(NODE.try_into().unwrap())];
    for name in [NODE.into(), NODE.into()].into_iter().chain(legacy) {
        let certificate = caller.request(NODE_CLIENT, &with_two_names(MANAGER, name), &key).await.unwrap();
        caller = cluster.holder(&certificate, &key);
        assert_eq!(caller.user().await.unwrap(), NODE);
        assert_eq!(caller.get(SYSTEM_SECRETS).await, 403);
    }
}

#[tokio::test]
async fn an_issued_certificate_with_two_names_is_refused() {
    let cluster = Cluster::new();
    assert_eq!(cluster.signed(&node_subject("w1", &[])).user().await.unwrap(), "system:node:w1");
    assert_eq!(cluster.signed(&with_two_names("system:node:w1", MANAGER.into())).user().await, None);
}

#[tokio::test]
async fn a_workers_token_gives_no_other_user_and_no_server() {
    let cluster = Cluster::new();
    let bearer = cluster.bearer("--uses=0");
    bearer.is_forbidden(&[SYSTEM_SECRETS, NODES, PODS].map(|path| ("GET", path, Value::Null))).await;
    for (user, group) in [(MANAGER, "system:nodes"), ("system:node:w1", "system:masters")] {
        assert_refused(bearer.request(NODE_CLIENT, &subject(user, group, &[]), &key()).await, "subject ");
    }
    let mut server = subject("keelson:server:m2", "servers", &[]);
    server.subject_alt_names.push(SanType::URI("https://127.0.0.1:1".try_into().unwrap()));
    assert_refused(bearer.request("keelson.dev/server", &server, &key()).await, "is not a server token");
    let mut own =
        bearer.create(REQUESTS, request("kubernetes.io/kube-apiserver-client", &server, &key())).await;
    own["status"]["conditions"] = json!([{ "type": "Approved", "status": "True" }]);
    let approval = format!("{REQUESTS}/{}/approval", own["metadata"]["name"].as_str().unwrap());
    bearer.is_forbidden(&[("PUT", &approval, own)]).await;
}

#[tokio::test]
async fn a_use_of_a_token_is_one_key_and_one_name() {
    let cluster = Cluster::new();
    let bearer = cluster.bearer("--uses=1");
    let own = key();
    for _ in 0..2 {
        cluster.join(&bearer, "w1", &own).await.unwrap();
    }
    assert_refused(cluster.join(&bearer, "w2", &own).await, "used up, by w1");
    assert_refused(cluster.join(&bearer, "w1", &key()).await, "used up, by w1");
}

#[tokio::test]
async fn a_token_takes_a_nodes_name_only_on_an_administrators_word() {
    let cluster = Cluster::new();
    // A node that is not Ready, and that has neither a record nor a reservation.
    let old = cluster.signed(&node_subject("w1", &[]));
    old.create(NODES, named("w1")).await;
    assert_refused(cluster.join(&cluster.bearer("--uses=0"), "w1", &key()).await, "--replace=w1");
    cluster.machines.refuses("token create --replace=w9 --data-dir=m1", "no worker is named");
    let new = cluster.join(&cluster.bearer("--replace=w1"), "w1", &key()).await.unwrap();
    assert_eq!([old.get("/api/v1/nodes/w1").await, new.get("/api/v1/nodes/w1").await], [401, 200]);
}
