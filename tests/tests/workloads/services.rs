//! What a Service says of its pods, however fast they change.

use std::process::Command;

use keelson_tests::peers::Program;
use serde_json::{Value, json};

use crate::workloads::{await_that, cluster, text};

/// An address nobody has.
const ADDRESS: &str = "10.244.200.1";

/// kubernetes/kubernetes#125638: a controller that compares a pod with an old copy of its endpoints misses the last of many changes, and
/// nothing makes it look again.
#[test]
fn endpoints_follow_a_pod_whose_readiness_changes_a_thousand_times() {
    let client = Program::KubeGoClient.require();
    let Some((_server, kubectl)) = cluster(0) else { return };
    // Nobody plays the pods of this node, so the test does.
    kubectl.create(&json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": "silent" } }));
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "kubia", "labels": { "app": "kubia" } },
        "spec": {
            "nodeName": "silent",
            "containers": [{ "name": "main", "image": "kubia" }],
            // It stays, though its node says nothing for minutes on a busy machine.
            "tolerations": [{ "operator": "Exists" }],
        },
    });
    assert_eq!(kubectl.create(&pod), "pod/kubia created");
    assert_eq!(kubectl.run("expose pod kubia --port=80"), "service/kubia exposed");

    for (changes, is_ready) in [("1000", true), ("101", false)] {
        let status = Command::new(&client)
            .args(["flip", "default", "kubia", ADDRESS, changes])
            .env("KUBECONFIG", kubectl.folder().join("config"))
            .status()
            .expect("the client starts");
        assert!(status.success());
        let ready = r#"get pod kubia -o jsonpath={.status.conditions[?(@.type=="Ready")].status}"#;
        assert_eq!(kubectl.run(ready), if is_ready { "True" } else { "False" });
        let list = if is_ready { "addresses" } else { "notReadyAddresses" };
        await_that("endpoints like their pod", || {
            let slices = kubectl.json("get endpointslices --selector=kubernetes.io/service-name=kubia");
            let endpoints = kubectl.json("get endpoints kubia");
            let endpoint = slices.pointer("/items/0/endpoints/0").unwrap_or(&Value::Null);
            endpoint["addresses"] == json!([ADDRESS])
                && endpoint["conditions"]["ready"] == is_ready
                && text(&endpoints, &format!("/subsets/0/{list}/0/ip")) == ADDRESS
        });
    }
}
