//! Answers in small clusters. Expected amounts are worked out from the objects.

use keelson_client::Timestamp;
use keelson_client::views::{Lease, PersistentVolumeClaim, StatefulSet};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::*;

const NOW: Timestamp = Timestamp::from_seconds(1_000_000);

fn read<T: DeserializeOwned>(object: &Value) -> T {
    serde_json::from_str(&object.to_string()).expect("an object")
}

/// `base` with the fields of `more`, at any depth.
fn merged(mut base: Value, more: Value) -> Value {
    match more {
        Value::Object(fields) if base.is_object() => {
            fields.into_iter().for_each(|(name, value)| base[&name] = merged(base[&name].take(), value));
            base
        }
        more => more,
    }
}

fn node(name: &str, cpu: &str, more: Value) -> Object {
    let base = json!({
        "metadata": { "name": name, "labels": { "kubernetes.io/hostname": name } },
        "status": { "allocatable": { "cpu": cpu, "memory": "8Gi", "pods": "110" } },
    });
    read::<Node>(&merged(base, more)).into()
}

fn zoned(name: &str, zone: &str) -> Object {
    node(name, "4", json!({ "metadata": { "labels": { "zone": zone } } }))
}

fn container(name: &str, cpu: &str) -> Value {
    json!({ "name": name, "resources": { "requests": { "cpu": cpu } } })
}

fn pod(name: &str, cpu: &str, more: Value) -> Pod {
    let base = json!({
        "metadata": { "name": name, "namespace": "n", "uid": name, "labels": { "app": "web" } },
        "spec": { "schedulerName": "default-scheduler", "containers": [container("c", cpu)] },
    });
    read(&merged(base, more))
}

fn bound(name: &str, cpu: &str, node: &str, more: Value) -> Object {
    pod(name, cpu, merged(json!({ "spec": { "nodeName": node } }), more)).into()
}

fn spec(spec: Value) -> Value {
    Value::from_iter([("spec", spec)])
}

fn owned(kind: &str) -> Value {
    json!({ "metadata": { "ownerReferences": [{ "kind": kind, "name": "web", "uid": "web", "controller": true }] } })
}

fn plain() -> Circumstances {
    Circumstances { now: NOW, leases: None, assumed: Vec::new() }
}

fn cluster(objects: &[Object], pod: &Pod) -> Cluster {
    Cluster::new(&Configuration::default(), objects.iter().cloned().chain([pod.clone().into()]))
}

/// The answer for a pod. It is asked for twice, since trials must leave no trace.
fn ask(objects: &[Object], pod: &Pod) -> Answer {
    let mut cluster = cluster(objects, pod);
    let answer = cluster.pod(pod, &plain());
    assert_eq!(cluster.pod(pod, &plain()), answer);
    answer
}

fn remedies(answer: &Answer) -> Vec<String> {
    answer.remedies.iter().map(ToString::to_string).collect()
}

fn reasons(answer: &Answer) -> Vec<String> {
    answer.reasons.iter().map(|one| format!("{} {}: {}", one.nodes, one.reason, one.nearest)).collect()
}

fn mixed() -> Vec<Object> {
    let cordon = json!([{ "key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule" }]);
    vec![
        node("a", "4", json!({})),
        node("b", "4", json!({})),
        node("c", "4", spec(json!({ "unschedulable": true, "taints": cordon }))),
        node(
            "gpu",
            "4",
            spec(json!({ "taints": [{ "key": "gpu", "value": "true", "effect": "NoSchedule" }] })),
        ),
        bound("on-a", "3", "a", json!({})),
        bound("on-b", "2200m", "b", json!({})),
    ]
}

#[test]
fn reasons_have_their_nearest_misses_and_remedies_come_smallest_first() {
    let expected = "\
pod/p is pending: 0 of 4 nodes fit

NODES  REASON                     NEAREST MISS
    2  too little cpu             b lacks 200m cpu
    1  cordoned                   c
    1  taint gpu=true:NoSchedule  gpu

Any one of these helps (verified by scheduling again):
  1. uncordon c
       kubectl uncordon c
  2. lower the pod's cpu request from 2 to 1800m: fits b
  3. tolerate the taint gpu=true:NoSchedule: fits gpu
  4. add a node like b
";
    assert_eq!(ask(&mixed(), &pod("p", "2", json!({}))).to_string(), expected);
}

#[test]
fn advice_is_the_short_form_and_is_bounded() {
    let advice = |objects: &[Object], pod: &Pod| cluster(objects, pod).core.advice(pod);
    let text = advice(&mixed(), &pod("p", "2", json!({}))).unwrap();
    assert!(
        text.starts_with("To make it fit: uncordon c; or lower the pod's cpu request from 2 to 1800m. "),
        "{text}"
    );
    assert!(text.contains("2 nodes: too little cpu, nearest miss: b lacks 200m cpu."), "{text}");
    assert_eq!(advice(&mixed(), &pod("p", "1", json!({}))), None);

    let taint = json!([{ "key": format!("\u{1b}{}", "é".repeat(600)), "effect": "NoSchedule" }]);
    let text =
        advice(&[node("a", "4", spec(json!({ "taints": taint })))], &pod("p", "1", json!({}))).unwrap();
    assert!(
        text.len() <= 1024 && !text.contains(char::is_control) && text.ends_with("keelson why pod/NAME"),
        "{text}"
    );
}

#[test]
fn a_lower_request_covers_sidecars_init_containers_and_overhead() {
    let sidecar = merged(container("side", "1"), json!({ "restartPolicy": "Always" }));
    let more = json!({ "initContainers": [sidecar, container("init", "6")], "overhead": { "cpu": "500m" } });
    let answer = ask(&[node("a", "4", json!({}))], &pod("p", "5", spec(more)));
    assert_eq!(reasons(&answer), ["1 too little cpu: a lacks 3500m cpu, and has only 4"]);
    assert_eq!(
        remedies(&answer),
        ["lower the pod's cpu request from 7500m to 4", "add a node like a, but with 7500m cpu allocatable"]
    );
}

#[test]
fn a_new_node_gets_the_pods_of_daemonsets_first() {
    let objects = [node("a", "4", json!({})), bound("daemon", "1", "a", owned("DaemonSet"))];
    let answer = ask(&objects, &pod("p", "3500m", json!({})));
    assert_eq!(remedies(&answer)[1], "add a node like a, but with 4500m cpu allocatable");
}

#[test]
fn a_missing_label_is_added_and_an_existing_one_never_overwritten() {
    let picky = pod("p", "1", spec(json!({ "nodeSelector": { "zone": "west" } })));
    let answer = ask(&[node("a", "4", json!({}))], &picky);
    assert_eq!(remedies(&answer), ["label a with zone=west", "remove zone from nodeSelector"]);
    let answer = ask(&[zoned("a", "east")], &picky);
    assert_eq!(reasons(&answer), ["1 node selector or affinity: a has zone=east, not zone=west"]);
    assert_eq!(remedies(&answer), ["remove zone from nodeSelector"]);
}

#[test]
fn all_obstacles_of_a_node_are_lifted_together_and_a_sick_node_is_not_tolerated() {
    let sick = ["NoSchedule", "NoExecute"]
        .map(|effect| json!({ "key": "node.kubernetes.io/not-ready", "effect": effect }));
    let objects = [node("a", "4", spec(json!({ "taints": sick }))), bound("q", "3", "a", json!({}))];
    let answer = ask(&objects, &pod("p", "2", json!({})));
    assert_eq!(reasons(&answer)[0], "1 node condition not-ready: a (+1 other reason)");
    assert_eq!(remedies(&answer)[0], "repair a (not-ready), and lower the pod's cpu request from 2 to 1");
}

#[test]
fn skew_from_a_rollout_is_cured_by_match_label_keys_and_other_skew_is_not() {
    let of = |revision: &str| json!({ "metadata": { "labels": { "pod-template-hash": revision } } });
    let constraint = json!({
        "maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": { "matchLabels": { "app": "web" } },
    });
    let new = pod("p", "1", merged(of("new"), spec(json!({ "topologySpreadConstraints": [constraint] }))));
    let kinds = |revision: &str| {
        let objects = [
            zoned("a", "east"),
            zoned("b", "west"),
            bound("one", "1", "a", of(revision)),
            bound("two", "1", "a", of(revision)),
            bound("full", "4", "b", json!({ "metadata": { "labels": { "app": "other" } } })),
        ];
        let answer = ask(&objects, &new);
        assert_eq!(reasons(&answer)[0], "1 skew by zone: a would make it 3, maxSkew is 1");
        assert!(
            remedies(&answer).ends_with(&["raise maxSkew on zone to 3".into(), "add a node like b".into()])
        );
        answer.remedies.iter().map(|remedy| remedy.steps[0].kind).collect::<Vec<_>>()
    };
    assert_eq!(kinds("old"), ["MatchLabelKeys", "RaiseMaxSkew", "AddNode"]);
    assert_eq!(kinds("new"), ["RaiseMaxSkew", "AddNode"]);
}

#[test]
fn a_new_node_helps_against_anti_affinity_by_host_but_not_by_zone() {
    let ask_by = |key: &str| {
        let term = json!({ "topologyKey": key, "labelSelector": { "matchLabels": { "app": "web" } } });
        let rules =
            json!({ "podAntiAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": [term] } });
        ask(
            &[zoned("a", "east"), bound("q", "1", "a", json!({}))],
            &pod("p", "1", spec(json!({ "affinity": rules }))),
        )
    };
    let (host, zone) = (ask_by("kubernetes.io/hostname"), ask_by("zone"));
    assert_eq!(reasons(&host), ["1 anti-affinity to pods app=web: a runs q"]);
    assert_eq!(remedies(&host), ["make the required podAntiAffinity preferred", "add a node like a"]);
    assert_eq!(reasons(&zone), ["1 anti-affinity to pods app=web: a shares zone=east with q"]);
    assert_eq!(remedies(&zone), ["make the required podAntiAffinity preferred"]);
}

#[test]
fn the_pod_of_a_daemonset_is_explained_for_its_own_node() {
    let term = json!({ "matchFields": [{ "key": "metadata.name", "operator": "In", "values": ["a"] }] });
    let rules = json!({ "nodeAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": { "nodeSelectorTerms": [term] } } });
    let answer = ask(&mixed(), &pod("p", "2", spec(json!({ "affinity": rules }))));
    assert_eq!(reasons(&answer), ["3 the pod names another node: b", "1 too little cpu: a lacks 1 cpu"]);
    assert_eq!(remedies(&answer), ["lower the pod's cpu request from 2 to 1"]);
}

#[test]
fn a_pod_would_preempt_and_then_waits_for_its_victims() {
    let high = spec(json!({ "priority": 10 }));
    let answer =
        ask(&[node("a", "4", json!({})), bound("low", "4", "a", json!({}))], &pod("p", "1", high.clone()));
    assert_eq!((answer.state, &*answer.summary), (State::WouldPreempt, "would preempt low on a"));

    // Upstream's mark on a victim; without it the pod would preempt again.
    let condition =
        json!({ "type": "DisruptionTarget", "status": "True", "reason": "PreemptionByScheduler" });
    let leaving =
        json!({ "metadata": { "deletionTimestamp": NOW }, "status": { "conditions": [condition] } });
    let nominated = pod("p", "1", merged(high, json!({ "status": { "nominatedNodeName": "a" } })));
    let answer = ask(&[node("a", "4", json!({})), bound("low", "4", "a", leaving)], &nominated);
    assert_eq!((answer.state, answer.victims), (State::WaitingForVictims, vec!["n/low".to_owned()]));
}

#[test]
fn states_that_come_before_the_nodes() {
    let claim = |name: &str| {
        spec(json!({ "volumes": [{ "name": "v", "persistentVolumeClaim": { "claimName": name } }] }))
    };
    let unbound =
        json!({ "metadata": { "name": "data", "namespace": "n" }, "spec": { "storageClassName": "fast" } });
    let objects = [node("a", "4", json!({})), read::<PersistentVolumeClaim>(&unbound).into()];
    let held = json!({ "metadata": { "deletionTimestamp": NOW, "finalizers": ["example.com/hold"] } });
    let cases = [
        (json!({}), State::Fits, "fits 1 of 1 node and would go to a"),
        (
            spec(json!({ "schedulingGates": [{ "name": "quota" }] })),
            State::Gated,
            "Without gates it fits 1 of 1",
        ),
        (
            spec(json!({ "schedulerName": "other" })),
            State::UnknownScheduler,
            "With default-scheduler it fits",
        ),
        (claim("none"), State::WaitingForClaim, "Create the claim none"),
        (claim("data"), State::WaitingForClaim, "StorageClass fast, which does not exist"),
        (held, State::Terminating, "Finalizers: example.com/hold."),
        (
            json!({ "status": { "phase": "Failed", "reason": "Evicted" } }),
            State::Finished,
            "has failed (Evicted)",
        ),
    ];
    for (more, state, words) in cases {
        let answer = ask(&objects, &pod("p", "1", more));
        assert!(answer.state == state && answer.to_string().contains(words), "{answer}");
    }
    assert_eq!(ask(&[], &pod("p", "1", json!({}))).summary, "is pending: the cluster has no nodes");
}

#[test]
fn a_lease_counts_until_it_expires() {
    let pending = pod("p", "1", json!({}));
    let state = |age: i64| {
        let renewed = Timestamp::from_seconds(NOW.seconds() - age);
        let lease: Lease = read(&json!({
            "metadata": {}, "spec": { "holderIdentity": "x", "leaseDurationSeconds": 15, "renewTime": renewed },
        }));
        let circumstances = Circumstances { leases: Some(vec![lease]), ..plain() };
        cluster(&[node("a", "4", json!({}))], &pending).pod(&pending, &circumstances).state
    };
    assert_eq!([state(15), state(16)], [State::Fits, State::NoScheduler]);
}

#[test]
fn a_bound_pod_is_scored_without_itself() {
    let own = pod("p", "3", spec(json!({ "nodeName": "a" })));
    let answer = ask(&[node("a", "4", json!({})), node("b", "4", json!({}))], &own);
    let Scores { revision, plugins, nodes } = answer.scores.unwrap();
    assert_eq!((revision, &*nodes[0].node, &nodes[0].scores), (None, "a", &nodes[1].scores));
    // A quarter of the cores stays free, and 97 % of the memory after the default request of 200Mi.
    let fit = plugins.iter().position(|one| one.plugin == "NodeResourcesFit").unwrap();
    assert_eq!(nodes[0].scores[fit], (25 + 97) / 2);
}

fn workload(kind: &'static str, object: Value, failures: Vec<Value>) -> Workload {
    Workload {
        kind,
        metadata: read(&json!({ "name": "web", "namespace": "n", "uid": "web" })),
        object,
        failures,
    }
}

#[test]
fn a_statefulset_is_halted_only_by_a_pod_whose_deletion_helps() {
    let halted_by = |more: Value, broken: &str| {
        let set = merged(
            json!({
                "metadata": { "name": "web", "namespace": "n", "uid": "web" },
                "spec": { "replicas": 2, "updateStrategy": { "type": "RollingUpdate", "rollingUpdate": { "partition": 0 } } },
                "status": { "currentRevision": "old", "updateRevision": "good" },
            }),
            more,
        );
        let member = |name: &str, revision: &str, ready: &str| {
            let own = json!({
                "metadata": { "labels": { "controller-revision-hash": revision } },
                "status": { "conditions": [{ "type": "Ready", "status": ready }] },
            });
            bound(name, "1", "a", merged(owned("StatefulSet"), own))
        };
        let objects = [
            read::<StatefulSet>(&set).into(),
            member("web-0", "old", "True"),
            member("web-1", broken, "False"),
        ];
        let mut cluster = Cluster::new(&Configuration::default(), objects);
        let answer = cluster.workload(&workload("statefulset", set, Vec::new()), &plain());
        (answer.state == State::Halted).then(|| answer.next[0].clone())
    };
    assert_eq!(halted_by(json!({}), "bad").as_deref(), Some("kubectl -n n delete pod web-1"));
    assert_eq!(halted_by(json!({}), "good"), None);
    assert_eq!(halted_by(spec(json!({ "podManagementPolicy": "Parallel" })), "bad"), None);
    assert_eq!(
        halted_by(spec(json!({ "updateStrategy": { "rollingUpdate": { "partition": 2 } } })), "bad"),
        None
    );
}

#[test]
fn a_refusal_to_create_pods_counts_until_a_younger_pod_exists() {
    let answer = |created: i64| {
        let own = json!({ "metadata": { "creationTimestamp": Timestamp::from_seconds(created) } });
        let objects = [node("a", "4", json!({})), bound("one", "1", "a", merged(owned("Job"), own))];
        let event = json!({ "message": "Error creating: exceeded quota\u{1b}[2J", "lastTimestamp": Timestamp::from_seconds(20) });
        let job = workload("job", spec(json!({ "parallelism": 2 })), vec![event]);
        Cluster::new(&Configuration::default(), objects).workload(&job, &plain())
    };
    assert_eq!([answer(10).state, answer(30).state], [State::FailedCreate, State::Progressing]);
    assert!(answer(10).to_string().contains("\n  exceeded quota\\u{1b}[2J\n"), "{}", answer(10));
}

#[test]
fn pending_pods_of_a_workload_are_grouped() {
    let pods =
        [("x", "9"), ("y", "8"), ("z", "8")].map(|(name, cpu)| pod(name, cpu, owned("ReplicaSet")).into());
    let mut cluster = Cluster::new(&Configuration::default(), mixed().into_iter().chain(pods));
    let answer =
        cluster.workload(&workload("replicaset", spec(json!({ "replicas": 3 })), Vec::new()), &plain());
    assert_eq!(answer.summary, "has 0 of 3 pods ready, and 3 without a node");
    assert_eq!(answer.groups.iter().map(|group| group.pods.join(" ")).collect::<Vec<_>>(), ["y z", "x"]);
}
