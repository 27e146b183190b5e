//! The cached results of one class for each node.
//!
//! # Invariants
//! - A refreshed row equals a fresh computation. A placement changes one node, so the next decision computes one row.

use crate::class::Class;
use crate::nodes::{Nodes, Slot};
use crate::plugins::{
    Plugin, PluginSet, node_ports, node_volume_limits, taint_toleration, volume_restrictions,
};
use crate::topology::{PodIndex, Tally};
use crate::volumes::Volumes;

/// The results that depend on nothing but the node and its pods.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Row {
    /// [`Nodes::touched`] as of the last look at the node.
    seen: u64,
    /// Raw score of TaintToleration.
    pub(crate) taints: i32,
    /// Raw score of NodeAffinity.
    pub(crate) affinity: i32,
    /// The filters that reject the node whatever pods it has.
    pub(crate) rejected_by: PluginSet,
    /// Whether none does, and resources, ports, attachments, disks and claims are free.
    pub(crate) is_open: bool,
    /// Whether the node has nominated pods.
    pub(crate) has_nominees: bool,
    /// Score of NodeResourcesFit.
    pub(crate) fit: i8,
    /// Score of NodeResourcesBalancedAllocation.
    pub(crate) balanced: i8,
    /// Score of ImageLocality.
    pub(crate) image: i8,
    /// Score of VolumeBinding.
    pub(crate) volumes: i8,
}

#[derive(Debug, Default)]
pub(crate) struct Columns {
    /// By slot.
    pub(crate) rows: Vec<Row>,
    pub(crate) tally: Tally,
    /// Version of the images, and number of nodes, of the last look at them.
    images: (u64, usize),
}

impl Columns {
    /// Columns with the counts as of now, and no rows yet.
    pub(crate) fn new(class: &Class, nodes: &Nodes, index: &PodIndex) -> Columns {
        match class.blocked() {
            Some(_) => Columns::default(),
            None => Columns { tally: Tally::new(class, nodes, index), ..Columns::default() },
        }
    }

    /// Looks again at those of these nodes that have changed.
    pub(crate) fn refresh(&mut self, class: &Class, nodes: &Nodes, volumes: &Volumes, slots: &[Slot]) {
        self.rows.resize(nodes.len(), Row::default());
        for &slot in slots {
            if self.rows[slot].seen != nodes.touched[slot] {
                check(&mut self.rows[slot], class, nodes, volumes, slot);
            }
        }
    }

    /// Scores the images again, if any node's have changed.
    pub(crate) fn refresh_images(&mut self, class: &Class, nodes: &Nodes) {
        let images = (nodes.images.version, nodes.order().len());
        if self.images != images {
            self.rows.iter_mut().for_each(|row| row.image = 0);
            for (slot, score) in nodes.images.scores(&class.spec, images.1) {
                self.rows[slot].image = narrow(score);
            }
            self.images = images;
        }
    }
}

fn check(row: &mut Row, class: &Class, nodes: &Nodes, volumes: &Volumes, slot: Slot) {
    let node = nodes.node[slot].as_ref().expect("a searched node exists");
    if row.seen < nodes.changed[slot] {
        let taints = taint_toleration::score(&class.spec.tolerations, &node.spec.taints);
        let affinity = class.node_affinity.score(node) + class.added_affinity.score(node);
        row.rejected_by = class.rejected_by(node, volumes);
        row.taints = i32::try_from(taints).unwrap_or(i32::MAX);
        row.affinity = i32::try_from(affinity).unwrap_or(i32::MAX);
        row.volumes = narrow(class.volumes.score(node));
    }
    let needs = class.needs();
    let is_off = |plugin| !class.filters.contains(plugin);
    row.seen = nodes.touched[slot];
    row.has_nominees = !nodes.nominees[slot].is_empty();
    row.is_open = row.rejected_by.is_empty()
        && (is_off(Plugin::NodeResourcesFit) || class.fit.fits(nodes, slot))
        && (is_off(Plugin::NodePorts) || node_ports::fits(&class.requests.ports, &nodes.ports[slot]))
        && (is_off(Plugin::NodeVolumeLimits)
            || !node_volume_limits::applies(needs)
            || node_volume_limits::fits(needs, volumes, node, nodes.pods(slot), &nodes.mounted[slot]))
        && (is_off(Plugin::VolumeRestrictions)
            || needs.taken == 0
                && (!volume_restrictions::has_disks(needs)
                    || volume_restrictions::disks_fit(needs, nodes.pods(slot))));
    (row.fit, row.balanced) = (0, 0);
    if row.is_open {
        row.fit = narrow(class.fit.score(&class.profile.node_resources_fit.strategy, nodes, slot));
        row.balanced = class.balanced.as_ref().map_or(0, |balanced| narrow(balanced.score(nodes, slot)));
    }
}

/// A score in a byte. Only amounts that wrap give one outside 0 to 100.
fn narrow(score: i64) -> i8 {
    score.clamp(0, 100) as i8
}
