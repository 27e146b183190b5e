//! StatefulSets: names, order and claims, the history as kubectl uses it, and an update that a broken pod halts.

use keelson_tests::kubectl::Kubectl;
use serde_json::{Value, json};

use crate::workloads::{cluster, items, text, workload};

/// The image and readiness of each pod, in the order of their names.
const PODS: &str =
    "get pods -o jsonpath={.items[*].spec.containers[0].image}/{.items[*].status.containerStatuses[0].ready}";

fn statefulset(replicas: u32) -> Value {
    let labels = json!({ "app": "kubia" });
    let spec = json!({ "replicas": replicas, "serviceName": "kubia", "selector": { "matchLabels": labels } });
    workload("StatefulSet", &labels, spec)
}

/// Changes the image of a set; with `broken` no node can pull it.
pub(crate) fn set_image(kubectl: &Kubectl, set: &str, image: &str) {
    let error = image.contains("broken").then_some("absent");
    let template = json!({
        "metadata": { "annotations": { "simulation.keelson.dev/pull-error": error } },
        "spec": { "containers": [{ "name": "main", "image": image }] },
    });
    let said = kubectl.run(&format!("patch {set} --patch={}", json!({ "spec": { "template": template } })));
    assert!(said.ends_with("patched"), "{said}");
}

/// Waits until the controller has acted on the set's spec.
pub(crate) fn await_observed(kubectl: &Kubectl, set: &str) {
    let generation = kubectl.json(&format!("get {set}"))["metadata"]["generation"].to_string();
    kubectl.becomes(&format!("get {set} -o jsonpath={{.status.observedGeneration}}"), &generation);
}

#[test]
fn pods_start_in_order_and_keep_their_names_and_claims() {
    let Some((_server, kubectl)) = cluster(2) else { return };
    let mut set = statefulset(3);
    let claim =
        json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Mi" } } });
    set["spec"]["volumeClaimTemplates"] = json!([{ "metadata": { "name": "data" }, "spec": claim }]);
    set["spec"]["template"]["metadata"]["annotations"] =
        json!({ "simulation.keelson.dev/start-duration": "1s" });
    kubectl.comes_to_say("get storageclasses", "(default)");
    assert_eq!(kubectl.run("create service clusterip kubia --clusterip=None"), "service/kubia created");
    assert_eq!(kubectl.create(&set), "statefulset.apps/kubia created");
    kubectl.becomes("get statefulset kubia -o jsonpath={.status.readyReplicas}", "3");
    let pods = kubectl.json("get pods");
    for pair in items(&pods).windows(2) {
        let mut conditions = pair[0]["status"]["conditions"].as_array().expect("a list").iter();
        let ready = conditions.find(|condition| condition["type"] == "Ready").expect("a ready pod");
        assert!(
            text(ready, "/lastTransitionTime") <= text(&pair[1], "/metadata/creationTimestamp"),
            "{pair:#?}"
        );
    }
    // Simulated pods ask no DNS; real ones do in `node/stories.rs`.
    for name in ["kubia-0", "kubia-1", "kubia-2"] {
        kubectl.comes_to_say("get endpointslices -o jsonpath={.items[*].endpoints[*].hostname}", name);
    }

    let claims = || kubectl.run("get pvc -o jsonpath={.items[*].metadata.uid}{.items[*].spec.volumeName}");
    let before = (claims(), kubectl.json("get pod kubia-0"));
    kubectl.run("delete pod kubia-0");
    kubectl.becomes("get pod kubia-0 -o jsonpath={.status.phase}", "Running");
    let after = kubectl.json("get pod kubia-0");
    assert_ne!(after["metadata"]["uid"], before.1["metadata"]["uid"]);
    assert_eq!(text(&after, "/spec/volumes/0/persistentVolumeClaim/claimName"), "data-kubia-0");
    assert_eq!(
        after["spec"]["nodeName"], before.1["spec"]["nodeName"],
        "its volume is a folder of that node"
    );
    kubectl.run("scale statefulset kubia --replicas=1");
    kubectl.becomes("get pods -o name", "pod/kubia-0");
    assert_eq!(claims(), before.0);
}

#[test]
fn kubectl_shows_the_history_and_rolls_back() {
    let Some((_server, kubectl)) = cluster(1) else { return };
    let mut set = statefulset(2);
    set["metadata"]["annotations"] = json!({ "kubernetes.io/change-cause": "first" });
    kubectl.create(&set);
    kubectl.becomes(PODS, "kubia:1 kubia:1/true true");
    kubectl.run("set image statefulset/kubia main=kubia:2");
    let said = kubectl.run("rollout status statefulset/kubia");
    assert!(said.contains("partitioned roll out complete: 2 new pods have been updated"), "{said}");
    assert!(kubectl.run("rollout history statefulset/kubia --revision=1").contains("kubia:1"));
    assert_eq!(kubectl.run("rollout undo statefulset/kubia"), "statefulset.apps/kubia rolled back");
    kubectl.becomes(PODS, "kubia:1 kubia:1/true true");
    let history = kubectl.run("rollout history statefulset/kubia");
    assert_eq!(history.split_whitespace().skip(3).collect::<Vec<_>>(), ["2", "first", "3", "first"]);
    // kubectl compares the bytes of a revision with those that it would write.
    let said = kubectl.run("rollout undo statefulset/kubia --to-revision=3");
    assert!(said.contains("skipped rollback"), "{said}");
}

#[test]
fn a_good_image_after_a_bad_one_needs_a_deletion_or_the_annotation() {
    let Some((_server, kubectl)) = cluster(1) else { return };
    kubectl.create(&statefulset(2));
    kubectl.becomes(PODS, "kubia:1 kubia:1/true true");
    for (old, new, remedy) in [
        ("kubia:1", "kubia:2", "delete pod kubia-1"),
        ("kubia:2", "kubia:3", "annotate statefulset kubia apps.keelson.dev/replace-stuck-pods=true"),
    ] {
        let halted = format!("{old} kubia:broken/true false");
        set_image(&kubectl, "statefulset/kubia", "kubia:broken");
        kubectl.becomes(PODS, &halted);
        set_image(&kubectl, "statefulset/kubia", new);
        await_observed(&kubectl, "statefulset/kubia");
        assert_eq!(kubectl.run(PODS), halted);
        assert_eq!(kubectl.run("get pods -o jsonpath={.items[*].metadata.deletionTimestamp}"), "");
        kubectl.run(remedy);
        kubectl.becomes(PODS, &format!("{new} {new}/true true"));
    }
}

#[test]
fn an_update_goes_on_after_the_server_is_killed() {
    let Some((mut server, kubectl)) = cluster(2) else { return };
    let mut set = statefulset(4);
    set["spec"]["minReadySeconds"] = 1.into();
    kubectl.create(&set);
    kubectl.becomes("get statefulset kubia -o jsonpath={.status.availableReplicas}", "4");
    kubectl.run("set image statefulset/kubia main=kubia:2");
    kubectl.comes_to_say(PODS, "kubia:2");
    server.restart();
    kubectl.becomes(PODS, "kubia:2 kubia:2 kubia:2 kubia:2/true true true true");
    assert_eq!(items(&kubectl.json("get controllerrevisions")).len(), 2);
}
