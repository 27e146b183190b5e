//! Views of workloads and PodDisruptionBudgets.
//!
//! Templates are digests only: pod creation reads the full object.
//!
//! Source: k8s.io/api `apps/v1`, `batch/v1`, `core/v1`, `policy/v1`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use keelson_schema::selector::labels::Selector;
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};

use super::common::{Condition, label_map, selector};
use super::metadata::Metadata;
use super::template::PodTemplate;
use crate::clock::Timestamp;
use crate::interned::name;

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct ReplicaSet {
    pub metadata: Metadata,
    pub spec: ReplicaSetSpec,
    pub status: Replicas,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ReplicaSetSpec {
    /// Defaulted to 1 by the API server.
    pub replicas: i32,
    #[serde(deserialize_with = "selector")]
    pub selector: Option<Arc<Selector>>,
    /// How long a pod is ready before it is available.
    pub min_ready_seconds: u32,
    pub template: PodTemplate,
}

/// Like a ReplicaSet, with a map of labels as its selector.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct ReplicationController {
    pub metadata: Metadata,
    pub spec: ReplicationControllerSpec,
    pub status: Replicas,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ReplicationControllerSpec {
    pub replicas: i32,
    #[serde(deserialize_with = "label_map")]
    pub selector: Option<Arc<Selector>>,
    /// How long a pod is ready before it is available.
    pub min_ready_seconds: u32,
    pub template: PodTemplate,
}

/// The status of a replicated workload.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Replicas {
    pub replicas: i32,
    /// Those that have the labels of the template.
    pub fully_labeled_replicas: i32,
    pub ready_replicas: i32,
    pub available_replicas: i32,
    /// Those of the newest template.
    pub updated_replicas: i32,
    pub terminating_replicas: Option<i32>,
    pub observed_generation: i64,
    pub conditions: Box<[Condition]>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Deployment {
    pub metadata: Metadata,
    pub spec: DeploymentSpec,
    pub status: Replicas,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct DeploymentSpec {
    pub replicas: i32,
    #[serde(deserialize_with = "selector")]
    pub selector: Option<Arc<Selector>>,
    /// How long a pod is ready before it is available.
    pub min_ready_seconds: u32,
    pub paused: bool,
    pub template: PodTemplate,
    /// How pods of an older template are replaced.
    pub strategy: DeploymentStrategy,
    /// How many old ReplicaSets stay; none for all.
    pub revision_history_limit: Option<i32>,
    /// After how long without progress a rollout has failed; none for never.
    pub progress_deadline_seconds: Option<i32>,
}

/// How a Deployment replaces pods.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct DeploymentStrategy {
    /// `RollingUpdate` or `Recreate`.
    #[serde(rename = "type", deserialize_with = "name")]
    pub kind: Arc<str>,
    pub rolling_update: Option<RollingUpdate>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RollingUpdate {
    pub max_unavailable: Option<IntOrPercent>,
    pub max_surge: Option<IntOrPercent>,
}

/// A number or a percentage.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(untagged)]
pub enum IntOrPercent {
    Int(i32),
    /// Such as `25%`.
    Percent(Box<str>),
}

impl IntOrPercent {
    /// The absolute value, with percentages taken of `total`; none if it is malformed.
    ///
    /// Source: k8s.io/apimachinery `util/intstr` (`GetScaledValueFromIntOrPercent`).
    pub fn scaled(&self, total: i32, is_rounded_up: bool) -> Option<i32> {
        let percent = match self {
            IntOrPercent::Int(number) => return Some(*number),
            IntOrPercent::Percent(text) => i64::from(text.strip_suffix('%')?.parse::<i32>().ok()?),
        };
        let share = percent * i64::from(total);
        let whole = if is_rounded_up { (share + 99).div_euclid(100) } else { share / 100 };
        i32::try_from(whole).ok()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Job {
    pub metadata: Metadata,
    pub spec: JobSpec,
    pub status: JobStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct JobSpec {
    /// How many pods at once.
    pub parallelism: Option<i32>,
    /// How many must succeed.
    pub completions: Option<i32>,
    #[serde(deserialize_with = "selector")]
    pub selector: Option<Arc<Selector>>,
    /// How long it may run.
    pub active_deadline_seconds: Option<i64>,
    /// How long it stays once it has finished; none for ever.
    pub ttl_seconds_after_finished: Option<u32>,
    pub suspend: bool,
    /// The controller that is responsible for it; none for the built-in one.
    pub managed_by: Option<Box<str>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct JobStatus {
    /// `Complete`, `Failed`, `Suspended`, ...
    pub conditions: Box<[Condition]>,
    pub start_time: Option<Timestamp>,
    pub completion_time: Option<Timestamp>,
}

impl Job {
    /// Its condition `Complete` or `Failed`; none while it runs.
    pub fn finished(&self) -> Option<&Condition> {
        self.status.conditions.iter().find(|one| matches!(one.kind(), "Complete" | "Failed") && one.is_true())
    }

    /// When it finished, well or not; none while it runs.
    pub fn finished_at(&self) -> Option<Timestamp> {
        self.finished()?.last_transition_time
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct PodDisruptionBudget {
    pub metadata: Metadata,
    pub spec: PodDisruptionBudgetSpec,
    pub status: PodDisruptionBudgetStatus,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct PodDisruptionBudgetSpec {
    #[serde(deserialize_with = "selector")]
    pub selector: Option<Arc<Selector>>,
}

/// The part of a budget's status that preemption reads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PodDisruptionBudgetStatus {
    pub disruptions_allowed: i32,
    /// The names of the pods whose eviction is already taken off `disruptions_allowed`.
    #[serde(deserialize_with = "keys")]
    pub disrupted_pods: BTreeSet<Box<str>>,
}

fn keys<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeSet<Box<str>>, D::Error> {
    let map = Option::<BTreeMap<Box<str>, IgnoredAny>>::deserialize(from)?;
    Ok(map.unwrap_or_default().into_keys().collect())
}
