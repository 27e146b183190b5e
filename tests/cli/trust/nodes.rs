//! A node.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;
use crate::program::free_port;

async fn report(node: &Caller, address: &str, port: u16) {
    let status = json!({
        "addresses": [{ "type": "InternalIP", "address": address }],
        "daemonEndpoints": { "kubeletEndpoint": { "Port": port } },
    });
    assert_eq!(node.send("PATCH", "/api/v1/nodes/w1/status", json!({ "status": status })).await.status, 200);
}

#[tokio::test]
async fn a_node_reaches_only_its_own_objects() {
    let cluster = Cluster::new();
    let node = cluster.worker("w1").await;
    cluster.worker("w2").await;
    cluster.pod_on("w1").await;
    cluster.pod_on("w2").await;
    assert_eq!(node.get(&format!("{SECRETS}/w1")).await, 200);
    let slice = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices";
    let label = json!({ "metadata": { "labels": { "node-restriction.kubernetes.io/keelson-member": "1" } } });
    node.is_forbidden(&[
        ("GET", &format!("{SECRETS}/w2"), Value::Null),
        ("GET", SYSTEM_SECRETS, Value::Null),
        ("GET", "/api/v1/nodes/w2/proxy/pods", Value::Null),
        ("PATCH", "/api/v1/nodes/w2", json!({ "metadata": { "annotations": { "a": "b" } } })),
        ("PATCH", "/api/v1/nodes/w1", label),
        ("PATCH", &format!("{PODS}/w2/status"), json!({ "status": { "phase": "Failed" } })),
        ("POST", slice, named("kubernetes")),
        ("POST", "/api/v1/namespaces/kube-system/configmaps", named("keelson-server-names")),
        ("POST", REQUESTS, request(NODE_CLIENT, &node_subject("w2", &[]), &key())),
    ])
    .await;
}

#[tokio::test]
async fn a_node_cannot_choose_its_pod_range() {
    let mut cluster = Cluster::new();
    cluster.machines.begin("m1", &["server", "--controllers=-nodeipam,*"]);
    cluster.machines.wait_until_ready("m1");
    let node = cluster.signed(&node_subject("w1", &[]));
    let specs = [json!({ "podCIDR": "10.244.1.0/25" }), json!({ "podCIDRs": ["198.51.100.0/24"] })];
    let chosen = specs.map(|spec| json!({ "metadata": { "name": "w1" }, "spec": spec }));
    node.is_forbidden(&chosen.clone().map(|object| ("POST", NODES, object))).await;
    node.create(NODES, named("w1")).await;
    node.is_forbidden(&chosen.clone().map(|object| ("PATCH", "/api/v1/nodes/w1", object))).await;
    let stored = node.send("PATCH", "/api/v1/nodes/w1/status", chosen[0].clone()).await.json();
    assert!(stored["kind"] == "Node" && stored["spec"]["podCIDR"].is_null(), "{stored}");
    assert_eq!(cluster.admin.send("PATCH", "/api/v1/nodes/w1", chosen[0].clone()).await.status, 200);
    assert_eq!(
        node.send("PATCH", "/api/v1/nodes/w1", json!({ "spec": { "unschedulable": true } })).await.status,
        200
    );
}

#[tokio::test]
async fn a_node_gets_no_serving_certificate_of_a_balancer_a_service_or_a_pod() {
    let cluster = Cluster::new();
    let token = cluster.run("token create --address=api.example:6443,192.0.2.100:6443");
    cluster.run(&format!("token delete {token}"));
    let node = cluster.worker("w1").await;
    let ask = async |address: &str| {
        report(&node, address, 0).await;
        node.request(NODE_SERVING, &node_subject("w1", &["w1", address]), &key()).await
    };
    ask("192.0.2.7").await.unwrap();
    assert_refused(ask("192.0.2.100").await, "of an API server");
    for address in ["10.96.0.10", "::ffff:10.96.0.10", "10.244.3.4"] {
        assert_refused(ask(address).await, "a range of Services or pods");
    }
    let namesake = cluster.worker("api.example").await;
    let subject = node_subject("api.example", &["api.example"]);
    assert_refused(namesake.request(NODE_SERVING, &subject, &key()).await, "of an API server");
}

#[tokio::test]
async fn a_node_cannot_lead_the_server_to_call_itself() {
    let cluster = Cluster::new();
    report(&cluster.worker("w1").await, "127.0.0.1", cluster.admin.client.port).await;
    cluster.pod_on("w1").await;
    let answer = cluster.admin.send("GET", &format!("{PODS}/w1/log"), Value::Null).await;
    assert!(answer.text.contains("is an API server, not a kubelet"), "{}", answer.text);
}

#[tokio::test]
async fn the_stores_ports_refuse_a_node_even_if_they_trust_its_ca() {
    let mut cluster = Cluster::new();
    let port = free_port();
    let flags = format!(
        "server --listen-client-urls=https://127.0.0.1:{port} --advertise-client-urls=https://127.0.0.1:{port} --client-cert-auth \
         --cert-file=m1/certificates/apiserver.crt --key-file=m1/certificates/apiserver.key --trusted-ca-file=m1/certificates/ca.crt"
    );
    cluster.machines.begin("m1", &flags.split(' ').collect::<Vec<_>>());
    cluster.machines.wait_until_ready("m1");
    let ask = async |caller: &Caller, port| {
        let tls =
            TlsSettings { trusted_ca_file: None, insecure_skip_verify: true, ..caller.client.tls.clone() };
        let mut stream = Client { port, tls }.connect(false).await?;
        stream.write_all(b"GET /version HTTP/1.1\r\nhost: localhost\r\n\r\n").await?;
        stream.read_u8().await
    };
    ask(&cluster.admin, port).await.unwrap();
    let node = cluster.signed(&node_subject("w1", &[]));
    for port in [port, cluster.machines.ports["m1"][1]] {
        ask(&node, port).await.unwrap_err();
    }
}
