//! DaemonSets: pods follow labels and nodes, and bad updates stop within `maxUnavailable`.

use keelson_tests::kubectl::Kubectl;
use serde_json::{Value, json};

use crate::workloads::statefulsets::{await_observed, set_image};
use crate::workloads::{await_nodes, await_that, cluster, image, items, text, workload};

const SET: &str = "daemonset/kubia";

fn daemonset() -> Value {
    let labels = json!({ "app": "kubia" });
    workload("DaemonSet", &labels, json!({ "selector": { "matchLabels": labels } }))
}

/// Waits until the pods are exactly these, each as `node=image`, with `!` behind one that is not ready.
fn await_pods(kubectl: &Kubectl, expected: &str) {
    let word = |pod: &Value| {
        let mark = if pod["status"]["containerStatuses"][0]["ready"] == true { "" } else { "!" };
        format!("{}={}{mark}", text(pod, "/spec/nodeName").trim_start_matches("simulated-"), image(pod))
    };
    await_that(&format!("the pods {expected:?}"), || {
        let mut words: Vec<String> = items(&kubectl.json("get pods")).iter().map(word).collect();
        words.sort();
        words.join(" ") == expected
    });
}

#[test]
fn pods_follow_labels_and_nodes() {
    let Some((_server, kubectl)) = cluster(3) else { return };
    await_nodes(&kubectl, 3);
    let mut set = daemonset();
    set["spec"]["template"]["spec"]["nodeSelector"] = json!({ "disk": "ssd" });
    assert_eq!(kubectl.create(&set), "daemonset.apps/kubia created");
    await_observed(&kubectl, SET);
    await_pods(&kubectl, "");
    kubectl.run("label nodes simulated-1 simulated-3 disk=ssd");
    await_pods(&kubectl, "1=kubia:1 3=kubia:1");
    kubectl.run("label node simulated-1 disk=hdd --overwrite");
    await_pods(&kubectl, "3=kubia:1");

    kubectl.run("create configmap simulated-nodes -n kube-system --from-literal=nodes=4");
    await_nodes(&kubectl, 4);
    kubectl.run("label node simulated-4 disk=ssd");
    await_pods(&kubectl, "3=kubia:1 4=kubia:1");
    kubectl.run("delete configmap simulated-nodes -n kube-system");
    let counts = "get daemonset kubia -o jsonpath={.status.desiredNumberScheduled}/{.status.numberAvailable}";
    kubectl.becomes(counts, "1/1");
}

#[test]
fn three_bad_updates_in_a_row_take_one_pod_of_three() {
    let Some((_server, kubectl)) = cluster(3) else { return };
    await_nodes(&kubectl, 3);
    kubectl.create(&daemonset());
    await_pods(&kubectl, "1=kubia:1 2=kubia:1 3=kubia:1");
    for bad in ["broken:1", "broken:2", "broken:3"] {
        set_image(&kubectl, SET, bad);
        await_pods(&kubectl, &format!("1={bad}! 2=kubia:1 3=kubia:1"));
    }
    assert_eq!(
        kubectl.run("rollout undo daemonset/kubia --to-revision=1"),
        "daemonset.apps/kubia rolled back"
    );
    let said = kubectl.run("rollout status daemonset/kubia");
    assert!(said.contains("successfully rolled out"), "{said}");
    await_pods(&kubectl, "1=kubia:1 2=kubia:1 3=kubia:1");
    kubectl
        .becomes("get controllerrevisions --sort-by=.revision -o jsonpath={.items[*].revision}", "2 3 4 5");
}

#[test]
fn a_strict_update_keeps_two_of_three_while_a_node_is_not_ready() {
    let Some((_server, kubectl)) = cluster(2) else { return };
    await_nodes(&kubectl, 2);
    // A node without a kubelet; it stays eligible, since the daemon tolerates every taint.
    let status =
        json!({ "conditions": [{ "type": "Ready", "status": "False" }], "allocatable": { "pods": "1" } });
    kubectl.create(
        &json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": "down" }, "status": status }),
    );
    let mut set = daemonset();
    set["metadata"]["annotations"] = json!({ "apps.keelson.dev/strict-update": "true" });
    set["spec"]["template"]["spec"]["tolerations"] = json!([{ "operator": "Exists" }]);
    kubectl.create(&set);
    await_pods(&kubectl, "1=kubia:1 2=kubia:1 down=kubia:1!");
    for bad in ["broken:1", "broken:2", "broken:3"] {
        set_image(&kubectl, SET, bad);
        await_observed(&kubectl, SET);
        assert_eq!(kubectl.run("get pods -o jsonpath={.items[*].metadata.deletionTimestamp}"), "");
        await_pods(&kubectl, "1=kubia:1 2=kubia:1 down=kubia:1!");
    }
}
