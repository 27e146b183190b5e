//! A cluster from a seed, its changes, and the pods that come to it.
//!
//! # Invariants
//! - The steps depend on the seed and on upstream's answers alone.
//! - Pods of one node have distinct start times, and one at most has none: upstream would order equal ones by chance.
//! - No two pods of a node have host ports from the start: upstream frees a port with the first of its holders that leaves.
//! - On nodes that change, an image has one size: of several, upstream keeps one that depends on the order of all updates.
//! - At most 100 nodes are candidates for preemption; beyond that upstream takes a random sample.

use serde_json::{Value, json};

use crate::upstream::random::Random;
use crate::upstream::session::Session;
use crate::upstream::{profiles, relations, resources};

/// The ingredients of a family of cases. Chances are in percent.
#[derive(Clone, Copy, Default)]
pub(crate) struct Mix {
    /// The chance that nodes and pods come from [`resources`], instead of being plain.
    pub(crate) varied: u64,
    /// The chance that a pod has terms about other pods.
    pub(crate) affinity: u64,
    /// The chance that a pod has constraints; unless 0, there are also services and owners.
    pub(crate) spreading: u64,
    /// The chance that nodes are full of pods with different priorities, which budgets cover.
    pub(crate) crowded: u64,
    /// The most pods that are nominated at the start.
    pub(crate) nominated: u64,
    /// The chance of two profiles from [`profiles`].
    pub(crate) profiles: u64,
    /// The chance of many nodes.
    pub(crate) large: u64,
    /// Whether there are 100 full, untainted nodes, on which a pod of high priority can preempt.
    pub(crate) is_packed: bool,
    /// The most changes before a question; unless 0, a pod without a node waits and is asked about again.
    pub(crate) changes: u64,
    /// The number of questions.
    pub(crate) questions: u64,
}

struct World<'a, 'b> {
    random: &'a mut Random,
    session: &'a mut Session<'b>,
    mix: Mix,
    is_varied: bool,
    is_crowded: bool,
    has_profiles: bool,
    /// The number of names of nodes; some may be gone.
    size: u64,
    nodes: Vec<Value>,
    /// Pods that have a node.
    pods: Vec<Value>,
    /// Services, controllers and budgets.
    others: Vec<Value>,
    /// Pods are copies of these, so that they share classes and counts.
    templates: Vec<Value>,
    nominated: Vec<Value>,
    /// The pod that found no node, and is asked about again.
    waiting: Option<Value>,
    /// The number of pods so far.
    created: u64,
}

/// Plays one case.
pub(crate) fn play(random: &mut Random, session: &mut Session, mix: Mix) {
    let [is_varied, is_crowded, has_profiles, is_large] =
        [mix.varied, mix.crowded, mix.profiles, mix.large].map(|chance| random.percent(chance));
    let size = match (is_large, is_crowded) {
        _ if mix.is_packed => 100,
        (true, true) => 40 + random.below(61),
        (true, false) => 100 + random.below(150),
        (false, _) if is_varied => 1 + random.below(12),
        (false, _) => 2 + random.below(7),
    };
    let percentage = if size >= 100 && !mix.is_packed { random.pick(&[0, 0, 50, 70, 100]) } else { 100 };
    if has_profiles {
        session.configure(profiles::configuration(random, percentage));
    } else if percentage != 100 {
        session.configure(json!({ "percentageOfNodesToScore": percentage }));
    } else if mix.spreading > 0 && random.percent(25) {
        session.configure(profiles::listing_constraints(random));
    }
    session.is_brief = is_large;
    let mut world = World {
        random,
        session,
        mix,
        is_varied,
        is_crowded,
        has_profiles,
        size,
        nodes: Vec::new(),
        pods: Vec::new(),
        others: Vec::new(),
        templates: Vec::new(),
        nominated: Vec::new(),
        waiting: None,
        created: 0,
    };
    world.populate();
    for _ in 0..mix.questions {
        for _ in 0..world.random.below(mix.changes + 1) {
            world.change();
        }
        world.ask();
    }
}

impl World<'_, '_> {
    fn populate(&mut self) {
        for name in relations::NAMESPACES {
            // The watch of pods may be ahead of that of namespaces.
            if self.random.percent(92) {
                self.session.apply(&relations::namespace(self.random, name));
            }
        }
        (0..self.size).for_each(|number| self.add_node(number));
        for _ in 0..if self.mix.spreading > 0 { self.random.below(10) } else { 0 } {
            self.add_other(relations::group);
        }
        for _ in 0..if self.is_crowded { self.random.below(5) } else { 0 } {
            self.add_other(relations::budget);
        }
        self.templates = (0..2 + self.random.below(5)).map(|_| self.template()).collect();
        let most = if self.size >= 100 { 1 } else { self.random.pick(&[0, 1, 2, 4, 4]) };
        for node in 0..self.size {
            let count = if self.is_crowded { 2 + self.random.below(4) } else { self.random.below(most + 1) };
            let first = self.random.below(6);
            for place in 0..count {
                let mut pod = self.assigned(node);
                // Pods of different nodes may have started together.
                pod["status"]["startTime"] = time((first + place) % 6).into();
                if place == 0 && self.random.percent(10) {
                    pod["status"] = json!({});
                }
                if self.random.percent(10) {
                    terminate(&mut pod, self.random.percent(50));
                }
                self.add_pod(pod);
            }
        }
        for _ in 0..self.random.below(self.mix.nominated + 1) {
            self.nominate();
        }
    }

    fn add_node(&mut self, number: u64) {
        let (random, name) = (&mut *self.random, resources::name(number));
        let mut node = if self.is_varied {
            resources::node(random, number)
        } else {
            let cpu =
                if self.is_crowded { random.pick(&["2", "3", "4"]) } else { random.pick(&["8", "8", "16"]) };
            let pods = if self.is_crowded && random.percent(15) { "4" } else { "110" };
            let mut images = if random.percent(35) { resources::images(random) } else { Vec::new() };
            for image in &mut images {
                image["sizeBytes"] = (image["names"][0].as_str().expect("a name").len() * 40_000_000).into();
            }
            json!({
                "kind": "Node",
                "metadata": { "name": name, "labels": relations::node_labels(random, &name) },
                "spec": node_spec(random),
                "status": { "allocatable": { "cpu": cpu, "memory": "16Gi", "pods": pods }, "images": images },
            })
        };
        if self.mix.is_packed {
            (node["spec"], node["status"]["allocatable"]["cpu"]) = (json!({}), "1".into());
        }
        self.session.apply(&node);
        self.nodes.retain(|other| other["metadata"]["name"] != *name);
        self.nodes.push(node);
    }

    fn add_other(&mut self, make: fn(&mut Random) -> Value) {
        let object = make(self.random);
        self.session.apply(&object);
        self.others.push(object);
    }

    fn add_pod(&mut self, pod: Value) {
        self.session.apply(&pod);
        self.pods.push(pod);
    }

    fn template(&mut self) -> Value {
        let random = &mut *self.random;
        let spec = if self.is_varied {
            resources::spec(random, self.size)
        } else {
            plain_spec(random, self.is_crowded)
        };
        let metadata = json!({ "namespace": relations::namespace_name(random), "labels": relations::pod_labels(random) });
        let mut pod = json!({ "kind": "Pod", "metadata": metadata, "spec": spec });
        if random.percent(self.mix.affinity) {
            relations::add_affinity(random, &mut pod);
        }
        if random.percent(self.mix.spreading) {
            relations::add_spreading(random, &mut pod);
        }
        if self.mix.spreading > 0 && random.percent(60) {
            pod["metadata"]["ownerReferences"] = relations::owner_references(random, &pod);
        }
        if self.size > 100 {
            pod["spec"]["priority"] = 0.into();
        }
        pod
    }

    /// A new pod: mostly a copy of a template, which may differ from it in one thing.
    fn pod(&mut self) -> Value {
        let mut pod = if self.random.percent(if self.is_varied { 70 } else { 20 }) {
            self.template()
        } else {
            self.templates[self.random.index(self.templates.len())].clone()
        };
        let random = &mut *self.random;
        match random.below(20) {
            0..3 => pod["spec"]["containers"][0]["image"] = random.pick(&resources::IMAGES).into(),
            3 => pod["metadata"]["labels"] = relations::pod_labels(random),
            4 => pod["metadata"]["labels"]["version"] = random.pick(&["v1", "v2"]).into(),
            5 => pod["metadata"]["namespace"] = random.pick(&relations::NAMESPACES).into(),
            6 => pod["spec"]["tolerations"] = json!([{ "operator": "Exists" }]),
            7 if self.mix.spreading > 0 => {
                pod["metadata"]["ownerReferences"] = relations::owner_references(random, &pod)
            }
            _ => {}
        }
        if self.has_profiles {
            pod["spec"]["schedulerName"] = random.pick(&profiles::NAMES).into();
        }
        let name = format!("p{}", self.created);
        (pod["metadata"]["uid"], pod["metadata"]["name"]) = (name.as_str().into(), name.into());
        // A pending pod has no start yet; this one orders it once it is placed.
        pod["status"] = json!({ "startTime": time(10 + self.created) });
        self.created += 1;
        pod
    }

    /// A new pod on a node, whether it fits there or not.
    fn assigned(&mut self, node: u64) -> Value {
        let mut pod = self.pod();
        pod["spec"]["nodeName"] = resources::name(node).into();
        let has_ports = |pod: &Value| pod["spec"]["containers"][0].get("ports").is_some();
        let is_beside = |other: &&Value| other["spec"]["nodeName"] == pod["spec"]["nodeName"];
        if has_ports(&pod) && self.pods.iter().filter(is_beside).any(has_ports) {
            pod["spec"]["containers"][0]["ports"] = json!([]);
        }
        if self.is_crowded {
            pod["spec"]["priority"] =
                self.random.pick(&[-2_000_000_000, -10, -10, 0, 0, 0, 10, 10, 100, 1000]).into();
            pod["spec"]["containers"][0]["resources"]["requests"]["cpu"] =
                self.random.pick(&["500m", "1", "1"]).into();
        }
        pod
    }

    /// A new pod without a node.
    fn pending(&mut self) -> Value {
        let mut pod = self.pod();
        if self.mix.is_packed {
            pod["spec"]["priority"] = self.random.pick(&[50, 2_000_000_000]).into();
            pod["spec"]["containers"][0]["resources"]["requests"]["cpu"] =
                self.random.pick(&["500m", "1"]).into();
        } else if self.is_crowded {
            pod["spec"]["priority"] = self.random.pick(&[-5, 0, 10, 50, 100, 500, 500, 2_000_000_000]).into();
        } else if self.mix.nominated > 0 {
            pod["spec"]["priority"] = self.random.pick(&[0, 0, 0, 10]).into();
        }
        pod
    }

    /// The name of a node, seldom of one that never was.
    fn node_name(&mut self) -> String {
        resources::name(if self.random.percent(4) { self.size } else { self.random.below(self.size) })
    }

    fn nominate(&mut self) {
        let mut pod = self.pending();
        pod["status"]["nominatedNodeName"] = self.node_name().into();
        self.session.apply(&pod);
        self.nominated.push(pod);
    }

    fn ask(&mut self) {
        let pod = if let Some(pod) = self.waiting.take_if(|_| self.random.percent(60)) {
            pod
        } else if !self.nominated.is_empty() && self.random.percent(20) {
            self.nominated.swap_remove(self.random.index(self.nominated.len()))
        } else {
            self.pending()
        };
        let (mut pod, decision) = self.session.place(pod);
        if !decision.node.is_empty() {
            // Otherwise it stays assumed, and keeps its class alive.
            if self.random.percent(50) {
                self.session.apply(&pod);
            }
            self.pods.push(pod);
            return;
        }
        if self.mix.changes == 0 || self.waiting.is_some() || self.random.percent(35) {
            pod["status"] = json!({});
            self.session.delete(&pod);
            return;
        }
        self.session.apply(&pod);
        self.waiting = Some(pod);
        let chosen = decision.candidates.iter().find(|candidate| candidate.node == decision.preempts[0]);
        for victim in chosen.iter().flat_map(|chosen| &chosen.victims) {
            let (_, name) = victim.split_once('/').expect("a namespace and a name");
            let at =
                self.pods.iter().position(|pod| pod["metadata"]["name"] == name).expect("a known victim");
            if self.random.percent(60) {
                self.session.delete(&self.pods.swap_remove(at));
            } else {
                terminate(&mut self.pods[at], true);
                self.session.apply(&self.pods[at]);
            }
        }
    }

    fn change(&mut self) {
        match self.random.below(20) {
            0..8 if !self.pods.is_empty() => self.change_pod(),
            0..10 => {
                let node = self.random.below(self.size);
                let pod = self.assigned(node);
                self.add_pod(pod);
            }
            10..14 => self.change_node(),
            14 | 15 => {
                let name = relations::namespace_name(self.random);
                let namespace = relations::namespace(self.random, name);
                if self.random.percent(15) {
                    self.session.delete(&namespace)
                } else {
                    self.session.apply(&namespace)
                }
            }
            16 if !self.others.is_empty() => {
                let at = self.random.index(self.others.len());
                self.session.delete(&self.others.swap_remove(at));
            }
            17 if self.is_crowded => self.add_other(relations::budget),
            18 | 19 if self.mix.nominated > 0 => match self.nominated.pop() {
                Some(pod) if self.random.percent(40) => self.session.delete(&pod),
                Some(mut pod) => {
                    pod["status"]["nominatedNodeName"] = self.node_name().into();
                    self.session.apply(&pod);
                    self.nominated.push(pod);
                }
                None => self.nominate(),
            },
            _ => self.add_other(relations::group),
        }
    }

    fn change_pod(&mut self) {
        let mut pod = self.pods.swap_remove(self.random.index(self.pods.len()));
        match self.random.below(10) {
            0..3 => pod["metadata"]["labels"] = relations::pod_labels(self.random),
            3..5 => terminate(&mut pod, false),
            5 => {
                pod["status"]["phase"] = self.random.pick(&["Succeeded", "Failed"]).into();
                return self.session.apply(&pod);
            }
            _ => return self.session.delete(&pod),
        }
        self.add_pod(pod);
    }

    fn change_node(&mut self) {
        let at = self.random.index(self.nodes.len());
        match self.random.below(8) {
            // Its pods stay, and count again if it comes back.
            0 if self.nodes.len() > 1 => return self.session.delete(&self.nodes.swap_remove(at)),
            0..3 => {
                let number = self.random.below(self.size);
                return self.add_node(number);
            }
            3 | 4 => self.nodes[at]["spec"] = node_spec(self.random),
            _ => {
                let metadata = &mut self.nodes[at]["metadata"];
                metadata["labels"] =
                    relations::node_labels(self.random, metadata["name"].as_str().expect("a name"));
            }
        }
        self.session.apply(&self.nodes[at]);
    }
}

fn node_spec(random: &mut Random) -> Value {
    let taint = |effect: &str| json!({ "taints": [{ "key": "dedicated", "effect": effect }] });
    match random.below(25) {
        0 => json!({ "unschedulable": true }),
        1..4 => taint("NoSchedule"),
        4 => taint("NoExecute"),
        5 => taint("PreferNoSchedule"),
        _ => json!({}),
    }
}

fn plain_spec(random: &mut Random, is_crowded: bool) -> Value {
    let cpu = if is_crowded { random.pick(&["100m", "1", "1500m", "2", "2", "3"]) } else { "1" };
    let mut spec = json!({
        "schedulerName": profiles::NAMES[0],
        "priority": 0,
        "preemptionPolicy": if random.percent(4) { "Never" } else { "PreemptLowerPriority" },
        "containers": [{ "name": "c", "image": random.pick(&resources::IMAGES), "resources": { "requests": { "cpu": cpu, "memory": "2Gi" } } }],
    });
    if is_crowded && random.percent(20) {
        spec["containers"][0]["ports"] = json!([{ "containerPort": 80, "hostPort": 80, "protocol": "TCP" }]);
    }
    if random.percent(20) {
        spec["tolerations"] = json!([{ "key": "dedicated", "operator": "Exists" }]);
    }
    match random.below(10) {
        0 => spec["nodeSelector"] = json!({ "disk": "ssd" }),
        1 => {
            spec["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
                json!({ "nodeSelectorTerms": [resources::term(random), resources::term(random)] });
        }
        _ => {}
    }
    spec
}

fn terminate(pod: &mut Value, is_preempted: bool) {
    pod["metadata"]["deletionTimestamp"] = "2026-01-02T00:00:00Z".into();
    if is_preempted {
        pod["status"]["conditions"] =
            json!([{ "type": "DisruptionTarget", "status": "True", "reason": "PreemptionByScheduler" }]);
    }
}

/// A time so many seconds into a day.
fn time(seconds: u64) -> String {
    format!("2026-01-01T{:02}:{:02}:{:02}Z", seconds / 3600, seconds / 60 % 60, seconds % 60)
}
