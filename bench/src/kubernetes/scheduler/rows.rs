//! The cases of upstream that are run, each with its size and what is asked of it.
//!
//! # Invariants
//! - A row's name stays, so that figures of different days can be compared.

use std::path::Path;

use clap::ValueEnum;

use super::cases::{Case, CaseError};
use super::plan::Plan;

/// The size at which rows run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Size {
    /// Six cases at upstream's size, the others at 500 nodes.
    Published,
    /// Those six at 500 nodes too.
    Reduced,
    /// Upstream's integration tests, with about 5 nodes: for trying the benchmark, not for figures.
    Tiny,
}

/// The placement that counts as good in a case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Placement {
    /// Nodes are used evenly.
    Even,
    /// Pods prefer each other's nodes, so few nodes are used.
    Packed,
    /// The outcome depends on how far churn, updates or deletions have come: only pods left pending are judged.
    Timed,
}

/// One case at one size.
#[derive(Clone, Copy, Debug)]
pub(super) struct Row {
    /// Its name in the raw figures and on the command line: the case's, then a variant after a hyphen.
    pub(super) id: &'static str,
    /// The folder of the case below `scheduler_perf`.
    pub(super) folder: &'static str,
    /// Upstream's name of the size that is divided.
    pub(super) workload: &'static str,
    /// The number by which the workload's parameters are divided, for 500 nodes.
    pub(super) divisor: usize,
    /// The published figures are for the undivided workload.
    pub(super) is_full: bool,
    /// The scheduler starts when the pods exist.
    pub(super) is_backlog: bool,
    pub(super) placement: Placement,
}

const MISC: &str = "misc";
const AFFINITY: &str = "affinity";
const SPREADING: &str = "topology_spreading";
const PREEMPTION: &str = "default_preemption";
const VOLUMES: &str = "volumes";
const FEATURES: &str = "nodedeclaredfeatures";
const EVENTS: &str = "event_handling";

/// Parameters that describe an object or a namespace, and not the size of the cluster.
const UNDIVIDED: [&str; 2] = ["initPodsPerNamespace", "numNodeDeclaredFeatures"];

/// All rows, in the order in which they run.
pub(super) const ROWS: &[Row] = &[
    row("SchedulingBasic", MISC, "5000Nodes_10000Pods", 10).full(),
    row("SchedulingPodAntiAffinity", AFFINITY, "5000Nodes_2000Pods", 10).full(),
    row("SchedulingPodAffinity", AFFINITY, "5000Nodes_5000Pods", 10).full(),
    row("SchedulingPreferredPodAffinity", AFFINITY, "5000Nodes_5000Pods", 10).full().packed(),
    row("TopologySpreading", SPREADING, "5000Nodes_5000Pods", 10).full(),
    row("PreemptionBasic", PREEMPTION, "1000Nodes", 2).full(),
    row("SchedulingDaemonset", MISC, "15000Nodes", 30),
    row("SchedulingWithMixedChurn", MISC, "5000Nodes_10000Pods", 10),
    row("SchedulingWhileGated", MISC, "1Node_10000GatedPods", 10).timed(),
    row("SchedulingDeletedPodsWithFinalizers", MISC, "5000Node_5000DeletingPods", 10).timed(),
    row("SchedulingWithExtendedResource", MISC, "5000pods_5000nodes_DRAExtendedResourceEnabled", 10),
    row("PreemptionAsync", PREEMPTION, "5000Nodes_AsyncPreemptionEnabled", 10).timed(),
    row("Unschedulable", PREEMPTION, "5kNodes/100Init/10kPods", 10),
    row("Unschedulable-large", PREEMPTION, "5kNodes/20kInit/10kPods", 10),
    row("SchedulingPodMatchingAntiAffinity", AFFINITY, "5000Nodes_5000Pods", 10),
    row("SchedulingPreferredPodAntiAffinity", AFFINITY, "5000Nodes_5000Pods", 10),
    row("SchedulingNodeAffinity", AFFINITY, "5000Nodes_10000Pods", 10),
    row("MixedSchedulingBasePod", AFFINITY, "5000Nodes_5000Pods", 10).packed(),
    row("SchedulingRequiredPodAntiAffinityWithNSSelector", AFFINITY, "5000Nodes_2000Pods", 12),
    row("SchedulingPreferredAntiAffinityWithNSSelector", AFFINITY, "5000Nodes_2000Pods", 10),
    row("SchedulingRequiredPodAffinityWithNSSelector", AFFINITY, "5000Nodes_2000Pods", 10),
    row("SchedulingPreferredAffinityWithNSSelector", AFFINITY, "5000Nodes_5000Pods", 10).packed(),
    row("SchedulingGatedPodsWithPodAffinityImpactForThroughput", AFFINITY, "1Node_10000GatedPods", 1),
    row("PreferredTopologySpreading", SPREADING, "5000Nodes_5000Pods", 10),
    row("DefaultTopologySpreading", SPREADING, "5000Nodes_10000Pods", 10),
    row("SchedulingWithNodeInclusionPolicy", SPREADING, "5000Nodes", 10),
    row("SchedulingSecrets", VOLUMES, "5000Nodes_10000Pods", 10),
    row("SchedulingInTreePVs", VOLUMES, "5000Nodes_2000Pods", 10),
    row("SchedulingMigratedInTreePVs", VOLUMES, "5000Nodes_5000Pods", 10),
    row("SchedulingCSIPVs", VOLUMES, "5000Nodes_5000Pods", 10),
    row("PreemptionPVs", VOLUMES, "1000Nodes", 2),
    row("NodeDeclaredFeaturesEnabled-20", FEATURES, "5000Nodes20DeclaredFeatures", 10),
    // These have few nodes, and their time is that of updates and deletions at 100 a second.
    row("EventHandlingPodDelete", EVENTS, "50Nodes_500Pods", 2).timed(),
    row("EventHandlingPodUpdate", EVENTS, "1Node_1000Pods", 10).timed(),
    row("EventHandlingNodeAdd", EVENTS, "100Nodes_1000Pods", 4).timed(),
    row("EventHandlingPodAdd", EVENTS, "1000Pods", 4).timed(),
    row("EventHandlingNodeUpdate", EVENTS, "100Nodes_1000Pods", 4).timed(),
    // Long variants of rows above come last, so that an interrupted comparison has every case.
    row("SchedulingBasic-large", MISC, "5000Nodes_50000Pods", 10),
    Row { is_backlog: true, ..row("SchedulingBasic-backlog", MISC, "5000Nodes_50000Pods", 10) },
    row("DefaultTopologySpreading-large", SPREADING, "5000Nodes_50000Pods", 10),
    row("NodeDeclaredFeaturesEnabled-40", FEATURES, "5000Nodes40DeclaredFeatures", 10),
    row("NodeDeclaredFeaturesEnabled-100", FEATURES, "5000Nodes100DeclaredFeatures", 10),
];

const fn row(id: &'static str, folder: &'static str, workload: &'static str, divisor: usize) -> Row {
    Row { id, folder, workload, divisor, is_full: false, is_backlog: false, placement: Placement::Even }
}

impl Row {
    const fn full(self) -> Row {
        Row { is_full: true, ..self }
    }

    const fn packed(self) -> Row {
        Row { placement: Placement::Packed, ..self }
    }

    const fn timed(self) -> Row {
        Row { placement: Placement::Timed, ..self }
    }

    /// The least ratio of our pods per CPU-second to kube-scheduler's, and the ratio that is aimed at.
    pub(super) fn floor_and_goal(&self) -> (f64, f64) {
        if [AFFINITY, SPREADING].contains(&self.folder) { (20.0, 30.0) } else { (5.0, 10.0) }
    }

    /// Whether a word of `--rows` means this row.
    pub(super) fn is_called(&self, word: &str) -> bool {
        word == self.id || word == self.folder || word == if self.is_full { "full" } else { "others" }
    }

    /// The steps of this row, from upstream's folder `scheduler_perf`.
    pub(super) fn plan(&self, cases: &Path, size: Size) -> Result<Plan, CaseError> {
        let name = self.id.split_once('-').map_or(self.id, |(name, _)| name);
        let case = Case::read(&cases.join(self.folder), name)?;
        // The workload is looked up at every size, so that a trial finds a name that upstream has changed.
        let mut params = case.params(Some(self.workload))?;
        match size {
            Size::Tiny => params = case.params(None)?,
            Size::Published if self.is_full => {}
            Size::Published | Size::Reduced => {
                let divided = params.iter_mut().filter(|(name, _)| !UNDIVIDED.contains(&name.as_str()));
                divided.for_each(|(_, value)| *value /= self.divisor);
            }
        }
        Plan::new(&case, &params)
    }
}
