//! The node cache, in columns: a vector for each property, with a slot for each node.
//!
//! # Invariants
//! - A node keeps its slot as long as it exists or has pods or nominees.
//! - Its sums are those of its pods. Amounts wrap as in Go, so a pod that is removed leaves no trace.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/backend/cache`, `framework.NodeInfo`.

use std::sync::{Arc, OnceLock};

use keelson_client::views::{Node, Pod, Uid};

use crate::hash::HashMap;
use crate::node_tree::NodeTree;
use crate::plugins::image_locality::Images;
use crate::plugins::node_ports::HostPort;
use crate::plugins::node_volume_limits::Mounted;
use crate::requests::{Resource, ResourceName, Usage};
use crate::topology::{Domains, TermId};

/// The index of a node in every column.
pub(crate) type Slot = usize;

/// A pod on a node, or nominated for it.
#[derive(Clone, Debug)]
pub(crate) struct Resident {
    pub(crate) pod: Arc<Pod>,
    pub(crate) usage: Arc<Usage>,
    /// The affinity terms that it holds.
    pub(crate) terms: Box<[TermId]>,
}

impl Resident {
    /// Takes a newer state of the pod if it is the same to all sums and counts; returns whether it is.
    pub(crate) fn follow(&mut self, new: &Arc<Pod>) -> bool {
        let old = &self.pod;
        let is_same = old.metadata.labels == new.metadata.labels
            && old.metadata.is_deleting() == new.metadata.is_deleting()
            && old.affinity == new.affinity
            && (Usage::has_same_inputs(old, new) || *self.usage == Usage::of(new));
        if is_same {
            self.pod = Arc::clone(new);
        }
        is_same
    }
}

/// The part of a node that has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// Its resources or images.
    Room,
    /// Its labels, taints, features or cordon, or it is new.
    Static,
}

/// Amounts of each node.
#[derive(Debug, Default)]
pub(crate) struct Amounts {
    /// Thousandths of a core.
    pub(crate) cpu: Vec<i64>,
    /// Bytes.
    pub(crate) memory: Vec<i64>,
    /// Bytes.
    pub(crate) ephemeral_storage: Vec<i64>,
    /// Extended resources and the like; few nodes have any.
    pub(crate) scalars: Vec<Vec<(Arc<str>, i64)>>,
}

impl Amounts {
    fn push(&mut self) {
        self.cpu.push(0);
        self.memory.push(0);
        self.ephemeral_storage.push(0);
        self.scalars.push(Vec::new());
    }

    fn set(&mut self, slot: Slot, Resource { cpu, memory, ephemeral_storage, scalars }: &Resource) {
        self.cpu[slot] = *cpu;
        self.memory[slot] = *memory;
        self.ephemeral_storage[slot] = *ephemeral_storage;
        self.scalars[slot] = scalars.to_vec();
    }

    /// Adds the amounts `sign` times.
    fn add(&mut self, slot: Slot, amounts: &Resource, sign: i64) {
        add(&mut self.cpu[slot], amounts.cpu, sign);
        add(&mut self.memory[slot], amounts.memory, sign);
        add(&mut self.ephemeral_storage[slot], amounts.ephemeral_storage, sign);
        let held = &mut self.scalars[slot];
        for (name, amount) in &amounts.scalars {
            match held.iter_mut().find(|(known, _)| known == name) {
                Some((_, held)) => add(held, *amount, sign),
                None => held.push((Arc::clone(name), amount.wrapping_mul(sign))),
            }
        }
        held.retain(|(_, amount)| *amount != 0);
    }

    /// The amount of one resource.
    #[inline]
    pub(crate) fn get(&self, slot: Slot, name: &ResourceName) -> i64 {
        match name {
            ResourceName::Cpu => self.cpu[slot],
            ResourceName::Memory => self.memory[slot],
            ResourceName::EphemeralStorage => self.ephemeral_storage[slot],
            ResourceName::Scalar(name) => {
                self.scalars[slot].iter().find(|(held, _)| held == name).map_or(0, |(_, amount)| *amount)
            }
        }
    }
}

fn add(held: &mut i64, amount: i64, sign: i64) {
    *held = held.wrapping_add(amount.wrapping_mul(sign));
}

#[derive(Debug, Default)]
pub(crate) struct Nodes {
    slots: HashMap<Arc<str>, Slot>,
    free: Vec<Slot>,
    tree: NodeTree,
    /// Made when it is needed, since thousands of nodes come at once.
    order: OnceLock<Vec<Slot>>,
    /// Grows with every change.
    version: u64,
    /// [`Self::version`] as of a node's last [`Change::Static`].
    pub(crate) changed: Vec<u64>,
    /// The same for any change of the node, its pods or its nominees.
    pub(crate) touched: Vec<u64>,
    /// Names; empty for a free slot.
    pub(crate) name: Vec<Arc<str>>,
    /// None for a node whose pods were observed before it, or outlive it.
    pub(crate) node: Vec<Option<Arc<Node>>>,
    /// Resources for pods.
    pub(crate) allocatable: Amounts,
    /// Number of pods that a node takes.
    pub(crate) pods_max: Vec<i64>,
    /// Resources that pods have reserved.
    pub(crate) requested: Amounts,
    /// Reserved cores, with defaults for pods without requests.
    pub(crate) non_zero_cpu: Vec<i64>,
    /// Reserved memory, with defaults for pods without requests.
    pub(crate) non_zero_memory: Vec<i64>,
    /// The pods, bound or assumed.
    pub(crate) residents: Vec<Vec<Resident>>,
    /// The pending pods that are nominated for it; they are in no sum.
    pub(crate) nominees: Vec<Vec<Resident>>,
    /// Host ports of pods.
    pub(crate) ports: Vec<Vec<HostPort>>,
    /// Volumes of pods; forgotten with each change of [`Self::touched`].
    pub(crate) mounted: Vec<Mounted>,
    /// Number of pods by priority.
    priorities: Vec<Vec<(i32, u32)>>,
    /// Images by name.
    pub(crate) images: Images,
    /// The values of labels.
    pub(crate) domains: Domains,
}

impl Nodes {
    /// Version of all that is here.
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// Nodes in the order of the search.
    pub(crate) fn order(&self) -> &[Slot] {
        self.order.get_or_init(|| self.tree.list())
    }

    /// Number of slots, free ones included.
    pub(crate) fn len(&self) -> usize {
        self.name.len()
    }

    /// The slot of a node.
    pub(crate) fn slot(&self, name: &str) -> Option<Slot> {
        self.slots.get(name).copied()
    }

    /// The same, if the node exists.
    pub(crate) fn existing(&self, name: &str) -> Option<Slot> {
        self.slot(name).filter(|slot| self.node[*slot].is_some())
    }

    /// Whether no node exists.
    pub(crate) fn is_empty(&self) -> bool {
        self.tree.is_empty()
    }

    /// The amount of a resource that is not requested yet.
    #[inline]
    pub(crate) fn free(&self, slot: Slot, name: &ResourceName) -> i64 {
        self.allocatable.get(slot, name).wrapping_sub(self.requested.get(slot, name))
    }

    /// The number of pods that a node still takes.
    pub(crate) fn free_pods(&self, slot: Slot) -> i64 {
        self.pods_max[slot].saturating_sub(self.residents[slot].len() as i64)
    }

    /// The pods of a node.
    pub(crate) fn pods(&self, slot: Slot) -> impl Iterator<Item = &Pod> + Clone {
        self.residents[slot].iter().map(|resident| &*resident.pod)
    }

    /// Takes a node as it is now. Returns its slot if something that the scheduler looks at has changed.
    pub(crate) fn apply(&mut self, node: &Arc<Node>) -> Option<(Slot, Change)> {
        let slot = self.slot_or_new(&node.metadata.name);
        let old = self.node[slot].replace(Arc::clone(node));
        let is_static = |old: &Node| {
            old.spec.unschedulable == node.spec.unschedulable
                && old.spec.taints == node.spec.taints
                && old.status.declared_features == node.status.declared_features
                && old.metadata.labels == node.metadata.labels
        };
        let is_same = old.as_deref().is_some_and(is_static);
        let has_same_room = old.as_ref().is_some_and(|old| old.status.allocatable == node.status.allocatable);
        let has_same_images = old.as_ref().is_some_and(|old| old.status.images == node.status.images);
        if is_same && has_same_room && has_same_images {
            return None;
        }
        let is_moved = match &old {
            Some(old) => self.tree.update(slot, old, node),
            None => {
                self.tree.add(slot, node);
                true
            }
        };
        if is_moved {
            self.order.take();
        }
        if !has_same_images {
            self.images.remove(slot, old.as_deref());
            self.images.add(slot, node);
        }
        self.allocatable.set(slot, &Resource::of(node.status.allocatable.iter()));
        self.pods_max[slot] = node.status.allocatable.get("pods").unwrap_or_default();
        self.touch(slot);
        if is_same {
            return Some((slot, Change::Room));
        }
        // The new labels go first: a value that stays keeps its number.
        self.domains.add(slot, &node.metadata.labels);
        old.iter().for_each(|old| self.domains.remove(&old.metadata.labels));
        self.changed[slot] = self.version;
        Some((slot, Change::Static))
    }

    /// Has a node looked at again, since something outside it has changed that the filters read.
    pub(crate) fn invalidate(&mut self, slot: Slot) {
        self.touch(slot);
        self.changed[slot] = self.version;
    }

    /// The same for all nodes.
    pub(crate) fn invalidate_all(&mut self) {
        (0..self.len()).for_each(|slot| self.invalidate(slot));
    }

    /// Removes a node, and returns its slot. Its pods keep that until they are gone, too.
    pub(crate) fn delete(&mut self, name: &str) -> Option<Slot> {
        let slot = self.slot(name)?;
        let node = self.node[slot].take()?;
        self.tree.remove(slot, &node);
        self.order.take();
        self.images.remove(slot, Some(&node));
        self.domains.remove(&node.metadata.labels);
        self.touch(slot);
        self.free_if_unused(slot);
        Some(slot)
    }

    /// Adds a pod to a node, which may be unknown yet. Returns the slot, and the pod's place among its residents.
    pub(crate) fn add_pod(&mut self, node: &Arc<str>, resident: Resident) -> (Slot, usize) {
        let (slot, usage) = (self.slot_or_new(node), &resident.usage);
        self.count(slot, usage, 1);
        self.ports[slot].extend_from_slice(&usage.ports);
        let priorities = &mut self.priorities[slot];
        match priorities.iter_mut().find(|(priority, _)| *priority == usage.priority) {
            Some((_, count)) => *count += 1,
            None => priorities.push((usage.priority, 1)),
        }
        self.residents[slot].push(resident);
        (slot, self.residents[slot].len() - 1)
    }

    /// Removes the pod at a place, which the node's last pod takes.
    pub(crate) fn remove_pod(&mut self, slot: Slot, place: usize) -> Resident {
        let resident = self.residents[slot].swap_remove(place);
        let usage = &resident.usage;
        self.count(slot, usage, -1);
        for port in &usage.ports {
            let held = &mut self.ports[slot];
            let at = held.iter().position(|held| held == port).expect("the ports of a pod are held");
            held.swap_remove(at);
        }
        let priorities = &mut self.priorities[slot];
        let at = priorities.iter().position(|(priority, _)| *priority == usage.priority);
        let at = at.expect("the priority of a pod is counted");
        priorities[at].1 -= 1;
        if priorities[at].1 == 0 {
            priorities.swap_remove(at);
        }
        self.free_if_unused(slot);
        resident
    }

    /// Nominates a node, which may be unknown, for a pod. Returns the slot.
    pub(crate) fn add_nominee(&mut self, node: &Arc<str>, nominee: Resident) -> Slot {
        let slot = self.slot_or_new(node);
        self.nominees[slot].push(nominee);
        self.touch(slot);
        slot
    }

    pub(crate) fn nominee(&mut self, slot: Slot, pod: &Uid) -> &mut Resident {
        let found = self.nominees[slot].iter_mut().find(|nominee| nominee.pod.metadata.uid == *pod);
        found.expect("a nominated pod is among the nominees of its node")
    }

    /// The reverse of [`Self::add_nominee`].
    pub(crate) fn remove_nominee(&mut self, slot: Slot, pod: &Uid) -> Resident {
        let place = self.nominees[slot].iter().position(|nominee| nominee.pod.metadata.uid == *pod);
        let nominee =
            self.nominees[slot].remove(place.expect("a nominated pod is among the nominees of its node"));
        self.touch(slot);
        self.free_if_unused(slot);
        nominee
    }

    /// The pods of a node that are of lower priority.
    pub(crate) fn below(&self, slot: Slot, priority: i32) -> impl Iterator<Item = &Resident> {
        self.residents[slot].iter().filter(move |resident| resident.usage.priority < priority)
    }

    /// Whether a node has a pod of lower priority.
    pub(crate) fn has_below(&self, slot: Slot, priority: i32) -> bool {
        self.priorities[slot].iter().any(|(held, _)| *held < priority)
    }

    fn count(&mut self, slot: Slot, usage: &Usage, sign: i64) {
        self.requested.add(slot, &usage.resource, sign);
        let [cpu, memory] = usage.non_zero;
        add(&mut self.non_zero_cpu[slot], cpu, sign);
        add(&mut self.non_zero_memory[slot], memory, sign);
        self.touch(slot);
    }

    fn touch(&mut self, slot: Slot) {
        self.version += 1;
        self.touched[slot] = self.version;
        self.mounted[slot].take();
    }

    fn slot_or_new(&mut self, name: &Arc<str>) -> Slot {
        if let Some(slot) = self.slot(name) {
            return slot;
        }
        let slot = self.free.pop().unwrap_or_else(|| {
            self.changed.push(0);
            self.touched.push(0);
            self.residents.push(Vec::new());
            self.nominees.push(Vec::new());
            self.name.push(Arc::default());
            self.node.push(None);
            self.allocatable.push();
            self.requested.push();
            self.ports.push(Vec::new());
            self.mounted.push(Mounted::new());
            self.priorities.push(Vec::new());
            for column in [&mut self.pods_max, &mut self.non_zero_cpu, &mut self.non_zero_memory] {
                column.push(0);
            }
            self.name.len() - 1
        });
        self.name[slot] = Arc::clone(name);
        self.slots.insert(Arc::clone(name), slot);
        slot
    }

    fn free_if_unused(&mut self, slot: Slot) {
        if self.node[slot].is_none() && self.residents[slot].is_empty() && self.nominees[slot].is_empty() {
            self.slots.remove(&*std::mem::take(&mut self.name[slot]));
            self.free.push(slot);
        }
    }
}
