//! The status of a ReplicaSet or ReplicationController.
//!
//! # Invariants
//! - Pure.
//! - The counts are those of the pods by which the controller has just decided.
//! - Reasons are upstream's.
//!
//! Source: k8s.io/kubernetes `pkg/controller/replicaset/replica_set_utils.go`.

use std::sync::Arc;

use keelson_client::views::{Pod, condition};
use keelson_client::{ApiError, Timestamp};
use serde_json::{Value, json};

use super::Replicated;
use crate::pod_status::is_available;

const FAILURE: &str = "ReplicaFailure";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Status {
    replicas: i32,
    fully_labeled: i32,
    ready: i32,
    available: i32,
    /// None for a ReplicationController.
    terminating: Option<i32>,
    generation: i64,
    failure: Failure,
}

/// The change of the `ReplicaFailure` condition.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Failure {
    /// Nothing was tried, or the condition is right already.
    Unchanged,
    Cleared,
    New {
        reason: &'static str,
        message: String,
    },
}

impl Status {
    /// The status by the active pods and the number of terminating ones. `managed` is the result of creating and deleting pods;
    /// none if that has to wait.
    pub(super) fn new<T: Replicated>(
        set: &T,
        pods: &[Arc<Pod>],
        terminating: usize,
        managed: Option<&Result<(), ApiError>>,
        now: Timestamp,
    ) -> Status {
        let template = set.template();
        let is_labeled = |pod: &Pod| {
            template.labels.iter().all(|(name, value)| pod.metadata.labels.get(name) == Some(value))
        };
        let count = |is_counted: &dyn Fn(&Pod) -> bool| {
            i32::try_from(pods.iter().filter(|pod| is_counted(pod)).count()).unwrap_or(i32::MAX)
        };
        let has_failed = condition(&set.status().conditions, FAILURE).is_some();
        let replicas = count(&|_| true);
        let failure = match managed {
            Some(Ok(())) if has_failed => Failure::Cleared,
            Some(Err(error)) if !has_failed => Failure::New {
                reason: if replicas < set.replicas() { "FailedCreate" } else { "FailedDelete" },
                message: error.to_string(),
            },
            _ => Failure::Unchanged,
        };
        Status {
            replicas,
            fully_labeled: count(&is_labeled),
            ready: count(&Pod::is_ready),
            available: count(&|pod| is_available(pod, set.min_ready_seconds(), now)),
            terminating: T::COUNTS_TERMINATING.then(|| i32::try_from(terminating).unwrap_or(i32::MAX)),
            generation: set.metadata().generation,
            failure,
        }
    }

    pub(super) fn is_up_to_date(&self, set: &impl Replicated) -> bool {
        let status = set.status();
        status.replicas == self.replicas
            && status.fully_labeled_replicas == self.fully_labeled
            && status.ready_replicas == self.ready
            && status.available_replicas == self.available
            && status.terminating_replicas == self.terminating
            && status.observed_generation == self.generation
            && self.failure == Failure::Unchanged
    }

    /// Whether some pods are ready and not available yet.
    pub(super) fn will_change(&self) -> bool {
        self.ready != self.available
    }

    /// Writes it in the place of an older one.
    pub(super) fn write(&self, status: &mut Value, now: Timestamp) {
        status["replicas"] = self.replicas.into();
        let counts = [
            ("fullyLabeledReplicas", self.fully_labeled.into()),
            ("readyReplicas", self.ready.into()),
            ("availableReplicas", self.available.into()),
            ("observedGeneration", self.generation),
        ];
        let Some(fields) = status.as_object_mut() else { return };
        for (name, count) in counts {
            if count == 0 {
                fields.remove(name);
            } else {
                fields.insert(name.to_owned(), count.into());
            }
        }
        if let Some(terminating) = self.terminating {
            fields.insert("terminatingReplicas".to_owned(), terminating.into());
        }
        if self.failure == Failure::Unchanged {
            return;
        }
        let mut conditions = fields.remove("conditions").and_then(|held| match held {
            Value::Array(held) => Some(held),
            _ => None,
        });
        let all = conditions.get_or_insert_default();
        all.retain(|condition| condition["type"] != FAILURE);
        if let Failure::New { reason, message } = &self.failure {
            all.push(json!({
                "type": FAILURE, "status": "True", "lastTransitionTime": now, "reason": reason, "message": message,
            }));
        }
        if !all.is_empty() {
            fields.insert("conditions".to_owned(), conditions.into());
        }
    }
}
