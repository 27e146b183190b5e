//! What makes pods, and what limits their going.
//!
//! Templates are not here: whoever makes a pod from one reads the whole object.
//!
//! Source: k8s.io/api `apps/v1`, `batch/v1`, `core/v1`, `policy/v1`.

use std::sync::Arc;

use keelson_kinds::selector::labels::Selector;
use serde::Deserialize;

use super::metadata::Metadata;
use super::parts::{Condition, label_map, selector};
use super::template::PodTemplate;
use crate::clock::Timestamp;
use crate::interned::name;

/// Keeps so many pods.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct ReplicaSet {
    /// What all objects have.
    pub metadata: Metadata,
    /// What is wanted.
    pub spec: ReplicaSetSpec,
    /// What there is.
    pub status: Replicas,
}

/// See [`ReplicaSet`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ReplicaSetSpec {
    /// How many pods; the API server writes 1 where nobody says.
    pub replicas: i32,
    /// Which are its own.
    #[serde(deserialize_with = "selector")]
    pub selector: Option<Arc<Selector>>,
    /// How long a pod is ready before it is available.
    pub min_ready_seconds: u32,
    /// What its pods are made from.
    pub template: PodTemplate,
}

/// The same, older: its selector is a map of labels.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct ReplicationController {
    /// What all objects have.
    pub metadata: Metadata,
    /// What is wanted.
    pub spec: ReplicationControllerSpec,
    /// What there is.
    pub status: Replicas,
}

/// See [`ReplicationController`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ReplicationControllerSpec {
    /// How many pods.
    pub replicas: i32,
    /// Which are its own.
    #[serde(deserialize_with = "label_map")]
    pub selector: Option<Arc<Selector>>,
    /// How long a pod is ready before it is available.
    pub min_ready_seconds: u32,
    /// What its pods are made from.
    pub template: PodTemplate,
}

/// How many pods there are, and in which state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Replicas {
    /// All.
    pub replicas: i32,
    /// Those that have the labels of the template.
    pub fully_labeled_replicas: i32,
    /// Those that take requests.
    pub ready_replicas: i32,
    /// Those that have for long enough.
    pub available_replicas: i32,
    /// Those of the newest template.
    pub updated_replicas: i32,
    /// Those on their way out.
    pub terminating_replicas: Option<i32>,
    /// The generation that all this is about.
    pub observed_generation: i64,
    /// What there is to say besides.
    pub conditions: Box<[Condition]>,
}

/// Replaces pods by those of a new template, ReplicaSet by ReplicaSet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Deployment {
    /// What all objects have.
    pub metadata: Metadata,
    /// What is wanted.
    pub spec: DeploymentSpec,
    /// What there is.
    pub status: Replicas,
}

/// See [`Deployment`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct DeploymentSpec {
    /// How many pods.
    pub replicas: i32,
    /// Which are its own.
    #[serde(deserialize_with = "selector")]
    pub selector: Option<Arc<Selector>>,
    /// How long a pod is ready before it is available.
    pub min_ready_seconds: u32,
    /// Whether a new template waits.
    pub paused: bool,
    /// What its pods are made from.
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
    /// How fast the former goes.
    pub rolling_update: Option<RollingUpdate>,
}

/// How far a rolling update may be from the size that is wanted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RollingUpdate {
    /// How many pods may be missing.
    pub max_unavailable: Option<IntOrPercent>,
    /// How many there may be besides.
    pub max_surge: Option<IntOrPercent>,
}

/// A number, or a share of one.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(untagged)]
pub enum IntOrPercent {
    /// As it is.
    Int(i32),
    /// Such as `25%`.
    Percent(Box<str>),
}

impl IntOrPercent {
    /// The number that it stands for, where all of them are `total`; none if it is no number.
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

/// Keeps pods with names and storage of their own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct StatefulSet {
    /// What all objects have.
    pub metadata: Metadata,
    /// What is wanted.
    pub spec: ReplicaSetSpec,
    /// What there is.
    pub status: Replicas,
}

/// Keeps a pod on each node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct DaemonSet {
    /// What all objects have.
    pub metadata: Metadata,
    /// What is wanted.
    pub spec: ReplicaSetSpec,
}

/// Runs pods until so many have succeeded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Job {
    /// What all objects have.
    pub metadata: Metadata,
    /// What is wanted.
    pub spec: JobSpec,
    /// How far it is.
    pub status: JobStatus,
}

/// See [`Job`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct JobSpec {
    /// How many pods at once.
    pub parallelism: Option<i32>,
    /// How many must succeed.
    pub completions: Option<i32>,
    /// Which pods are its own.
    #[serde(deserialize_with = "selector")]
    pub selector: Option<Arc<Selector>>,
    /// How long it may run.
    pub active_deadline_seconds: Option<i64>,
    /// How long it stays once it has finished; none for ever.
    pub ttl_seconds_after_finished: Option<u32>,
    /// Whether it waits.
    pub suspend: bool,
}

/// See [`Job`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct JobStatus {
    /// `Complete`, `Failed`, `Suspended`, ...
    pub conditions: Box<[Condition]>,
    /// When it began.
    pub start_time: Option<Timestamp>,
    /// When it was complete.
    pub completion_time: Option<Timestamp>,
}

impl Job {
    /// When it finished, well or not; none while it runs.
    pub fn finished_at(&self) -> Option<Timestamp> {
        let is_end = |one: &&Condition| matches!(one.kind(), "Complete" | "Failed") && one.is_true();
        self.status.conditions.iter().find(is_end)?.last_transition_time
    }
}

/// Says how many pods may go at once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct PodDisruptionBudget {
    /// What all objects have.
    pub metadata: Metadata,
    /// What is wanted.
    pub spec: PodDisruptionBudgetSpec,
}

/// See [`PodDisruptionBudget`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct PodDisruptionBudgetSpec {
    /// Which pods it is for.
    #[serde(deserialize_with = "selector")]
    pub selector: Option<Arc<Selector>>,
}
