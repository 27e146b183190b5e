//! The status of a Deployment: replica counts, conditions and the progress deadline.
//!
//! # Invariants
//! - Pure.
//! - Counts are never written without their `observedGeneration`.
//! - Reasons and texts are upstream's, and conditions stand in the order in which they changed.
//!
//! Source: k8s.io/kubernetes `pkg/controller/deployment/progress.go`, `sync.go` (`calculateStatus`).

use std::time::Duration;

use keelson_client::Timestamp;
use keelson_client::views::{Deployment, ReplicaSet};
use serde::{Deserialize, Serialize};

use super::replica_sets::{Limits, ReplicaSets};

pub(super) const PROGRESSING: &str = "Progressing";
const AVAILABLE: &str = "Available";
pub(super) const FAILURE: &str = "ReplicaFailure";
const TIMED_OUT: &str = "ProgressDeadlineExceeded";
const DONE: &str = "NewReplicaSetAvailable";
const PAUSED: &str = "DeploymentPaused";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct DeploymentStatus {
    #[serde(skip_serializing_if = "is_zero")]
    pub(super) observed_generation: i64,
    #[serde(skip_serializing_if = "is_zero")]
    replicas: i32,
    #[serde(skip_serializing_if = "is_zero")]
    updated_replicas: i32,
    #[serde(skip_serializing_if = "is_zero")]
    ready_replicas: i32,
    #[serde(skip_serializing_if = "is_zero")]
    available_replicas: i32,
    #[serde(skip_serializing_if = "is_zero")]
    unavailable_replicas: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    terminating_replicas: Option<i32>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) conditions: Vec<Condition>,
    /// How often the name for a new ReplicaSet was taken.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) collision_count: Option<i32>,
}

fn is_zero<T: Default + PartialEq>(number: &T) -> bool {
    *number == T::default()
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Condition {
    #[serde(rename = "type")]
    kind: String,
    status: String,
    last_update_time: Option<Timestamp>,
    last_transition_time: Option<Timestamp>,
    pub(super) reason: String,
    message: String,
}

impl Condition {
    pub(super) fn new(kind: &str, status: &str, reason: &str, message: String, now: Timestamp) -> Condition {
        Condition {
            kind: kind.to_owned(),
            status: status.to_owned(),
            last_update_time: Some(now),
            last_transition_time: Some(now),
            reason: reason.to_owned(),
            message,
        }
    }
}

impl DeploymentStatus {
    pub(super) fn condition(&self, kind: &str) -> Option<&Condition> {
        self.conditions.iter().find(|condition| condition.kind == kind)
    }

    /// Puts a condition at the end, unless there is one with the same status and reason.
    pub(super) fn set(&mut self, mut condition: Condition) {
        if let Some(current) =
            self.condition(&condition.kind).filter(|current| current.status == condition.status)
        {
            if current.reason == condition.reason {
                return;
            }
            condition.last_transition_time = current.last_transition_time;
        }
        self.remove(&condition.kind);
        self.conditions.push(condition);
    }

    pub(super) fn remove(&mut self, kind: &str) {
        self.conditions.retain(|condition| condition.kind != kind);
    }

    /// Records a pause or a resume, so that the time between does not count towards the progress deadline.
    pub(super) fn set_paused_condition(&mut self, deployment: &Deployment, now: Timestamp) {
        let reason = self.condition(PROGRESSING).map_or("", |current| &current.reason);
        let (is_paused, was_paused) = (deployment.spec.paused, reason == PAUSED);
        if deadline(deployment).is_none() || reason == TIMED_OUT || is_paused == was_paused {
            return;
        }
        let (reason, message) = match is_paused {
            true => (PAUSED, "Deployment is paused"),
            false => ("DeploymentResumed", "Deployment is resumed"),
        };
        self.set(Condition::new(PROGRESSING, "Unknown", reason, message.to_owned(), now));
    }

    /// Sets `Progressing`, if the Deployment has a progress deadline.
    pub(super) fn set_progressing_condition(
        &mut self,
        deployment: &Deployment,
        status: &str,
        reason: &str,
        message: String,
        now: Timestamp,
    ) {
        if deadline(deployment).is_some() {
            self.set(Condition::new(PROGRESSING, status, reason, message, now));
        }
    }

    /// The status with current counts and the `Available` condition.
    pub(super) fn calculate(
        &self,
        deployment: &Deployment,
        sets: &ReplicaSets,
        now: Timestamp,
    ) -> DeploymentStatus {
        let limits = Limits::new(deployment);
        let sum = |count: fn(&ReplicaSet) -> i32| -> i32 { sets.all().map(|set| count(set)).sum() };
        let available = sum(|set| set.status.available_replicas);
        let mut status = DeploymentStatus {
            observed_generation: deployment.metadata.generation,
            replicas: sum(|set| set.status.replicas),
            updated_replicas: sets.new.as_ref().map_or(0, |new| new.status.replicas),
            ready_replicas: sum(|set| set.status.ready_replicas),
            available_replicas: available,
            unavailable_replicas: (sets.total_replicas() - available).max(0),
            terminating_replicas: terminating(sets),
            conditions: self.conditions.clone(),
            collision_count: self.collision_count,
        };
        let (is_met, reason, message) = if available >= limits.min_available() {
            ("True", "MinimumReplicasAvailable", "Deployment has minimum availability.")
        } else {
            ("False", "MinimumReplicasUnavailable", "Deployment does not have minimum availability.")
        };
        status.set(Condition::new(AVAILABLE, is_met, reason, message.to_owned(), now));
        status
    }

    /// Like [`Self::calculate`], with the `Progressing` condition too.
    pub(super) fn calculate_rollout(
        &self,
        deployment: &Deployment,
        sets: &ReplicaSets,
        now: Timestamp,
    ) -> DeploymentStatus {
        let mut status = self.calculate(deployment, sets, now);
        let Some(deadline) = deadline(deployment) else {
            status.remove(PROGRESSING);
            return status;
        };
        let current = self.condition(PROGRESSING);
        // Pods that fail after a rollout has completed do not make it fail.
        if status.replicas == status.updated_replicas && current.is_some_and(|current| current.reason == DONE)
        {
            return status;
        }
        let subject = match &sets.new {
            Some(new) => format!("ReplicaSet \"{}\"", new.metadata.name),
            None => format!("Deployment \"{}\"", deployment.metadata.name),
        };
        if status.is_complete(deployment) {
            let message = format!("{subject} has successfully progressed.");
            status.set(Condition::new(PROGRESSING, "True", DONE, message, now));
        } else if status.is_ahead_of(self) {
            let message = format!("{subject} is progressing.");
            let mut condition = Condition::new(PROGRESSING, "True", "ReplicaSetUpdated", message, now);
            if let Some(current) = current.filter(|current| current.status == "True") {
                condition.last_transition_time = current.last_transition_time;
            }
            // Even if it says the same: the deadline counts from its last update.
            status.remove(PROGRESSING);
            status.set(condition);
        } else if current.is_some_and(|current| current.has_timed_out(deadline, now)) {
            let message = format!("{subject} has timed out progressing.");
            status.set(Condition::new(PROGRESSING, "False", TIMED_OUT, message, now));
        }
        status
    }

    /// Whether all pods are of the new template and available, and no others are left.
    pub(super) fn is_complete(&self, deployment: &Deployment) -> bool {
        let wanted = deployment.spec.replicas;
        self.updated_replicas == wanted
            && self.replicas == wanted
            && self.available_replicas == wanted
            && self.observed_generation >= deployment.metadata.generation
    }

    /// Whether there are more new pods, fewer old ones, or more that work.
    fn is_ahead_of(&self, before: &DeploymentStatus) -> bool {
        let old = |status: &DeploymentStatus| status.replicas - status.updated_replicas;
        self.updated_replicas > before.updated_replicas
            || old(self) < old(before)
            || self.ready_replicas > before.ready_replicas
            || self.available_replicas > before.available_replicas
    }

    /// The time until the progress deadline must be checked; none if no rollout is under way.
    pub(super) fn progress_check_after(&self, deployment: &Deployment, now: Timestamp) -> Option<Duration> {
        let deadline = deadline(deployment)?;
        // What was complete once has no deadline any more.
        let current =
            self.condition(PROGRESSING).filter(|current| ![TIMED_OUT, DONE].contains(&&*current.reason))?;
        if self.is_complete(deployment) {
            return None;
        }
        // A second more, since timestamps are truncated to seconds.
        Some((current.last_update_time? + deadline).since(now) + Duration::from_secs(1))
    }
}

impl Condition {
    pub(super) fn is_failure(&self) -> bool {
        self.kind == FAILURE
    }

    /// The condition of a ReplicaSet, which knows no last update, for its Deployment.
    pub(super) fn copied(self) -> Condition {
        Condition { last_update_time: self.last_transition_time, ..self }
    }

    fn has_timed_out(&self, deadline: Duration, now: Timestamp) -> bool {
        match &*self.reason {
            DONE => false,
            TIMED_OUT => true,
            _ => self.last_update_time.is_none_or(|since| since + deadline < now),
        }
    }
}

/// The progress deadline, if there is one.
fn deadline(deployment: &Deployment) -> Option<Duration> {
    let seconds = deployment.spec.progress_deadline_seconds.filter(|seconds| *seconds != i32::MAX)?;
    Some(Duration::from_secs(u64::try_from(seconds).unwrap_or_default()))
}

/// The number of terminating pods; none if some ReplicaSet does not report it.
fn terminating(sets: &ReplicaSets) -> Option<i32> {
    let counted = sets
        .all()
        .filter(|set| set.status.observed_generation != 0 || set.status.terminating_replicas.is_some());
    counted.map(|set| set.status.terminating_replicas).sum()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::replica_sets::tests::{deployment, set};
    use super::*;

    /// A Deployment that wants 3 pods and has 10 seconds for each bit of progress.
    fn watched() -> Deployment {
        let mut deployment = deployment(3, json!(1), json!(0));
        deployment.spec.progress_deadline_seconds = Some(10);
        deployment
    }

    fn at(seconds: i64) -> Timestamp {
        Timestamp::from_seconds(seconds)
    }

    fn reason<'a>(status: &'a DeploymentStatus, kind: &str) -> &'a str {
        status.condition(kind).map_or("", |current| &current.reason)
    }

    #[test]
    fn progress_is_counted_from_its_last_sign() {
        let deployment = watched();
        let sets =
            |new, available| ReplicaSets::new(&deployment, vec![set("a", 3, 3), set("n", new, available)]);
        let mut status = DeploymentStatus::default();
        status.set_progressing_condition(&deployment, "True", "NewReplicaSetCreated", String::new(), at(0));
        let one = status.calculate_rollout(&deployment, &sets(1, 0), at(5));
        assert_eq!(reason(&one, PROGRESSING), "ReplicaSetUpdated");
        assert_eq!(one.calculate_rollout(&deployment, &sets(1, 0), at(15)), one, "it has until then");
        assert_eq!(one.progress_check_after(&deployment, at(7)), Some(Duration::from_secs(9)));
        let late = one.calculate_rollout(&deployment, &sets(1, 0), at(16));
        assert_eq!(
            (reason(&late, PROGRESSING), late.progress_check_after(&deployment, at(16))),
            (TIMED_OUT, None)
        );
        let again = late.calculate_rollout(&deployment, &sets(1, 1), at(20));
        assert_eq!(reason(&again, PROGRESSING), "ReplicaSetUpdated");
        let current = again.condition(PROGRESSING).unwrap();
        assert_eq!((current.last_update_time, current.last_transition_time), (Some(at(20)), Some(at(20))));
        let more = again.calculate_rollout(&deployment, &sets(2, 2), at(25));
        let current = more.condition(PROGRESSING).unwrap();
        assert_eq!((current.last_update_time, current.last_transition_time), (Some(at(25)), Some(at(20))));
    }

    #[test]
    fn success_is_final() {
        let deployment = watched();
        let sets = |available| ReplicaSets::new(&deployment, vec![set("a", 0, 0), set("n", 3, available)]);
        let done = DeploymentStatus::default().calculate_rollout(&deployment, &sets(3), at(0));
        assert_eq!(
            (reason(&done, PROGRESSING), reason(&done, AVAILABLE)),
            (DONE, "MinimumReplicasAvailable")
        );
        let hurt = done.calculate_rollout(&deployment, &sets(1), at(99));
        assert_eq!(
            (reason(&hurt, PROGRESSING), reason(&hurt, AVAILABLE)),
            (DONE, "MinimumReplicasUnavailable")
        );
        assert_eq!((hurt.unavailable_replicas, hurt.available_replicas), (2, 1));
    }

    #[test]
    fn time_does_not_count_while_paused() {
        let mut deployment = watched();
        let mut status = DeploymentStatus::default();
        status.set_paused_condition(&deployment, at(0));
        assert_eq!(status, DeploymentStatus::default());
        deployment.spec.paused = true;
        status.set_paused_condition(&deployment, at(1));
        assert_eq!(reason(&status, PROGRESSING), PAUSED);
        deployment.spec.paused = false;
        status.set_paused_condition(&deployment, at(99));
        let sets = ReplicaSets::new(&deployment, vec![set("a", 3, 3), set("n", 0, 0)]);
        let mut seen = status.calculate_rollout(&deployment, &sets, at(99));
        seen = seen.calculate_rollout(&deployment, &sets, at(100));
        assert_eq!(reason(&seen, PROGRESSING), "ReplicaSetUpdated", "old pods are first counted here");
        deployment.spec.progress_deadline_seconds = None;
        assert_eq!(reason(&seen.calculate_rollout(&deployment, &sets, at(100)), PROGRESSING), "");
    }

    #[test]
    fn terminating_replicas_are_reported_if_all_replica_sets_report_them() {
        let counting = |generation, terminating| {
            let mut set = (*set("a", 1, 1)).clone();
            (set.status.observed_generation, set.status.terminating_replicas) = (generation, terminating);
            std::sync::Arc::new(set)
        };
        let total = |old| terminating(&ReplicaSets { new: None, old });
        assert_eq!(total(vec![counting(1, Some(2)), counting(0, None), counting(4, Some(1))]), Some(3));
        assert_eq!(total(vec![counting(1, Some(2)), counting(1, None)]), None);
        assert_eq!(total(Vec::new()), Some(0));
    }
}
