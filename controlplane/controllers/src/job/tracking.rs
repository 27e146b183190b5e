//! The way of a pod's outcome into the status of its Job, which survives a crash between any two writes.
//!
//! 1. [`list`] notes ended pods in `uncountedTerminatedPods` or among the indexes, and the status is written.
//! 2. Their finalizers are removed.
//! 3. [`settle`] moves the pods without a finalizer into the counters, and the status is written.
//!
//! # Invariants
//! - Pure.
//! - A verdict is written as `SuccessCriteriaMet` or `FailureTarget` before the pods that prove it may vanish.
//! - `Complete` or `Failed` follows only when no pod terminates and none is uncounted.
//!
//! Source: k8s.io/kubernetes `pkg/controller/job/job_controller.go` (`trackJobStatusAndRemoveFinalizers`).

use std::collections::HashSet;

use keelson_client::Timestamp;
use keelson_client::views::Uid;

use super::object::Status;
use super::pods::JobPod;
use super::policies::Failure;
use super::tally::{Tally, Verdict, count};

/// The most pods in one round, which keeps the status below 20 kB and lets other Jobs have their turn.
const UNCOUNTED_MAX: usize = 500;

/// The result of the first step.
pub(super) struct Listed<'a> {
    /// The pods that lose their finalizer once the status is written.
    pub(super) pods: Vec<&'a JobPod>,
    /// Whether no pod had to be left for another round.
    pub(super) is_complete: bool,
}

/// Notes the verdict and the pods that have ended.
pub(super) fn list<'a>(
    status: &mut Status,
    tally: &Tally<'a>,
    verdict: Option<&Verdict>,
    now: Timestamp,
) -> Listed<'a> {
    let spec = &tally.job.spec;
    let is_indexed = spec.indexes().is_some();
    if is_indexed {
        status.succeeded = tally.succeeded;
        status.completed_indexes = tally.succeeded_indexes.to_string();
        status.failed_indexes = spec.backoff_limit_per_index.map(|_| tally.failed_indexes.to_string());
    }
    if let Some(Verdict { is_success, reason, message }) = verdict {
        let kind = if *is_success { "SuccessCriteriaMet" } else { "FailureTarget" };
        status.set_condition(kind, true, (reason.as_str(), message.as_str()), now);
    }
    let is_over = verdict.is_some() || tally.job.metadata.is_deleting();
    let is_awaiting = |pod: &JobPod| {
        let last = pod.index.and_then(|index| tally.awaiting_replacement.get(&index));
        last.is_some_and(|last| last.uid() == pod.uid())
    };
    let is_due = |pod: &&JobPod| {
        pod.is_tracked && (is_over || pod.has_succeeded() || (pod.failure.is_some() && !is_awaiting(pod)))
    };
    // The pods that a failing Job stops count as failed.
    let is_stopped = |pod: &JobPod| {
        pod.failure.is_none()
            && verdict.is_some_and(|verdict| !verdict.is_success)
            && spec.pod_failure_policy.judge(&pod.pod) != Failure::Ignore
    };
    let uncounted = &mut status.uncounted_terminated_pods;
    let mut pods = Vec::new();
    for pod in tally.pods.iter().filter(is_due) {
        if !uncounted.contains(pod.uid()) {
            if pods.len().max(uncounted.count()) >= UNCOUNTED_MAX {
                return Listed { pods, is_complete: false };
            }
            if pod.has_succeeded() {
                // An index counts a success once by itself.
                uncounted.succeeded.extend((!is_indexed).then(|| pod.uid().clone()));
            } else if pod.index.is_some() == is_indexed && (pod.counts_as_failed() || is_stopped(pod)) {
                uncounted.failed.push(pod.uid().clone());
            }
        }
        pods.push(pod);
    }
    Listed { pods, is_complete: true }
}

/// Counts the listed pods, except those that are `tracked`: they still have the finalizer.
pub(super) fn settle(status: &mut Status, tracked: &HashSet<&Uid>) {
    let uncounted = &mut status.uncounted_terminated_pods;
    for (pods, counter) in
        [(&mut uncounted.succeeded, &mut status.succeeded), (&mut uncounted.failed, &mut status.failed)]
    {
        let counted = count(pods.extract_if(.., |uid| !tracked.contains(&*uid)));
        *counter = counter.saturating_add(counted);
    }
}

/// Adds the terminal condition if nothing is pending; returns whether it did.
pub(super) fn finish(status: &mut Status, verdict: &Verdict, now: Timestamp) -> bool {
    if status.uncounted_terminated_pods.count() > 0 || status.terminating > Some(0) {
        return false;
    }
    let kind = if verdict.is_success { "Complete" } else { "Failed" };
    status.set_condition(kind, true, (verdict.reason.as_str(), verdict.message.as_str()), now);
    if verdict.is_success {
        // The start may be by the clock of another server.
        status.completion_time = Some(now).max(status.start_time);
    }
    true
}
