//! A Job as a sync reads it from the API server: the fields of its spec that decide, and its whole status.
//!
//! Source: k8s.io/api `batch/v1`.

use keelson_client::Timestamp;
use keelson_client::views::{Metadata, Uid};
use serde::{Deserialize, Serialize};

use super::policies::{PodFailurePolicy, SuccessPolicy};

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct LiveJob {
    pub(super) metadata: Metadata,
    pub(super) spec: Spec,
    pub(super) status: Status,
}

/// A defaulted `JobSpec`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Spec {
    pub(super) parallelism: i32,
    /// None for a work queue, which is done once any pod has succeeded and all have ended.
    pub(super) completions: Option<i32>,
    pub(super) completion_mode: CompletionMode,
    pub(super) active_deadline_seconds: Option<u64>,
    pub(super) backoff_limit: i32,
    pub(super) backoff_limit_per_index: Option<i32>,
    pub(super) max_failed_indexes: Option<i32>,
    pub(super) pod_failure_policy: PodFailurePolicy,
    pub(super) success_policy: SuccessPolicy,
    pod_replacement_policy: String,
    pub(super) suspend: bool,
    template: Template,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
pub(super) enum CompletionMode {
    #[default]
    NonIndexed,
    Indexed,
    /// A mode of a later Kubernetes.
    #[serde(other)]
    Unknown,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct Template {
    spec: TemplateSpec,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct TemplateSpec {
    restart_policy: String,
}

impl Spec {
    /// The number of indexes; none unless the Job is indexed.
    pub(super) fn indexes(&self) -> Option<i32> {
        self.completions.filter(|_| self.completion_mode == CompletionMode::Indexed)
    }

    /// Whether a terminating pod keeps its place until it has ended. Otherwise it counts as failed at once.
    pub(super) fn awaits_terminating(&self) -> bool {
        self.pod_replacement_policy == "Failed"
    }

    /// Whether failed containers are restarted in their pod.
    pub(super) fn restarts_containers(&self) -> bool {
        self.template.spec.restart_policy == "OnFailure"
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Status {
    pub(super) conditions: Vec<Condition>,
    pub(super) start_time: Option<Timestamp>,
    pub(super) completion_time: Option<Timestamp>,
    pub(super) active: i32,
    pub(super) ready: Option<i32>,
    pub(super) terminating: Option<i32>,
    pub(super) succeeded: i32,
    pub(super) failed: i32,
    pub(super) completed_indexes: String,
    pub(super) failed_indexes: Option<String>,
    pub(super) uncounted_terminated_pods: Uncounted,
}

/// Pods that have ended and may still have their finalizer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Uncounted {
    pub(super) succeeded: Vec<Uid>,
    pub(super) failed: Vec<Uid>,
}

impl Uncounted {
    pub(super) fn count(&self) -> usize {
        self.succeeded.len() + self.failed.len()
    }

    /// Whether a pod is in either list. They hold 500 at most.
    pub(super) fn contains(&self, pod: &Uid) -> bool {
        self.succeeded.contains(pod) || self.failed.contains(pod)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Condition {
    #[serde(rename = "type")]
    kind: String,
    status: String,
    last_probe_time: Option<Timestamp>,
    last_transition_time: Option<Timestamp>,
    pub(super) reason: String,
    pub(super) message: String,
}

impl Status {
    /// The condition of a type, if it is true.
    pub(super) fn condition(&self, kind: &str) -> Option<&Condition> {
        self.conditions.iter().find(|one| one.kind == kind && one.status == "True")
    }

    pub(super) fn is_finished(&self) -> bool {
        self.condition("Complete").or(self.condition("Failed")).is_some()
    }

    /// Sets a condition; returns whether that changed anything. One that was never true is not added as false.
    pub(super) fn set_condition(
        &mut self,
        kind: &str,
        is_true: bool,
        (reason, message): (&str, &str),
        now: Timestamp,
    ) -> bool {
        let new = Condition {
            kind: kind.to_owned(),
            status: if is_true { "True" } else { "False" }.to_owned(),
            last_probe_time: Some(now),
            last_transition_time: Some(now),
            reason: reason.to_owned(),
            message: message.to_owned(),
        };
        match self.conditions.iter_mut().find(|one| one.kind == kind) {
            Some(old) if old.status == new.status && old.reason == reason && old.message == message => {
                return false;
            }
            Some(old) => *old = new,
            None if is_true => self.conditions.push(new),
            None => return false,
        }
        true
    }
}
