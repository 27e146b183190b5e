//! A seeded mix of affinity, spreading, priorities and deletions, in rounds. In each, ReplicaSets grow and shrink at the same time.
//!
//! The history must show all that the scheduler knew, hence these rules.
//!
//! # Invariants
//! - Every pod fits by the end of its round, and none is deleted before it is bound: a binding that fails leaves no trace.
//! - A victim stays until its preemptor's nomination is stored.
//! - Everything but pods changes between rounds only, since watches of different resources have no common order.

use keelson_tests::kubectl::Kubectl;
use keelson_tests::random::Random;
use serde_json::{Value, json};

use crate::workloads::placement::{HOST, ZONE, cores, lingering, pod, priority_class};
use crate::workloads::{apply, await_nodes, await_that, items, text};

/// Three in each of three zones.
pub(super) const NODES: u32 = 9;

/// A node in the zone that the pods of `apart` would rather avoid.
pub(super) const DISLIKED: &str = "simulated-3";

pub(super) struct Workload<'a> {
    kubectl: &'a Kubectl,
    random: Random,
    cores: String,
    /// The ReplicaSets, each with the least and the greatest number of its pods.
    sets: Vec<(Value, [i64; 2])>,
    cordoned: Option<String>,
}

fn term(app: &str, key: &str) -> Value {
    json!({ "labelSelector": { "matchLabels": { "app": app } }, "topologyKey": key })
}

fn required(app: &str, key: &str) -> Value {
    json!({ "requiredDuringSchedulingIgnoredDuringExecution": [term(app, key)] })
}

fn preferred(app: &str, key: &str, weight: u8) -> Value {
    let term = json!({ "weight": weight, "podAffinityTerm": term(app, key) });
    json!({ "preferredDuringSchedulingIgnoredDuringExecution": [term] })
}

fn spread(app: &str, key: &str, unsatisfiable: &str) -> Value {
    let mut constraint = term(app, key);
    constraint["maxSkew"] = 1.into();
    constraint["whenUnsatisfiable"] = unsatisfiable.into();
    constraint
}

/// The ReplicaSets without pods. A pod requests at most a twentieth of a node.
fn sets(cores: u64) -> Vec<(Value, [i64; 2])> {
    let set = |name: &str, permille: u64, range: [i64; 2], spec: Value| {
        let mut template = lingering(pod(name, &format!("{}m", cores * permille), spec));
        template["spec"]["containers"][0]["resources"]["requests"]["memory"] =
            format!("{}Mi", 600 - 10 * permille).into();
        let (labels, annotations) = (&template["metadata"]["labels"], &template["metadata"]["annotations"]);
        let template =
            json!({ "metadata": { "labels": labels, "annotations": annotations }, "spec": template["spec"] });
        let spec = json!({ "replicas": 0, "selector": { "matchLabels": labels }, "template": template });
        (
            json!({ "apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": { "name": name }, "spec": spec }),
            range,
        )
    };
    let zoned = [spread("zoned", ZONE, "DoNotSchedule"), spread("zoned", HOST, "ScheduleAnyway")];
    let social = json!({ "podAffinity": preferred("zoned", HOST, 40), "podAntiAffinity": preferred("social", ZONE, 70) });
    let liked = json!({ "matchExpressions": [{ "key": ZONE, "operator": "NotIn", "values": ["zone-0"] }] });
    let apart = json!({
        "podAntiAffinity": required("apart", HOST),
        "nodeAffinity": { "preferredDuringSchedulingIgnoredDuringExecution": [{ "weight": 1, "preference": liked }] },
    });
    vec![
        set("apart", 30, [2, 6], json!({ "affinity": apart })),
        set("plain", 50, [1, 8], json!({})),
        set("follower", 20, [0, 5], json!({ "affinity": { "podAffinity": required("anchor", ZONE) } })),
        set("anchor", 40, [1, 2], json!({ "priorityClassName": "polite" })),
        set(
            "zoned",
            35,
            [3, 8],
            json!({ "topologySpreadConstraints": zoned, "priorityClassName": "polite" }),
        ),
        set("social", 10, [0, 5], json!({ "affinity": social })),
    ]
}

impl Workload<'_> {
    /// Labels the nodes, creates the sets, and gives the first three pods.
    pub(super) fn begin(kubectl: &Kubectl, seed: u64) -> Workload<'_> {
        await_nodes(kubectl, NODES as usize);
        let cores = cores(kubectl);
        let sets = sets(cores.parse().expect("whole cores"));
        let mut objects =
            vec![priority_class("polite", 10, "Never"), priority_class("high", 100, "PreemptLowerPriority")];
        objects.push(json!({
            "apiVersion": "v1", "kind": "Service", "metadata": { "name": "plain" },
            "spec": { "selector": { "app": "plain" }, "ports": [{ "port": 80 }] },
        }));
        objects.extend(sets.iter().map(|(set, _)| set.clone()));
        objects.extend((1..=NODES).map(|number| {
            let labels = json!({ ZONE: format!("zone-{}", number % 3) });
            json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": format!("simulated-{number}"), "labels": labels } })
        }));
        apply(kubectl, &objects);
        let mut workload = Workload { kubectl, random: Random::new(seed), cores, sets, cordoned: None };
        workload.await_seen("simulated-1", "first");
        workload.sets[0].0["spec"]["replicas"] = 3.into();
        workload.scale();
        workload
    }

    /// Plays a round; every third has a pod that takes a whole node from others.
    pub(super) fn play(&mut self, round: usize) {
        if round.is_multiple_of(3) {
            self.cordon_another(round);
        }
        for (set, [least, most]) in &mut self.sets {
            set["spec"]["replicas"] = self.random.between(*least, *most).into();
        }
        self.scale();
        if round % 3 == 1 {
            let pods = self.kubectl.json("get pods");
            let nodes: Vec<&str> = items(&pods).iter().map(|pod| text(pod, "/spec/nodeName")).collect();
            let open: Vec<&str> =
                nodes.into_iter().filter(|node| Some(*node) != self.cordoned.as_deref()).collect();
            let selector = json!({ HOST: self.random.pick(&open) });
            let spec = json!({ "priorityClassName": "high", "nodeSelector": selector });
            apply(self.kubectl, &[pod("urgent", &self.cores, spec)]);
            self.kubectl.comes_to_say("get pod urgent -o jsonpath={.status.nominatedNodeName}", "simulated");
            self.settle();
            self.kubectl.run("delete pod urgent --force");
        }
    }

    fn scale(&self) {
        apply(self.kubectl, &self.sets.iter().map(|(set, _)| set.clone()).collect::<Vec<_>>());
        self.settle();
    }

    fn cordon_another(&mut self, round: usize) {
        let kubectl = self.kubectl;
        if let Some(node) = self.cordoned.take() {
            kubectl.run(&format!("uncordon {node}"));
            kubectl.becomes(&format!("get node {node} -o jsonpath={{.spec.taints}}"), "");
        }
        let node = format!("simulated-{}", self.random.between(1, NODES.into()));
        kubectl.run(&format!("cordon {node}"));
        self.await_seen(&node, &round.to_string());
        self.cordoned = Some(node);
    }

    /// Waits until the scheduler has seen all changes of nodes: it binds a pod that needs a new label.
    fn await_seen(&self, node: &str, mark: &str) {
        self.kubectl.run(&format!("label node {node} mark={mark} --overwrite"));
        let spec = json!({ "nodeSelector": { "mark": mark }, "tolerations": [{ "operator": "Exists" }] });
        apply(self.kubectl, &[pod("probe", "0", spec)]);
        self.kubectl.becomes("get pod probe -o jsonpath={.spec.nodeName}", node);
        self.kubectl.run("delete pod probe --force");
    }

    /// Removes terminating pods until each set has its number of pods, and all have nodes.
    fn settle(&self) {
        await_that("a node for every pod", || {
            let pods = self.kubectl.json("get pods");
            let is_terminating = |pod: &&Value| pod["metadata"]["deletionTimestamp"].is_string();
            let terminating: Vec<&str> =
                items(&pods).iter().filter(is_terminating).map(|pod| text(pod, "/metadata/name")).collect();
            if !terminating.is_empty() {
                self.kubectl.run(&format!("delete pods --force --wait=false {}", terminating.join(" ")));
                return false;
            }
            let is_complete = |(set, _): &(Value, _)| {
                let own = items(&pods)
                    .iter()
                    .filter(|pod| pod["metadata"]["labels"]["app"] == set["metadata"]["name"]);
                set["spec"]["replicas"] == own.count()
            };
            self.sets.iter().all(is_complete)
                && items(&pods).iter().all(|pod| pod["spec"]["nodeName"].is_string())
        });
    }
}
