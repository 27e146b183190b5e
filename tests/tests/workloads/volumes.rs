//! Claims and volumes on simulated nodes: bound by hand, provisioned by the default class, retained, deleted, grown.

use keelson_tests::kubectl::Kubectl;
use serde_json::{Value, json};

use crate::workloads::{await_nodes, cluster, text};

/// A claim of 1 GiB; without a class the default applies.
fn claim_spec(class: Option<&str>) -> Value {
    json!({ "accessModes": ["ReadWriteOnce"], "storageClassName": class, "resources": { "requests": { "storage": "1Gi" } } })
}

fn create(kubectl: &Kubectl, kind: &str, name: &str, spec: &Value) {
    let said = kubectl
        .create(&json!({ "apiVersion": "v1", "kind": kind, "metadata": { "name": name }, "spec": spec }));
    assert!(said.ends_with(" created"), "{said}");
}

fn create_pod(kubectl: &Kubectl, name: &str, mut volume: Value) {
    volume["name"] = "data".into();
    create(
        kubectl,
        "Pod",
        name,
        &json!({ "containers": [{ "name": "main", "image": "kubia:1" }], "volumes": [volume] }),
    );
}

/// Creates a pod with one volume, and waits until it runs; returns its node.
fn run_pod(kubectl: &Kubectl, name: &str, volume: Value) -> String {
    create_pod(kubectl, name, volume);
    kubectl.becomes(&format!("get pod {name} -o jsonpath={{.status.phase}}"), "Running");
    text(&kubectl.json(&format!("get pod {name}")), "/spec/nodeName").to_owned()
}

fn of_claim(name: &str) -> Value {
    json!({ "persistentVolumeClaim": { "claimName": name } })
}

#[test]
fn the_default_class_provisions_for_the_first_consumer_and_deletes_with_the_claim() {
    let Some((mut server, kubectl)) = cluster(3) else { return };
    await_nodes(&kubectl, 3);
    provisioned(&kubectl, || server.restart());
}

/// The life of a claim of the default class; `meanwhile` runs while it is in use.
pub(crate) fn provisioned(kubectl: &Kubectl, meanwhile: impl FnOnce()) {
    kubectl.comes_to_say("get storageclasses", "local-path (default)");
    create(kubectl, "PersistentVolumeClaim", "data", &claim_spec(None));
    kubectl.comes_to_say("describe pvc data", "waiting for first consumer to be created before binding");
    let node = run_pod(kubectl, "first", of_claim("data"));
    let volume = text(&kubectl.json("get pvc data"), "/spec/volumeName").to_owned();
    kubectl.comes_to_say(&format!("describe pv {volume}"), &format!("kubernetes.io/hostname in [{node}]"));

    // The other nodes are emptier, but do not have the volume.
    meanwhile();
    assert_eq!(run_pod(kubectl, "second", of_claim("data")), node);
    kubectl.run(r#"patch pvc data -p {"spec":{"resources":{"requests":{"storage":"2Gi"}}}}"#);
    kubectl.becomes("get pvc data -o jsonpath={.status.capacity.storage}", "2Gi");

    kubectl.run("delete pvc data --wait=false");
    kubectl.comes_to_say("get pvc data", "Terminating");
    run_pod(
        kubectl,
        "scratch",
        json!({ "ephemeral": { "volumeClaimTemplate": { "spec": claim_spec(None) } } }),
    );
    kubectl.becomes("get pvc -o jsonpath={.items[*].metadata.name}", "data scratch-data");
    kubectl.run("delete pods --all");
    kubectl.becomes("get pvc,pv -o name", "");
}

#[test]
fn volumes_made_by_hand_are_bound_retained_and_decide_the_node() {
    let Some((_server, kubectl)) = cluster(3) else { return };
    await_nodes(&kubectl, 3);
    made_by_hand(&kubectl);
    refused(&kubectl);
}

/// A claim that binds at once, and one that waits for its pod and for a volume.
pub(crate) fn made_by_hand(kubectl: &Kubectl) {
    let volume = |name: &str, class: &str, node: &str| {
        let term = json!({ "matchExpressions": [{ "key": "kubernetes.io/hostname", "operator": "In", "values": [node] }] });
        let spec = json!({
            "accessModes": ["ReadWriteOnce"], "capacity": { "storage": "1Gi" }, "storageClassName": class,
            "local": { "path": "/data" }, "nodeAffinity": { "required": { "nodeSelectorTerms": [term] } },
        });
        create(kubectl, "PersistentVolume", name, &spec);
    };
    volume("plain", "", "simulated-2");
    create(kubectl, "PersistentVolumeClaim", "static", &claim_spec(Some("")));
    kubectl.becomes("get pvc static -o jsonpath={.status.phase},{.spec.volumeName}", "Bound,plain");
    assert_eq!(run_pod(kubectl, "one", of_claim("static")), "simulated-2");
    kubectl.run("delete pod/one pvc/static");
    kubectl.becomes("get pv plain -o jsonpath={.status.phase},{.spec.claimRef.name}", "Released,static");

    kubectl.create(&json!({
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": { "name": "disks" },
        "provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer",
    }));
    create(kubectl, "PersistentVolumeClaim", "delayed", &claim_spec(Some("disks")));
    create_pod(kubectl, "two", of_claim("delayed"));
    kubectl.comes_to_say("describe pod two", "3 node(s) didn't find available persistent volumes to bind");
    volume("disk", "disks", "simulated-3");
    kubectl.becomes("get pod two -o jsonpath={.status.phase},{.spec.nodeName}", "Running,simulated-3");
}

/// Pods that get no node for their claims' sake, with the scheduler's messages.
pub(crate) fn refused(kubectl: &Kubectl) {
    let waits = |claim: &str, reasons: &str| {
        create_pod(kubectl, claim, of_claim(claim));
        let message = format!("0/3 nodes are available: {reasons}.");
        kubectl.comes_to_say(
            &format!("get pod {claim} -o jsonpath={{.status.conditions[0].message}}"),
            &message,
        );
    };
    // Where no node is tried, upstream's second sentence is an error of its preemption.
    waits("absent", "persistentvolumeclaim \"absent\" not found");
    create(kubectl, "PersistentVolumeClaim", "immediate", &claim_spec(Some("none")));
    create(kubectl, "PersistentVolumeClaim", "unmatched", &claim_spec(Some("disks")));
    let mut exclusive = claim_spec(None);
    exclusive["accessModes"] = json!(["ReadWriteOncePod"]);
    create(kubectl, "PersistentVolumeClaim", "exclusive", &exclusive);
    run_pod(kubectl, "holder", of_claim("exclusive"));
    waits("immediate", "pod has unbound immediate PersistentVolumeClaims");
    let tried = |reason: &str, preemption: &str| {
        format!("3 {reason}. preemption: 0/3 nodes are available: 3 {preemption}")
    };
    let none = "node(s) didn't find available persistent volumes to bind";
    waits("unmatched", &tried(none, "Preemption is not helpful for scheduling"));
    let taken = "node(s) unavailable due to PersistentVolumeClaim with ReadWriteOncePod access mode already in-use by another pod";
    waits("exclusive", &tried(taken, "No preemption victims found for incoming pod"));
    kubectl.run("delete pod holder");
    kubectl.becomes("get pod exclusive -o jsonpath={.status.phase}", "Running");
}

#[test]
fn a_control_plane_without_nodes_has_no_class_until_one_comes() {
    let Some((_server, kubectl)) = cluster(0) else { return };
    assert_eq!(kubectl.run("get storageclasses -o name"), "");
    let metadata =
        json!({ "name": "agent", "annotations": { "local-path.keelson.dev/directory": "/storage" } });
    kubectl.create(&json!({ "apiVersion": "v1", "kind": "Node", "metadata": metadata }));
    kubectl.comes_to_say("get storageclasses", "local-path (default)");
}

#[test]
fn a_pod_that_names_its_node_runs_without_its_claim_and_gets_its_volume_there() {
    let Some((_server, kubectl)) = cluster(2) else { return };
    await_nodes(&kubectl, 2);
    let volume = json!({ "name": "data", "persistentVolumeClaim": { "claimName": "late" } });
    let containers = json!([{ "name": "main", "image": "kubia:1" }]);
    create(
        &kubectl,
        "Pod",
        "placed",
        &json!({ "nodeName": "simulated-2", "containers": containers, "volumes": [volume] }),
    );
    // A simulated node mounts nothing.
    kubectl.becomes("get pod placed -o jsonpath={.status.phase}", "Running");
    create(&kubectl, "PersistentVolumeClaim", "late", &claim_spec(Some("standard")));
    kubectl.comes_to_say("describe pv", "kubernetes.io/hostname in [simulated-2]");
    kubectl.becomes("get pvc late -o jsonpath={.status.phase}", "Bound");
}
