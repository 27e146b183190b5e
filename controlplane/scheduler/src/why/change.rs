//! Single changes of a pod or of a node: their effect, and their wording.

use std::collections::BTreeMap;
use std::sync::Arc;

use keelson_client::Selector;
use keelson_client::views::{Container, Node, Pod, PodSpec, ResourceList, Taint, Toleration};
use keelson_schema::selector::labels::{Operator, Requirement};

use super::answer::Step;
use super::obstacles::condition;
use super::text::quantity;

/// The key of the taint that goes with `spec.unschedulable`.
pub(super) const CORDON: &str = "node.kubernetes.io/unschedulable";

/// A change. The order of the variants is that of their size: the first ones give up least of the pod's intent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Uncordon,
    MatchLabelKeys {
        topology_key: Arc<str>,
        label: &'static str,
    },
    LowerRequest {
        resource: Arc<str>,
        from: i64,
        to: i64,
    },
    Label(Vec<(String, String)>),
    Tolerate(Taint),
    MaxSkew {
        topology_key: Arc<str>,
        to: i32,
    },
    /// The end of the condition that a taint stands for.
    Repair(Taint),
    ScheduleAnyway {
        topology_key: Arc<str>,
    },
    /// All required terms become preferred.
    Prefer {
        is_anti: bool,
    },
    DropHostPort(u16),
    DropNodeSelector(Vec<String>),
    DropNodeAffinity,
}

impl Change {
    /// Its size among the kinds of changes, and the name of its kind.
    pub(super) fn kind(&self) -> (u32, &'static str) {
        match self {
            Change::Uncordon => (0, "Uncordon"),
            Change::MatchLabelKeys { .. } => (1, "MatchLabelKeys"),
            Change::LowerRequest { .. } => (2, "LowerRequest"),
            Change::Label(_) => (3, "LabelNode"),
            Change::Tolerate(_) => (4, "Tolerate"),
            Change::MaxSkew { .. } => (5, "RaiseMaxSkew"),
            Change::Repair(_) => (6, "RepairNode"),
            Change::ScheduleAnyway { .. } => (7, "ScheduleAnyway"),
            Change::Prefer { .. } => (8, "PreferAffinity"),
            Change::DropHostPort(_) => (9, "RemoveHostPort"),
            Change::DropNodeSelector(_) => (10, "RemoveNodeSelector"),
            Change::DropNodeAffinity => (11, "RemoveNodeAffinity"),
        }
    }

    /// Whether two changes differ at most in amounts and values.
    pub(super) fn is_like(&self, other: &Change) -> bool {
        match (self, other) {
            (Change::LowerRequest { resource: one, .. }, Change::LowerRequest { resource: two, .. }) => {
                one == two
            }
            (Change::Tolerate(one), Change::Tolerate(two)) => one.key == two.key,
            _ => self.kind() == other.kind(),
        }
    }

    pub(super) fn is_of_node(&self) -> bool {
        matches!(self, Change::Uncordon | Change::Label(_) | Change::Repair(_))
    }

    /// Makes the change in a pod. That of a node becomes the change of the pod that lifts the same obstacle.
    pub(super) fn apply_to_pod(&self, pod: &mut Pod) {
        let spec = Arc::make_mut(&mut pod.spec);
        let hard = spec.topology_spread_constraints.iter_mut();
        let hard = hard.filter(|one| &*one.when_unsatisfiable == "DoNotSchedule");
        match self {
            Change::Uncordon => spec.tolerations.push(toleration(CORDON.into())),
            Change::Tolerate(taint) => {
                let (key, value, effect) = (taint.key.clone(), taint.value.clone(), taint.effect.clone());
                spec.tolerations.push(Toleration { key, value, effect, ..Toleration::default() });
            }
            Change::Repair(taint) => spec.tolerations.push(toleration(Arc::clone(&taint.key))),
            Change::LowerRequest { resource, to, .. } => lower(spec, resource, *to),
            Change::MatchLabelKeys { topology_key, label } => {
                let value = pod.metadata.labels.get(label).unwrap_or_default().to_owned();
                let own = Requirement::new((*label).to_owned(), Operator::In, vec![value]).ok();
                for constraint in hard.filter(|one| one.topology_key == *topology_key) {
                    // The API server adds the pod's value to the selector.
                    let Some(selector) = &mut constraint.label_selector else { continue };
                    *selector =
                        Arc::new(Selector::of(selector.requirements().iter().chain(&own).cloned().collect()));
                    constraint.match_label_keys.push((*label).into());
                }
            }
            Change::MaxSkew { topology_key, to } => {
                hard.filter(|one| one.topology_key == *topology_key).for_each(|one| one.max_skew = *to);
            }
            Change::ScheduleAnyway { topology_key } => hard
                .filter(|one| one.topology_key == *topology_key)
                .for_each(|one| one.when_unsatisfiable = "ScheduleAnyway".into()),
            Change::Prefer { is_anti } => {
                if let Some(affinity) = pod.affinity.as_mut().map(Arc::make_mut) {
                    let rules =
                        if *is_anti { &mut affinity.pod_anti_affinity } else { &mut affinity.pod_affinity };
                    rules.required = None;
                }
            }
            Change::DropHostPort(port) => {
                let ports = spec
                    .containers
                    .iter_mut()
                    .chain(&mut spec.init_containers)
                    .flat_map(|one| &mut one.ports);
                ports.filter(|one| one.host_port == *port).for_each(|one| one.host_port = 0);
            }
            Change::DropNodeSelector(keys) => {
                let kept = spec.node_selector.iter().filter(|(key, _)| keys.iter().all(|gone| gone != key));
                spec.node_selector = kept.collect();
            }
            Change::DropNodeAffinity => {
                if let Some(affinity) = pod.affinity.as_mut().map(Arc::make_mut) {
                    affinity.node_affinity.required = None;
                }
            }
            Change::Label(labels) => {
                Change::DropNodeSelector(labels.iter().map(|(key, _)| key.clone()).collect())
                    .apply_to_pod(pod);
                Change::DropNodeAffinity.apply_to_pod(pod);
            }
        }
    }

    /// Makes the change in a node, if it is one of a node.
    pub(super) fn apply_to_node(&self, node: &mut Node) {
        let mut untaint = |key: &str| Arc::make_mut(&mut node.spec.taints).retain(|taint| &*taint.key != key);
        match self {
            Change::Uncordon => {
                untaint(CORDON);
                node.spec.unschedulable = false;
            }
            Change::Repair(taint) => untaint(&taint.key),
            Change::Label(labels) => {
                let new = labels.iter().map(|(key, value)| (key.as_str(), value.as_str()));
                node.metadata.labels = Arc::new(node.metadata.labels.iter().chain(new).collect());
            }
            _ => {}
        }
    }

    /// The change in words; `node` is the one that it is meant for.
    pub(super) fn step(&self, node: &str) -> Step {
        let mut command = None;
        let text = match self {
            Change::Uncordon => {
                command = Some(format!("kubectl uncordon {node}"));
                format!("uncordon {node}")
            }
            Change::Label(labels) => {
                let labels: Vec<String> =
                    labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
                command = Some(format!("kubectl label node {node} {}", labels.join(" ")));
                format!("label {node} with {}", labels.join(", "))
            }
            Change::Repair(taint) => {
                command = Some(format!("kubectl describe node {node}"));
                format!("repair {node} ({})", condition(taint))
            }
            Change::MatchLabelKeys { topology_key, label } => {
                format!(
                    "add matchLabelKeys: [{label}] to the constraint on {topology_key}, so that other revisions do not count"
                )
            }
            Change::LowerRequest { resource, from, to } => {
                let (from, to) = (quantity(resource, *from), quantity(resource, *to));
                format!("lower the pod's {resource} request from {from} to {to}")
            }
            Change::Tolerate(taint) => format!("tolerate the taint {}", taint_text(taint)),
            Change::MaxSkew { topology_key, to } => format!("raise maxSkew on {topology_key} to {to}"),
            Change::ScheduleAnyway { topology_key } => {
                format!("set whenUnsatisfiable: ScheduleAnyway on {topology_key}")
            }
            Change::Prefer { is_anti: true } => "make the required podAntiAffinity preferred".to_owned(),
            Change::Prefer { is_anti: false } => "make the required podAffinity preferred".to_owned(),
            Change::DropHostPort(port) => format!("remove hostPort {port}"),
            Change::DropNodeSelector(keys) => format!("remove {} from nodeSelector", keys.join(", ")),
            Change::DropNodeAffinity => "remove the required nodeAffinity".to_owned(),
        };
        Step { kind: self.kind().1, text, command }
    }
}

/// Whether a controller sets and removes a taint by the node's state. Tolerating such a taint is no remedy.
pub(super) fn is_of_lifecycle(taint: &Taint) -> bool {
    taint.key.starts_with("node.kubernetes.io/") || taint.key.starts_with("node.cloudprovider.kubernetes.io/")
}

/// A taint as kubectl writes it.
pub(super) fn taint_text(Taint { key, value, effect, .. }: &Taint) -> String {
    if value.is_empty() { format!("{key}:{effect}") } else { format!("{key}={value}:{effect}") }
}

fn toleration(key: Arc<str>) -> Toleration {
    Toleration { key, operator: "Exists".into(), ..Toleration::default() }
}

/// A list with another amount of one resource.
pub(super) fn with_amount(list: &ResourceList, resource: &str, amount: i64) -> ResourceList {
    let amounts = list.iter().map(|(name, amount)| (&**name, amount)).chain([(resource, amount)]);
    let texts: BTreeMap<&str, String> =
        amounts.map(|(name, amount)| (name, quantity(name, amount))).collect();
    serde_json::from_value(serde_json::json!(texts)).expect("quantities are read as they are written")
}

/// Lowers requests until the pod's total, with its overhead, is at most `total`. Containers keep their proportions.
fn lower(spec: &mut PodSpec, resource: &str, total: i64) {
    let budget = total.saturating_sub(spec.overhead.get(resource).unwrap_or_default()).max(0);
    let limit = |requests: &mut ResourceList, new: &dyn Fn(i64) -> i64| {
        if let Some(old) = requests.get(resource) {
            *requests = with_amount(requests, resource, new(old).min(old));
        }
    };
    limit(&mut spec.resources.requests, &|_| budget);
    let is_sidecar = |one: &Container| &*one.restart_policy == "Always";
    let request = |one: &Container| one.resources.requests.get(resource).unwrap_or_default();
    let lasting = spec.containers.iter().chain(spec.init_containers.iter().filter(|one| is_sidecar(one)));
    let sum: i128 = lasting.map(|one| i128::from(request(one))).sum();
    let share = |old: i64| i64::try_from(i128::from(old) * i128::from(budget) / sum.max(1)).unwrap_or(old);
    spec.containers.iter_mut().for_each(|one| limit(&mut one.resources.requests, &share));
    let mut left = budget;
    for one in &mut spec.init_containers {
        if is_sidecar(one) {
            limit(&mut one.resources.requests, &share);
            left -= request(one);
        } else {
            limit(&mut one.resources.requests, &|_| left);
        }
    }
}
