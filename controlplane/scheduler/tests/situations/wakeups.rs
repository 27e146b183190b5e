//! Random events for the core, with a model of the API around it. A second after each, every pending pod is examined afresh: if it
//! fits a node, or could preempt, a wake-up was lost.
//!
//! Bindings stay in flight while other events come, and end well or fail; the watch shows a binding before or after its response.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use keelson_client::views::{Namespace, Node, Object, Pod, PodPhase, Uid};
use keelson_client::{Event, Timestamp};
use keelson_scheduler::{Binding, Core};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::situations::{HOST, Random, ZONE, node, pod, requiring, seeds, spreading, term};

const STEPS: usize = 18;
const NODES: usize = 3;
/// The kinds of pods in one run. Few, so that they meet.
const KINDS: usize = 3;
const SECOND: Duration = Duration::from_secs(1);

fn read<T: DeserializeOwned>(object: Value) -> T {
    serde_json::from_value(object).expect("an object")
}

/// The objects that runs choose from, decoded once.
struct Stock {
    /// The variants of each node.
    nodes: Vec<Vec<Arc<Node>>>,
    pods: Vec<Pod>,
    namespaces: Vec<Arc<Namespace>>,
    /// A pod with the condition of a victim.
    victim: Pod,
}

impl Stock {
    fn new() -> Stock {
        let variants = |number: usize| {
            let plain = |zone: &str, cores| {
                let mut node = node(&format!("n{number}"), zone, cores);
                node["metadata"]["uid"] = format!("n{number}").into();
                node
            };
            let mut all = vec![plain("a", 2), plain("b", 2), plain("a", 1), plain("b", 3), plain("c", 0)];
            all.extend([(); 3].map(|()| plain("b", 2)));
            all[5]["spec"] = json!({ "taints": [{ "key": "busy", "effect": "NoSchedule" }] });
            all[6]["spec"] = json!({ "unschedulable": true });
            all[7]["metadata"]["labels"] = json!({ HOST: format!("n{number}") });
            all.into_iter().map(|node| Arc::new(read(node))).collect()
        };
        let namespace = |team: &str| {
            Arc::new(read(
                json!({ "metadata": { "name": "default", "uid": "default", "labels": { "team": team } } }),
            ))
        };
        let condition =
            json!({ "type": "DisruptionTarget", "status": "True", "reason": "PreemptionByScheduler" });
        Stock {
            nodes: (0..NODES).map(variants).collect(),
            pods: kinds_of_pods().into_iter().map(read).collect(),
            namespaces: vec![namespace("red"), namespace("blue")],
            victim: read(json!({ "status": { "conditions": [condition] } })),
        }
    }
}

fn kinds_of_pods() -> Vec<Value> {
    let with = |mut object: Value, pointer: &str, field: &str, value: Value| {
        object.pointer_mut(pointer).expect("a part")[field] = value;
        object
    };
    let constraint = "/topologySpreadConstraints/0";
    let of_team = with(term("x", ZONE), "", "namespaceSelector", json!({ "matchLabels": { "team": "red" } }));
    let specs = [
        json!({}),
        json!({ "nodeSelector": { ZONE: "a" } }),
        requiring("podAffinity", term("x", ZONE)),
        requiring("podAffinity", term("y", HOST)),
        requiring("podAffinity", of_team.clone()),
        requiring("podAntiAffinity", term("x", HOST)),
        requiring("podAntiAffinity", term("y", ZONE)),
        requiring("podAntiAffinity", of_team),
        spreading("x", ZONE),
        spreading("y", HOST),
        with(spreading("x", ZONE), constraint, "minDomains", 3.into()),
        with(spreading("y", ZONE), constraint, "nodeTaintsPolicy", "Honor".into()),
        with(spreading("x", HOST), "", "nodeSelector", json!({ ZONE: "b" })),
    ];
    let mut all = Vec::new();
    for (app, cores, priority) in
        [("x", 0, 0), ("y", 0, 0), ("x", 1, 0), ("y", 2, 0), ("x", 2, 5), ("y", 1, 9)]
    {
        let plain = |spec: &Value| {
            let spec = with(spec.clone(), "", "schedulerName", "default-scheduler".into());
            let pod = pod("", app, cores, with(spec, "", "priority", priority.into()));
            with(pod, "/metadata", "namespace", "default".into())
        };
        all.extend(specs.iter().map(plain));
        all.push(with(
            plain(&specs[0]),
            "/spec/containers/0",
            "ports",
            json!([{ "hostPort": 80, "protocol": "TCP" }]),
        ));
    }
    all
}

/// The core, and the API as it is.
struct Run<'a> {
    stock: &'a Stock,
    random: Random,
    kinds: [&'a Pod; KINDS],
    core: Core,
    now: Duration,
    revision: u64,
    nodes: [Option<Arc<Node>>; NODES],
    namespace: Arc<Namespace>,
    pods: BTreeMap<Uid, Arc<Pod>>,
    /// Bindings whose response is to come.
    in_flight: Vec<Binding>,
    /// Bindings that were answered, and that the watch is to show.
    unseen: Vec<Binding>,
    /// The failed bindings of each pod, and the latest end of its back-off.
    failures: BTreeMap<Uid, (u32, Duration)>,
    /// The events so far, for the message of a failure.
    log: Vec<Event>,
    /// Pods that have waited, and those of them that got a node later.
    waited: Vec<Uid>,
    woken: usize,
}

impl<'a> Run<'a> {
    fn new(stock: &'a Stock, seed: u64) -> Run<'a> {
        let mut random = Random(seed);
        Run {
            stock,
            kinds: [(); KINDS].map(|()| &stock.pods[random.below(stock.pods.len())]),
            random,
            core: Core::new(100),
            now: Duration::ZERO,
            revision: 0,
            nodes: Default::default(),
            namespace: Arc::clone(&stock.namespaces[0]),
            pods: BTreeMap::new(),
            in_flight: Vec::new(),
            unseen: Vec::new(),
            failures: BTreeMap::new(),
            log: Vec::new(),
            waited: Vec::new(),
            woken: 0,
        }
    }

    fn tell(&mut self, event: Event) {
        self.core.on_event(&event, self.now);
        self.log.push(event);
    }

    fn store(&mut self, mut pod: Pod) {
        self.revision += 1;
        pod.metadata.resource_version = self.revision;
        let pod = Arc::new(pod);
        let old = self.pods.insert(pod.metadata.uid.clone(), Arc::clone(&pod));
        self.tell(Event::Applied { old: old.map(Object::Pod), new: Object::Pod(pod) });
    }

    /// Changes a pod, if it exists. A watch is in order, so it shows an answered binding first.
    fn change(&mut self, uid: &Uid, change: impl FnOnce(&mut Pod)) {
        let Some(pod) = self.pods.get(uid) else { return };
        let mut pod = Pod::clone(pod);
        if let Some(index) = self.unseen.iter().position(|binding| binding.pod.metadata.uid == *uid) {
            bind(&mut pod, &self.unseen.remove(index).node);
        }
        change(&mut pod);
        self.store(pod);
    }

    fn set_node(&mut self, number: usize) {
        let new = Arc::clone(self.random.pick(&self.stock.nodes[number]).expect("a variant"));
        let old = self.nodes[number].replace(Arc::clone(&new));
        self.tell(Event::Applied { old: old.map(Object::Node), new: Object::Node(new) });
    }

    fn create(&mut self, node: Option<Arc<str>>) {
        let mut pod = self.kinds[self.random.below(KINDS)].clone();
        let name = format!("p{}", self.revision);
        (pod.metadata.uid, pod.metadata.name, pod.node_name) = (Uid::new(&name), name.into(), node);
        self.store(pod);
    }

    fn end_binding(&mut self) {
        if self.in_flight.is_empty() {
            return;
        }
        let binding = self.in_flight.remove(self.random.below(self.in_flight.len()));
        let uid = binding.pod.metadata.uid.clone();
        let is_bindable = self.pods.get(&uid).is_some_and(|pod| !pod.metadata.is_deleting());
        match self.random.below(4) {
            0 | 1 if is_bindable => {
                self.change(&uid, |pod| bind(pod, &binding.node));
                self.core.bound(&uid, self.now);
            }
            2 if is_bindable => {
                self.core.bound(&uid, self.now);
                self.unseen.push(binding);
            }
            _ => {
                self.core.not_bound(&uid, "rejected", self.now);
                let (count, until) = self.failures.entry(uid).or_default();
                // Upstream's back-off, to the next whole second.
                *until = self.now + SECOND * (2_u32.pow(*count).min(10) + 1);
                *count += 1;
            }
        }
    }

    fn step(&mut self) {
        let number = self.random.below(NODES);
        let uids: Vec<Uid> = self.pods.keys().cloned().collect();
        let uid = self.random.pick(&uids).cloned().unwrap_or_default();
        let is_bound = self.pods.get(&uid).is_some_and(|pod| pod.node_name.is_some());
        match self.random.below(24) {
            0..7 => self.create(None),
            7 => self.create(Some(format!("n{number}").into())),
            8..11 => self.set_node(number),
            11 => {
                if let Some(node) = self.nodes[number].take() {
                    self.tell(Event::Deleted(Object::Node(node)));
                }
            }
            12 | 13 => {
                self.unseen.retain(|binding| binding.pod.metadata.uid != uid);
                if let Some(pod) = self.pods.remove(&uid) {
                    self.tell(Event::Deleted(Object::Pod(pod)));
                }
            }
            14 if is_bound => self.change(&uid, terminate),
            15 if is_bound => self.change(&uid, |pod| pod.status.phase = PodPhase::Succeeded),
            16 => {
                let labels = Arc::clone(&self.random.pick(&self.stock.pods).expect("a pod").metadata.labels);
                self.change(&uid, |pod| pod.metadata.labels = labels);
            }
            17 => {
                let new = Arc::clone(self.random.pick(&self.stock.namespaces).expect("a namespace"));
                let old = std::mem::replace(&mut self.namespace, Arc::clone(&new));
                self.tell(Event::Applied { old: Some(Object::Namespace(old)), new: Object::Namespace(new) });
            }
            18 if !self.unseen.is_empty() => self.change(&self.unseen[0].pod.metadata.uid.clone(), |_| {}),
            _ => self.end_binding(),
        }
    }

    /// Does what the scheduler's loop does, for a second.
    fn work(&mut self) {
        let end = self.now + SECOND;
        for _ in 0..1000 {
            if let Some(binding) = self.core.next_binding(self.now) {
                self.woken += usize::from(self.waited.contains(&binding.pod.metadata.uid));
                self.in_flight.push(binding);
            } else if let Some(report) = self.core.next_report() {
                let uid = &report.pod.metadata.uid;
                if self.pods[uid].status.nominated_node_name != report.nominated_node {
                    self.change(uid, |pod| pod.status.nominated_node_name = report.nominated_node);
                }
            } else if let Some(preemption) = self.core.next_preemption() {
                for pod in &preemption.displaced {
                    self.change(&pod.metadata.uid, |pod| pod.status.nominated_node_name = None);
                }
                let conditions = &self.stock.victim.status.conditions;
                for victim in &preemption.victims {
                    self.change(&victim.metadata.uid, |pod| {
                        pod.status.conditions = conditions.clone();
                        terminate(pod);
                    });
                }
                self.core.preempted(&preemption.pod.metadata.uid, Ok(()), self.now);
            } else if let Some(at) = self.core.next_wakeup().filter(|at| *at <= end) {
                self.now = self.now.max(at);
            } else {
                self.now = end;
                return;
            }
        }
        panic!("the core never rests:\n{}", self.story());
    }

    /// Examines every pod that waits.
    fn check(&mut self) -> Result<(), String> {
        for (uid, pod) in &self.pods {
            let is_decided =
                self.in_flight.iter().chain(&self.unseen).any(|binding| binding.pod.metadata.uid == *uid);
            let backs_off = self.failures.get(uid).is_some_and(|(_, until)| *until > self.now);
            if pod.node_name.is_some() || pod.metadata.is_deleting() || is_decided || backs_off {
                continue;
            }
            let explanation = self.core.explain(pod);
            if let Ok(node) = explanation.decision {
                return Err(format!("{} waits although it fits {node}", pod.metadata.name));
            }
            if let Some(victims) = explanation.preemption.filter(|_| pod.status.nominated_node_name.is_none())
            {
                return Err(format!(
                    "{} waits although it could preempt on {}",
                    pod.metadata.name, victims.node
                ));
            }
            if !self.waited.contains(uid) {
                self.waited.push(uid.clone());
            }
        }
        Ok(())
    }

    /// The events of the run, and the pods' rules.
    fn story(&self) -> String {
        let line = |event: &Event| {
            let verb = if matches!(event, Event::Deleted(_)) { "deleted" } else { "applied" };
            let Some(object) = event.object() else { return String::new() };
            let details = match object {
                Object::Pod(pod) => {
                    let kind = self.kinds.iter().position(|kind| Arc::ptr_eq(&kind.spec, &pod.spec));
                    let (node, nominated) = (&pod.node_name, &pod.status.nominated_node_name);
                    let (phase, is_deleting) = (pod.status.phase, pod.metadata.is_deleting());
                    format!(
                        "kind {kind:?}, node {node:?}, nominated {nominated:?}, {phase:?}, terminating: {is_deleting}"
                    )
                }
                Object::Node(node) => format!("{:?} {:?}", node.spec, node.status.allocatable),
                _ => String::new(),
            };
            format!("{verb} {} {:?} {details}\n", object.metadata().name, object.metadata().labels)
        };
        let specs = kinds_of_pods();
        let spec = |kind: &Pod| {
            self.stock.pods.iter().position(|pod| std::ptr::eq(pod, kind)).map(|index| &specs[index]["spec"])
        };
        let in_flight: Vec<_> =
            self.in_flight.iter().map(|binding| (&binding.pod.metadata.name, &binding.node)).collect();
        let events: String = self.log.iter().map(line).collect();
        format!("{events}in flight: {in_flight:?}\nkinds: {}", json!(self.kinds.map(spec)))
    }
}

fn bind(pod: &mut Pod, node: &Arc<str>) {
    (pod.node_name, pod.status.nominated_node_name) = (Some(Arc::clone(node)), None);
}

fn terminate(pod: &mut Pod) {
    pod.metadata.deletion_timestamp = Timestamp::parse("2026-01-02T03:04:05Z");
}

#[test]
fn after_any_event_no_pod_waits_that_fits() {
    let (stock, mut woken, mut failed) = (Stock::new(), 0, Vec::new());
    for seed in seeds(10_000) {
        let mut run = Run::new(&stock, seed);
        run.tell(Event::Applied { old: None, new: Object::Namespace(Arc::clone(&run.namespace)) });
        (0..NODES - 1).for_each(|number| run.set_node(number));
        for _ in 0..STEPS {
            // Some events come between two turns of the loop.
            (0..=run.random.below(4) / 3).for_each(|_| run.step());
            run.work();
            if let Err(why) = run.check() {
                failed.push(format!("KEELSON_SITUATION_SEEDS={seed}: {why}\n{}", run.story()));
                break;
            }
        }
        woken += run.woken;
    }
    let shortest = failed.iter().min_by_key(|failure| failure.len());
    assert!(
        failed.is_empty(),
        "{} runs fail, the shortest with {}",
        failed.len(),
        shortest.expect("a failure")
    );
    println!("{woken} pods were bound after they had waited");
    assert!(woken >= seeds(10_000).count() / 4, "the runs wake too few pods to show anything: {woken}");
}
