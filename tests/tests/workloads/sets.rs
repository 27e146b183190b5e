//! Which pods belong to a ReplicationController or a ReplicaSet, and what becomes of those that do not any more.

use std::collections::BTreeSet;

use keelson_tests::kubectl::Kubectl;
use serde_json::{Value, json};

use crate::workloads::{await_that, cluster, image, items, text, workload};

/// Names of the pods that pass.
fn pods(kubectl: &Kubectl, passes: impl Fn(&Value) -> bool) -> BTreeSet<String> {
    let pods = kubectl.json("get pods");
    items(&pods).iter().filter(|pod| passes(pod)).map(|pod| text(pod, "/metadata/name").to_owned()).collect()
}

fn owner(pod: &Value) -> &str {
    text(pod, "/metadata/ownerReferences/0/kind")
}

#[test]
fn a_replication_controller_leaves_pods_that_it_no_longer_selects() {
    let Some((_server, kubectl)) = cluster(1) else { return };
    let controller = workload("ReplicationController", &json!({ "app": "kubia" }), json!({ "replicas": 3 }));
    assert_eq!(kubectl.create(&controller), "replicationcontroller/kubia created");
    let owned = |pod: &Value| owner(pod) == "ReplicationController";
    kubectl.becomes("get rc kubia -o jsonpath={.status.readyReplicas}", "3");
    let first = pods(&kubectl, owned);
    assert_eq!(first.len(), 3);

    let patch = |patch: Value| {
        let said = kubectl.run(&format!("patch rc kubia --patch={patch}"));
        assert_eq!(said, "replicationcontroller/kubia patched");
    };
    patch(
        json!({ "spec": { "template": { "spec": { "containers": [{ "name": "main", "image": "kubia:2" }] } } } }),
    );
    let victim = first.first().expect("a pod");
    kubectl.run(&format!("delete pod {victim}"));
    await_that("another pod", || pods(&kubectl, owned).len() == 3);
    let new = pods(&kubectl, |pod| image(pod) == "kubia:2");
    let left: BTreeSet<String> = first.iter().filter(|name| *name != victim).cloned().collect();
    assert_eq!(new.len(), 1, "a template is for new pods alone");
    assert_eq!(pods(&kubectl, |pod| image(pod) == "kubia:1"), left);

    let labels = json!({ "app": "other" });
    patch(json!({ "spec": { "selector": labels, "template": { "metadata": { "labels": labels } } } }));
    await_that("three other pods", || {
        pods(&kubectl, |pod| text(pod, "/metadata/labels/app") == "other").len() == 3
    });
    let orphans: BTreeSet<String> = left.union(&new).cloned().collect();
    await_that("orphans", || pods(&kubectl, |pod| owner(pod).is_empty()) == orphans);

    let said = kubectl.run("delete rc kubia --cascade=orphan");
    assert_eq!(said, "replicationcontroller \"kubia\" deleted from default namespace");
    let all =
        pods(&kubectl, |pod| owner(pod).is_empty() && text(pod, "/metadata/deletionTimestamp").is_empty());
    assert_eq!(all.len(), 6);
    kubectl.becomes("get pods --field-selector=status.phase=Running -o jsonpath={.items[5].kind}", "Pod");
}

#[test]
fn a_replica_set_selects_by_expressions() {
    let Some((_server, kubectl)) = cluster(1) else { return };
    let set = |expressions: Value, app: &str| {
        let spec = json!({ "replicas": 3, "selector": { "matchExpressions": expressions } });
        workload("ReplicaSet", &json!({ "app": app, "tier": "web" }), spec)
    };
    let expressions = json!([
        { "key": "app", "operator": "In", "values": ["kubia", "luksa"] },
        { "key": "env", "operator": "NotIn", "values": ["production"] },
        { "key": "tier", "operator": "Exists" },
        { "key": "legacy", "operator": "DoesNotExist" },
    ]);
    for (name, labels) in [
        ("fits", "app=luksa,tier=db,env=test"),
        ("other-app", "app=nginx,tier=db"),
        ("productive", "app=kubia,tier=db,env=production"),
        ("without-tier", "app=kubia"),
        ("old", "app=kubia,tier=db,legacy="),
    ] {
        assert_eq!(
            kubectl.run(&format!("run {name} --image=nginx --labels={labels}")),
            format!("pod/{name} created")
        );
    }
    // The texts are a real kube-apiserver's.
    assert_eq!(
        kubectl.create(&set(expressions.clone(), "other")),
        "The ReplicaSet \"kubia\" is invalid: spec.template.metadata.labels: Invalid value: \
         {\"app\":\"other\",\"tier\":\"web\"}: `selector` does not match template `labels`"
    );
    let wrong = json!([
        { "key": "app", "operator": "Exists", "values": ["kubia"] },
        { "key": "env", "operator": "NotIn" },
        { "key": "env", "operator": "Near", "values": ["x"] },
    ]);
    assert_eq!(
        kubectl.create(&set(wrong.clone(), "other")),
        format!(
            "The ReplicaSet \"kubia\" is invalid: \n\
             * spec.selector.matchExpressions[0].values: Forbidden: may not be specified when `operator` is 'Exists' or 'DoesNotExist'\n\
             * spec.selector.matchExpressions[1].values: Required value: must be specified when `operator` is 'In' or 'NotIn'\n\
             * spec.selector.matchExpressions[2].operator: Invalid value: \"Near\": not a valid selector operator\n\
             * spec.selector: Invalid value: {{\"matchExpressions\":{wrong}}}: invalid label selector"
        )
    );

    assert_eq!(kubectl.create(&set(expressions, "kubia")), "replicaset.apps/kubia created");
    kubectl.becomes("get replicaset kubia -o jsonpath={.status.readyReplicas}", "3");
    let owned = pods(&kubectl, |pod| owner(pod) == "ReplicaSet");
    assert!(owned.len() == 3 && owned.contains("fits"), "{owned:?}");
}
