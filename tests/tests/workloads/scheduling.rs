//! Pods that wait for a node, in upstream's words, and get one.

use serde_json::{Value, json};

use crate::workloads::{await_nodes, await_that, cluster, items, text};

/// A pod of one container.
fn pod(name: &str, mut spec: Value) -> Value {
    spec["containers"] = json!([{ "name": "main", "image": "kubia" }]);
    json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name }, "spec": spec })
}

#[test]
fn pods_wait_for_a_node_that_fits_and_say_why() {
    let Some((_server, kubectl)) = cluster(2) else { return };
    await_nodes(&kubectl, 2);
    let create = |name: &str, spec: Value| {
        assert_eq!(kubectl.create(&pod(name, spec)), format!("pod/{name} created"));
    };
    let waits = |name: &str, why: &str| {
        let message = format!(
            "0/2 nodes are available: 2 node(s) {why}. preemption: 0/2 nodes are available: 2 Preemption is not helpful for scheduling."
        );
        let chosen = format!("--field-selector=involvedObject.name={name},reason=FailedScheduling");
        await_that("an event", || {
            let events = kubectl.json(&format!("get events {chosen}"));
            items(&events)
                .iter()
                .any(|event| text(event, "/message") == message && event["type"] == "Warning")
        });
        let pod = kubectl.json(&format!("get pod {name}"));
        assert_eq!((text(&pod, "/status/phase"), text(&pod, "/spec/nodeName")), ("Pending", ""));
        let condition = &pod["status"]["conditions"][0];
        let said = ["type", "status", "reason", "message"].map(|field| text(condition, &format!("/{field}")));
        assert_eq!(said, ["PodScheduled", "False", "Unschedulable", &message]);
    };
    let runs = |name: &str| {
        let said =
            kubectl.run(&format!("wait pod {name} --for=jsonpath={{.status.phase}}=Running --timeout=120s"));
        assert_eq!(said, format!("pod/{name} condition met"));
    };

    create("picky", json!({ "nodeSelector": { "gpu": "true" } }));
    waits("picky", "didn't match Pod's node affinity/selector");
    assert_eq!(kubectl.run("label node simulated-2 gpu=true"), "node/simulated-2 labeled");
    runs("picky");
    assert_eq!(kubectl.run("get pod picky -o jsonpath={.spec.nodeName}"), "simulated-2");

    create("first", json!({ "nodeName": "simulated-1" }));
    runs("first");
    kubectl.run("taint nodes --all dedicated=batch:NoSchedule");
    create("stranger", json!({}));
    waits("stranger", "had untolerated taint(s)");
    let toleration = json!({ "key": "dedicated", "operator": "Equal", "value": "batch" });
    create("batch", json!({ "tolerations": [toleration] }));
    runs("batch");
    runs("first");

    // Whoever does not tolerate this one has to go.
    kubectl.run("taint node simulated-1 dedicated=batch:NoExecute");
    kubectl.comes_to_say("get pod first", "NotFound");
    runs("picky");
    assert_eq!(kubectl.run("taint node simulated-2 dedicated-"), "node/simulated-2 untainted");
    runs("stranger");
}
