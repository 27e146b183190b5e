//! Views of StatefulSets, DaemonSets and their ControllerRevisions.
//!
//! Templates are left out: they are compared after defaulting, and pod creation reads the full object.
//!
//! Source: k8s.io/api `apps/v1`.

use std::sync::Arc;

use keelson_schema::selector::labels::Selector;
use serde::{Deserialize, Serialize};

use super::common::selector;
use super::metadata::Metadata;
use super::others::PartialObjectMetadata;
use super::workloads::IntOrPercent;
use crate::interned::name;

/// Pods with stable names and claims.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct StatefulSet {
    pub metadata: Metadata,
    pub spec: StatefulSetSpec,
    pub status: StatefulSetStatus,
}

/// The spec of a StatefulSet, without its pod template.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct StatefulSetSpec {
    /// Defaulted to 1 by the API server.
    pub replicas: i32,
    #[serde(deserialize_with = "selector")]
    pub selector: Option<Arc<Selector>>,
    /// How long a pod is ready before it is available.
    pub min_ready_seconds: u32,
    /// `OrderedReady` or `Parallel`.
    #[serde(deserialize_with = "name")]
    pub pod_management_policy: Arc<str>,
    pub update_strategy: UpdateStrategy,
    /// The number of unused revisions that stay; negative for all.
    pub revision_history_limit: Option<i32>,
    pub ordinals: Ordinals,
    /// The metadata of the templates; a claim is named after its template.
    pub volume_claim_templates: Vec<PartialObjectMetadata>,
    pub persistent_volume_claim_retention_policy: ClaimRetentionPolicy,
}

/// The numbering of a StatefulSet's pods.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Ordinals {
    /// The ordinal of the first pod.
    pub start: i32,
}

/// The fate of a StatefulSet's claims: `Delete`, or anything else for `Retain`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ClaimRetentionPolicy {
    #[serde(deserialize_with = "name")]
    pub when_deleted: Arc<str>,
    #[serde(deserialize_with = "name")]
    pub when_scaled: Arc<str>,
}

/// The replacement of pods of an older revision, in a StatefulSet or DaemonSet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct UpdateStrategy {
    /// `RollingUpdate` or `OnDelete`.
    #[serde(rename = "type", deserialize_with = "name")]
    pub kind: Arc<str>,
    pub rolling_update: Option<UpdateLimits>,
}

/// The limits of a rolling update.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct UpdateLimits {
    pub max_unavailable: Option<IntOrPercent>,
    /// Only in a DaemonSet.
    pub max_surge: Option<IntOrPercent>,
    /// Only in a StatefulSet: the number of its first pods that stay at the current revision.
    pub partition: i32,
}

/// The fields of a StatefulSet's status that its controller writes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct StatefulSetStatus {
    pub observed_generation: i64,
    /// Terminating pods included.
    pub replicas: i32,
    pub ready_replicas: i32,
    pub available_replicas: i32,
    pub current_replicas: i32,
    pub updated_replicas: i32,
    /// The name of the last revision that was rolled out completely.
    pub current_revision: String,
    /// The name of the revision of the template.
    pub update_revision: String,
    /// The number of revision names that were taken; part of the next name's hash.
    pub collision_count: i32,
}

/// One pod on each eligible node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct DaemonSet {
    pub metadata: Metadata,
    pub spec: DaemonSetSpec,
    pub status: DaemonSetStatus,
}

/// The spec of a DaemonSet, without its pod template.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct DaemonSetSpec {
    #[serde(deserialize_with = "selector")]
    pub selector: Option<Arc<Selector>>,
    /// How long a pod is ready before it is available.
    pub min_ready_seconds: u32,
    pub update_strategy: UpdateStrategy,
    /// The number of old revisions that stay.
    pub revision_history_limit: Option<i32>,
}

/// The fields of a DaemonSet's status that its controller writes. The numbers count nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct DaemonSetStatus {
    pub observed_generation: i64,
    pub desired_number_scheduled: i32,
    pub current_number_scheduled: i32,
    pub updated_number_scheduled: i32,
    /// Nodes that have a pod and would not get one.
    pub number_misscheduled: i32,
    pub number_ready: i32,
    pub number_available: i32,
    pub number_unavailable: i32,
    /// The number of revision names that were taken; none before the first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub collision_count: Option<i32>,
}

/// A version of the pod template of a StatefulSet or DaemonSet, without the template.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct ControllerRevision {
    pub metadata: Metadata,
    /// Its place in the history; the highest is the newest.
    pub revision: i64,
}
