//! Equivalence classes of pods, and the cached per-node plugin results of each ([`Columns`]).
//!
//! # Invariants
//! - The pods of a class are equal in everything that a plugin reads.
//! - Columns equal a fresh computation. The most recently used classes keep theirs; others recompute them.
//! - A class is keyed by the addresses of its interned parts. Equal parts at two addresses make two classes, which only costs
//!   memory.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use keelson_client::views::{Affinity, Node, Pod, PodSpec};
use slab::Slab;

use crate::nodes::{Nodes, Slot};
use crate::plugins::node_affinity::NodeAffinity;
use crate::plugins::volume_binding::{PodVolumes, VolumeBinding};
use crate::plugins::{
    Plugin, node_name, node_ports, node_resources_fit, node_unschedulable, taint_toleration,
};
use crate::requests::PodRequests;

/// As many classes keep their columns, of some 20 bytes a node each.
const SEARCHED_MAX: usize = 32;
/// Below this many classes, empty ones are not swept.
const SWEPT_FROM: usize = 64;

pub(crate) type ClassId = usize;

#[derive(Debug)]
pub(crate) struct Class {
    pub(crate) spec: Arc<PodSpec>,
    /// Held so that its address, by which the class is found, stays its own.
    _affinity: Option<Arc<Affinity>>,
    /// The node that the pods name.
    pub(crate) node_name: Option<Arc<str>>,
    pub(crate) requests: PodRequests,
    pub(crate) node_affinity: NodeAffinity,
    pub(crate) volumes: VolumeBinding,
    /// Whether another pod has one of their ReadWriteOncePod claims.
    is_claim_taken: bool,
    /// Why the pods are unschedulable on any node.
    pub(crate) blocked: Option<Arc<str>>,
}

impl Class {
    /// The class of a pod with these [`demands`].
    pub(crate) fn new(pod: &Pod, (volumes, blocked): Demands) -> Class {
        Class {
            requests: PodRequests::of(&pod.spec),
            node_affinity: NodeAffinity::new(&pod.spec.node_selector, pod.affinity.as_deref()),
            volumes: VolumeBinding::new(&volumes),
            is_claim_taken: volumes.is_taken,
            spec: Arc::clone(&pod.spec),
            node_name: pod.node_name.clone(),
            _affinity: pod.affinity.clone(),
            blocked,
        }
    }

    /// The first plugin that rejects a node whatever pods it has.
    fn rejected_by(&self, node: &Node) -> Option<Plugin> {
        let tolerations = &self.spec.tolerations;
        if !node_name::fits(self.node_name.as_deref(), &node.metadata.name) {
            Some(Plugin::NodeName)
        } else if !node_unschedulable::fits(tolerations, node) {
            Some(Plugin::NodeUnschedulable)
        } else if !taint_toleration::fits(tolerations, &node.spec.taints) {
            Some(Plugin::TaintToleration)
        } else if !self.node_affinity.fits(node) {
            Some(Plugin::NodeAffinity)
        } else if self.is_claim_taken {
            Some(Plugin::VolumeRestrictions)
        } else if self.volumes.reasons(node).next().is_some() {
            Some(Plugin::VolumeBinding)
        } else {
            None
        }
    }

    /// Whether ports and resources are free on a node.
    pub(crate) fn has_room(&self, nodes: &Nodes, slot: Slot) -> bool {
        node_resources_fit::fits(&self.requests, nodes, slot)
            && node_ports::fits(&self.requests.ports, &nodes.ports[slot])
    }

    /// Whether a pod of this class fits a node as it is now.
    pub(crate) fn fits(&self, nodes: &Nodes, slot: Slot) -> bool {
        self.blocked.is_none()
            && self.has_room(nodes, slot)
            && nodes.node[slot].as_ref().is_some_and(|node| self.rejected_by(node).is_none())
    }
}

/// The needs of a pod's claims, and the reason why it cannot be tried.
pub(crate) type Demands = (PodVolumes, Option<Arc<str>>);

/// The requirements of a pod beyond its spec. `volumes` are the needs of its claims, or its reason to wait for them.
pub(crate) fn demands(pod: &Pod, volumes: Result<PodVolumes, String>) -> Demands {
    let unsupported = unsupported(pod).map(|field| format!("{field} is not supported yet"));
    let (volumes, blocked) = match volumes {
        Ok(volumes) => (volumes, unsupported),
        Err(reason) => (PodVolumes::default(), unsupported.or(Some(reason))),
    };
    (volumes, blocked.map(Arc::from))
}

/// The field of a pod that demands something that is not built yet.
fn unsupported(pod: &Pod) -> Option<&'static str> {
    let affinity = pod.affinity.as_deref();
    let is_hard = |constraint: &str| constraint == "DoNotSchedule";
    let has = |required: Option<&Vec<_>>| required.is_some_and(|terms| !terms.is_empty());
    if affinity.is_some_and(|affinity| has(affinity.pod_affinity.required.as_ref())) {
        Some("spec.affinity.podAffinity.requiredDuringSchedulingIgnoredDuringExecution")
    } else if affinity.is_some_and(|affinity| has(affinity.pod_anti_affinity.required.as_ref())) {
        Some("spec.affinity.podAntiAffinity.requiredDuringSchedulingIgnoredDuringExecution")
    } else if pod.spec.topology_spread_constraints.iter().any(|one| is_hard(&one.when_unsatisfiable)) {
        Some("spec.topologySpreadConstraints with whenUnsatisfiable: DoNotSchedule")
    } else if !pod.spec.resource_claims.is_empty() {
        Some("spec.resourceClaims")
    } else {
        None
    }
}

/// Per-node plugin results for one class that do not depend on the nodes' pods.
#[derive(Debug, Default)]
pub(crate) struct Columns {
    /// [`Nodes::static_version`] of the last look at all nodes.
    version: u64,
    /// Version of the images, and number of nodes, of the last look at them.
    images: (u64, usize),
    /// [`Nodes::changed`] by slot, as of the last look at it.
    checked: Vec<u64>,
    /// The plugin that rejects a node.
    pub(crate) rejected_by: Vec<Option<Plugin>>,
    /// Raw score of TaintToleration.
    pub(crate) taints: Vec<i32>,
    /// Raw score of NodeAffinity.
    pub(crate) affinity: Vec<i32>,
    /// Score of ImageLocality.
    pub(crate) image: Vec<i8>,
    /// Score of VolumeBinding.
    pub(crate) volumes: Vec<i8>,
}

impl Columns {
    /// Looks again at nodes that have changed.
    pub(crate) fn refresh(&mut self, class: &Class, nodes: &Nodes) {
        if self.version != nodes.static_version || self.checked.len() != nodes.len() {
            self.checked.resize(nodes.len(), 0);
            self.rejected_by.resize(nodes.len(), None);
            self.taints.resize(nodes.len(), 0);
            self.affinity.resize(nodes.len(), 0);
            self.image.resize(nodes.len(), 0);
            self.volumes.resize(nodes.len(), 0);
            // Each pod of a DaemonSet names its node, and is a class of its own.
            let named = class.node_affinity.names.as_ref();
            let named =
                named.map(|names| names.iter().filter_map(|name| nodes.slot(name)).collect::<Vec<_>>());
            for &slot in named.as_deref().unwrap_or(nodes.order()) {
                if self.checked[slot] != nodes.changed[slot] {
                    self.check(class, nodes, slot);
                }
            }
            self.version = nodes.static_version;
        }
        let images = (nodes.images.version, nodes.order().len());
        if self.images != images {
            self.image.fill(0);
            for (slot, score) in nodes.images.scores(&class.spec, images.1) {
                self.image[slot] = i8::try_from(score).expect("a score is at most 100");
            }
            self.images = images;
        }
    }

    fn check(&mut self, class: &Class, nodes: &Nodes, slot: Slot) {
        let Some(node) = &nodes.node[slot] else { return };
        let taints = taint_toleration::score(&class.spec.tolerations, &node.spec.taints);
        self.rejected_by[slot] = class.rejected_by(node);
        self.taints[slot] = i32::try_from(taints).unwrap_or(i32::MAX);
        self.affinity[slot] = i32::try_from(class.node_affinity.score(node)).unwrap_or(i32::MAX);
        self.volumes[slot] = i8::try_from(class.volumes.score(node)).unwrap_or(i8::MAX);
        self.checked[slot] = nodes.changed[slot];
    }
}

/// The addresses of a class's spec and affinity, and its demands.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Key {
    parts: [usize; 2],
    demands: Demands,
}

impl Key {
    fn of(pod: &Pod, demands: &Demands) -> Key {
        let spec = Arc::as_ptr(&pod.spec).addr();
        let affinity = pod.affinity.as_ref().map_or(0, |affinity| Arc::as_ptr(affinity).addr());
        Key { parts: [spec, affinity], demands: demands.clone() }
    }
}

/// All classes.
#[derive(Debug, Default)]
pub(crate) struct Classes {
    entries: Slab<ClassEntry>,
    ids: HashMap<Key, ClassId>,
    /// Those with columns, the last searched for at the end.
    searched: VecDeque<ClassId>,
    /// Empty columns for blocked classes; never read.
    none: Columns,
    swept_at: usize,
}

#[derive(Debug)]
struct ClassEntry {
    class: Class,
    columns: Option<Box<Columns>>,
    fit_error: Option<FitError>,
    /// Number of pods.
    pods: usize,
}

/// The last attempt of a class, which found no node. None has come free since, or this would be gone.
#[derive(Clone, Debug)]
pub(crate) struct FitError {
    /// [`Nodes::version`] at that time.
    pub(crate) version: u64,
    /// Message of the condition.
    pub(crate) message: Arc<str>,
}

impl Classes {
    /// Adds a pod to its class; [`Self::leave`] removes it.
    pub(crate) fn join(&mut self, pod: &Pod, demands: Demands) -> ClassId {
        let key = Key::of(pod, &demands);
        let id = match self.ids.get(&key) {
            Some(id) => *id,
            None => {
                self.sweep();
                let class = Class::new(pod, demands);
                let id = self.entries.insert(ClassEntry { class, columns: None, fit_error: None, pods: 0 });
                self.ids.insert(key, id);
                id
            }
        };
        self.entries[id].pods += 1;
        id
    }

    /// Removes a pod from its class.
    pub(crate) fn leave(&mut self, id: ClassId) {
        self.entries[id].pods -= 1;
    }

    pub(crate) fn get(&self, id: ClassId) -> &Class {
        &self.entries[id].class
    }

    /// How the last attempt of a class failed.
    pub(crate) fn fit_error(&mut self, id: ClassId) -> &mut Option<FitError> {
        &mut self.entries[id].fit_error
    }

    /// Clears the fit errors of the classes that fit a node now, and returns those classes.
    pub(crate) fn reopen(&mut self, nodes: &Nodes, slot: Slot) -> Vec<ClassId> {
        let mut opened = Vec::new();
        for (id, held) in &mut self.entries {
            if held.pods > 0 && held.fit_error.is_some() && held.class.fits(nodes, slot) {
                held.fit_error = None;
                opened.push(id);
            }
        }
        opened
    }

    /// A class with columns as of now.
    pub(crate) fn searched(&mut self, id: ClassId, nodes: &Nodes) -> (&Class, &Columns) {
        if self.entries[id].class.blocked.is_some() {
            return (&self.entries[id].class, &self.none);
        }
        if self.searched.back() != Some(&id) {
            self.searched.retain(|held| *held != id);
            self.searched.push_back(id);
            if self.searched.len() > SEARCHED_MAX
                && let Some(oldest) = self.searched.pop_front()
            {
                self.entries[oldest].columns = None;
            }
        }
        let ClassEntry { class, columns, .. } = &mut self.entries[id];
        let columns = columns.get_or_insert_default();
        columns.refresh(class, nodes);
        (class, columns)
    }

    /// Forgets classes without pods, once there are twice as many classes as after the last time.
    fn sweep(&mut self) {
        if self.entries.len() < self.swept_at.max(SWEPT_FROM) {
            return;
        }
        let Classes { entries: held, ids, searched, swept_at, .. } = self;
        held.retain(|_, held| held.pods > 0);
        ids.retain(|_, id| held.contains(*id));
        searched.retain(|id| held.contains(*id));
        *swept_at = held.len() * 2;
    }
}
