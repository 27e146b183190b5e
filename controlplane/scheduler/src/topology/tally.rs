//! The counts of one class's rules, by domain.
//!
//! # Invariants
//! - A pod that comes or goes costs one evaluation of each rule, and a node one for each of its pods.

use keelson_client::views::Node;

use super::{PodIndex, Rule};
use crate::class::Class;
use crate::nodes::{Nodes, Resident, Slot};
use crate::plugins::pod_topology_spread::HOSTNAME;
use crate::plugins::taint_toleration;

/// A node under one rule.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Place {
    /// 0 for a node without the label, as for the empty value.
    pub(crate) domain: u32,
    pub(crate) has_label: bool,
    /// Whether the node and its pods are counted.
    pub(crate) is_counted: bool,
}

/// The counts of one rule.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    /// By slot.
    pub(crate) places: Vec<Place>,
    /// The weights of the counted pods, by domain.
    pub(crate) pods: Vec<i64>,
    /// The number of counted nodes, by domain.
    pub(crate) nodes: Vec<u32>,
    /// The sum of [`Self::pods`].
    pub(crate) total: i64,
}

impl Counts {
    /// The count of a node's domain.
    pub(crate) fn at(&self, slot: Slot) -> i64 {
        self.pods[self.places[slot].domain as usize]
    }

    fn add(&mut self, slot: Slot, weight: i64) {
        if let Some(place) = self.places.get(slot).filter(|place| place.is_counted) {
            self.pods[place.domain as usize] += weight;
            self.total += weight;
        }
    }

    /// Gives a node another place; its pods are not moved.
    fn set(&mut self, slot: Slot, new: Place) {
        if self.places.len() <= slot {
            self.places.resize(slot + 1, Place::default());
        }
        if self.pods.len() <= new.domain as usize {
            self.pods.resize(new.domain as usize + 1, 0);
            self.nodes.resize(new.domain as usize + 1, 0);
        }
        let old = std::mem::replace(&mut self.places[slot], new);
        self.nodes[old.domain as usize] -= u32::from(old.is_counted);
        self.nodes[new.domain as usize] += u32::from(new.is_counted);
    }
}

/// The counts of the hard and the soft rules of a class, in their order.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) hard: Vec<Counts>,
    pub(crate) soft: Vec<Counts>,
}

impl Tally {
    /// The counts in the cluster as it is now.
    pub(crate) fn new(class: &Class, nodes: &Nodes, index: &PodIndex) -> Tally {
        let all = |rules: &[Rule], is_hard: bool| -> Vec<Counts> {
            let one = |rule: &Rule| {
                let mut counts = Counts { places: vec![Place::default(); nodes.len()], ..Counts::default() };
                for &slot in nodes.order() {
                    counts.set(slot, place(class, rule, is_hard, nodes, slot));
                }
                index.visit(rule, |slot, weight| counts.add(slot, weight));
                counts
            };
            rules.iter().map(one).collect()
        };
        Tally { hard: all(&class.relations().hard, true), soft: all(&class.relations().soft, false) }
    }

    /// Adds a pod to a node, or with the `sign` -1 removes it.
    pub(crate) fn count(&mut self, class: &Class, slot: Slot, resident: &Resident, sign: i64) {
        for (rule, counts, _) in self.rules(class) {
            counts.add(slot, rule.weight(resident) * sign);
        }
    }

    /// Follows a node that has come, changed or gone.
    pub(crate) fn move_node(&mut self, class: &Class, nodes: &Nodes, slot: Slot) {
        for (rule, counts, is_hard) in self.rules(class) {
            let weight: i64 = nodes.residents[slot].iter().map(|resident| rule.weight(resident)).sum();
            counts.add(slot, -weight);
            counts.set(slot, place(class, rule, is_hard, nodes, slot));
            counts.add(slot, weight);
        }
    }

    fn rules<'a>(&'a mut self, class: &'a Class) -> impl Iterator<Item = (&'a Rule, &'a mut Counts, bool)> {
        let hard =
            class.relations().hard.iter().zip(&mut self.hard).map(|(rule, counts)| (rule, counts, true));
        hard.chain(
            class.relations().soft.iter().zip(&mut self.soft).map(|(rule, counts)| (rule, counts, false)),
        )
    }
}

fn place(class: &Class, rule: &Rule, is_hard: bool, nodes: &Nodes, slot: Slot) -> Place {
    let Some(node) = nodes.node[slot].as_deref() else { return Place::default() };
    let domain = nodes.domains.of(slot, &node.metadata.labels, &rule.topology_key);
    let mut place =
        Place { domain: domain.unwrap_or(0), has_label: domain.is_some(), is_counted: domain.is_some() };
    let Some(spread) = rule.spread() else { return place };
    if !is_hard && *rule.topology_key == *HOSTNAME {
        // Upstream scores by the pods of the node itself, even where two nodes have one hostname.
        return Place { domain: u32::try_from(slot).expect("slots are few"), is_counted: true, ..place };
    }
    let siblings = if is_hard { &class.relations().hard } else { &class.relations().soft };
    place.is_counted = (spread.is_lenient || has_spread_keys(siblings, node))
        && (!spread.honors_affinity || class.node_affinity.fits(node))
        && (!spread.honors_taints || taint_toleration::fits(&class.spec.tolerations, &node.spec.taints));
    place
}

fn has_spread_keys(rules: &[Rule], node: &Node) -> bool {
    let mut constraints = rules.iter().filter(|rule| rule.spread().is_some());
    constraints.all(|rule| node.metadata.labels.get(&rule.topology_key).is_some())
}
