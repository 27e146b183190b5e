//! Equivalence classes of pending pods.
//!
//! # Invariants
//! - The pods of a class are equal in everything that a plugin reads.
//! - The most recently searched classes keep their [`Columns`]; others make them anew.
//! - A class is keyed by the addresses of its interned parts. Equal parts at two addresses make two classes, which only costs
//!   memory.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use keelson_client::views::{Affinity, Labels, Node, Pod, PodSpec, Uid};
use slab::Slab;

use crate::columns::Columns;
use crate::hash::HashMap;
use crate::nodes::{Nodes, Resident, Slot};
use crate::plugins::node_affinity::NodeAffinity;
use crate::plugins::node_resources_balanced_allocation::BalancedAllocation;
use crate::plugins::node_resources_fit::Fit;
use crate::plugins::volume_binding::{PodVolumes, VolumeBinding};
use crate::plugins::{
    Plugin, PluginSet, node_declared_features, node_name, node_unschedulable, taint_toleration, volume_zone,
};
use crate::profile::Profile;
use crate::requests::PodRequests;
use crate::topology::{PodIndex, Relations};
use crate::volumes::Volumes;

/// As many classes keep their columns, of 24 bytes a node and up to 20 more for each rule.
const SEARCHED_MAX: usize = 128;
/// Below this many classes, empty ones are not swept.
const SWEPT_FROM: usize = 64;

pub(crate) type ClassId = usize;

/// The key of a class.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct Demands {
    /// The addresses of the spec, which names the profile, and of the affinity.
    parts: [usize; 2],
    volumes: PodVolumes,
    /// The reason why the pods are unschedulable on any node.
    blocked: Option<Arc<str>>,
    relations: Relations,
    /// A pod with a nomination, or with preemptions behind it, is a class of its own.
    nominee: Option<Uid>,
}

impl Demands {
    /// `volumes` are the needs of the pod's claims, or its reason to wait for them.
    pub(crate) fn new(
        pod: &Pod,
        volumes: Result<PodVolumes, String>,
        relations: Relations,
        is_nominee: bool,
    ) -> Demands {
        let (volumes, mut blocked) = match volumes {
            Ok(volumes) => (volumes, None),
            Err(reason) => (PodVolumes::default(), Some(reason)),
        };
        if !pod.spec.resource_claims.is_empty() {
            blocked = Some("spec.resourceClaims is not supported yet".to_owned());
        }
        let affinity = pod.affinity.as_ref().map_or(0, |affinity| Arc::as_ptr(affinity).addr());
        Demands {
            parts: [Arc::as_ptr(&pod.spec).addr(), affinity],
            volumes,
            blocked: blocked.map(Arc::from),
            relations,
            nominee: is_nominee.then(|| pod.metadata.uid.clone()),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Class {
    demands: Arc<Demands>,
    pub(crate) profile: Arc<Profile>,
    /// The profile's filters.
    pub(crate) filters: PluginSet,
    pub(crate) spec: Arc<PodSpec>,
    /// Held so that its address, by which the class is found, stays its own.
    _affinity: Option<Arc<Affinity>>,
    /// The node that the pods name.
    pub(crate) node_name: Option<Arc<str>>,
    pub(crate) requests: PodRequests,
    pub(crate) fit: Fit,
    pub(crate) balanced: Option<BalancedAllocation>,
    pub(crate) node_affinity: NodeAffinity,
    /// The profile's `addedAffinity`.
    pub(crate) added_affinity: NodeAffinity,
    pub(crate) volumes: VolumeBinding,
}

impl Class {
    /// The class of a pod with these demands.
    pub(crate) fn new(pod: &Pod, profile: &Arc<Profile>, demands: Demands) -> Class {
        let requests = PodRequests::of(&pod.spec);
        let rules = pod.affinity.as_ref().map(|affinity| &affinity.node_affinity);
        Class {
            profile: Arc::clone(profile),
            filters: profile.filters.iter().copied().collect(),
            spec: Arc::clone(&pod.spec),
            _affinity: pod.affinity.clone(),
            node_name: pod.node_name.clone(),
            fit: Fit::new(&requests, &profile.node_resources_fit),
            balanced: BalancedAllocation::new(&requests, &profile.balanced_resources),
            requests,
            node_affinity: NodeAffinity::new(&pod.spec.node_selector, rules),
            added_affinity: NodeAffinity::new(&Labels::default(), Some(&profile.added_affinity)),
            volumes: VolumeBinding::new(&demands.volumes),
            demands: Arc::new(demands),
        }
    }

    pub(crate) fn relations(&self) -> &Relations {
        &self.demands.relations
    }

    /// The needs of the pods' volumes.
    pub(crate) fn needs(&self) -> &PodVolumes {
        &self.demands.volumes
    }

    /// The reason why the pods are unschedulable on any node.
    pub(crate) fn blocked(&self) -> Option<&str> {
        self.demands.blocked.as_deref()
    }

    /// The only pod of the class, if it has or had a nomination.
    pub(crate) fn nominee(&self) -> Option<&Uid> {
        self.demands.nominee.as_ref()
    }

    /// Whether the pods may preempt others.
    pub(crate) fn may_preempt(&self) -> bool {
        self.profile.preemption.is_some() && *self.spec.preemption_policy != *"Never"
    }

    /// The filters that reject a node whatever pods it has.
    pub(crate) fn rejected_by(&self, node: &Node, volumes: &Volumes) -> PluginSet {
        let tolerations = &self.spec.tolerations;
        let checks = [
            (Plugin::NodeName, node_name::fits(self.node_name.as_deref(), &node.metadata.name)),
            (Plugin::NodeUnschedulable, node_unschedulable::fits(tolerations, node)),
            (Plugin::TaintToleration, taint_toleration::fits(tolerations, &node.spec.taints)),
            (Plugin::NodeAffinity, self.added_affinity.fits(node) && self.node_affinity.fits(node)),
            (Plugin::VolumeBinding, self.volumes.reasons_on(node, volumes).next().is_none()),
            (Plugin::VolumeZone, volume_zone::fits(self.needs(), node)),
            (Plugin::NodeDeclaredFeatures, node_declared_features::fits(&self.spec, node)),
        ];
        let failed = checks.into_iter().filter(|(plugin, fits)| !fits && self.filters.contains(*plugin));
        failed.map(|(plugin, _)| plugin).collect()
    }

    /// Whether a class may have a second pod. Each pod of a DaemonSet names its node, and is a class of its own.
    fn is_shared(&self) -> bool {
        self.nominee().is_none() && self.node_affinity.names.as_ref().is_none_or(|names| names.len() > 1)
    }
}

/// All classes.
#[derive(Debug, Default)]
pub(crate) struct Classes {
    entries: Slab<ClassEntry>,
    ids: HashMap<Arc<Demands>, ClassId>,
    /// Those with columns, the last searched for at the end.
    searched: VecDeque<ClassId>,
    /// Those with a fit error.
    waiting: BTreeSet<ClassId>,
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
    /// [`Nodes::version`] at that time; none if the message can change without the nodes.
    pub(crate) version: Option<u64>,
    /// Message of the condition.
    pub(crate) message: Arc<str>,
    /// By slot, whether other pods' topology was the reason; empty if it never was.
    pub(crate) by_topology: Box<[bool]>,
    /// The nominated node of the class's only pod.
    pub(crate) nominated: Option<Slot>,
}

impl Classes {
    /// Adds a pod to its class; [`Self::leave`] removes it.
    pub(crate) fn join(&mut self, pod: &Pod, profile: &Arc<Profile>, demands: Demands) -> ClassId {
        let id = match self.ids.get(&demands) {
            Some(id) => *id,
            None => {
                self.sweep();
                let class = Class::new(pod, profile, demands);
                let key = Arc::clone(&class.demands);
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
        if self.entries[id].pods == 0 {
            self.set_fit_error(id, None);
        }
    }

    pub(crate) fn get(&self, id: ClassId) -> &Class {
        &self.entries[id].class
    }

    /// How the last attempt of a class failed.
    pub(crate) fn fit_error(&self, id: ClassId) -> Option<&FitError> {
        self.entries[id].fit_error.as_ref()
    }

    pub(crate) fn set_fit_error(&mut self, id: ClassId, fit_error: Option<FitError>) {
        match fit_error {
            Some(_) => self.waiting.insert(id),
            None => self.waiting.remove(&id),
        };
        self.entries[id].fit_error = fit_error;
    }

    /// Clears the fit errors that may be out of date, and returns their classes.
    pub(crate) fn reopen(&mut self, is_outdated: impl Fn(&Class, &FitError) -> bool) -> Vec<ClassId> {
        let is_opened =
            |id: &ClassId| self.fit_error(*id).is_some_and(|error| is_outdated(self.get(*id), error));
        let opened: Vec<ClassId> = self.waiting.iter().copied().filter(is_opened).collect();
        opened.iter().for_each(|id| self.set_fit_error(*id, None));
        opened
    }

    /// Runs a search with a class and its columns.
    pub(crate) fn search<T>(
        &mut self,
        id: ClassId,
        nodes: &Nodes,
        index: &PodIndex,
        search: impl FnOnce(&Class, &mut Columns) -> T,
    ) -> T {
        let class = &self.entries[id].class;
        if !class.is_shared() || class.blocked().is_some() {
            return search(class, &mut Columns::new(class, nodes, index));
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
        search(class, columns.get_or_insert_with(|| Box::new(Columns::new(class, nodes, index))))
    }

    /// Adds a pod to the counts of all columns, or with the `sign` -1 removes it.
    pub(crate) fn count(&mut self, slot: Slot, resident: &Resident, sign: i64) {
        self.for_each_searched(|class, columns| columns.tally.count(class, slot, resident, sign));
    }

    /// Lets the counts of all columns follow a node that has come, changed or gone.
    pub(crate) fn move_node(&mut self, nodes: &Nodes, slot: Slot) {
        self.for_each_searched(|class, columns| columns.tally.move_node(class, nodes, slot));
    }

    pub(crate) fn for_each_searched(&mut self, mut visit: impl FnMut(&Class, &mut Columns)) {
        for id in &self.searched {
            let ClassEntry { class, columns, .. } = &mut self.entries[*id];
            visit(class, columns.as_mut().expect("a searched class has columns"));
        }
    }

    /// Forgets classes without pods or columns, once there are twice as many classes as after the last time.
    fn sweep(&mut self) {
        if self.entries.len() < self.swept_at.max(SWEPT_FROM) {
            return;
        }
        let Classes { entries: held, ids, swept_at, .. } = self;
        held.retain(|_, held| held.pods > 0 || held.columns.is_some());
        ids.retain(|_, id| held.contains(*id));
        *swept_at = held.len() * 2;
    }
}
