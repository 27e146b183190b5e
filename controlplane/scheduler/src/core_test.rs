//! Properties of the core under random events.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

use super::*;

/// A random event.
#[derive(Clone, Debug)]
enum Step {
    /// Adds or changes a node: cores, zone, cordoned, tainted.
    Node(usize, u8, u8, bool, bool),
    DeleteNode(usize),
    /// Adds a pending pod: cores, priority, host port, zone, toleration.
    Pod(usize, u8, i32, bool, Option<u8>, bool),
    DeletePod(usize),
    /// Another component gives a pod to a node.
    Assign(usize, usize),
    /// The oldest binding in flight ends well, or not.
    End(bool),
    Pass(u64),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        3 => (0..6_usize, 0..5_u8, 0..2_u8, any::<bool>(), any::<bool>())
            .prop_map(|(node, cores, zone, cordoned, tainted)| Step::Node(node, cores, zone, cordoned, tainted)),
        1 => (0..6_usize).prop_map(Step::DeleteNode),
        8 => (0..20_usize, 0..4_u8, 0..2_i32, prop::bool::weighted(0.2), prop::option::weighted(0.3, 0..2_u8), any::<bool>())
            .prop_map(|(pod, cores, priority, port, zone, tolerates)| Step::Pod(pod, cores, priority, port, zone, tolerates)),
        3 => (0..20_usize).prop_map(Step::DeletePod),
        1 => (0..20_usize, 0..6_usize).prop_map(|(pod, node)| Step::Assign(pod, node)),
        6 => prop::bool::weighted(0.7).prop_map(Step::End),
        2 => (0..20_u64).prop_map(Step::Pass),
    ];
    prop::collection::vec(step, 1..80)
}

fn read<T: serde::de::DeserializeOwned>(object: Value) -> Arc<T> {
    Arc::new(serde_json::from_value(object).expect("an object"))
}

/// The core, and the API as the steps make it.
#[derive(Default)]
struct World {
    core: Core,
    now: Duration,
    pods: HashMap<usize, Value>,
    created: usize,
    in_flight: VecDeque<Binding>,
}

impl World {
    fn event(&mut self, event: Event) {
        self.core.on_event(&event, self.now);
    }

    fn apply_pod(&mut self, number: usize) {
        let pod: Arc<Pod> = read(self.pods[&number].clone());
        self.event(Event::Applied { old: None, new: Object::Pod(pod) });
    }

    fn step(&mut self, step: &Step) {
        match *step {
            Step::Node(node, cores, zone, unschedulable, is_tainted) => {
                let taints =
                    if is_tainted { json!([{ "key": "t", "effect": "NoSchedule" }]) } else { json!([]) };
                let node: Arc<Node> = read(json!({
                    "metadata": { "name": format!("n{node}"), "labels": { "topology.kubernetes.io/zone": zone.to_string() } },
                    "spec": { "unschedulable": unschedulable, "taints": taints },
                    "status": { "allocatable": { "cpu": cores.to_string(), "memory": "8Gi", "pods": "4" } },
                }));
                self.event(Event::Applied { old: None, new: Object::Node(node) });
            }
            Step::DeleteNode(node) => {
                let node: Arc<Node> = read(json!({ "metadata": { "name": format!("n{node}") } }));
                self.event(Event::Deleted(Object::Node(node)));
            }
            Step::Pod(number, cores, priority, has_port, zone, tolerates) => {
                if self.pods.contains_key(&number) {
                    return;
                }
                self.created += 1;
                let mut spec = json!({
                    "schedulerName": "default-scheduler",
                    "priority": priority,
                    "containers": [{ "name": "c", "resources": { "requests": { "cpu": cores.to_string() } } }],
                });
                if has_port {
                    spec["containers"][0]["ports"] = json!([{ "containerPort": 80, "hostPort": 80 }]);
                }
                if let Some(zone) = zone {
                    spec["nodeSelector"] = json!({ "topology.kubernetes.io/zone": zone.to_string() });
                }
                if tolerates {
                    spec["tolerations"] = json!([{ "operator": "Exists" }]);
                }
                let metadata = json!({ "name": format!("p{number}"), "namespace": "d", "uid": format!("u{}", self.created) });
                self.pods.insert(number, json!({ "metadata": metadata, "spec": spec }));
                self.apply_pod(number);
            }
            Step::DeletePod(number) => {
                if let Some(pod) = self.pods.remove(&number) {
                    self.event(Event::Deleted(Object::Pod(read(pod))));
                }
            }
            Step::Assign(number, node) => {
                if let Some(pod) = self.pods.get_mut(&number).filter(|pod| pod["spec"]["nodeName"].is_null())
                {
                    pod["spec"]["nodeName"] = format!("n{node}").into();
                    self.apply_pod(number);
                }
            }
            Step::End(is_done) => self.end(is_done),
            Step::Pass(seconds) => self.now += Duration::from_secs(seconds),
        }
    }

    /// The API answers a binding: it is rejected for a pod that has a node or is gone.
    fn end(&mut self, is_done: bool) {
        let Some(Binding { pod, node, .. }) = self.in_flight.pop_front() else { return };
        let uid = pod.metadata.uid.to_string();
        let found = self.pods.iter_mut().find(|(_, pod)| pod["metadata"]["uid"] == *uid);
        let free = found.filter(|(_, pod)| pod["spec"]["nodeName"].is_null());
        match free {
            Some((number, pod)) if is_done => {
                pod["spec"]["nodeName"] = (*node).into();
                let number = *number;
                // The event may come before the answer.
                if number % 2 == 0 {
                    self.apply_pod(number);
                }
                self.core.bound(&Uid::new(&uid), self.now);
                self.apply_pod(number);
            }
            _ => self.core.not_bound(&Uid::new(&uid), "refused", self.now),
        }
    }

    /// Takes all decisions, and checks each against the node that it chose.
    fn drain(&mut self) {
        while let Some(binding) = self.core.next_binding(self.now) {
            let nodes = &self.core.nodes;
            let slot = nodes.slot(&binding.node).expect("the node exists");
            // A node that shrank takes pods that request nothing.
            let is_free = binding.pod.spec.containers[0].resources.requests.get("cpu") == Some(0);
            let has_room = nodes.requested.cpu[slot] <= nodes.allocatable.cpu[slot];
            assert!(is_free || has_room, "a node has room for its pods");
            assert!(nodes.pods[slot] <= nodes.pods_max[slot]);
            let is_twice =
                self.in_flight.iter().any(|other| other.pod.metadata.uid == binding.pod.metadata.uid);
            assert!(!is_twice, "a pod is bound once");
            self.in_flight.push_back(binding);
        }
    }

    /// Compares sums with a recount, and looks for a pod that waits though a node would take it.
    fn check(&self) {
        let Core { nodes, assigned, classes, queue, .. } = &self.core;
        for slot in 0..nodes.len() {
            let here = || assigned.values().filter(|pod| pod.slot == slot).map(|pod| &pod.usage);
            assert_eq!(nodes.pods[slot], i64::try_from(here().count()).unwrap());
            assert_eq!(nodes.requested.cpu[slot], here().map(|usage| usage.resource.cpu).sum::<i64>());
            assert_eq!(nodes.non_zero_cpu[slot], here().map(|usage| usage.non_zero[0]).sum::<i64>());
            assert_eq!(nodes.non_zero_memory[slot], here().map(|usage| usage.non_zero[1]).sum::<i64>());
            assert_eq!(nodes.ports[slot].len(), here().map(|usage| usage.ports.len()).sum::<usize>());
        }
        for pod in self.pods.values().filter(|pod| pod["spec"]["nodeName"].is_null()) {
            let uid = Uid::new(pod["metadata"]["uid"].as_str().unwrap());
            let queued = queue.get(&uid).expect("a pending pod is in the queue");
            if !assigned.contains_key(&uid) && !queue.is_after_error(&uid) {
                let class = classes.get(queued.class);
                let fitting = nodes.order().iter().find(|slot| class.fits(nodes, **slot));
                assert_eq!(fitting, None, "{uid} waits though a node has room");
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 500,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn pods_wait_only_while_no_node_has_room(steps in steps()) {
        let mut world = World { core: Core::new(100), ..World::default() };
        for step in &steps {
            world.step(step);
            world.drain();
            world.check();
        }
        // Once all answers are there, every pod that fits has a node.
        while !world.in_flight.is_empty() {
            world.end(true);
            world.drain();
            world.check();
        }
    }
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
    let term = json!({ "topologyKey": "kubernetes.io/hostname", "labelSelector": {} });
    let required = json!({ "requiredDuringSchedulingIgnoredDuringExecution": [term] });
    let spread = |when: &str| json!([{ "maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": when }]);
    for (spec, expected) in [
        (
            json!({ "affinity": { "podAffinity": required } }),
            "spec.affinity.podAffinity.requiredDuringSchedulingIgnoredDuringExecution",
        ),
        (
            json!({ "affinity": { "podAntiAffinity": required } }),
            "spec.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution",
        ),
        (
            json!({ "topologySpreadConstraints": spread("DoNotSchedule") }),
            "spec.topologySpreadConstraints with whenUnsatisfiable: DoNotSchedule",
        ),
        (json!({ "resourceClaims": [{ "name": "gpu" }] }), "spec.resourceClaims"),
    ] {
        let mut core = Core::new(100);
        core.on_event(&node("n", 4), Duration::ZERO);
        core.on_event(&pod("p", &spec), Duration::ZERO);
        let begin = format!("0/1 nodes are available: {expected} is not supported yet. preemption: ");
        assert!(message(&mut core).starts_with(&begin), "{expected}");
    }
    let preferred = json!({ "preferredDuringSchedulingIgnoredDuringExecution": [{ "weight": 1, "podAffinityTerm": term }] });
    let wishes = json!({ "affinity": { "podAntiAffinity": preferred }, "topologySpreadConstraints": spread("ScheduleAnyway") });
    let mut core = Core::new(100);
    core.on_event(&node("n", 4), Duration::ZERO);
    core.on_event(&pod("p", &wishes), Duration::ZERO);
    assert!(core.next_binding(Duration::ZERO).is_some(), "preferences hold nobody up");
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
