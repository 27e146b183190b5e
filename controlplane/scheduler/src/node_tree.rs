//! Order in which nodes are searched: round-robin over zones.
//!
//! # Invariants
//! - Zones, and the nodes of a zone, are in order of arrival.
//! - A node that comes back is the last of its zone.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/backend/cache/node_tree.go`, k8s.io/component-helpers `node/topology`.

use std::sync::Arc;

use keelson_client::views::{Labels, Node};

use crate::nodes::Slot;

/// Region and zone of a node; both are empty for nodes without them.
type Zone = [Arc<str>; 2];

#[derive(Debug, Default)]
pub(crate) struct NodeTree {
    zones: Vec<(Zone, Vec<Slot>)>,
}

impl NodeTree {
    /// Adds a node.
    pub(crate) fn add(&mut self, slot: Slot, node: &Node) {
        let zone = zone(&node.metadata.labels);
        match self.zones.iter_mut().find(|(held, _)| *held == zone) {
            Some((_, slots)) => slots.push(slot),
            None => self.zones.push((zone, vec![slot])),
        }
    }

    /// Removes a node.
    pub(crate) fn remove(&mut self, slot: Slot, node: &Node) {
        let zone = zone(&node.metadata.labels);
        if let Some(at) = self.zones.iter().position(|(held, _)| *held == zone) {
            let slots = &mut self.zones[at].1;
            slots.retain(|held| *held != slot);
            if slots.is_empty() {
                self.zones.remove(at);
            }
        }
    }

    /// Moves a node whose zone has changed; returns whether it has.
    pub(crate) fn update(&mut self, slot: Slot, old: &Node, new: &Node) -> bool {
        let is_moved = zone(&old.metadata.labels) != zone(&new.metadata.labels);
        if is_moved {
            self.remove(slot, old);
            self.add(slot, new);
        }
        is_moved
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.zones.is_empty()
    }

    /// All nodes: the first of each zone, then the second of each, and so on.
    pub(crate) fn list(&self) -> Vec<Slot> {
        let longest = self.zones.iter().map(|(_, slots)| slots.len()).max().unwrap_or_default();
        let round = |at: usize| self.zones.iter().filter_map(move |(_, slots)| slots.get(at).copied());
        (0..longest).flat_map(round).collect()
    }
}

/// The older labels go first, as upstream.
fn zone(labels: &Labels) -> Zone {
    let either =
        |older: &str, newer: &str| labels.get(older).or_else(|| labels.get(newer)).unwrap_or_default().into();
    [
        either("failure-domain.beta.kubernetes.io/region", "topology.kubernetes.io/region"),
        either("failure-domain.beta.kubernetes.io/zone", "topology.kubernetes.io/zone"),
    ]
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn node(zone: &str) -> Node {
        let labels = json!({ "topology.kubernetes.io/zone": zone });
        serde_json::from_value(json!({ "metadata": { "labels": labels } })).expect("a node")
    }

    #[test]
    fn zones_take_turns() {
        let mut tree = NodeTree::default();
        for (slot, zone) in ["a", "a", "b", "a", "c", "b"].into_iter().enumerate() {
            tree.add(slot, &node(zone));
        }
        assert_eq!(tree.list(), [0, 2, 4, 1, 5, 3]);
        tree.remove(0, &node("a"));
        tree.add(0, &node("a"));
        assert_eq!(tree.list(), [1, 2, 4, 3, 5, 0], "a node that comes back is the last of its zone");
        assert!(tree.update(4, &node("c"), &node("b")) && !tree.update(4, &node("b"), &node("b")));
        assert_eq!(tree.list(), [1, 2, 3, 5, 0, 4]);
    }
}
