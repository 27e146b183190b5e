//! The next change to the pods of a Job that has no verdict yet.
//!
//! # Invariants
//! - Pure.
//! - One step deletes or creates, never both; deletions come first.
//! - Never more active pods than `parallelism` or than completions are missing, and never two of one index.
//!
//! Source: k8s.io/kubernetes `pkg/controller/job/job_controller.go` (`manageJob`).

use std::collections::BTreeSet;
use std::time::Duration;

use keelson_client::Timestamp;

use super::pods::{JobPod, NewPod};
use super::tally::{Tally, count};

/// The most pods created or deleted in one sync.
const PODS_PER_SYNC_MAX: usize = 500;

#[derive(Debug)]
pub(super) enum Step<'a> {
    Nothing,
    /// Pods are missing, and their back-off lasts so long.
    Wait(Duration),
    /// Surplus pods; they count neither as succeeded nor as failed.
    Delete(Vec<&'a JobPod>),
    Create(Vec<NewPod>),
}

impl<'a> Step<'a> {
    pub(super) fn next(tally: &Tally<'a>, now: Timestamp) -> Step<'a> {
        let spec = &tally.job.spec;
        let active = count(tally.active());
        let wanted = match spec.completions {
            _ if spec.suspend => 0,
            Some(completions) => (completions - tally.succeeded).min(spec.parallelism).max(0),
            // A work queue is empty once a pod has succeeded; the others finish their items.
            None if tally.succeeded > 0 => active,
            None => spec.parallelism,
        };
        let surplus = surplus(tally, wanted.unsigned_abs() as usize);
        if !surplus.is_empty() {
            return Step::Delete(surplus);
        }
        let awaited: Vec<&JobPod> = tally.terminating().filter(|_| spec.awaits_terminating()).collect();
        let missing =
            usize::try_from(wanted - active - count(&awaited)).unwrap_or_default().min(PODS_PER_SYNC_MAX);
        if missing == 0 {
            return Step::Nothing;
        }
        let is_per_index = spec.backoff_limit_per_index.is_some();
        let remaining = tally.backoff.remaining(now);
        if !is_per_index && !remaining.is_zero() {
            return Step::Wait(remaining);
        }
        let Some(completions) = spec.indexes() else { return Step::Create(vec![NewPod::default(); missing]) };

        let occupied = tally.active().chain(awaited).filter_map(|pod| pod.index);
        let taken = tally.succeeded_indexes.union(&tally.failed_indexes).with(occupied);
        let (mut due, mut waits) = (Vec::new(), Vec::new());
        for index in taken.missing(completions).take(missing) {
            let replaced = tally.awaiting_replacement.get(&index);
            match replaced.map(|pod| pod.backoff().remaining(now)).filter(|remaining| !remaining.is_zero()) {
                Some(remaining) => waits.push(remaining),
                None => {
                    let failures = replaced.map(|pod| pod.failures()).unwrap_or_default();
                    due.push(NewPod { index: Some(index), failures: is_per_index.then_some(failures) });
                }
            }
        }
        if due.is_empty() {
            waits.into_iter().min().map_or(Step::Nothing, Step::Wait)
        } else {
            Step::Create(due)
        }
    }
}

/// The active pods beyond `wanted`, and those without an index of their own. The pods that have come furthest stay.
fn surplus<'a>(tally: &Tally<'a>, wanted: usize) -> Vec<&'a JobPod> {
    let mut pods: Vec<&JobPod> = tally.active().collect();
    pods.sort_by_cached_key(|pod| pod.progress());
    let (is_indexed, mut indexes, mut kept) = (tally.job.spec.indexes().is_some(), BTreeSet::new(), 0);
    let mut surplus = Vec::new();
    for pod in pods.into_iter().rev() {
        let has_place = !is_indexed || pod.index.is_some_and(|index| indexes.insert(index));
        if has_place && kept < wanted {
            kept += 1;
        } else {
            surplus.push(pod);
        }
    }
    surplus.reverse();
    surplus.truncate(PODS_PER_SYNC_MAX);
    surplus
}
