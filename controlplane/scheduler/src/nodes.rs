//! The node cache, in columns: a vector for each property, with a slot for each node.
//!
//! # Invariants
//! - A node keeps its slot as long as it exists or has pods.
//! - Its sums are those of its pods. Amounts wrap as in Go, so a pod that is removed leaves no trace.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/backend/cache`, `framework.NodeInfo`.

use std::collections::HashMap;
use std::sync::Arc;

use keelson_client::views::Node;

use crate::node_tree::NodeTree;
use crate::plugins::image_locality::Images;
use crate::plugins::node_ports::HostPort;
use crate::requests::{Resource, Usage};

/// The index of a node in every column.
pub(crate) type Slot = usize;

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

    /// The amount of a scalar resource.
    pub(crate) fn scalar(&self, slot: Slot, name: &str) -> i64 {
        self.scalars[slot].iter().find(|(held, _)| **held == *name).map_or(0, |(_, amount)| *amount)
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
    order: Vec<Slot>,
    /// Grows with every change.
    version: u64,
    /// [`Self::version`] as of the last change of a node's spec, labels or name.
    pub(crate) static_version: u64,
    /// The same by node.
    pub(crate) changed: Vec<u64>,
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
    /// Number of pods.
    pub(crate) pods: Vec<i64>,
    /// Host ports of pods.
    pub(crate) ports: Vec<Vec<HostPort>>,
    /// Number of pods by priority.
    priorities: Vec<Vec<(i32, u32)>>,
    /// Images by name.
    pub(crate) images: Images,
}

impl Nodes {
    /// Version of all that is here.
    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// Nodes in the order of the search.
    pub(crate) fn order(&self) -> &[Slot] {
        &self.order
    }

    /// Number of slots, free ones included.
    pub(crate) fn len(&self) -> usize {
        self.name.len()
    }

    /// The slot of a node.
    pub(crate) fn slot(&self, name: &str) -> Option<Slot> {
        self.slots.get(name).copied()
    }

    /// Takes a node as it is now. Returns its slot if something that the scheduler looks at has changed.
    pub(crate) fn apply(&mut self, node: &Arc<Node>) -> Option<Slot> {
        let slot = self.slot_or_new(&node.metadata.name);
        let old = self.node[slot].replace(Arc::clone(node));
        let is_static = |old: &Node| {
            old.spec.unschedulable == node.spec.unschedulable
                && old.spec.taints == node.spec.taints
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
            self.order = self.tree.list();
        }
        if !has_same_images {
            self.images.remove(slot, old.as_deref());
            self.images.add(slot, node);
        }
        self.allocatable.set(slot, &Resource::of(node.status.allocatable.iter()));
        self.pods_max[slot] = node.status.allocatable.get("pods").unwrap_or_default();
        self.version += 1;
        if !is_same {
            (self.static_version, self.changed[slot]) = (self.version, self.version);
        }
        Some(slot)
    }

    /// Removes a node. Its pods keep the slot until they are gone, too.
    pub(crate) fn delete(&mut self, name: &str) {
        let Some(slot) = self.slot(name) else { return };
        let Some(node) = self.node[slot].take() else { return };
        self.tree.remove(slot, &node);
        self.order = self.tree.list();
        self.images.remove(slot, Some(&node));
        self.version += 1;
        (self.static_version, self.changed[slot]) = (self.version, self.version);
        self.free_if_unused(slot);
    }

    /// Adds a pod to a node, which may be unknown yet. Returns the slot.
    pub(crate) fn add_pod(&mut self, node: &Arc<str>, usage: &Usage) -> Slot {
        let slot = self.slot_or_new(node);
        self.count(slot, usage, 1);
        self.ports[slot].extend_from_slice(&usage.ports);
        let priorities = &mut self.priorities[slot];
        match priorities.iter_mut().find(|(priority, _)| *priority == usage.priority) {
            Some((_, count)) => *count += 1,
            None => priorities.push((usage.priority, 1)),
        }
        slot
    }

    /// Removes a pod that [`Self::add_pod`] added with the same usage.
    pub(crate) fn remove_pod(&mut self, slot: Slot, usage: &Usage) {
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
        self.pods[slot] += sign;
        self.version += 1;
        assert!(self.pods[slot] >= 0, "a pod is removed once");
    }

    fn slot_or_new(&mut self, name: &Arc<str>) -> Slot {
        if let Some(slot) = self.slot(name) {
            return slot;
        }
        let slot = self.free.pop().unwrap_or_else(|| {
            self.changed.push(0);
            self.name.push(Arc::default());
            self.node.push(None);
            self.allocatable.push();
            self.requested.push();
            self.ports.push(Vec::new());
            self.priorities.push(Vec::new());
            for column in
                [&mut self.pods_max, &mut self.non_zero_cpu, &mut self.non_zero_memory, &mut self.pods]
            {
                column.push(0);
            }
            self.name.len() - 1
        });
        self.name[slot] = Arc::clone(name);
        self.slots.insert(Arc::clone(name), slot);
        slot
    }

    fn free_if_unused(&mut self, slot: Slot) {
        if self.node[slot].is_none() && self.pods[slot] == 0 {
            self.slots.remove(&*std::mem::take(&mut self.name[slot]));
            self.free.push(slot);
        }
    }
}
