//! VolumeBinding: rejects nodes that do not reach a pod's volumes or cannot get them, and chooses the volumes of claims that wait
//! for their first consumer.
//!
//! # Invariants
//! - [`PodVolumes`] names no claim, so the pods of a StatefulSet are of one class.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/framework/plugins/volumebinding` (`binder.go`, `scorer.go`).

use std::collections::BTreeMap;
use std::sync::Arc;

use keelson_client::Selector;
use keelson_client::views::{Node, NodeSelector, TopologySelectorTerm};

use super::SCORE_MAX;
use super::node_affinity::NodeSelectorTerms;

/// Its share in the sum of scores.
pub(crate) const WEIGHT: i64 = 1;

const NODE_CONFLICT: &str = "node(s) didn't match PersistentVolume's node affinity";
const BIND_CONFLICT: &str = "node(s) didn't find available persistent volumes to bind";
const NOT_ENOUGH_SPACE: &str = "node(s) did not have enough free storage";

/// The needs of a pod's claims, as of one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct PodVolumes {
    /// The nodes that reach each bound volume, where they are limited.
    pub(crate) bound: Vec<Arc<NodeSelector>>,
    /// The claims that wait for their first consumer, smallest first.
    pub(crate) delayed: Vec<DelayedClaim>,
    /// Whether a pod with a node has one of its ReadWriteOncePod claims.
    pub(crate) is_taken: bool,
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
    bound: Vec<NodeSelectorTerms>,
    /// With the nodes of each candidate.
    delayed: Vec<(DelayedClaim, Vec<Option<NodeSelectorTerms>>)>,
}

impl VolumeBinding {
    pub(crate) fn new(volumes: &PodVolumes) -> VolumeBinding {
        let parse = |claim: &DelayedClaim| {
            let nodes = claim.candidates.iter().map(|one| one.nodes.as_deref().map(NodeSelectorTerms::new));
            (claim.clone(), nodes.collect())
        };
        VolumeBinding {
            bound: volumes.bound.iter().map(|nodes| NodeSelectorTerms::new(nodes)).collect(),
            delayed: volumes.delayed.iter().map(parse).collect(),
        }
    }

    /// The reasons against a node; none if it fits.
    pub(crate) fn reasons(&self, node: &Node) -> impl Iterator<Item = &'static str> + use<> {
        let is_reached = self.bound.iter().all(|terms| terms.matches(node));
        (!is_reached).then_some(NODE_CONFLICT).into_iter().chain(self.choose(node).err())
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

    /// The share of the capacity that stays free, 0 to 100, as the mean over the classes: of the existing volumes if any is
    /// chosen, or else of the node's published space.
    pub(crate) fn score(&self, node: &Node) -> i64 {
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
        let full = i128::from(SCORE_MAX);
        let free = |(requested, capacity): &(i128, i128)| {
            if requested > capacity || *capacity == 0 { 0 } else { full - requested * full / capacity }
        };
        let (sum, count) =
            classes.values().fold((0_i128, 0_i128), |(sum, count), class| (sum + free(class), count + 1));
        // Rounded half up.
        (2 * sum + count).checked_div(2 * count).and_then(|mean| i64::try_from(mean).ok()).unwrap_or_default()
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
