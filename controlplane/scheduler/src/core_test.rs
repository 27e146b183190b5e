//! The core in single situations.

use serde_json::{Value, json};

use super::*;

fn read<T: serde::de::DeserializeOwned>(object: Value) -> Arc<T> {
    Arc::new(serde_json::from_value(object).expect("an object"))
}

fn node(name: &str, cores: u8) -> Event {
    let status = json!({ "allocatable": { "cpu": cores.to_string(), "memory": "8Gi", "pods": "10" } });
    Event::Applied {
        old: None,
        new: Object::Node(read(json!({ "metadata": { "name": name }, "status": status }))),
    }
}

fn pod(name: &str, spec: &Value) -> Event {
    let mut object = json!({ "metadata": { "name": name, "namespace": "d", "uid": name }, "spec": spec });
    object["spec"]["schedulerName"] = "default-scheduler".into();
    Event::Applied { old: None, new: Object::Pod(read(object)) }
}

fn message(core: &mut Core) -> String {
    assert_eq!(core.next_binding(Duration::ZERO), None);
    core.next_report().expect("a pod waits").message.to_string()
}

#[test]
fn what_is_not_supported_yet_is_named() {
    let mut core = Core::new(100);
    core.on_event(&node("n", 4), Duration::ZERO);
    core.on_event(&pod("p", &json!({ "resourceClaims": [{ "name": "gpu" }] })), Duration::ZERO);
    let begin = "0/1 nodes are available: spec.resourceClaims is not supported yet. preemption: ";
    assert!(message(&mut core).starts_with(begin));
}

fn sized(name: &str, cores: u8, priority: i32, node: Option<&str>) -> Event {
    let containers = json!([{ "name": "c", "resources": { "requests": { "cpu": cores.to_string() } } }]);
    pod(
        name,
        &json!({ "containers": containers, "priority": priority, "nodeName": node.unwrap_or_default() }),
    )
}

fn deleted(event: Event) -> Event {
    let Event::Applied { new, .. } = event else { unreachable!("events are made as applied") };
    Event::Deleted(new)
}

#[test]
fn a_preemptor_waits_for_its_victims_and_holds_their_room() {
    let (mut core, now) = (Core::new(100), Duration::ZERO);
    for event in
        [node("n", 4), sized("a", 2, 0, Some("n")), sized("b", 2, 0, Some("n")), sized("high", 4, 9, None)]
    {
        core.on_event(&event, now);
    }
    assert_eq!(core.next_binding(now), None);
    assert_eq!(core.next_report().unwrap().nominated_node.as_deref(), Some("n"));
    assert_eq!(core.next_preemption().unwrap().victims.len(), 2);
    core.preempted(&Uid::new("high"), Ok(()), now);
    core.on_event(&deleted(sized("a", 2, 0, Some("n"))), now);
    core.on_event(&sized("small", 1, 0, None), now);
    // The cache does not show the second victim as terminating, and five minutes pass.
    let later = Duration::from_secs(400);
    assert_eq!((core.next_binding(later), core.next_preemption()), (None, None));
    core.on_event(&deleted(sized("b", 2, 0, Some("n"))), later);
    assert_eq!(&*core.next_binding(later).unwrap().pod.metadata.name, "high");
    assert_eq!(core.next_binding(later), None);
}

#[test]
fn a_refilled_node_is_given_up_for_an_hour() {
    let (mut core, now) = (Core::new(100), Duration::ZERO);
    for event in [node("n", 4), sized("low-0", 4, 0, Some("n")), sized("high", 4, 9, None)] {
        core.on_event(&event, now);
    }
    for round in 0..3 {
        assert_eq!(core.next_binding(now), None);
        assert!(core.next_preemption().is_some(), "round {round}");
        core.preempted(&Uid::new("high"), Ok(()), now);
        core.on_event(&deleted(sized(&format!("low-{round}"), 4, 0, Some("n"))), now);
        core.on_event(&sized(&format!("low-{}", round + 1), 4, 0, Some("n")), now);
    }
    assert!(message(&mut core).ends_with("(check for a second scheduler)."));
    assert_eq!(core.next_preemption(), None);
    assert_eq!(core.next_binding(Duration::from_secs(3600)), None);
    assert!(core.next_preemption().is_some());
}

#[test]
fn labels_that_nothing_selects_make_no_class() {
    let mut core = Core::new(100);
    let term = json!({ "topologyKey": "zone", "labelSelector": { "matchLabels": { "app": "web" } } });
    let affinity = json!({ "podAntiAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": [term] } });
    core.on_event(&pod("holder", &json!({ "affinity": affinity, "nodeName": "n" })), Duration::ZERO);
    let classes = [("0", "web"), ("1", "web"), ("2", "db")].map(|(index, app)| {
        let labels = json!({ "index": index, "app": app });
        let metadata = json!({ "name": index, "namespace": "d", "uid": index, "labels": labels });
        let pod = json!({ "metadata": metadata, "spec": { "schedulerName": "default-scheduler" } });
        core.on_event(&Event::Applied { old: None, new: Object::Pod(read(pod)) }, Duration::ZERO);
        core.class_of(&Uid::new(index)).unwrap()
    });
    assert!(classes[0] == classes[1] && classes[1] != classes[2]);
}

#[test]
fn a_pod_waits_for_its_claims_and_follows_its_volumes() {
    let claim = |phase: &str, volume: &str| {
        let claim = json!({ "metadata": { "name": "c", "namespace": "d" }, "spec": { "volumeName": volume }, "status": { "phase": phase } });
        Event::Applied { old: None, new: Object::PersistentVolumeClaim(read(claim)) }
    };
    let mut core = Core::new(100);
    for name in ["a", "b"] {
        core.on_event(&node(name, 4), Duration::ZERO);
    }
    let volumes = json!([{ "name": "v", "persistentVolumeClaim": { "claimName": "c" } }]);
    core.on_event(&pod("p", &json!({ "volumes": volumes })), Duration::ZERO);
    let begin = "0/2 nodes are available: persistentvolumeclaim \"c\" not found. preemption: ";
    assert!(message(&mut core).starts_with(begin));
    core.on_event(&claim("Pending", ""), Duration::ZERO);
    let expected = "0/2 nodes are available: pod has unbound immediate PersistentVolumeClaims. preemption: 0/2 nodes are \
                    available: 2 Preemption is not helpful for scheduling.";
    assert_eq!(message(&mut core), expected);
    let mut leaving =
        json!({ "metadata": { "name": "c", "namespace": "d" }, "status": { "phase": "Bound" } });
    leaving["metadata"]["deletionTimestamp"] = "2026-01-02T03:04:05Z".into();
    let leaving = Event::Applied { old: None, new: Object::PersistentVolumeClaim(read(leaving)) };
    core.on_event(&leaving, Duration::ZERO);
    let begin = "0/2 nodes are available: persistentvolumeclaim \"c\" is being deleted.";
    assert!(message(&mut core).starts_with(begin));
    let term = json!({ "matchFields": [{ "key": "metadata.name", "operator": "In", "values": ["b"] }] });
    let volume = json!({
        "metadata": { "name": "v" },
        "spec": { "claimRef": { "namespace": "d", "name": "c" }, "nodeAffinity": { "required": { "nodeSelectorTerms": [term] } } },
    });
    core.on_event(&claim("Bound", "v"), Duration::ZERO);
    core.on_event(&Event::Applied { old: None, new: Object::PersistentVolume(read(volume)) }, Duration::ZERO);
    let binding = core.next_binding(Duration::ZERO).expect("the volume can be reached");
    assert_eq!(&*binding.node, "b");
}

#[test]
fn gates_hold_a_pod_back_until_the_last_is_removed() {
    let mut core = Core::new(100);
    core.on_event(&node("n", 4), Duration::ZERO);
    core.on_event(&pod("p", &json!({ "schedulingGates": [{ "name": "g" }] })), Duration::ZERO);
    assert_eq!((core.next_binding(Duration::ZERO), core.next_report()), (None, None));
    core.on_event(&pod("p", &json!({ "schedulingGates": [] })), Duration::ZERO);
    assert!(core.next_binding(Duration::ZERO).is_some());
}

#[test]
fn a_message_is_reported_when_it_changes() {
    let mut core = Core::new(100);
    let spec = json!({ "containers": [{ "name": "c", "resources": { "requests": { "cpu": "8" } } }] });
    core.on_event(&pod("p", &spec), Duration::ZERO);
    assert_eq!(message(&mut core), "no nodes available to schedule pods");
    core.on_event(&node("n", 4), Duration::ZERO);
    let later = Duration::from_secs(300);
    assert_eq!(core.next_binding(later), None);
    let report = core.next_report().expect("the message has changed");
    let expected = "0/1 nodes are available: 1 Insufficient cpu. preemption: 0/1 nodes are available: \
                    1 Preemption is not helpful for scheduling.";
    assert_eq!((&*report.message, report.is_changed), (expected, true));
    assert_eq!((core.next_binding(later * 2), core.next_report()), (None, None));
    assert_eq!(core.next_binding(later * 9), None);
    assert!(!core.next_report().expect("events do not last for ever").is_changed);
}

#[test]
fn the_first_node_updates_the_message_of_pending_pods() {
    let mut core = Core::new(100);
    let spec = json!({ "containers": [{ "name": "c", "resources": { "requests": { "cpu": "8" } } }] });
    core.on_event(&pod("p", &spec), Duration::ZERO);
    assert_eq!(message(&mut core), "no nodes available to schedule pods");
    core.on_event(&node("n", 4), Duration::ZERO);
    assert!(message(&mut core).starts_with("0/1 nodes are available: 1 Insufficient cpu."));
}

#[test]
fn a_failure_is_not_reported_once_the_pod_has_a_node() {
    let mut core = Core::new(100);
    core.on_event(&pod("p", &json!({})), Duration::ZERO);
    assert_eq!(core.next_binding(Duration::ZERO), None);
    core.on_event(&node("n", 4), Duration::ZERO);
    assert!(core.next_binding(Duration::ZERO).is_some());
    assert_eq!(core.next_report(), None);
}

#[test]
fn a_report_about_a_pod_that_has_changed_is_made_again() {
    let mut core = Core::new(100);
    let versioned = |version: u64| {
        let mut metadata = json!({ "name": "p", "namespace": "d", "uid": "p" });
        metadata["resourceVersion"] = version.to_string().into();
        let pod = json!({ "metadata": metadata, "spec": { "schedulerName": "default-scheduler" } });
        Event::Applied { old: None, new: Object::Pod(read(pod)) }
    };
    core.on_event(&versioned(1), Duration::ZERO);
    assert_eq!(core.next_binding(Duration::ZERO), None);
    let uid = Uid::new("p");
    core.next_report().unwrap();
    core.mark_stale(&uid, 1);
    assert_eq!(core.next_report(), None, "its event is on the way");
    core.on_event(&versioned(2), Duration::ZERO);
    assert!(core.next_report().unwrap().is_changed);
    core.mark_stale(&uid, 1);
    assert!(core.next_report().unwrap().is_changed, "the event was faster");
}
