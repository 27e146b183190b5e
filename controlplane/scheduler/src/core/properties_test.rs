//! Properties of the core under random events.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

use super::*;
use crate::topology::Counts;

const NODES: usize = 6;
const PODS: usize = 20;
const KEYS: [&str; 2] = ["kubernetes.io/hostname", "topology.kubernetes.io/zone"];

/// A random event.
#[derive(Clone, Debug)]
enum Step {
    /// Adds or changes a node: cores, zone, cordoned, tainted.
    Node(usize, u8, Option<u8>, bool, bool),
    DeleteNode(usize),
    Pod(usize, Wishes),
    /// Gives a pod another value of the label `app`.
    Relabel(usize, u8),
    Terminate(usize),
    DeletePod(usize),
    /// Another component gives a pod to a node.
    Assign(usize, usize),
    /// The oldest binding in flight ends well, or not.
    End(bool),
    /// The same for a preemption.
    EndPreemption(bool),
    Pass(u64),
}

/// A new pod.
#[derive(Clone, Debug)]
struct Wishes {
    cores: u8,
    priority: i32,
    app: u8,
    has_port: bool,
    zone: Option<u8>,
    tolerates: bool,
    /// The kind of a rule, its topology key, and the `app` that it selects.
    rule: Option<(u8, usize, u8)>,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let rarely = || prop::bool::weighted(0.15);
    let rule = prop::option::weighted(0.7, (0..5_u8, 0..KEYS.len(), 0..2_u8));
    let wishes =
        (0..4_u8, 0..3_i32, 0..2_u8, rarely(), prop::option::weighted(0.2, 0..2_u8), any::<bool>(), rule)
            .prop_map(|(cores, priority, app, has_port, zone, tolerates, rule)| Wishes {
                cores,
                priority,
                app,
                has_port,
                zone,
                tolerates,
                rule,
            });
    let step = prop_oneof![
        4 => (0..NODES, 0..5_u8, prop::option::weighted(0.9, 0..3_u8), rarely(), rarely())
            .prop_map(|(node, cores, zone, cordoned, tainted)| Step::Node(node, cores, zone, cordoned, tainted)),
        1 => (0..NODES).prop_map(Step::DeleteNode),
        9 => (0..PODS, wishes).prop_map(|(pod, wishes)| Step::Pod(pod, wishes)),
        2 => (0..PODS, 0..2_u8).prop_map(|(pod, app)| Step::Relabel(pod, app)),
        1 => (0..PODS).prop_map(Step::Terminate),
        4 => (0..PODS).prop_map(Step::DeletePod),
        1 => (0..PODS, 0..NODES).prop_map(|(pod, node)| Step::Assign(pod, node)),
        6 => prop::bool::weighted(0.8).prop_map(Step::End),
        2 => prop::bool::weighted(0.8).prop_map(Step::EndPreemption),
        1 => (0..20_u64).prop_map(Step::Pass),
    ];
    prop::collection::vec(step, 1..120)
}

fn read<T: serde::de::DeserializeOwned>(object: Value) -> Arc<T> {
    Arc::new(serde_json::from_value(object).expect("an object"))
}

fn spec(wishes: &Wishes) -> Value {
    let mut spec = json!({
        "schedulerName": "default-scheduler",
        "priority": wishes.priority,
        "containers": [{ "name": "c", "resources": { "requests": { "cpu": wishes.cores.to_string() } } }],
    });
    if wishes.has_port {
        spec["containers"][0]["ports"] = json!([{ "containerPort": 80, "hostPort": 80 }]);
    }
    if let Some(zone) = wishes.zone {
        spec["nodeSelector"] = json!({ KEYS[1]: zone.to_string() });
    }
    if wishes.tolerates {
        spec["tolerations"] = json!([{ "operator": "Exists" }]);
    }
    let Some((kind, key, app)) = wishes.rule else { return spec };
    let mut term =
        json!({ "topologyKey": KEYS[key], "labelSelector": { "matchLabels": { "app": app.to_string() } } });
    let required = json!({ "requiredDuringSchedulingIgnoredDuringExecution": [term] });
    let preferred = json!([{ "weight": 7, "podAffinityTerm": term }]);
    match kind {
        0 => spec["affinity"]["podAffinity"] = required,
        1 => spec["affinity"]["podAntiAffinity"] = required,
        2 => spec["affinity"]["podAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"] = preferred,
        _ => {
            term["maxSkew"] = 1.into();
            term["whenUnsatisfiable"] = if kind == 3 { "DoNotSchedule" } else { "ScheduleAnyway" }.into();
            spec["topologySpreadConstraints"] = json!([term]);
        }
    }
    spec
}

/// The core, and the API as the steps make it.
#[derive(Default)]
struct World {
    core: Core,
    now: Duration,
    pods: BTreeMap<usize, Value>,
    created: usize,
    in_flight: VecDeque<Binding>,
    preemptions: VecDeque<Preemption>,
}

impl World {
    fn event(&mut self, event: Event) {
        self.core.on_event(&event, self.now);
    }

    fn change_pod(&mut self, number: usize, change: impl FnOnce(&mut Value)) {
        let Some(pod) = self.pods.get_mut(&number) else { return };
        change(pod);
        let pod: Arc<Pod> = read(pod.clone());
        self.event(Event::Applied { old: None, new: Object::Pod(pod) });
    }

    fn number(&self, pod: &Pod) -> Option<usize> {
        let uid = pod.metadata.uid.to_string();
        self.pods.iter().find(|(_, pod)| pod["metadata"]["uid"] == *uid).map(|(number, _)| *number)
    }

    fn terminate(&mut self, number: usize) {
        self.change_pod(number, |pod| pod["metadata"]["deletionTimestamp"] = "2026-01-02T03:04:05Z".into());
    }

    fn step(&mut self, step: &Step) {
        match *step {
            Step::Node(node, cores, zone, unschedulable, is_tainted) => {
                let mut labels = json!({ KEYS[0]: format!("n{node}") });
                if let Some(zone) = zone {
                    labels[KEYS[1]] = zone.to_string().into();
                }
                let taints =
                    if is_tainted { json!([{ "key": "t", "effect": "NoSchedule" }]) } else { json!([]) };
                let node: Arc<Node> = read(json!({
                    "metadata": { "name": format!("n{node}"), "labels": labels },
                    "spec": { "unschedulable": unschedulable, "taints": taints },
                    "status": { "allocatable": { "cpu": cores.to_string(), "memory": "8Gi", "pods": "4" } },
                }));
                self.event(Event::Applied { old: None, new: Object::Node(node) });
            }
            Step::DeleteNode(node) => {
                let node: Arc<Node> = read(json!({ "metadata": { "name": format!("n{node}") } }));
                self.event(Event::Deleted(Object::Node(node)));
            }
            Step::Pod(number, ref wishes) if !self.pods.contains_key(&number) => {
                self.created += 1;
                let metadata = json!({
                    "name": format!("p{number}"), "namespace": "d", "uid": format!("u{}", self.created),
                    "labels": { "app": wishes.app.to_string() },
                });
                self.pods.insert(number, json!({ "metadata": metadata, "spec": spec(wishes) }));
                self.change_pod(number, |_| ());
            }
            Step::Pod(..) => {}
            Step::Relabel(number, app) => {
                self.change_pod(number, |pod| pod["metadata"]["labels"]["app"] = app.to_string().into());
            }
            Step::Terminate(number) => self.terminate(number),
            Step::DeletePod(number) => {
                if let Some(pod) = self.pods.remove(&number) {
                    self.event(Event::Deleted(Object::Pod(read(pod))));
                }
            }
            Step::Assign(number, node) => self.change_pod(number, |pod| {
                if pod["spec"]["nodeName"].is_null() {
                    pod["spec"]["nodeName"] = format!("n{node}").into();
                }
            }),
            Step::End(is_done) => self.end(is_done),
            Step::EndPreemption(is_done) => {
                let Some(Preemption { pod, victims, .. }) = self.preemptions.pop_front() else { return };
                let victims: Vec<usize> = victims.iter().filter_map(|victim| self.number(victim)).collect();
                victims.into_iter().filter(|_| is_done).for_each(|victim| self.terminate(victim));
                let result = if is_done { Ok(()) } else { Err("refused".to_owned()) };
                self.core.preempted(&pod.metadata.uid, result, self.now);
            }
            Step::Pass(seconds) => self.now += Duration::from_secs(seconds),
        }
    }

    /// The API responds to a binding: it is rejected for a pod that has a node, terminates or is gone.
    fn end(&mut self, is_done: bool) {
        let Some(Binding { pod, node, .. }) = self.in_flight.pop_front() else { return };
        match self.number(&pod).filter(|number| is_done && is_pending(&self.pods[number])) {
            Some(number) => {
                let bind = |pod: &mut Value| pod["spec"]["nodeName"] = (*node).into();
                // The event may come before the response.
                if number % 2 == 0 {
                    self.change_pod(number, bind);
                }
                self.core.bound(&pod.metadata.uid, self.now);
                self.change_pod(number, bind);
            }
            None => self.core.not_bound(&pod.metadata.uid, "refused", self.now),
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
            assert!((is_free || has_room) && nodes.free_pods(slot) >= 0, "a node has room for its pods");
            let is_twice =
                self.in_flight.iter().any(|other| other.pod.metadata.uid == binding.pod.metadata.uid);
            assert!(!is_twice, "a pod is bound once");
            self.in_flight.push_back(binding);
        }
        assert!(self.core.next_wakeup().is_none_or(|at| at > self.now), "attempts come to an end");
        while let Some(preemption) = self.core.next_preemption() {
            assert!(
                preemption.victims.iter().all(|victim| victim.spec.priority < preemption.pod.spec.priority)
            );
            self.preemptions.push_back(preemption);
        }
    }

    fn check_sums(&self) {
        let Core { nodes, assigned, .. } = &self.core;
        assert_eq!(assigned.len(), nodes.residents.iter().map(Vec::len).sum::<usize>());
        for (uid, held) in assigned {
            assert_eq!(nodes.residents[held.slot][held.place].pod.metadata.uid, *uid);
        }
        for slot in 0..nodes.len() {
            let here = || nodes.residents[slot].iter().map(|resident| &resident.usage);
            assert_eq!(nodes.requested.cpu[slot], here().map(|usage| usage.resource.cpu).sum::<i64>());
            assert_eq!(nodes.non_zero_cpu[slot], here().map(|usage| usage.non_zero[0]).sum::<i64>());
            assert_eq!(nodes.non_zero_memory[slot], here().map(|usage| usage.non_zero[1]).sum::<i64>());
            assert_eq!(nodes.ports[slot].len(), here().map(|usage| usage.ports.len()).sum::<usize>());
        }
    }

    /// Compares the cached rows and counts of each class with fresh ones.
    fn check_columns(&mut self) {
        let Core { nodes, index, volumes, classes, .. } = &mut self.core;
        classes.for_each_searched(|class, cached| {
            let mut fresh = Columns::new(class, nodes, index);
            let seen = |counts: &Counts| {
                let of = |slot: &Slot| (counts.at(*slot), counts.nodes[counts.places[*slot].domain as usize]);
                (counts.total, nodes.order().iter().map(of).collect::<Vec<_>>())
            };
            let [cached, fresh] = [cached, &mut fresh].map(|columns| {
                columns.refresh(class, nodes, volumes, nodes.order());
                let rows: Vec<_> = nodes.order().iter().map(|slot| columns.rows[*slot]).collect();
                (rows, columns.tally.hard.iter().chain(&columns.tally.soft).map(seen).collect::<Vec<_>>())
            });
            assert_eq!(cached, fresh);
        });
    }

    /// Looks for a pod that waits though a node would take it.
    fn check_pending(&self) {
        let core = &self.core;
        for pod in self.pods.values().filter(|pod| is_pending(pod)) {
            let pod: Arc<Pod> = read(pod.clone());
            let uid = &pod.metadata.uid;
            assert!(core.pending(uid).is_some(), "a pending pod is in the queue");
            if core.assigned.contains_key(uid) || core.queue.is_after_error(uid) || core.is_preempting(uid) {
                continue;
            }
            let explanation = core.explain(&pod);
            assert!(explanation.decision.is_err(), "{uid} waits though a node has room");
            assert!(explanation.preemption.is_none(), "{uid} waits though it can preempt");
            assert!(core.misses(&pod).unwrap().iter().all(|(_, misses)| !misses.is_empty()));
        }
    }

    fn settle(&mut self) {
        self.drain();
        self.check_sums();
        self.check_columns();
        self.check_pending();
    }
}

fn is_pending(pod: &Value) -> bool {
    pod["spec"]["nodeName"].is_null() && pod["metadata"]["deletionTimestamp"].is_null()
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 100,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn pods_wait_only_while_no_node_has_room(steps in steps()) {
        let mut world = World::default();
        for step in &steps {
            world.step(step);
            world.settle();
        }
        // Once all responses are there, every pod that fits has a node.
        while !world.in_flight.is_empty() {
            world.end(true);
            world.settle();
        }
        (0..PODS).for_each(|pod| world.step(&Step::DeletePod(pod)));
        (0..NODES).for_each(|node| world.step(&Step::DeleteNode(node)));
        let Core { nodes, nominations, index, .. } = &world.core;
        prop_assert!(nominations.is_empty() && nodes.name.iter().all(|name| name.is_empty()) && index.is_empty());
    }
}
