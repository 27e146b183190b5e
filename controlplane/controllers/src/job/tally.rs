//! The state of a Job by its status and its pods together, and the verdict on it.
//!
//! # Invariants
//! - Pure.
//! - A pod counts once: by the status if it is listed there or has lost its finalizer, otherwise by itself.
//! - A verdict in the status is final. Otherwise failures are judged before successes.
//!
//! Source: k8s.io/kubernetes `pkg/controller/job/job_controller.go` (`syncJob`).

use std::collections::BTreeMap;
use std::time::Duration;

use keelson_client::Timestamp;
use keelson_client::views::PodPhase;

use super::backoff::Backoff;
use super::indexes::Indexes;
use super::object::{LiveJob, Spec};
use super::pods::{JobPod, is_terminating};
use super::policies::Failure;

/// The end of a Job, which it reaches once its pods have ended and are counted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Verdict {
    pub(super) is_success: bool,
    pub(super) reason: String,
    pub(super) message: String,
}

impl Verdict {
    fn new(is_success: bool, reason: &str, message: &str) -> Verdict {
        Verdict { is_success, reason: reason.to_owned(), message: message.to_owned() }
    }
}

pub(super) struct Tally<'a> {
    pub(super) job: &'a LiveJob,
    /// The lowest indexes first.
    pub(super) pods: &'a [JobPod],
    /// Pods, or indexes of an indexed Job.
    pub(super) succeeded: i32,
    failed: i32,
    pub(super) succeeded_indexes: Indexes,
    /// Empty without `backoffLimitPerIndex`.
    pub(super) failed_indexes: Indexes,
    /// The last failed pod of each index that waits for a replacement. It keeps its finalizer, since it has the index's count.
    pub(super) awaiting_replacement: BTreeMap<i32, &'a JobPod>,
    pub(super) backoff: Backoff,
}

/// The number of some pods, as a status has it.
pub(super) fn count<T>(items: impl IntoIterator<Item = T>) -> i32 {
    i32::try_from(items.into_iter().count()).unwrap_or(i32::MAX)
}

impl<'a> Tally<'a> {
    /// `backoff` is the state after the pods that the status has.
    pub(super) fn new(job: &'a LiveJob, pods: &'a [JobPod], backoff: Backoff) -> Tally<'a> {
        let LiveJob { spec, status, .. } = job;
        let uncounted = &status.uncounted_terminated_pods;
        let is_new = |pod: &&JobPod| {
            pod.is_tracked
                && (pod.has_succeeded() || pod.failure.is_some())
                && pod.index.is_some() == spec.indexes().is_some()
                && !uncounted.contains(pod.uid())
        };
        let (succeeded, failed): (Vec<&JobPod>, Vec<&JobPod>) =
            pods.iter().filter(is_new).partition(|pod| pod.has_succeeded());
        let ends = |pods: &[&JobPod]| pods.iter().map(|pod| pod.ended_at()).collect::<Vec<_>>();
        let new_failures = count(failed.iter().filter(|pod| pod.counts_as_failed()));
        let mut tally = Tally {
            job,
            pods,
            succeeded: status.succeeded.saturating_add(count(&uncounted.succeeded) + count(&succeeded)),
            failed: status.failed.saturating_add(count(&uncounted.failed) + new_failures),
            succeeded_indexes: Indexes::default(),
            failed_indexes: Indexes::default(),
            awaiting_replacement: BTreeMap::new(),
            backoff: backoff.after(&ends(&succeeded), &ends(&failed)),
        };
        if let Some(completions) = spec.indexes() {
            tally.count_indexes(completions);
        }
        tally
    }

    /// The API server refuses an index that is in both sets, so the first outcome of an index stays.
    fn count_indexes(&mut self, completions: i32) {
        let (job, pods) = (self.job, self.pods);
        let tracked = || pods.iter().filter(|pod| pod.is_tracked).filter_map(|pod| Some((pod.index?, pod)));
        let failed = Indexes::parse(job.status.failed_indexes.as_deref().unwrap_or_default(), completions);
        let new = tracked().filter(|(index, pod)| pod.has_succeeded() && !failed.contains(*index));
        let succeeded =
            Indexes::parse(&job.status.completed_indexes, completions).with(new.map(|(index, _)| index));

        if let Some(limit) = job.spec.backoff_limit_per_index {
            let is_last = |pod: &JobPod| {
                pod.failure == Some(Failure::FailIndex)
                    || (pod.counts_as_failed() && pod.earlier_failures().counted >= limit)
            };
            let new = tracked().filter(|(index, pod)| is_last(pod) && !succeeded.contains(*index));
            self.failed_indexes = failed.with(new.map(|(index, _)| index));
            let taken = succeeded.union(&self.failed_indexes).with(self.active().filter_map(|pod| pod.index));
            let order = |pod: &JobPod| (pod.backoff().failures, pod.ended_at());
            for (index, pod) in
                tracked().filter(|(index, pod)| pod.failure.is_some() && !taken.contains(*index))
            {
                let last = self.awaiting_replacement.entry(index).or_insert(pod);
                if order(pod) > order(last) {
                    *last = pod;
                }
            }
        }
        self.succeeded = succeeded.count();
        self.succeeded_indexes = succeeded;
    }

    pub(super) fn active(&self) -> impl Iterator<Item = &'a JobPod> + use<'a> {
        self.pods.iter().filter(|pod| pod.pod.is_active())
    }

    pub(super) fn terminating(&self) -> impl Iterator<Item = &'a JobPod> + use<'a> {
        self.pods.iter().filter(|pod| is_terminating(&pod.pod))
    }

    /// The end of `activeDeadlineSeconds`; none while the Job is suspended.
    pub(super) fn deadline(&self) -> Option<Timestamp> {
        let LiveJob { spec, status, .. } = self.job;
        let seconds = spec.active_deadline_seconds.filter(|_| !spec.suspend)?;
        Some(status.start_time? + Duration::from_secs(seconds))
    }

    /// A verdict that ends the Job whatever pods are still active.
    pub(super) fn verdict(&self, now: Timestamp) -> Option<Verdict> {
        let earlier = |kind: &str, is_success: bool| {
            self.job.status.condition(kind).map(|one| Verdict::new(is_success, &one.reason, &one.message))
        };
        earlier("SuccessCriteriaMet", true)
            .or_else(|| earlier("FailureTarget", false))
            .or_else(|| self.failure(now).map(|(reason, message)| Verdict::new(false, reason, message)))
            .or_else(|| {
                let spec = &self.job.spec;
                let rule = spec.success_policy.met(&self.succeeded_indexes, spec.indexes()?)?;
                Some(Verdict::new(true, "SuccessPolicy", &format!("Matched rules at index {rule}")))
            })
    }

    /// The reason and message of a failure.
    fn failure(&self, now: Timestamp) -> Option<(&'static str, &str)> {
        let Spec { backoff_limit, max_failed_indexes, completions, .. } = self.job.spec;
        let failed_indexes = self.failed_indexes.count();
        let by_rule = self.pods.iter().find_map(|pod| match &pod.failure {
            Some(Failure::FailJob(message)) => Some(message.as_str()),
            _ => None,
        });
        if let Some(message) = by_rule {
            Some(("PodFailurePolicy", message))
        } else if self.failed > backoff_limit || self.restarts() >= i64::from(backoff_limit.max(1)) {
            Some(("BackoffLimitExceeded", "Job has reached the specified backoff limit"))
        } else if self.deadline().is_some_and(|deadline| deadline <= now) {
            Some(("DeadlineExceeded", "Job was active longer than specified deadline"))
        } else if max_failed_indexes.is_some_and(|most| failed_indexes > most) {
            Some((
                "MaxFailedIndexesExceeded",
                "Job has exceeded the specified maximal number of failed indexes",
            ))
        } else if failed_indexes > 0 && Some(failed_indexes + self.succeeded) >= completions {
            Some(("FailedIndexes", "Job has failed indexes"))
        } else {
            None
        }
    }

    /// The container restarts that count against the back-off limit.
    fn restarts(&self) -> i64 {
        if !self.job.spec.restarts_containers() {
            return 0;
        }
        let statuses = self.pods.iter().map(|pod| &pod.pod.status);
        let running = statuses.filter(|status| matches!(status.phase, PodPhase::Pending | PodPhase::Running));
        running.map(|status| i64::from(status.restarts_total)).sum()
    }

    /// The verdict on a Job without active pods, if enough have succeeded.
    pub(super) fn completed(&self) -> Option<Verdict> {
        let is_enough = self.succeeded >= self.job.spec.completions.unwrap_or(1);
        is_enough
            .then(|| Verdict::new(true, "CompletionsReached", "Reached expected number of succeeded pods"))
    }
}
