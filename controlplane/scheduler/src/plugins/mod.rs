//! Plugins, a module for each under upstream's name.
//!
//! # Invariants
//! - Pure functions of a pod and a node.
//! - Texts are upstream's.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/framework/plugins`.

pub(crate) mod image_locality;
pub(crate) mod inter_pod_affinity;
pub(crate) mod node_affinity;
pub(crate) mod node_declared_features;
pub(crate) mod node_name;
pub(crate) mod node_ports;
pub(crate) mod node_resources_balanced_allocation;
pub(crate) mod node_resources_fit;
pub(crate) mod node_unschedulable;
pub(crate) mod node_volume_limits;
pub(crate) mod pod_topology_spread;
pub(crate) mod priority_sort;
pub(crate) mod scheduling_gates;
pub(crate) mod taint_toleration;
pub(crate) mod volume_binding;
pub(crate) mod volume_restrictions;
pub(crate) mod volume_zone;

use std::fmt;

/// The highest score of a node.
pub(crate) const SCORE_MAX: i64 = 100;

/// A plugin that rejects or scores nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Plugin {
    /// `spec.nodeName`.
    NodeName,
    /// Cordoned nodes.
    NodeUnschedulable,
    /// Taints.
    TaintToleration,
    /// `spec.nodeSelector` and `spec.affinity.nodeAffinity`.
    NodeAffinity,
    /// Host ports.
    NodePorts,
    /// Room on the node; scores the least allocated one highest.
    NodeResourcesFit,
    /// Claims that serve one pod at a time.
    VolumeRestrictions,
    /// Nodes that reach the pod's volumes, or can get them; scores the most free space highest.
    VolumeBinding,
    /// The number of volumes that a driver can attach to a node.
    NodeVolumeLimits,
    /// The zone labels of volumes.
    VolumeZone,
    /// `spec.topologySpreadConstraints`, and the default constraints.
    PodTopologySpread,
    /// Affinity and anti-affinity between pods.
    InterPodAffinity,
    /// Features that a node must declare.
    NodeDeclaredFeatures,
    /// Scores equal shares of cores and memory.
    NodeResourcesBalancedAllocation,
    /// Scores nodes that have the images.
    ImageLocality,
}

impl Plugin {
    /// Upstream's name.
    pub fn name(self) -> &'static str {
        match self {
            Plugin::NodeName => "NodeName",
            Plugin::NodeUnschedulable => "NodeUnschedulable",
            Plugin::TaintToleration => "TaintToleration",
            Plugin::NodeAffinity => "NodeAffinity",
            Plugin::NodePorts => "NodePorts",
            Plugin::NodeResourcesFit => "NodeResourcesFit",
            Plugin::VolumeRestrictions => "VolumeRestrictions",
            Plugin::VolumeBinding => "VolumeBinding",
            Plugin::NodeVolumeLimits => "NodeVolumeLimits",
            Plugin::VolumeZone => "VolumeZone",
            Plugin::PodTopologySpread => "PodTopologySpread",
            Plugin::InterPodAffinity => "InterPodAffinity",
            Plugin::NodeDeclaredFeatures => "NodeDeclaredFeatures",
            Plugin::NodeResourcesBalancedAllocation => "NodeResourcesBalancedAllocation",
            Plugin::ImageLocality => "ImageLocality",
        }
    }
}

impl fmt::Display for Plugin {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name())
    }
}

/// Some plugins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PluginSet(u16);

impl PluginSet {
    pub(crate) fn contains(self, plugin: Plugin) -> bool {
        self.0 & 1 << plugin as u16 != 0
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }
}

impl FromIterator<Plugin> for PluginSet {
    fn from_iter<I: IntoIterator<Item = Plugin>>(plugins: I) -> PluginSet {
        PluginSet(plugins.into_iter().fold(0, |set, plugin| set | 1 << plugin as u16))
    }
}

/// A function of raw scores that remembers its last results. Thousands of nodes have a few raw scores, and each needs a division.
pub(crate) fn memoized(normalize: impl Fn(i64) -> i64) -> impl FnMut(i64) -> i64 {
    let mut known = [None; 32];
    move |raw| match &mut known[(raw & 31) as usize] {
        Some((held, score)) if *held == raw => *score,
        entry => entry.insert((raw, normalize(raw))).1,
    }
}

/// A raw score as a share of the highest one, 0 to 100. Source: `plugins/helper` (`DefaultNormalizeScore`).
pub(crate) fn normalized(score: i64, highest: i64, is_reversed: bool) -> i64 {
    let share = if highest == 0 { 0 } else { SCORE_MAX * score / highest };
    if is_reversed { SCORE_MAX - share } else { share }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scores_are_normalized_by_the_highest() {
        assert_eq!([0, 1, 2, 3].map(|score| normalized(score, 3, false)), [0, 33, 66, 100]);
        assert_eq!([0, 1, 2, 3].map(|score| normalized(score, 3, true)), [100, 67, 34, 0]);
        assert_eq!((normalized(0, 0, false), normalized(0, 0, true)), (0, 100));
    }
}
