//! The pods of a Job: the facts that a sync reads from them, and the making of new ones.
//!
//! # Invariants
//! - Pure.
//! - Every new pod has the tracking finalizer.
//!
//! Source: k8s.io/kubernetes `pkg/controller/job` (`indexed_job_utils.go`, `backoff_utils.go`), `pkg/controller/controller_utils.go`
//! (`ActivePods`).

use std::cmp::Reverse;
use std::sync::Arc;

use keelson_client::Timestamp;
use keelson_client::views::{OwnerReference, Pod, PodPhase, Uid};
use serde_json::{Value, json};

use super::backoff::Backoff;
use super::object::Spec;
use super::policies::Failure;
use crate::pod_control::pod_from_template;

/// It keeps a pod until its Job has counted it.
pub(super) const FINALIZER: &str = "batch.kubernetes.io/job-tracking";
/// An annotation and a label.
const INDEX: &str = "batch.kubernetes.io/job-completion-index";
const INDEX_VARIABLE: &str = "JOB_COMPLETION_INDEX";
const FAILURES: &str = "batch.kubernetes.io/job-index-failure-count";
const IGNORED_FAILURES: &str = "batch.kubernetes.io/job-index-ignored-failure-count";
/// The API server cuts a longer `generateName`.
const PREFIX_BYTES_MAX: usize = 58;

/// A pod as its Job sees it.
#[derive(Clone, Debug)]
pub(super) struct JobPod {
    pub(super) pod: Arc<Pod>,
    /// Whether it still has the finalizer.
    pub(super) is_tracked: bool,
    /// None if the Job is not indexed, or the pod has none of its indexes.
    pub(super) index: Option<i32>,
    /// None unless it has failed.
    pub(super) failure: Option<Failure>,
}

impl JobPod {
    pub(super) fn new(pod: Arc<Pod>, is_tracked: bool, spec: &Spec) -> JobPod {
        let index = pod.metadata.annotations.get(INDEX).and_then(|text| text.parse::<i32>().ok());
        let index = index.filter(|index| (0..spec.indexes().unwrap_or_default()).contains(index));
        let has_failed =
            pod.status.phase == PodPhase::Failed || (is_terminating(&pod) && !spec.awaits_terminating());
        let failure = has_failed.then(|| spec.pod_failure_policy.judge(&pod));
        JobPod { pod, is_tracked, index, failure }
    }

    pub(super) fn uid(&self) -> &Uid {
        &self.pod.metadata.uid
    }

    pub(super) fn has_succeeded(&self) -> bool {
        self.pod.status.phase == PodPhase::Succeeded
    }

    /// Whether it has failed, and no rule ignores that.
    pub(super) fn counts_as_failed(&self) -> bool {
        self.failure.as_ref().is_some_and(|failure| *failure != Failure::Ignore)
    }

    /// The best evidence of the time at which it ended.
    pub(super) fn ended_at(&self) -> Timestamp {
        let (metadata, ready) = (&self.pod.metadata, self.pod.condition("Ready"));
        let unready =
            ready.filter(|ready| ready.status() == "False").and_then(|ready| ready.last_transition_time);
        let grace = metadata.deletion_grace_period_seconds.unwrap_or_default();
        let deleted = metadata.deletion_timestamp.map(|at| at.seconds().saturating_sub_unsigned(grace));
        let known = self.pod.status.finished_at.or(unready).or(deleted.map(Timestamp::from_seconds));
        known.or(metadata.creation_timestamp).unwrap_or(Timestamp::from_seconds(0))
    }

    /// The failures of its index before it.
    pub(super) fn earlier_failures(&self) -> IndexFailures {
        let count = |name: &str| {
            let count = self.pod.metadata.annotations.get(name).and_then(|text| text.parse::<i32>().ok());
            count.unwrap_or_default().max(0)
        };
        IndexFailures { counted: count(FAILURES), ignored: count(IGNORED_FAILURES) }
    }

    /// The failures of its index, with its own.
    pub(super) fn failures(&self) -> IndexFailures {
        let IndexFailures { counted, ignored } = self.earlier_failures();
        match self.counts_as_failed() {
            true => IndexFailures { counted: counted.saturating_add(1), ignored },
            false => IndexFailures { counted, ignored: ignored.saturating_add(1) },
        }
    }

    /// The back-off of its index, after its failure.
    pub(super) fn backoff(&self) -> Backoff {
        let IndexFailures { counted, ignored } = self.failures();
        Backoff {
            failures: counted.unsigned_abs() + ignored.unsigned_abs(),
            last_failure: Some(self.ended_at()),
        }
    }

    /// A key by which the pods that have come least far sort first.
    pub(super) fn progress(&self) -> impl Ord + use<> {
        let pod = &self.pod;
        let phase = match pod.status.phase {
            PodPhase::Pending => 0_u8,
            PodPhase::Unknown => 1,
            _ => 2,
        };
        (
            pod.node_name.is_some(),
            phase,
            pod.is_ready(),
            pod.available_at(0).map(Reverse),
            Reverse(pod.status.restarts),
            pod.metadata.creation_timestamp.map(Reverse),
        )
    }
}

/// Whether a pod is being deleted and has not ended yet.
pub(super) fn is_terminating(pod: &Pod) -> bool {
    pod.metadata.is_deleting() && !pod.is_terminal()
}

/// The failures of one index. They travel in the annotations of its pods.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct IndexFailures {
    pub(super) counted: i32,
    pub(super) ignored: i32,
}

/// A pod that is to be created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct NewPod {
    /// None unless the Job is indexed.
    pub(super) index: Option<i32>,
    /// None without `backoffLimitPerIndex`.
    pub(super) failures: Option<IndexFailures>,
}

impl NewPod {
    /// The object, from the Job's template.
    pub(super) fn manifest(self, template: &Value, job: &OwnerReference) -> Value {
        let mut pod = pod_from_template(template, &job.name, job);
        add_once(&mut pod["metadata"]["finalizers"], json!(FINALIZER), |held| held == FINALIZER);
        let Some(index) = self.index else { return pod };

        let (name, suffix) = (&*job.name, format!("-{index}-"));
        let prefix = name.get(..PREFIX_BYTES_MAX - suffix.len()).unwrap_or(name);
        pod["spec"]["hostname"] = format!("{name}-{index}").into();
        let metadata = &mut pod["metadata"];
        metadata["generateName"] = format!("{prefix}{suffix}").into();
        metadata["labels"][INDEX] = index.to_string().into();
        metadata["annotations"][INDEX] = index.to_string().into();
        if let Some(IndexFailures { counted, ignored }) = self.failures {
            metadata["annotations"][FAILURES] = counted.to_string().into();
            if ignored > 0 {
                metadata["annotations"][IGNORED_FAILURES] = ignored.to_string().into();
            }
        }
        let field = json!({ "fieldPath": format!("metadata.labels['{INDEX}']") });
        let variable = json!({ "name": INDEX_VARIABLE, "valueFrom": { "fieldRef": field } });
        for list in ["initContainers", "containers"] {
            for container in pod["spec"].get_mut(list).and_then(Value::as_array_mut).into_iter().flatten() {
                add_once(&mut container["env"], variable.clone(), |held| held["name"] == INDEX_VARIABLE);
            }
        }
        pod
    }
}

/// Appends an item to a list that may be absent, unless the list has its like.
fn add_once(list: &mut Value, item: Value, is_like: impl Fn(&Value) -> bool) {
    match list.as_array_mut() {
        Some(items) if items.iter().any(is_like) => {}
        Some(items) => items.push(item),
        None => *list = Value::Array(vec![item]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_index_survives_in_a_long_name_and_the_users_variable_stays() {
        let own = json!([{ "name": INDEX_VARIABLE, "value": "mine" }]);
        let template = json!({
            "metadata": { "finalizers": ["a/b", FINALIZER] },
            "spec": { "containers": [{ "name": "one" }, { "name": "two", "env": own }] },
        });
        let job = OwnerReference { name: "j".repeat(60).into(), ..OwnerReference::default() };
        let pod = NewPod { index: Some(12), failures: None }.manifest(&template, &job);
        assert_eq!(pod["metadata"]["generateName"], format!("{}-12-", "j".repeat(54)));
        assert_eq!(pod["metadata"]["finalizers"], template["metadata"]["finalizers"]);
        assert_eq!(pod["metadata"]["annotations"], json!({ INDEX: "12" }));
        assert_eq!(pod["spec"]["containers"][0]["env"][0]["name"], INDEX_VARIABLE);
        assert_eq!(pod["spec"]["containers"][1]["env"], own);
    }
}
