//! The settings that decisions depend on: profiles, with their plugins and the arguments of those.
//!
//! # Invariants
//! - The defaults are upstream's, but all nodes are scored.
//! - Values are valid; [`Configuration::parse`] checks those of a file.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/apis/config`.

use std::sync::Arc;
use std::time::Duration;

use keelson_client::views::{NodeSelector, PreferredSchedulingTerm, Rules, TopologySpreadConstraint};

use crate::plugins::Plugin;

/// The part of a KubeSchedulerConfiguration that the core follows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Configuration {
    /// With distinct names. They share the queue and the nodes.
    pub profiles: Vec<Profile>,
    /// Back-off after a pod's first failure.
    pub pod_initial_backoff: Duration,
    /// The longest back-off.
    pub pod_max_backoff: Duration,
}

impl Default for Configuration {
    fn default() -> Configuration {
        Configuration {
            profiles: vec![Profile::default()],
            pod_initial_backoff: Duration::from_secs(1),
            pod_max_backoff: Duration::from_secs(10),
        }
    }
}

/// The rules for the pods of one `schedulerName`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Profile {
    /// The `spec.schedulerName` of its pods.
    pub scheduler_name: Arc<str>,
    /// A search ends when this percentage of nodes is feasible. 100 looks at all nodes; 0 adapts to their number.
    pub percentage_of_nodes_to_score: usize,
    /// Plugins that reject nodes, in order, each with its PreFilter.
    pub filters: Vec<Plugin>,
    /// Plugins that score nodes, each with its PreScore, and their weights.
    pub scores: Vec<(Plugin, i64)>,
    /// Whether SchedulingGates holds pods back.
    pub honors_gates: bool,
    /// The arguments of DefaultPreemption; none if it is disabled.
    pub preemption: Option<DefaultPreemptionArgs>,
    /// The arguments of NodeResourcesFit.
    pub node_resources_fit: NodeResourcesFitArgs,
    /// The resources of NodeResourcesBalancedAllocation.
    pub balanced_resources: Vec<Arc<str>>,
    /// `addedAffinity` of NodeAffinity.
    pub added_affinity: Rules<NodeSelector, PreferredSchedulingTerm>,
    /// The arguments of InterPodAffinity.
    pub inter_pod_affinity: InterPodAffinityArgs,
    /// `defaultConstraints` of PodTopologySpread; none for `defaultingType: System`.
    pub default_constraints: Option<Vec<TopologySpreadConstraint>>,
    /// The arguments of VolumeBinding.
    pub volume_binding: VolumeBindingArgs,
}

impl Profile {
    /// The name of the default profile, and the default of `spec.schedulerName`.
    pub const DEFAULT_NAME: &str = "default-scheduler";

    /// The weight of a plugin's score; 0 if it does not score.
    pub fn weight(&self, plugin: Plugin) -> i64 {
        self.scores.iter().find(|(held, _)| *held == plugin).map_or(0, |(_, weight)| *weight)
    }
}

impl Default for Profile {
    fn default() -> Profile {
        Profile {
            scheduler_name: Profile::DEFAULT_NAME.into(),
            percentage_of_nodes_to_score: 100,
            filters: vec![
                Plugin::NodeName,
                Plugin::NodeUnschedulable,
                Plugin::TaintToleration,
                Plugin::NodeAffinity,
                Plugin::NodePorts,
                Plugin::NodeResourcesFit,
                Plugin::VolumeRestrictions,
                Plugin::NodeVolumeLimits,
                Plugin::VolumeBinding,
                Plugin::VolumeZone,
                Plugin::PodTopologySpread,
                Plugin::InterPodAffinity,
                Plugin::NodeDeclaredFeatures,
            ],
            scores: vec![
                (Plugin::TaintToleration, 3),
                (Plugin::NodeAffinity, 2),
                (Plugin::NodeResourcesFit, 1),
                (Plugin::VolumeBinding, 1),
                (Plugin::PodTopologySpread, 2),
                (Plugin::InterPodAffinity, 2),
                (Plugin::NodeResourcesBalancedAllocation, 1),
                (Plugin::ImageLocality, 1),
            ],
            honors_gates: true,
            preemption: Some(DefaultPreemptionArgs::default()),
            node_resources_fit: NodeResourcesFitArgs::default(),
            balanced_resources: vec!["cpu".into(), "memory".into()],
            added_affinity: Rules::default(),
            inter_pod_affinity: InterPodAffinityArgs::default(),
            default_constraints: None,
            volume_binding: VolumeBindingArgs::default(),
        }
    }
}

/// The number of candidates that ends the search for victims: the larger of the two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DefaultPreemptionArgs {
    /// Of the nodes on which preemption may help.
    pub min_candidate_nodes_percentage: usize,
    /// A number of nodes.
    pub min_candidate_nodes_absolute: usize,
}

impl Default for DefaultPreemptionArgs {
    fn default() -> DefaultPreemptionArgs {
        DefaultPreemptionArgs { min_candidate_nodes_percentage: 10, min_candidate_nodes_absolute: 100 }
    }
}

/// The resources that the filter ignores, and the way of scoring.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeResourcesFitArgs {
    /// Names of extended resources.
    pub ignored_resources: Vec<Arc<str>>,
    /// Their parts before the slash.
    pub ignored_resource_groups: Vec<Arc<str>>,
    /// `scoringStrategy.type`.
    pub strategy: ScoringStrategy,
    /// `scoringStrategy.resources`: names and weights.
    pub resources: Vec<(Arc<str>, i64)>,
}

impl Default for NodeResourcesFitArgs {
    fn default() -> NodeResourcesFitArgs {
        NodeResourcesFitArgs {
            ignored_resources: Vec::new(),
            ignored_resource_groups: Vec::new(),
            strategy: ScoringStrategy::LeastAllocated,
            resources: vec![("cpu".into(), 1), ("memory".into(), 1)],
        }
    }
}

/// The score of a node by its use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScoringStrategy {
    /// The emptiest node is the best.
    LeastAllocated,
    /// The fullest node is the best.
    MostAllocated,
    /// By a line through points.
    RequestedToCapacityRatio(Shape),
}

/// Points of a broken line: a utilization from 0 to 100, ascending, and a score from 0 to 10.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Shape(pub Vec<(i64, i64)>);

impl Shape {
    /// The score at a utilization, from 0 to 100. Source: `plugins/helper` (`BuildBrokenLinearFunction`).
    pub(crate) fn score(&self, utilization: i64) -> i64 {
        let point = |at: usize| (self.0[at].0, self.0[at].1 * 10);
        match self.0.iter().position(|(end, _)| utilization <= *end) {
            Some(0) => point(0).1,
            Some(at) => {
                let ((start, from), (end, to)) = (point(at - 1), point(at));
                from + (to - from) * (utilization - start) / (end - start)
            }
            None => self.0.len().checked_sub(1).map_or(0, |last| point(last).1),
        }
    }
}

/// The influence of existing pods' terms on scores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InterPodAffinityArgs {
    /// The weight of their required affinity terms, from 0 to 100.
    pub hard_pod_affinity_weight: i64,
    /// Whether they have none on a pod without preferred terms of its own.
    pub ignore_preferred_terms_of_existing_pods: bool,
}

impl Default for InterPodAffinityArgs {
    fn default() -> InterPodAffinityArgs {
        InterPodAffinityArgs { hard_pod_affinity_weight: 1, ignore_preferred_terms_of_existing_pods: false }
    }
}

/// The wait for volumes, and their score.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeBindingArgs {
    /// The longest wait of a pod for its claims.
    pub bind_timeout: Duration,
    /// The score by the share of the storage that the pod takes.
    pub shape: Shape,
}

impl Default for VolumeBindingArgs {
    fn default() -> VolumeBindingArgs {
        VolumeBindingArgs { bind_timeout: Duration::from_secs(600), shape: Shape(vec![(0, 10), (100, 0)]) }
    }
}
