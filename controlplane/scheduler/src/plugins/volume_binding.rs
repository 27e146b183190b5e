//! VolumeBinding: rejects nodes that do not reach a pod's volumes or cannot get them, and chooses the volumes of claims that wait
//! for their first consumer.
//!
//! # Invariants
//! - [`PodVolumes`] names only contested claims and shared volumes, so the pods of a StatefulSet are of one class.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/framework/plugins/volumebinding` (`binder.go`, `scorer.go`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use keelson_client::Selector;
use keelson_client::views::{
    Disk, NamespacedName, Node, NodeSelector, PersistentVolume, TopologySelectorTerm,
};

use super::node_affinity::NodeSelectorTerms;
use super::node_volume_limits::DriverVolumes;
use super::volume_zone::Topology;
use crate::profile::Shape;
use crate::volumes::Volumes;
use crate::volumes::migration::{self, InTree};

const NODE_CONFLICT: &str = "node(s) didn't match PersistentVolume's node affinity";
const BIND_CONFLICT: &str = "node(s) didn't find available persistent volumes to bind";
const NOT_ENOUGH_SPACE: &str = "node(s) did not have enough free storage";
const NO_VOLUME: &str = "node(s) unavailable due to one or more pvc(s) bound to non-existent pv(s)";

/// The needs of a pod's claims and disks, as of one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct PodVolumes {
    /// The bound volumes that only some nodes reach.
    pub(crate) bound: Vec<BoundVolume>,
    /// Whether a claim is bound to a volume that does not exist.
    pub(crate) lacks_volume: bool,
    /// The claims that wait for their first consumer, smallest first.
    pub(crate) delayed: Vec<DelayedClaim>,
    /// The score by the use of storage; none without delayed claims.
    pub(crate) shape: Option<Shape>,
    /// The longest wait for the delayed claims.
    pub(crate) bind_timeout: Duration,
    /// Its ReadWriteOncePod claims; empty if none is taken and it has no disks.
    pub(crate) exclusive: Vec<NamespacedName>,
    /// The number of those that a pod with a node uses.
    pub(crate) taken: usize,
    /// The disks in its spec that can conflict with those of other pods.
    pub(crate) disks: Vec<Disk>,
    /// The zones and regions of its bound volumes.
    pub(crate) zones: Vec<Topology>,
    /// The volumes that count against the limits of nodes.
    pub(crate) drivers: Vec<DriverVolumes>,
}

/// The nodes that reach a bound volume.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct BoundVolume {
    /// None for all.
    nodes: Option<Arc<NodeSelector>>,
    /// Its in-tree plugin, and the selector for the nodes on which that is migrated to CSI.
    migrated: Option<(&'static InTree, NodeSelector)>,
}

impl BoundVolume {
    /// None if all nodes reach the volume.
    pub(crate) fn of(volume: &PersistentVolume) -> Option<BoundVolume> {
        let nodes = volume.required_nodes().cloned();
        let migrated =
            migration::of_volume(volume).and_then(|(plugin, _)| Some((plugin, plugin.nodes(volume)?)));
        (nodes.is_some() || migrated.is_some()).then_some(BoundVolume { nodes, migrated })
    }
}

/// Whether a node reaches a bound volume.
pub(crate) fn reaches(node: &Node, volume: &PersistentVolume, volumes: &Volumes) -> bool {
    BoundVolume::of(volume).is_none_or(|bound| Reach::new(&bound).has(node, volumes))
}

/// [`BoundVolume`] with parsed selectors.
#[derive(Debug)]
struct Reach {
    nodes: Option<NodeSelectorTerms>,
    migrated: Option<(&'static InTree, NodeSelectorTerms)>,
}

impl Reach {
    fn new(volume: &BoundVolume) -> Reach {
        Reach {
            nodes: volume.nodes.as_deref().map(NodeSelectorTerms::new),
            migrated: volume
                .migrated
                .as_ref()
                .map(|(plugin, nodes)| (*plugin, NodeSelectorTerms::new(nodes))),
        }
    }

    fn has(&self, node: &Node, volumes: &Volumes) -> bool {
        let migrated = self.migrated.as_ref().filter(|(plugin, _)| {
            volumes.csi_node(&node.metadata.name).is_some_and(|drivers| plugin.is_migrated_on(drivers))
        });
        migrated.map(|(_, terms)| terms).or(self.nodes.as_ref()).is_none_or(|terms| terms.matches(node))
    }
}

/// A claim that is bound when its pod gets a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct DelayedClaim {
    /// Its place among the pod's claims.
    pub(crate) index: usize,
    pub(crate) class: Arc<str>,
    /// In bytes.
    pub(crate) request: i64,
    /// The node for which its volume is being provisioned.
    pub(crate) selected_node: Option<Arc<str>>,
    /// The volumes that suit it, the best first.
    pub(crate) candidates: Vec<Candidate>,
    /// None if its class has no provisioner.
    pub(crate) provisioning: Option<Provisioning>,
}

/// An existing volume.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Candidate {
    pub(crate) name: Arc<str>,
    /// In bytes.
    pub(crate) capacity: i64,
    /// The nodes that reach it; none for all.
    pub(crate) nodes: Option<Arc<NodeSelector>>,
}

/// The nodes for which a claim's volume can be made.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Provisioning {
    /// `allowedTopologies`; empty for all nodes.
    pub(crate) topologies: Vec<TopologySelectorTerm>,
    /// The nodes with enough space, and their capacity in bytes; none if the driver publishes no capacities.
    pub(crate) spaces: Option<Vec<(Arc<Selector>, i64)>>,
}

/// The source of a delayed claim's volume on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Choice<'a> {
    Existing(&'a Candidate),
    /// With the node's capacity in bytes, if it is published.
    Provisioned(Option<i64>),
}

/// [`PodVolumes`] with parsed selectors.
#[derive(Debug, Default)]
pub(crate) struct VolumeBinding {
    bound: Vec<Reach>,
    lacks_volume: bool,
    /// With the nodes of each candidate.
    delayed: Vec<(DelayedClaim, Vec<Option<NodeSelectorTerms>>)>,
    shape: Option<Shape>,
    /// The longest wait for the delayed claims.
    pub(crate) bind_timeout: Duration,
}

impl VolumeBinding {
    pub(crate) fn new(volumes: &PodVolumes) -> VolumeBinding {
        let parse = |claim: &DelayedClaim| {
            let nodes = claim.candidates.iter().map(|one| one.nodes.as_deref().map(NodeSelectorTerms::new));
            (claim.clone(), nodes.collect())
        };
        VolumeBinding {
            bound: volumes.bound.iter().map(Reach::new).collect(),
            lacks_volume: volumes.lacks_volume,
            delayed: volumes.delayed.iter().map(parse).collect(),
            shape: volumes.shape.clone(),
            bind_timeout: volumes.bind_timeout,
        }
    }

    /// The reasons against a node; none if it fits.
    pub(crate) fn reasons_on(
        &self,
        node: &Node,
        volumes: &Volumes,
    ) -> impl Iterator<Item = &'static str> + use<> {
        let is_reached = self.bound.iter().all(|reach| reach.has(node, volumes));
        let missing = (is_reached && self.lacks_volume).then_some(NO_VOLUME);
        [(!is_reached).then_some(NODE_CONFLICT), self.choose(node).err(), missing].into_iter().flatten()
    }

    /// A volume for each delayed claim.
    ///
    /// # Errors
    /// The reason against the node.
    pub(crate) fn choose(&self, node: &Node) -> Result<Vec<(&DelayedClaim, Choice<'_>)>, &'static str> {
        let is_elsewhere = |claim: &DelayedClaim| {
            claim.selected_node.as_ref().is_some_and(|name| *name != node.metadata.name)
        };
        if self.delayed.iter().any(|(claim, _)| is_elsewhere(claim)) {
            return Err(BIND_CONFLICT);
        }
        let mut chosen: Vec<(&DelayedClaim, Choice<'_>)> = Vec::new();
        for (claim, nodes) in &self.delayed {
            let is_free = |one: &Candidate| {
                !chosen
                    .iter()
                    .any(|(_, choice)| matches!(choice, Choice::Existing(taken) if taken.name == one.name))
            };
            let mut candidates = claim.candidates.iter().zip(nodes);
            let found = candidates
                .find(|(one, nodes)| nodes.as_ref().is_none_or(|terms| terms.matches(node)) && is_free(one));
            let choice = match found {
                Some((existing, _)) => Choice::Existing(existing),
                None => {
                    Choice::Provisioned(claim.provisioning.as_ref().ok_or(BIND_CONFLICT)?.space_on(node)?)
                }
            };
            chosen.push((claim, choice));
        }
        Ok(chosen)
    }

    /// The shape's score for the share of the capacity that the claims take, as the mean over the classes: of the existing
    /// volumes if any is chosen, or else of the node's published space.
    pub(crate) fn score(&self, node: &Node) -> i64 {
        let Some(shape) = &self.shape else { return 0 };
        let chosen = self.choose(node).unwrap_or_default();
        let has_existing = chosen.iter().any(|(_, choice)| matches!(choice, Choice::Existing(_)));
        let mut classes: BTreeMap<&str, (i128, i128)> = BTreeMap::new();
        for (claim, choice) in chosen {
            let (requested, capacity) = classes.get(&*claim.class).copied().unwrap_or_default();
            let capacity = match choice {
                Choice::Existing(volume) => capacity + i128::from(volume.capacity),
                Choice::Provisioned(Some(space)) if !has_existing => space.into(),
                Choice::Provisioned(_) => continue,
            };
            classes.insert(&claim.class, (requested + i128::from(claim.request), capacity));
        }
        let score = |(requested, capacity): &(i128, i128)| {
            let percent = (requested * 100).checked_div(*capacity).and_then(|used| i64::try_from(used).ok());
            shape.score(percent.unwrap_or(100).min(100))
        };
        let (sum, count) =
            classes.values().fold((0_i64, 0_i64), |(sum, count), class| (sum + score(class), count + 1));
        // Rounded half up.
        (2 * sum + count).checked_div(2 * count).unwrap_or_default()
    }
}

impl Provisioning {
    /// The published capacity of a node, or the reason against it.
    fn space_on(&self, node: &Node) -> Result<Option<i64>, &'static str> {
        let label = |key: &str| node.metadata.labels.get(key);
        let allows = |term: &TopologySelectorTerm| {
            let rules = &term.match_label_expressions;
            !rules.is_empty()
                && rules.iter().all(|rule| rule.values.iter().any(|value| Some(&**value) == label(&rule.key)))
        };
        if !self.topologies.is_empty() && !self.topologies.iter().any(allows) {
            return Err(BIND_CONFLICT);
        }
        let Some(spaces) = &self.spaces else { return Ok(None) };
        let found = spaces.iter().find(|(nodes, _)| nodes.matches(label));
        found.map(|(_, capacity)| Some(*capacity)).ok_or(NOT_ENOUGH_SPACE)
    }
}
