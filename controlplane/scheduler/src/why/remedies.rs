//! The search for the smallest changes that give a pod a node.
//!
//! # Invariants
//! - A plan is a guess from a node's misses; only a trial in the core makes it a remedy.
//! - The number of trials is bounded, whatever the size of the cluster.
//! - A trial leaves the core with the nodes and pods that it had.

use std::collections::HashMap;
use std::sync::Arc;

use keelson_client::views::{Node, Object, Pod, Uid};

use super::answer::{Remedy, Step};
use super::change::{CORDON, Change, is_of_lifecycle, with_amount};
use super::obstacles::{Missed, named_nodes, unmet_requirements, unmet_selector};
use super::text::{is_bytes, quantity};
use super::{Cluster, apply, delete};
use crate::core::Core;
use crate::framework::Miss;

/// Nodes with the same reasons for which plans are made.
const ALIKE_MAX: usize = 2;
/// Nodes for which plans are made.
const PLANNED_MAX: usize = 64;
/// Remedies in an answer, beside a new node.
const REMEDIES_MAX: usize = 3;
const TRIALS_MAX: usize = 24;
/// Nodes that are tried as the model of a new one.
const MODELS_MAX: usize = 4;

const HOSTNAME: &str = "kubernetes.io/hostname";
/// No real node has this name, which is not a DNS name.
const NEW_NODE: &str = "new_node";
/// The labels by which controllers tell the revisions of their pods apart.
const REVISION_LABELS: [&str; 2] = ["pod-template-hash", "controller-revision-hash"];

/// Changes that are meant to lift all obstacles of one node.
pub(super) struct Plan {
    pub(super) node: Arc<Node>,
    pub(super) changes: Vec<Change>,
}

/// The smallest plans that `trial` confirms, with the number of nodes that it finds. No remedy contains an earlier one.
pub(super) fn search(
    survey: &[Missed],
    pod: &Pod,
    [remedies_max, mut trials_left]: [usize; 2],
    mut trial: impl FnMut(&Plan) -> Option<usize>,
) -> Vec<Remedy> {
    let mut plans: Vec<Plan> = distinct(survey).flat_map(|missed| plans(missed, pod)).collect();
    plans.sort_by_key(|plan| (plan.changes.len(), plan.changes.iter().map(|one| one.kind().0).sum::<u32>()));
    let mut found: Vec<(Plan, usize)> = Vec::new();
    for plan in plans {
        let has = |known: &Change| plan.changes.iter().any(|change| change.is_like(known));
        if found.iter().any(|(known, _)| known.changes.iter().all(has)) {
            continue;
        }
        if found.len() == remedies_max || trials_left == 0 {
            break;
        }
        trials_left -= 1;
        if let Some(nodes) = trial(&plan) {
            found.push((plan, nodes));
        }
    }
    let remedy = |(Plan { node, changes }, nodes): (Plan, usize)| {
        let node = node.metadata.name.to_string();
        Remedy { steps: changes.iter().map(|change| change.step(&node)).collect(), node, nodes }
    };
    found.into_iter().map(remedy).collect()
}

/// The number of nodes that fit a pod, if this node is one of them.
pub(super) fn fitting(core: &Core, pod: &Pod, node: &str) -> Option<usize> {
    let all = core.misses(pod).ok()?;
    let fit = || all.iter().filter(|(_, misses)| misses.is_empty());
    fit().any(|(one, _)| &*one.metadata.name == node).then(|| fit().count())
}

/// The nearest nodes of each combination of reasons.
fn distinct(survey: &[Missed]) -> impl Iterator<Item = &Missed> {
    let mut seen: HashMap<&[(String, usize)], usize> = HashMap::new();
    let first = survey.iter().filter(move |missed| {
        let count = seen.entry(&missed.reasons).or_default();
        *count += 1;
        *count <= ALIKE_MAX
    });
    first.take(PLANNED_MAX)
}

/// The plan of the first choice for every miss of a node, and that of the last. None if a miss has no cure.
fn plans(Missed { node, misses, .. }: &Missed, pod: &Pod) -> Vec<Plan> {
    let cures: Vec<Vec<Vec<Change>>> = misses.iter().map(|miss| cures(miss, pod, node)).collect();
    let plan = |choose: fn(&[Vec<Change>]) -> Option<&Vec<Change>>| {
        let mut changes: Vec<Change> = Vec::new();
        for cure in &cures {
            for change in choose(cure)? {
                let is_known = |known: &Change| {
                    known == change || matches!(change, Change::Repair(_)) && known.is_like(change)
                };
                if !changes.iter().any(is_known) {
                    changes.push(change.clone());
                }
            }
        }
        Some(changes).filter(|changes| !changes.is_empty())
    };
    let mut both: Vec<Vec<Change>> = [plan(<[_]>::first), plan(<[_]>::last)].into_iter().flatten().collect();
    both.dedup();
    both.into_iter().map(|changes| Plan { node: Arc::clone(node), changes }).collect()
}

/// The alternatives that may lift one obstacle, the better one first.
fn cures(miss: &Miss, pod: &Pod, node: &Node) -> Vec<Vec<Change>> {
    let change = match miss {
        Miss::Unschedulable => Change::Uncordon,
        Miss::Taint(taint) if &*taint.key == CORDON => Change::Uncordon,
        Miss::Taint(taint) if is_of_lifecycle(taint) => Change::Repair(taint.clone()),
        Miss::Taint(taint) => Change::Tolerate(taint.clone()),
        Miss::NodeAffinity => return label_cures(pod, node),
        // On the host's network the container's own port is the host port.
        Miss::Port(port) if !pod.spec.host_network => Change::DropHostPort(port.port),
        Miss::Resource { name, wanted, free, .. } if &**name != "pods" => {
            let to = if is_bytes(name) { free - free.rem_euclid(1 << 20) } else { *free };
            if to <= 0 {
                return Vec::new();
            }
            Change::LowerRequest { resource: Arc::clone(name), from: *wanted, to }
        }
        Miss::PodAffinity { .. } => Change::Prefer { is_anti: false },
        Miss::PodAntiAffinity { .. } => Change::Prefer { is_anti: true },
        Miss::MissingLabel { topology_key } => {
            Change::ScheduleAnyway { topology_key: Arc::clone(topology_key) }
        }
        Miss::Skew { topology_key, skew, .. } => {
            let key = || Arc::clone(topology_key);
            let label = REVISION_LABELS.into_iter().find(|label| pod.metadata.labels.get(label).is_some());
            let by_revision = label.map(|label| Change::MatchLabelKeys { topology_key: key(), label });
            let raised =
                Change::MaxSkew { topology_key: key(), to: i32::try_from(*skew).unwrap_or(i32::MAX) };
            return by_revision.into_iter().chain([raised]).map(|change| vec![change]).collect();
        }
        _ => return Vec::new(),
    };
    vec![vec![change]]
}

/// New labels for the node, or fewer demands of the pod.
fn label_cures(pod: &Pod, node: &Node) -> Vec<Vec<Change>> {
    let selector: Vec<(&str, &str)> = unmet_selector(pod, node).collect();
    let requirements = unmet_requirements(pod, node);
    let required = requirements.iter().map(|one| match (&*one.operator, one.values.first()) {
        ("In", Some(value)) => Some((&*one.key, &**value)),
        ("Exists", _) => Some((&*one.key, "true")),
        _ => None,
    });
    // A label that the node has states a fact, such as its zone; overwriting it is no remedy.
    let is_free = |(key, _): &(&str, &str)| *key != HOSTNAME && node.metadata.labels.get(key).is_none();
    let wanted = selector.iter().copied().map(Some).chain(required).map(|label| label.filter(is_free));
    let owned = wanted.map(|label| label.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let labels = owned.collect::<Option<Vec<_>>>().and_then(|mut labels| {
        labels.sort();
        labels.dedup();
        let is_consistent = labels.windows(2).all(|pair| pair[0].0 != pair[1].0);
        (is_consistent && !labels.is_empty()).then(|| vec![Change::Label(labels)])
    });
    let mut drops = Vec::new();
    if !selector.is_empty() {
        drops.push(Change::DropNodeSelector(selector.iter().map(|(key, _)| (*key).to_owned()).collect()));
    }
    if !requirements.is_empty() {
        drops.push(Change::DropNodeAffinity);
    }
    labels.into_iter().chain(Some(drops).filter(|drops| !drops.is_empty())).collect()
}

impl Cluster {
    /// The remedies for a pod that fits no node.
    pub(super) fn remedies(&mut self, survey: &[Missed], pod: &Pod) -> Vec<Remedy> {
        let core = &mut self.core;
        let mut remedies = search(survey, pod, [REMEDIES_MAX, TRIALS_MAX], |plan| {
            let (mut pod, mut node) = (pod.clone(), Node::clone(&plan.node));
            for change in &plan.changes {
                if change.is_of_node() {
                    change.apply_to_node(&mut node)
                } else {
                    change.apply_to_pod(&mut pod)
                }
            }
            apply(core, node.into());
            let nodes = fitting(core, &pod, &plan.node.metadata.name);
            apply(core, Object::Node(Arc::clone(&plan.node)));
            nodes
        });
        remedies.extend(self.new_node(survey, pod));
        remedies
    }

    /// A new node after the model of an existing one; a larger one only if no model is large enough.
    fn new_node(&mut self, survey: &[Missed], pod: &Pod) -> Option<Remedy> {
        let stays = |miss: &Miss| match miss {
            Miss::Taint(taint) => !is_of_lifecycle(taint),
            Miss::NodeName | Miss::NodeAffinity | Miss::MissingLabel { .. } => true,
            _ => false,
        };
        let is_too_small =
            |miss: &Miss| matches!(miss, Miss::Resource { wanted, allocatable, .. } if wanted > allocatable);
        let usable = |missed: &&Missed| named_nodes(pod).is_none() && !missed.misses.iter().any(stays);
        let mut models: Vec<&Missed> = distinct(survey).filter(usable).collect();
        let large = survey.iter().filter(usable).find(|missed| !missed.misses.iter().any(is_too_small));
        models.splice(..0, large);
        models.sort_by_key(|missed| missed.misses.iter().any(is_too_small));
        models.into_iter().take(MODELS_MAX).find_map(|model| self.try_new_node(&model.node, pod))
    }

    fn try_new_node(&mut self, model: &Node, pod: &Pod) -> Option<Remedy> {
        let mut node = model.clone();
        node.metadata.name = NEW_NODE.into();
        node.metadata.uid = Uid::new(NEW_NODE);
        let labels = model.metadata.labels.iter().filter(|(key, _)| *key != HOSTNAME);
        node.metadata.labels = Arc::new(labels.chain([(HOSTNAME, NEW_NODE)]).collect());
        node.spec.unschedulable = false;
        Arc::make_mut(&mut node.spec.taints).retain(|taint| !is_of_lifecycle(taint));
        // DaemonSets take their share of a new node first.
        let is_daemon =
            |pod: &&Arc<Pod>| pod.metadata.controller().is_some_and(|owner| &*owner.kind == "DaemonSet");
        let copy = |daemon: &Arc<Pod>| {
            let mut copy = Pod { node_name: Some(NEW_NODE.into()), ..Pod::clone(daemon) };
            copy.metadata.uid = Uid::new(&format!("{NEW_NODE}/{}", daemon.metadata.uid));
            Object::from(copy)
        };
        let mut added: Vec<Object> = self.pods_on(&model.metadata.name).filter(is_daemon).map(copy).collect();
        added.insert(0, node.clone().into());
        added.iter().for_each(|object| apply(&mut self.core, object.clone()));

        let all = self.core.misses(pod).unwrap_or_default();
        let misses =
            all.into_iter().find(|(one, _)| &*one.metadata.name == NEW_NODE).map(|(_, misses)| misses);
        let mut larger = Vec::new();
        for miss in misses.unwrap_or_default() {
            if let Miss::Resource { name, wanted, free, allocatable } = miss {
                let amount = allocatable.saturating_add(wanted.saturating_sub(free));
                node.status.allocatable = Arc::new(with_amount(&node.status.allocatable, &name, amount));
                larger.push(format!("{} {name}", quantity(&name, amount)));
            }
        }
        apply(&mut self.core, node.into());
        let nodes = fitting(&self.core, pod, NEW_NODE);
        added.into_iter().rev().for_each(|object| delete(&mut self.core, object));

        let but = if larger.is_empty() {
            String::new()
        } else {
            format!(", but with {} allocatable", larger.join(" and "))
        };
        let text = format!("add a node like {}{but}", model.metadata.name);
        Some(Remedy {
            steps: vec![Step { kind: "AddNode", text, command: None }],
            node: String::new(),
            nodes: nodes?,
        })
    }
}
