//! Priorities and preemption, anti-affinity, spreading and profiles, on three nodes.
//!
//! Each story begins without pods. `counterparts.rs` tells them with the real kube-scheduler, and on a real kube-apiserver.

use std::collections::BTreeMap;

use keelson_tests::kubectl::Kubectl;
use serde_json::{Value, json};

use crate::workloads::{apply, await_nodes, await_that, cluster, cluster_with, deployment, items, text};

pub(crate) const HOST: &str = "kubernetes.io/hostname";
pub(crate) const ZONE: &str = "topology.kubernetes.io/zone";
/// The profile that fills one node after the other.
pub(crate) const PACKER: &str = "packer";

/// A KubeSchedulerConfiguration with the default profile and [`PACKER`].
pub(crate) fn configuration() -> Value {
    let score = json!({ "disabled": [{ "name": "*" }], "enabled": [{ "name": "NodeResourcesFit" }] });
    let fit =
        json!({ "name": "NodeResourcesFit", "args": { "scoringStrategy": { "type": "MostAllocated" } } });
    json!({
        "apiVersion": "kubescheduler.config.k8s.io/v1",
        "kind": "KubeSchedulerConfiguration",
        "profiles": [
            { "schedulerName": "default-scheduler" },
            { "schedulerName": PACKER, "plugins": { "score": score }, "pluginConfig": [fit] },
        ],
    })
}

/// A pod that requests `cpu`. Its label `app` is its name without a number at the end.
pub(crate) fn pod(name: &str, cpu: &str, mut spec: Value) -> Value {
    let resources = json!({ "requests": { "cpu": cpu } });
    spec["containers"] = json!([{ "name": "main", "image": "kubia:1", "resources": resources }]);
    let labels = json!({ "app": name.trim_end_matches(|last: char| last.is_ascii_digit()) });
    json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name, "labels": labels }, "spec": spec })
}

/// A pod or a template that terminates for an hour, unless it is deleted by force.
pub(crate) fn lingering(mut pod: Value) -> Value {
    pod["metadata"]["annotations"] = json!({ "simulation.keelson.dev/stop-duration": "1h" });
    pod["spec"]["terminationGracePeriodSeconds"] = 3600.into();
    pod
}

pub(crate) fn priority_class(name: &str, value: i32, policy: &str) -> Value {
    json!({
        "apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": { "name": name },
        "value": value, "preemptionPolicy": policy,
    })
}

/// The allocatable CPU of each simulated node.
pub(crate) fn cores(kubectl: &Kubectl) -> String {
    text(&kubectl.json("get node simulated-1"), "/status/allocatable/cpu").to_owned()
}

/// Status, reason and message of a pod's condition.
fn condition<'a>(pod: &'a Value, kind: &str) -> [&'a str; 3] {
    let mut all = pod["status"]["conditions"].as_array().into_iter().flatten();
    let found = all.find(|condition| condition["type"] == kind).unwrap_or(&Value::Null);
    ["/status", "/reason", "/message"].map(|field| text(found, field))
}

/// Waits until a pod of an app is unschedulable with this message.
fn waits(kubectl: &Kubectl, app: &str, why: &str) {
    let scheduled = "{.items[*].status.conditions[?(@.reason==\"Unschedulable\")].message}";
    let message = format!("0/3 nodes are available: {why}");
    kubectl.becomes(&format!("get pods --selector=app={app} -o jsonpath={scheduled}"), &message);
}

/// Waits until an app has just so many running pods, and counts them by node.
fn placed(kubectl: &Kubectl, app: &str, count: usize) -> BTreeMap<String, usize> {
    let nodes = std::cell::RefCell::new(BTreeMap::new());
    await_that(&format!("{count} running pods of {app}"), || {
        let pods =
            kubectl.json(&format!("get pods --selector=app={app} --field-selector=status.phase=Running"));
        let mut nodes = nodes.borrow_mut();
        nodes.clear();
        for pod in items(&pods) {
            *nodes.entry(text(pod, "/spec/nodeName").to_owned()).or_default() += 1;
        }
        items(&pods).len() == count
    });
    nodes.into_inner()
}

/// Waits for an Event about a pod.
fn event(kubectl: &Kubectl, pod: &str, reason: &str) -> Value {
    let command = format!("get events --field-selector=involvedObject.name={pod},reason={reason}");
    kubectl.comes_to_say(&command, reason);
    kubectl.json(&command)["items"][0].take()
}

fn delete_all(kubectl: &Kubectl) {
    kubectl.run("delete deployments,pods --all --wait=false");
    kubectl.comes_to_say("get replicasets,pods", "No resources found");
}

/// Pods of each profile are scored by its plugins, and those of no profile are left alone.
pub(crate) fn profiles(kubectl: &Kubectl) {
    let of = |app: &str, scheduler: &str, count: usize| -> Vec<Value> {
        let spec = json!({ "schedulerName": scheduler });
        (0..count).map(|number| pod(&format!("{app}{number}"), "500m", spec.clone())).collect()
    };
    apply(kubectl, &[of("foreign", "another", 1), of("even", "default-scheduler", 3)].concat());
    assert_eq!(placed(kubectl, "even", 3).len(), 3);
    apply(kubectl, &of("packed", PACKER, 3));
    assert_eq!(placed(kubectl, "packed", 3).len(), 1);
    assert_eq!(event(kubectl, "packed0", "Scheduled")["reportingComponent"], PACKER);
    let foreign = kubectl.json("get pod foreign0");
    assert_eq!((text(&foreign, "/spec/nodeName"), condition(&foreign, "PodScheduled")), ("", [""; 3]));
    delete_all(kubectl);
}

/// A Deployment has one pod on each node, and the one too many waits until a pod leaves.
pub(crate) fn anti_affinity(kubectl: &Kubectl) {
    let term = json!({ "labelSelector": { "matchLabels": { "app": "kubia" } }, "topologyKey": HOST });
    let mut apart = deployment(json!({ "replicas": 4 }));
    apart["spec"]["template"]["spec"]["affinity"] =
        json!({ "podAntiAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": [term] } });
    apply(kubectl, &[apart]);
    assert_eq!(placed(kubectl, "kubia", 3).len(), 3);
    let no_victims = "preemption: 0/3 nodes are available: 3 No preemption victims found for incoming pod.";
    waits(kubectl, "kubia", &format!("3 node(s) didn't match pod anti-affinity rules. {no_victims}"));

    // The rule holds the other way round, too.
    let mut intruder = pod("intruder", "0", json!({}));
    intruder["metadata"]["labels"] = json!({ "app": "kubia" });
    apply(kubectl, &[intruder]);
    let why = format!("3 node(s) didn't satisfy existing pods anti-affinity rules. {no_victims}");
    kubectl.comes_to_say("get pod intruder -o jsonpath={.status.conditions}", &why);
    kubectl.run("delete pod intruder");

    kubectl.run("delete pods --field-selector=spec.nodeName=simulated-2");
    assert_eq!(placed(kubectl, "kubia", 3).len(), 3);
    delete_all(kubectl);
}

/// A Deployment is even over two zones of different size, and stops growing while the small one takes no pods.
pub(crate) fn spreading(kubectl: &Kubectl) {
    kubectl.run(&format!("label nodes simulated-1 simulated-2 {ZONE}=large"));
    kubectl.run(&format!("label nodes simulated-3 {ZONE}=small"));
    let in_small = |count: usize| placed(kubectl, "kubia", count).get("simulated-3").copied();
    let mut even = deployment(json!({ "replicas": 6 }));
    even["spec"]["template"]["spec"]["topologySpreadConstraints"] = json!([{
        "maxSkew": 1, "topologyKey": ZONE, "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": { "matchLabels": { "app": "kubia" } },
    }]);
    apply(kubectl, &[even]);
    assert_eq!(in_small(6), Some(3));

    kubectl.run("cordon simulated-3");
    kubectl.comes_to_say("get node simulated-3 -o jsonpath={.spec.taints}", "unschedulable");
    kubectl.run("scale deployment/kubia --replicas=8");
    let why = "1 node(s) were unschedulable, 2 node(s) didn't match pod topology spread constraints. preemption: \
               0/3 nodes are available: 1 Preemption is not helpful for scheduling, 2 No preemption victims found for \
               incoming pod.";
    waits(kubectl, "kubia", why);
    assert_eq!(in_small(7), Some(3));
    kubectl.run("uncordon simulated-3");
    assert_eq!(in_small(8), Some(4));
    delete_all(kubectl);
}

/// Each pod needs a whole node. The victim is the one whose budget allows it, although another has a lower priority.
pub(crate) fn preemption(kubectl: &Kubectl) {
    let cores = cores(kubectl);
    let of_class = |name: &str, class: &str| pod(name, &cores, json!({ "priorityClassName": class }));
    let resident = |name: &str, class: &str, node: &str| {
        pod(name, &cores, json!({ "priorityClassName": class, "nodeSelector": { HOST: node } }))
    };
    let classes = [("low", 10), ("middle", 100), ("high", 1000)];
    let mut objects =
        Vec::from(classes.map(|(name, value)| priority_class(name, value, "PreemptLowerPriority")));
    objects.push(priority_class("polite", 1000, "Never"));
    objects.push(json!({
        "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": { "name": "guarded" },
        "spec": { "minAvailable": 1, "selector": { "matchLabels": { "app": "guarded" } } },
    }));
    apply(kubectl, &objects);
    // Admission reads the classes from a cache.
    kubectl.comes_to_say(
        "run probe --image=kubia --dry-run=server --overrides={\"spec\":{\"priorityClassName\":\"polite\"}}",
        "created",
    );
    let residents = [
        resident("guarded", "low", "simulated-1"),
        lingering(resident("plain", "middle", "simulated-2")),
        resident("equal", "high", "simulated-3"),
    ];
    apply(kubectl, &residents);
    kubectl.becomes("get pods -o jsonpath={.items[*].status.phase}", "Running Running Running");
    kubectl
        .becomes("get pdb guarded -o jsonpath={.status.currentHealthy}/{.status.disruptionsAllowed}", "1/0");

    apply(kubectl, &[of_class("polite", "polite"), of_class("modest", "low")]);
    waits(kubectl, "polite", "3 Insufficient cpu. preemption: not eligible due to preemptionPolicy=Never.");
    let no_victims = "preemption: 0/3 nodes are available: 3 No preemption victims found for incoming pod.";
    waits(kubectl, "modest", &format!("3 Insufficient cpu. {no_victims}"));
    kubectl.run("delete pod polite");

    apply(kubectl, &[of_class("urgent", "high")]);
    kubectl.becomes("get pod urgent -o jsonpath={.status.nominatedNodeName}", "simulated-2");
    let preempted = event(kubectl, "plain", "Preempted");
    let (urgent, victim) = (kubectl.json("get pod urgent"), kubectl.json("get pod plain"));
    let note = format!("Preempted by pod {} on node simulated-2", text(&urgent, "/metadata/uid"));
    let said = ["/type", "/message", "/action"].map(|field| text(&preempted, field));
    assert_eq!(said, ["Normal", &note, "Preempting"]);
    let message = "default-scheduler: preempting to accommodate a higher priority pod";
    assert_eq!(condition(&victim, "DisruptionTarget"), ["True", "PreemptionByScheduler", message]);
    assert_eq!(victim["metadata"]["deletionGracePeriodSeconds"], 3600, "the victim has its grace period");
    assert_eq!(text(&urgent, "/spec/nodeName"), "", "its room is not free yet");

    // The room goes to the nominated pod, although another has waited longer.
    kubectl.run("delete pod plain --force");
    let places = "get pods -o jsonpath={range.items[*]}{.metadata.name}:{.spec.nodeName}{.status.nominatedNodeName},{end}";
    assert!(placed(kubectl, "urgent", 1).contains_key("simulated-2"));
    assert_eq!(kubectl.run(places), "equal:simulated-3,guarded:simulated-1,modest:,urgent:simulated-2,");

    // A budget is broken if nothing else helps.
    apply(kubectl, &[of_class("second", "high")]);
    kubectl.becomes(places, "equal:simulated-3,modest:,second:simulated-1,urgent:simulated-2,");
    delete_all(kubectl);
}

#[test]
fn a_pod_of_higher_priority_preempts_and_respects_budgets() {
    let Some((_server, kubectl)) = cluster(3) else { return };
    await_nodes(&kubectl, 3);
    preemption(&kubectl);
}

#[test]
fn a_deployment_keeps_its_pods_apart_and_its_zones_even() {
    let Some((_server, kubectl)) = cluster(3) else { return };
    await_nodes(&kubectl, 3);
    anti_affinity(&kubectl);
    spreading(&kubectl);
}

#[test]
fn each_profile_of_a_configuration_places_its_own_pods() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, configuration().to_string()).expect("a configuration");
    let flag = format!("--scheduler-config={}", file.path().display());
    let Some((_server, kubectl)) = cluster_with(3, &[flag]) else { return };
    await_nodes(&kubectl, 3);
    profiles(&kubectl);
}
