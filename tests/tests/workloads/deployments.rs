//! Rollouts as people drive them: watched, failed, undone, paused, and scaled on the way.

use keelson_tests::kubectl::Kubectl;
use serde_json::{Value, json};

use crate::workloads::observed::{Observed, Promise};
use crate::workloads::{await_that, cluster, deployment, image, items, text};

const CREATED: &str = "deployment.apps/kubia created";
const ROLLED_OUT: &str = "deployment \"kubia\" successfully rolled out";

/// Waits for the end of a rollout, which must be a good one.
fn await_rollout(kubectl: &Kubectl) {
    let said = kubectl.run("rollout status deployment/kubia");
    // After minutes kubectl may add that it had to ask again.
    assert!(said.contains(ROLLED_OUT), "{said}");
}

/// Changes the Deployment.
fn patch(kubectl: &Kubectl, patch: &Value) {
    assert_eq!(
        kubectl.run(&format!("patch deployment kubia --patch={patch}")),
        "deployment.apps/kubia patched"
    );
}

#[test]
fn a_rolling_update_keeps_its_bounds_at_every_revision() {
    let Some((_server, kubectl)) = cluster(1) else { return };
    let spec = json!({
        "replicas": 10, "minReadySeconds": 2,
        "strategy": { "rollingUpdate": { "maxSurge": 1, "maxUnavailable": 1 } },
    });
    let mut pods = Observed::start(&kubectl);
    assert_eq!(kubectl.create(&deployment(spec)), CREATED);
    await_rollout(&kubectl);
    pods.until(&Promise { pods_max: 10, available_min: 0, ready_seconds_min: 0 }, |pods| {
        pods.is_settled(10, "kubia:1")
    });

    kubectl.run("set image deployment/kubia main=kubia:2");
    let promise = Promise { pods_max: 11, available_min: 9, ready_seconds_min: 2 };
    pods.until(&promise, |pods| pods.is_settled(10, "kubia:2"));
    await_rollout(&kubectl);

    // Their names are that of the ReplicaSet, which ends with the hash of the template, and some more letters.
    for pod in pods.active() {
        let set = format!("kubia-{}", text(pod, "/metadata/labels/pod-template-hash"));
        assert_eq!(text(pod, "/metadata/ownerReferences/0/name"), set);
        let rest = text(pod, "/metadata/name").strip_prefix(&format!("{set}-"));
        assert_eq!(rest.map(str::len), Some(5), "{pod}");
    }
}

#[test]
fn an_update_that_never_gets_ready_halts_and_can_be_undone() {
    let Some((_server, kubectl)) = cluster(1) else { return };
    let spec = json!({
        "replicas": 3, "strategy": { "rollingUpdate": { "maxSurge": 1, "maxUnavailable": 0 } },
    });
    assert_eq!(kubectl.create(&deployment(spec)), CREATED);
    await_rollout(&kubectl);
    assert_eq!(kubectl.run("expose deployment kubia --port=80"), "service/kubia exposed");
    let addresses = || {
        let endpoints = kubectl.json("get endpoints kubia");
        let addresses = endpoints["subsets"][0]["addresses"].as_array().into_iter().flatten();
        addresses.map(|address| text(address, "/ip").to_owned()).collect::<Vec<_>>()
    };
    await_that("three addresses", || addresses().len() == 3);
    let healthy = addresses();

    let probe = json!({ "httpGet": { "port": 80 } });
    let template = json!({
        "metadata": { "annotations": { "simulation.keelson.dev/ready": "false" } },
        "spec": { "containers": [{ "name": "main", "image": "kubia:2", "readinessProbe": probe }] },
    });
    patch(&kubectl, &json!({ "spec": { "template": template } }));
    kubectl.becomes("get deployment kubia -o jsonpath={.status.updatedReplicas}", "1");
    // Who is held up for two seconds sees nothing in that time, and looks again.
    let waiting = "Waiting for deployment \"kubia\" rollout to finish: 1 out of 3 new replicas have been updated...\n\
                   error: timed out waiting for the condition";
    kubectl.comes_to_say("rollout status deployment/kubia --timeout=2s", waiting);
    // The deadline is short only here, where it is to be missed: a busy machine may miss it as well.
    let deadline = |seconds: u32| patch(&kubectl, &json!({ "spec": { "progressDeadlineSeconds": seconds } }));
    deadline(10);
    let said = kubectl.run("rollout status deployment/kubia");
    assert!(said.ends_with("error: deployment \"kubia\" exceeded its progress deadline"), "{said}");

    let pods = kubectl.json("get pods");
    let new: Vec<&Value> = items(&pods).iter().filter(|pod| image(pod) == "kubia:2").collect();
    assert_eq!((items(&pods).len(), new.len()), (4, 1), "it goes no further than its surge");
    let ready = format!("get pod {} --no-headers", text(new[0], "/metadata/name"));
    assert!(kubectl.run(&ready).contains(" 0/1 "), "{}", kubectl.run(&ready));
    assert_eq!(addresses(), healthy);

    deadline(600);
    assert_eq!(kubectl.run("rollout undo deployment/kubia"), "deployment.apps/kubia rolled back");
    await_rollout(&kubectl);
    await_that("three pods", || items(&kubectl.json("get pods")).len() == 3);
    assert_eq!(addresses(), healthy, "nothing has happened to the old ones");
}

#[test]
fn a_deployment_has_a_history_and_stands_still_while_it_is_paused() {
    let Some((_server, kubectl)) = cluster(1) else { return };
    let spec = json!({
        "replicas": 3, "strategy": { "rollingUpdate": { "maxSurge": 1, "maxUnavailable": 0 } },
    });
    assert_eq!(kubectl.create(&deployment(spec)), CREATED);
    let explain = |cause: &str| {
        kubectl.run(&format!("annotate deployment kubia --overwrite kubernetes.io/change-cause={cause}"))
    };
    let history = |causes: &[(u32, &str)]| {
        let lines = causes.iter().map(|(revision, cause)| format!("\n{revision:<10}{cause}"));
        let expected = format!("deployment.apps/kubia \nREVISION  CHANGE-CAUSE{}", lines.collect::<String>());
        kubectl.becomes("rollout history deployment/kubia", &expected);
    };
    explain("first");
    history(&[(1, "first")]);
    await_rollout(&kubectl);
    kubectl.run("set image deployment/kubia main=kubia:2");
    explain("second");
    history(&[(1, "first"), (2, "second")]);
    await_rollout(&kubectl);
    assert!(kubectl.run("rollout history deployment/kubia --revision=1").contains("kubia:1"));
    assert_eq!(
        kubectl.run("rollout undo deployment/kubia --to-revision=1"),
        "deployment.apps/kubia rolled back"
    );
    history(&[(2, "second"), (3, "first")]);
    await_rollout(&kubectl);
    assert_eq!(
        kubectl.run("rollout undo deployment/kubia --to-revision=1"),
        "error: unable to find specified revision 1 in history"
    );

    // The first new pod is not available for minutes, so it stays alone until the rollout is paused.
    patch(&kubectl, &json!({ "spec": { "minReadySeconds": 500 } }));
    kubectl.run("set image deployment/kubia main=kubia:3");
    let count = |wanted: &str| {
        let pods = kubectl.json("get pods");
        items(&pods).iter().filter(|pod| image(pod) == wanted).count()
    };
    await_that("a canary", || count("kubia:3") == 1);
    assert_eq!(kubectl.run("rollout pause deployment/kubia"), "deployment.apps/kubia paused");
    patch(&kubectl, &json!({ "spec": { "minReadySeconds": 0 } }));
    kubectl.run("set image deployment/kubia main=kubia:4");
    // While it is paused only its size changes: six and one more, each ReplicaSet with its share.
    kubectl.run("scale deployment kubia --replicas=6");
    await_that("more pods", || items(&kubectl.json("get pods")).len() == 7);
    assert_eq!((count("kubia:4"), count("kubia:1") + count("kubia:3")), (0, 7));
    assert_eq!(
        kubectl.run("rollout undo deployment/kubia"),
        "error: you cannot rollback a paused deployment; resume it first with 'kubectl rollout resume' and try again"
    );
    assert_eq!(kubectl.run("rollout resume deployment/kubia"), "deployment.apps/kubia resumed");
    await_rollout(&kubectl);
    await_that("all pods new", || count("kubia:4") == 6 && items(&kubectl.json("get pods")).len() == 6);
}

/// kubernetes/kubernetes#138036: scaled in between two steps of a rollout without surge, the old ReplicaSet may have the right size
/// already, with an annotation that names the former one, and a real controller waits for ever.
#[test]
fn a_rollout_without_surge_ends_though_its_size_was_changed() {
    let Some((_server, kubectl)) = cluster(1) else { return };
    let spec = json!({
        "replicas": 6, "minReadySeconds": 1,
        "strategy": { "rollingUpdate": { "maxSurge": 0, "maxUnavailable": 2 } },
    });
    let mut pods = Observed::start(&kubectl);
    assert_eq!(kubectl.create(&deployment(spec)), CREATED);
    await_rollout(&kubectl);
    kubectl.run("set image deployment/kubia main=kubia:2");
    let promise = Promise { pods_max: 6, available_min: 0, ready_seconds_min: 0 };
    pods.until(&promise, |pods| pods.with_image("kubia:2").count() == 2);
    kubectl.run("scale deployment kubia --replicas=4");
    pods.until(&promise, |pods| pods.is_settled(4, "kubia:2"));
    await_rollout(&kubectl);

    // No command meets the moment between two steps; this is what it leaves.
    kubectl.run("annotate replicasets --all --overwrite deployment.kubernetes.io/desired-replicas=6");
    kubectl.run("set image deployment/kubia main=kubia:3");
    pods.until(&promise, |pods| pods.is_settled(4, "kubia:3"));
}
