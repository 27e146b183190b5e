//! The invariants of Jobs and CronJobs, judged by the pods and Jobs that the store has had.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{has_condition, is_finished, is_tracked};
use crate::invariants::{Invariant, Recent};
use crate::observed::{Change, Object, Observed, Pod, list, text};

const INDEX: &str = "batch.kubernetes.io/job-completion-index";
const SLOT: &str = "batch.kubernetes.io/cronjob-scheduled-timestamp";

fn job(object: Option<&Object>) -> Option<&Value> {
    match object {
        Some(Object::Other(object)) if object["kind"] == "Job" => Some(object),
        _ => None,
    }
}

/// A pod of a Job, and that Job's uid.
fn pod(object: Option<&Object>) -> Option<(&Pod, &String)> {
    let Some(Object::Pod(pod)) = object else { return None };
    pod.owner.as_ref().filter(|(kind, _)| kind == "Job").map(|(_, uid)| (pod, uid))
}

fn new_pod(change: &Change) -> Option<(&Pod, &String)> {
    pod(change.after.as_ref()).filter(|_| change.before.is_none())
}

fn index(pod: &Pod) -> Option<u64> {
    pod.json["metadata"]["annotations"][INDEX].as_str()?.parse().ok()
}

/// The counters of a Job never exceed the pods that have ended in that way.
#[derive(Default)]
pub(super) struct CountedOnce {
    /// The uids of pods, by the Job's uid and the counter that may have them.
    ended: BTreeMap<(String, &'static str), BTreeSet<String>>,
}

impl Invariant for CountedOnce {
    fn name(&self) -> &'static str {
        "counted once"
    }

    fn check(&mut self, _: &Observed, change: &Change) -> Result<(), String> {
        if let Some((pod, job)) = pod(change.after.as_ref()) {
            let ends = [
                ("succeeded", pod.phase == "Succeeded"),
                ("failed", pod.phase == "Failed" || pod.is_deleting),
            ];
            for (counter, _) in ends.into_iter().filter(|(_, is_so)| *is_so) {
                self.ended.entry((job.clone(), counter)).or_default().insert(pod.uid.clone());
            }
        }
        let Some(job) = job(change.after.as_ref()) else { return Ok(()) };
        let status = &job["status"];
        for counter in ["succeeded", "failed"] {
            let listed = list(&status["uncountedTerminatedPods"][counter]).count() as u64;
            let counted = status[counter].as_u64().unwrap_or_default() + listed;
            let ended = self.ended.get(&(text(&job["metadata"]["uid"]), counter)).map_or(0, BTreeSet::len);
            if counted > ended as u64 {
                return Err(format!("{} has {ended} pods that {counter}: {status}", job["metadata"]["name"]));
            }
        }
        Ok(())
    }
}

/// A pod that has succeeded loses its finalizer only when its Job's status has it.
pub(super) struct NoSuccessLost;

impl Invariant for NoSuccessLost {
    fn name(&self) -> &'static str {
        "no success lost"
    }

    fn check(&mut self, observed: &Observed, change: &Change) -> Result<(), String> {
        let Some((before, owner)) = pod(change.before.as_ref()) else { return Ok(()) };
        let is_kept = matches!(&change.after, Some(Object::Pod(after)) if is_tracked(after));
        let Some(job) = observed.others.get(owner) else { return Ok(()) };
        // A Job that was suspended or scaled, is being deleted or has met its goal drops pods that it believes to be active.
        let may_drop = job["metadata"]["generation"] != 1
            || job["metadata"]["deletionTimestamp"].is_string()
            || has_condition(job, "SuccessCriteriaMet")
            || is_finished(job);
        if before.phase != "Succeeded" || !is_tracked(before) || is_kept || may_drop {
            return Ok(());
        }
        let status = &job["status"];
        let has_index =
            |field: &str| index(before).is_some_and(|index| contains(&text(&status[field]), index));
        let is_listed = status["uncountedTerminatedPods"].to_string().contains(&before.uid);
        if is_listed || has_index("completedIndexes") || has_index("failedIndexes") {
            return Ok(());
        }
        Err(format!("{} is released, and is not in {status}", before.name))
    }
}

/// Whether an index is in a text such as `1,3-5`.
fn contains(indexes: &str, index: u64) -> bool {
    indexes.split(',').any(|part| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        matches!((first.parse::<u64>(), last.parse::<u64>()), (Ok(first), Ok(last)) if (first..=last).contains(&index))
    })
}

/// No pod is created beyond a Job's parallelism.
#[derive(Default)]
pub(super) struct WithinParallelism {
    /// By the Job's uid.
    allowed: BTreeMap<String, Recent<u64>>,
}

impl Invariant for WithinParallelism {
    fn name(&self) -> &'static str {
        "within parallelism"
    }

    fn check(&mut self, observed: &Observed, change: &Change) -> Result<(), String> {
        if let Some(job) = job(change.after.as_ref()) {
            let spec = &job["spec"];
            let allowed =
                spec["parallelism"].as_u64().filter(|_| spec["suspend"] != true).unwrap_or_default();
            self.allowed.entry(text(&job["metadata"]["uid"])).or_default().set(change.at, allowed);
        }
        let Some((pod, job)) = new_pod(change) else { return Ok(()) };
        let active = observed.pods_of(job).filter(|pod| pod.is_active()).count() as u64;
        match self.allowed.get(job).and_then(|allowed| allowed.values(change.at).max()) {
            Some(allowed) if active > *allowed => Err(format!("{} is pod {active} of {allowed}", pod.name)),
            _ => Ok(()),
        }
    }
}

/// No two active pods of a Job have one index.
pub(super) struct OnePodPerIndex;

impl Invariant for OnePodPerIndex {
    fn name(&self) -> &'static str {
        "one pod per index"
    }

    fn check(&mut self, observed: &Observed, change: &Change) -> Result<(), String> {
        let Some((pod, job)) = new_pod(change).filter(|(pod, _)| index(pod).is_some()) else { return Ok(()) };
        let is_twin = |other: &&Pod| other.uid != pod.uid && other.is_active() && index(other) == index(pod);
        match observed.pods_of(job).find(is_twin) {
            Some(other) => Err(format!("{} is created beside {}", pod.name, other.name)),
            None => Ok(()),
        }
    }
}

/// A Job is `Complete` or `Failed` only when none of its pods runs or waits to be counted.
pub(super) struct EndsAfterItsPods;

impl Invariant for EndsAfterItsPods {
    fn name(&self) -> &'static str {
        "ends after its pods"
    }

    fn check(&mut self, observed: &Observed, change: &Change) -> Result<(), String> {
        let Some(job) = job(change.after.as_ref()).filter(|job| is_finished(job)) else { return Ok(()) };
        let uid = text(&job["metadata"]["uid"]);
        let open = observed.pods_of(&uid).find(|pod| !pod.has_ended() || is_tracked(pod));
        open.map_or(Ok(()), |pod| Err(format!("{} has finished before {pod:?}", job["metadata"]["name"])))
    }
}

/// A slot of a CronJob gets one Job at most, and not before its time.
#[derive(Default)]
pub(super) struct OneJobPerSlot {
    /// The CronJob's uid and the slot, in UTC.
    started: BTreeSet<(String, String)>,
}

impl Invariant for OneJobPerSlot {
    fn name(&self) -> &'static str {
        "one job per slot"
    }

    fn check(&mut self, _: &Observed, change: &Change) -> Result<(), String> {
        let Some(job) = job(change.after.as_ref()).filter(|_| change.before.is_none()) else { return Ok(()) };
        let metadata = &job["metadata"];
        let Some(slot) = metadata["annotations"][SLOT].as_str() else { return Ok(()) };
        if text(&metadata["creationTimestamp"]).as_str() < slot {
            return Err(format!("{} is created before {slot}", metadata["name"]));
        }
        if !self.started.insert((text(&metadata["ownerReferences"][0]["uid"]), slot.to_owned())) {
            return Err(format!("{} is the second Job for {slot}", metadata["name"]));
        }
        Ok(())
    }
}
