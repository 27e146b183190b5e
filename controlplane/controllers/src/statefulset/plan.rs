//! The decisions of one sync of a StatefulSet, and its status.
//!
//! # Invariants
//! - Pure.
//! - An ordinal gets a new pod only after the object of the old one is gone.
//! - `OrderedReady` creates a pod only if all lower ones are available, and scales down from the top, one pod at a time.
//! - An update deletes no available pod while `maxUnavailable` are unavailable, and none below the partition.
//!
//! The work is linear in the pods that exist, whatever `spec.replicas` says.
//!
//! Source: k8s.io/kubernetes `pkg/controller/statefulset/stateful_set_control.go`.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use keelson_client::Timestamp;
use keelson_client::views::{Pod, PodPhase, StatefulSet, StatefulSetStatus};

use super::identity::ordinal;
use crate::history::REVISION_LABEL;
use crate::pod_status::is_available;

/// The most pods created in one sync.
const BURST_REPLICAS: usize = 500;
/// A node stamps a pod's start and its first conditions in whole seconds, and not at the same moment.
const FIRST_STATUS_WITHIN: Duration = Duration::from_secs(2);

/// An action on one ordinal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) ordinal: i64,
    pub(super) action: Action,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Creates the claims and the pod at the update revision.
    Create,
    /// The same at the current revision.
    CreateCurrent,
    /// Creates the missing claims of a pending pod.
    Provide(Arc<Pod>),
    /// Restores a pod's labels and volumes, and the owners of its claims.
    Conform(Arc<Pod>),
    /// Sets the owners of the claims of a pod that is scaled down.
    Retire(Arc<Pod>),
    Delete(Arc<Pod>),
    /// Deletes a pod that blocks an update for good.
    DeleteStuck(Arc<Pod>),
}

/// Stages of steps; a stage begins when the one before has succeeded.
pub(super) type Plan = Vec<Vec<Step>>;

/// A set and its pods at one moment.
pub(super) struct Members<'a> {
    set: &'a StatefulSet,
    pods: BTreeMap<i64, Arc<Pod>>,
    /// The names of the current and the update revision.
    current: &'a str,
    update: &'a str,
    now: Timestamp,
}

/// The ordinals that a set wants.
pub(super) fn ordinals(set: &StatefulSet) -> Range<i64> {
    let start = i64::from(set.spec.ordinals.start);
    start..start + i64::from(set.spec.replicas.max(0))
}

/// Whether pods are created and deleted without waiting for each other.
pub(super) fn is_parallel(set: &StatefulSet) -> bool {
    &*set.spec.pod_management_policy == "Parallel"
}

/// The name of a pod's revision.
pub(super) fn revision(pod: &Pod) -> &str {
    pod.metadata.labels.get(REVISION_LABEL).unwrap_or_default()
}

fn step(ordinal: i64, action: fn(Arc<Pod>) -> Action, pod: &Arc<Pod>) -> Step {
    Step { ordinal, action: action(Arc::clone(pod)) }
}

impl<'a> Members<'a> {
    /// `revisions` are the names of the current and the update revision.
    pub(super) fn new(
        set: &'a StatefulSet,
        pods: &[Arc<Pod>],
        revisions: [&'a str; 2],
        now: Timestamp,
    ) -> Members<'a> {
        let pods = pods.iter().filter_map(|pod| Some((ordinal(set, pod)?, Arc::clone(pod)))).collect();
        Members { set, pods, current: revisions[0], update: revisions[1], now }
    }

    /// The steps of this sync.
    pub(super) fn plan(&self, replaces_stuck_pods: bool) -> Plan {
        if is_parallel(self.set) { self.parallel() } else { self.ordered(replaces_stuck_pods) }
    }

    fn ordered(&self, replaces_stuck_pods: bool) -> Plan {
        let mut steps = Vec::new();
        for ordinal in ordinals(self.set) {
            let last = match self.pods.get(&ordinal) {
                None => Some(self.create(ordinal)),
                Some(pod) if self.is_up(pod) => {
                    steps.push(step(ordinal, Action::Conform, pod));
                    continue;
                }
                Some(pod) if pod.metadata.is_deleting() => None,
                Some(pod) if pod.is_terminal() => Some(step(ordinal, Action::Delete, pod)),
                Some(pod) if replaces_stuck_pods && self.is_stuck(ordinal, pod) => {
                    Some(step(ordinal, Action::DeleteStuck, pod))
                }
                Some(pod) => {
                    (pod.status.phase == PodPhase::Pending).then(|| step(ordinal, Action::Provide, pod))
                }
            };
            steps.extend(last);
            return vec![steps];
        }
        let condemned = self.condemned();
        let Some(&(ordinal, highest)) = condemned.first() else { return vec![steps, self.rolling_update()] };
        // An unavailable pod goes only if it is the last one that is.
        let may_go = !highest.metadata.is_deleting()
            && (self.is_up(highest) || condemned[1..].iter().all(|(_, pod)| self.is_up(pod)));
        let deletion = may_go.then(|| step(ordinal, Action::Delete, highest));
        vec![steps, self.retirements(), deletion.into_iter().collect()]
    }

    fn parallel(&self) -> Plan {
        let missing = ordinals(self.set).filter(|ordinal| !self.pods.contains_key(ordinal));
        let mut steps: Vec<Step> = missing.take(BURST_REPLICAS).map(|ordinal| self.create(ordinal)).collect();
        for (&ordinal, pod) in self.pods.range(ordinals(self.set)) {
            if !pod.is_terminal() {
                steps.push(step(ordinal, Action::Conform, pod));
            } else if !pod.metadata.is_deleting() {
                steps.push(step(ordinal, Action::Delete, pod));
            }
        }
        steps.sort_by_key(|step| step.ordinal);
        let staying = self.condemned().into_iter().filter(|(_, pod)| !pod.metadata.is_deleting());
        let deletions = staying.map(|(ordinal, pod)| step(ordinal, Action::Delete, pod)).collect();
        vec![steps, self.retirements(), deletions, self.rolling_update()]
    }

    /// The pods outside the set's ordinals, highest first.
    fn condemned(&self) -> Vec<(i64, &Arc<Pod>)> {
        let wanted = ordinals(self.set);
        let all = self.pods.iter().rev().map(|(ordinal, pod)| (*ordinal, pod));
        all.filter(|(ordinal, _)| !wanted.contains(ordinal)).collect()
    }

    fn retirements(&self) -> Vec<Step> {
        self.condemned().into_iter().map(|(ordinal, pod)| step(ordinal, Action::Retire, pod)).collect()
    }

    /// Deletes outdated pods from the top: all that are unavailable anyway, and available ones within the budget.
    fn rolling_update(&self) -> Vec<Step> {
        let replicas = self.set.spec.replicas;
        let limits = self.set.spec.update_strategy.rolling_update.as_ref();
        let most = limits.and_then(|limits| limits.max_unavailable.as_ref()?.scaled(replicas, false));
        let wanted = || self.pods.range(ordinals(self.set)).rev();
        let unavailable = replicas.saturating_sub(count(wanted().filter(|(_, pod)| self.is_up(pod))));
        let budget = usize::try_from(most.unwrap_or(1).max(1) - unavailable).unwrap_or_default();
        let outdated = wanted().filter(|(ordinal, pod)| self.is_outdated(**ordinal, pod));
        let (available, mut deleted): (Vec<_>, Vec<_>) = outdated.partition(|(_, pod)| self.is_up(pod));
        deleted.retain(|(ordinal, pod)| self.returns_updated(**ordinal, pod));
        deleted.extend(available.into_iter().take(budget));
        deleted.into_iter().map(|(ordinal, pod)| step(*ordinal, Action::Delete, pod)).collect()
    }

    fn create(&self, ordinal: i64) -> Step {
        let is_current = ordinal < self.first_updated(self.set.status.current_replicas);
        Step { ordinal, action: if is_current { Action::CreateCurrent } else { Action::Create } }
    }

    /// The lowest ordinal that is created at the update revision. Without a partition it follows the progress of the update.
    fn first_updated(&self, current_replicas: i32) -> i64 {
        let strategy = &self.set.spec.update_strategy;
        let held_back = match &strategy.rolling_update {
            Some(limits) => limits.partition,
            None if self.is_rolling() => current_replicas,
            None => 0,
        };
        ordinals(self.set).start + i64::from(held_back)
    }

    fn is_rolling(&self) -> bool {
        &*self.set.spec.update_strategy.kind == "RollingUpdate"
    }

    /// Whether a rolling update has yet to delete a pod.
    fn is_outdated(&self, ordinal: i64, pod: &Pod) -> bool {
        self.is_rolling()
            && pod.is_active()
            && revision(pod) != self.update
            && ordinal >= self.first_updated(0)
    }

    /// Whether the replacement of a pod would be at the update revision. Deleting another out of turn would never end.
    fn returns_updated(&self, ordinal: i64, pod: &Pod) -> bool {
        let others = self.set.status.current_replicas - i32::from(revision(pod) == self.current);
        ordinal >= self.first_updated(others)
    }

    /// Whether a pod is not ready and its revision is to blame: that was abandoned in mid-update, or the pod never was ready.
    fn is_stuck(&self, ordinal: i64, pod: &Pod) -> bool {
        let changed = pod.condition("Ready").and_then(|ready| ready.last_transition_time);
        let was_ready =
            changed.zip(pod.status.start_time).is_some_and(|(at, start)| at > start + FIRST_STATUS_WITHIN);
        !pod.is_ready()
            && (revision(pod) != self.current || !was_ready)
            && self.is_outdated(ordinal, pod)
            && self.returns_updated(ordinal, pod)
    }

    /// Whether a pod is available and stays.
    fn is_up(&self, pod: &Pod) -> bool {
        self.is_available(pod) && !pod.metadata.is_deleting()
    }

    fn is_available(&self, pod: &Pod) -> bool {
        pod.status.phase == PodPhase::Running && is_available(pod, self.set.spec.min_ready_seconds, self.now)
    }

    /// The status after `done`. Pods that those steps deleted count as terminating: they may be gone by the next sync, which takes
    /// the revision of their replacements from `currentReplicas`.
    pub(super) fn status(&self, done: &[Step], collision_count: i32) -> StatefulSetStatus {
        let mut staying = self.pods.clone();
        staying.retain(|_, pod| !pod.metadata.is_deleting());
        for step in
            done.iter().filter(|step| matches!(step.action, Action::Delete(_) | Action::DeleteStuck(_)))
        {
            staying.remove(&step.ordinal);
        }
        let at = |name: &str| count(staying.values().filter(|pod| revision(pod) == name));
        let pods = || self.pods.values();
        let replicas = count(pods());
        let ready_replicas =
            count(pods().filter(|pod| pod.status.phase == PodPhase::Running && pod.is_ready()));
        let is_complete = [at(self.update), ready_replicas, replicas] == [self.set.spec.replicas; 3];
        let current = if is_complete { self.update } else { self.current };
        StatefulSetStatus {
            observed_generation: self.set.metadata.generation,
            replicas,
            ready_replicas,
            available_replicas: count(pods().filter(|pod| self.is_available(pod))),
            current_replicas: at(current),
            updated_replicas: at(self.update),
            current_revision: current.to_owned(),
            update_revision: self.update.to_owned(),
            collision_count,
        }
    }
}

fn count(items: impl Iterator) -> i32 {
    i32::try_from(items.count()).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::live::Live;

    const NOW: Timestamp = Timestamp::from_seconds(1000);

    /// A pod by its ordinal, its revision (`a` is current, `c` the update) and its state.
    fn pod(text: &str) -> Arc<Pod> {
        let (ordinal, revision, state) = (&text[..1], &text[1..2], &text[2..]);
        let (phase, ready, since) = match state {
            "" | ":ending" => ("Running", "True", 100),
            ":fresh" => ("Running", "True", 995),
            ":sick" => ("Running", "False", 500),
            ":pending" => ("Pending", "False", 10),
            ":failed" => ("Failed", "False", 500),
            _ => panic!("{text}"),
        };
        let time = Timestamp::from_seconds;
        let ready = json!({ "type": "Ready", "status": ready, "lastTransitionTime": time(since) });
        let pod = json!({
            "metadata": {
                "name": format!("web-{ordinal}"), "labels": { REVISION_LABEL: revision },
                "deletionTimestamp": (state == ":ending").then_some(NOW),
            },
            "status": { "phase": phase, "startTime": time(10), "conditions": [ready] },
        });
        Arc::new(Live::new(pod).unwrap().view)
    }

    /// A set of three, with other fields of the spec.
    fn set(more: &Value, pods: &[Arc<Pod>]) -> StatefulSet {
        let mut spec = json!({ "replicas": 3, "minReadySeconds": 10, "updateStrategy": rolling(json!({})) });
        more.as_object().unwrap().iter().for_each(|(name, value)| spec[name] = value.clone());
        let current = pods.iter().filter(|pod| revision(pod) == "a" && !pod.metadata.is_deleting()).count();
        let status = json!({ "currentReplicas": current });
        Live::new(json!({ "metadata": { "name": "web" }, "spec": spec, "status": status })).unwrap().view
    }

    fn rolling(limits: Value) -> Value {
        json!({ "type": "RollingUpdate", "rollingUpdate": limits })
    }

    /// Each case is pods, and the creations and deletions that follow.
    #[track_caller]
    fn check(spec: &Value, cases: &[(&str, &str)]) {
        for (text, expected) in cases {
            let pods: Vec<_> = text.split_whitespace().map(pod).collect();
            let set = set(spec, &pods);
            let plan = Members::new(&set, &pods, ["a", "c"], NOW).plan(spec["stuck"] == true);
            let words = plan.iter().flatten().filter_map(|Step { ordinal, action }| match action {
                Action::Create => Some(format!("+{ordinal}c")),
                Action::CreateCurrent => Some(format!("+{ordinal}a")),
                Action::Delete(_) | Action::DeleteStuck(_) => Some(format!("-{ordinal}")),
                _ => None,
            });
            assert_eq!(words.collect::<Vec<_>>().join(" "), *expected, "{text}");
        }
    }

    #[test]
    fn ordered_pods_wait_for_the_lower_ones() {
        let cases = [
            ("", "+0c"),
            ("0c:pending", ""),
            ("0c:fresh", ""),
            ("0c", "+1c"),
            ("0c 2c", "+1c"),
            ("0c:ending", ""),
            ("0c:failed 2c:failed", "-0"),
        ];
        check(&json!({}), &cases);
        check(&json!({ "ordinals": { "start": 2 } }), &[("0c 2c", "+3c"), ("0c 1c 2c 3c 4c", "-1")]);
        check(&json!({ "replicas": i32::MAX }), &[("0c", "+1c")]);
    }

    #[test]
    fn ordered_pods_leave_from_the_top() {
        let cases = [
            ("0c 1c 2c", "-2"),
            ("0c 1c 2c:ending", ""),
            ("0c:sick 1c", ""),
            ("0c 1c 2c:sick", "-2"),
            ("0c 1c:sick 2c", "-2"),
            ("0c 1c:sick 2c:sick", ""),
            ("0a 1a", "-1"),
        ];
        check(&json!({ "replicas": 1 }), &cases);
    }

    #[test]
    fn parallel_pods_wait_for_nobody() {
        let cases = [("", "+0c +1c +2c"), ("0c:failed 1c:ending 3c:sick 4c 5c:ending", "-0 +2c -4 -3")];
        check(&json!({ "podManagementPolicy": "Parallel" }), &cases);
        let huge = set(&json!({ "podManagementPolicy": "Parallel", "replicas": i32::MAX }), &[]);
        assert_eq!(Members::new(&huge, &[], ["a", "a"], NOW).plan(false).concat().len(), BURST_REPLICAS);
    }

    #[test]
    fn an_update_goes_down_to_the_partition_within_the_budget() {
        check(
            &json!({}),
            &[("0a 1a 2a", "-2"), ("0a 1a 2c:fresh", ""), ("0a 1a 2c", "-1"), ("0c 1c 2c", "")],
        );
        let with = |limits: Value| json!({ "updateStrategy": rolling(limits) });
        check(&with(json!({ "partition": 2 })), &[("0a 1a 2c", ""), ("0a 2c", "+1a"), ("0a 1a", "+2c")]);
        check(&with(json!({ "maxUnavailable": 2 })), &[("0a 1a 2a", "-2 -1"), ("0a 1a 2a:sick", "")]);
        check(&with(json!({ "maxUnavailable": "10%" })), &[("0a 1a 2a", "-2")]);
        check(&json!({ "updateStrategy": { "type": "OnDelete" } }), &[("0a 1a 2a", ""), ("1a 2a", "+0c")]);
        check(&json!({ "updateStrategy": rolling(Value::Null) }), &[("1a 2a", "+0a"), ("0a 1a", "+2c")]);
    }

    #[test]
    fn a_parallel_update_takes_unavailable_pods_first() {
        let with =
            |limits: Value| json!({ "podManagementPolicy": "Parallel", "updateStrategy": rolling(limits) });
        check(&with(json!({})), &[("0a:sick 1a 2a", "-0"), ("0a 1a 2b:pending", "-2"), ("1a 2a", "+0c")]);
        check(
            &with(json!({ "maxUnavailable": 2 })),
            &[("0a:sick 1a 2a", "-0 -2"), ("0a:failed 1a 2a", "-0 -2")],
        );
        check(&with(Value::Null), &[("0a:pending 1a 2a", ""), ("0a 1a 2a:sick", "-2")]);
    }

    #[test]
    fn a_stuck_pod_is_replaced_only_on_request() {
        check(&json!({}), &[("0a 1a 2b:pending", ""), ("0a:pending", "")]);
        let cases = [
            ("0a 1a 2b:pending", "-2"),
            ("0a 1a 2b:sick", "-2"),
            ("0a:pending", "-0"),
            ("0a:sick 1a 2a", ""),
            ("0a 1a 2b:fresh", ""),
            ("0a 1a 2c:pending", ""),
        ];
        check(&json!({ "stuck": true }), &cases);
        for strategy in [rolling(json!({ "partition": 3 })), json!({ "type": "OnDelete" })] {
            check(&json!({ "stuck": true, "updateStrategy": strategy }), &[("0a 1a 2b:pending", "")]);
        }
    }

    #[test]
    fn the_current_revision_moves_when_all_pods_are_updated_and_ready() {
        let status = |text: &str| {
            let pods: Vec<_> = text.split_whitespace().map(pod).collect();
            let set = set(&json!({}), &pods);
            let members = Members::new(&set, &pods, ["a", "c"], NOW);
            let status = members.status(&members.plan(false).concat(), 0);
            let counts = [status.replicas, status.ready_replicas, status.available_replicas];
            format!(
                "{counts:?} {}{} {}c",
                status.current_replicas, status.current_revision, status.updated_replicas
            )
        };
        assert_eq!(status("0a 1a 2a"), "[3, 3, 3] 2a 0c");
        assert_eq!(status("0a 1a:ending 2c"), "[3, 3, 3] 1a 1c");
        assert_eq!(status("0c:sick 1c 2c"), "[3, 2, 2] 0a 3c");
        assert_eq!(status("0c:fresh 1c 2c"), "[3, 3, 2] 3c 3c");
    }
}
