//! Scaling a Deployment, proportionally during a rollout.
//!
//! # Invariants
//! - Pure.
//! - Each ReplicaSet keeps its share of the total, so that a rollout continues from where it was.
//! - Writing the result ends the scaling event. Upstream leaves a stale annotation where only that is wrong, and such a rollout
//!   stalls.
//!
//! Source: k8s.io/kubernetes `pkg/controller/deployment/sync.go` (`scale`, `isScalingEvent`).

use std::cmp::Reverse;
use std::sync::Arc;

use keelson_client::views::{Deployment, ReplicaSet};

use super::replica_sets::{
    DESIRED_REPLICAS, Limits, MAX_REPLICAS, ReplicaSets, Resize, by_age, count, is_rolling,
};

/// Whether some ReplicaSet got its size when the Deployment had another.
pub(super) fn is_scaling_event(deployment: &Deployment, sets: &ReplicaSets) -> bool {
    sets.active().into_iter().any(|set| is_behind(deployment, set))
}

fn is_behind(deployment: &Deployment, set: &ReplicaSet) -> bool {
    count(set, DESIRED_REPLICAS).is_some_and(|desired| desired != deployment.spec.replicas)
}

/// The ReplicaSets whose replicas or size annotations must change.
pub(super) fn scale(deployment: &Deployment, sets: &ReplicaSets) -> Vec<Resize> {
    let (limits, active) = (Limits::new(deployment), sets.active());
    let sizes: Vec<Resize> = match active[..] {
        [] => sets
            .new
            .iter()
            .chain(sets.old.last())
            .take(1)
            .map(|set| Resize::new(set, limits.replicas))
            .collect(),
        [only] => vec![Resize::new(only, limits.replicas)],
        _ if sets.new.as_ref().is_some_and(|new| is_saturated(deployment, new)) => {
            let old = sets.old.iter().filter(|set| set.spec.replicas > 0);
            old.map(|set| Resize::new(set, 0)).collect()
        }
        _ if is_rolling(deployment) => return proportional(deployment, limits, active),
        _ => active.into_iter().map(|set| Resize::new(set, set.spec.replicas)).collect(),
    };
    sizes
        .into_iter()
        .filter(|size| size.from != size.to || (size.to > 0 && is_behind(deployment, &size.set)))
        .collect()
}

/// Whether a ReplicaSet has all the pods that its Deployment wants.
fn is_saturated(deployment: &Deployment, set: &ReplicaSet) -> bool {
    let wanted = deployment.spec.replicas;
    set.spec.replicas == wanted
        && count(set, DESIRED_REPLICAS) == Some(wanted)
        && set.status.available_replicas == wanted
}

fn proportional(deployment: &Deployment, limits: Limits, mut active: Vec<&Arc<ReplicaSet>>) -> Vec<Resize> {
    let most = if limits.replicas > 0 { limits.max_total() } else { 0 };
    let total: i32 = active.iter().map(|set| set.spec.replicas).sum();
    let change = most - total;
    // The largest goes first; of equal ones a new one grows, and an old one shrinks.
    active.sort_by(|one, other| by_age(one).cmp(&by_age(other)));
    if change > 0 {
        active.reverse();
    }
    active.sort_by_key(|set| Reverse(set.spec.replicas));
    let mut left = change;
    let mut sizes: Vec<Resize> = Vec::new();
    for set in active {
        let share = share(deployment, limits, set);
        let share = if change > 0 { share.min(left) } else { share.max(left) };
        let share = if left == 0 { 0 } else { share };
        left -= share;
        sizes.push(Resize::new(set, set.spec.replicas + share));
    }
    if let Some(first) = sizes.first_mut() {
        first.to = (first.to + left).max(0);
    }
    let is_annotated = |set: &ReplicaSet| {
        count(set, DESIRED_REPLICAS) == Some(limits.replicas)
            && count(set, MAX_REPLICAS) == Some(limits.max_total())
    };
    sizes.retain(|size| size.from != size.to || !is_annotated(&size.set));
    sizes
}

/// By how much the size of a ReplicaSet changes if its part of the whole stays.
fn share(deployment: &Deployment, limits: Limits, set: &ReplicaSet) -> i32 {
    let size = set.spec.replicas;
    if limits.replicas == 0 {
        return -size;
    }
    let before = count(set, MAX_REPLICAS).filter(|most| *most != 0).unwrap_or(deployment.status.replicas);
    if before == 0 {
        return 0;
    }
    let (whole, before) = (i64::from(size) * i64::from(limits.max_total()), i64::from(before));
    // Rounded, and away from zero in the middle.
    let part = (2 * whole + before) / (2 * before);
    i32::try_from(part).unwrap_or(i32::MAX) - size
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::replica_sets::tests::{annotated, deployment, texts};
    use super::*;

    /// ReplicaSets by name and size, which were chosen when the Deployment had `before` pods and the surge `surge`.
    fn check(before: i32, replicas: i32, surge: i32, all: &[(&str, i32)], expected: &[&str]) {
        let deployment = deployment(replicas, json!(surge), json!(0));
        let annotations = json!({
            DESIRED_REPLICAS: before.to_string(), MAX_REPLICAS: (before + surge).to_string(),
        });
        let all = all.iter().map(|(name, size)| annotated(name, *size, 0, annotations.clone())).collect();
        let sets = ReplicaSets::new(&deployment, all);
        assert_eq!(texts(&scale(&deployment, &sets)), expected);
        // Those without pods do not count: a rollout gives the new one its size.
        let has_active = !sets.active().is_empty();
        assert_eq!(is_scaling_event(&deployment, &sets), has_active && before != replicas);
    }

    #[test]
    fn one_alone_gets_everything() {
        check(3, 5, 0, &[("a", 3), ("n", 0)], &["a 3>5"]);
        check(0, 5, 0, &[("a", 0), ("n", 0)], &["n 0>5"]);
        check(5, 5, 0, &[("a", 5), ("n", 0)], &[]);
        // Its size is right, and only what it remembers is old: else the rollout would stand still for ever.
        check(3, 5, 0, &[("a", 5), ("n", 0)], &["a 5>5"]);
    }

    #[test]
    fn several_keep_their_shares() {
        check(10, 20, 0, &[("a", 5), ("n", 5)], &["n 5>10", "a 5>10"]);
        check(10, 30, 3, &[("a", 8), ("n", 5)], &["a 8>20", "n 5>13"]);
        check(10, 5, 0, &[("a", 5), ("n", 5)], &["a 5>2", "n 5>3"]);
        check(10, 0, 3, &[("a", 8), ("n", 5)], &["a 8>0", "n 5>0"]);
        check(3, 4, 0, &[("a", 1), ("b", 1), ("n", 1)], &["n 1>2", "b 1>1", "a 1>1"]);
    }

    #[test]
    fn what_is_written_is_no_scaling_event_any_more() {
        let kinds =
            [("RollingUpdate", json!({ "maxSurge": 0, "maxUnavailable": 1 })), ("Recreate", json!(null))];
        for (kind, update) in kinds {
            for (old, new, before, wanted) in
                [(2, 2, 4, 4), (2, 2, 3, 4), (4, 0, 3, 4), (1, 3, 9, 4), (0, 4, 3, 4)]
            {
                let mut deployment = deployment(wanted, json!(0), json!(1));
                deployment.spec.strategy =
                    serde_json::from_value(json!({ "type": kind, "rollingUpdate": update })).unwrap();
                let note = |count: i32| json!({ DESIRED_REPLICAS: count.to_string(), MAX_REPLICAS: count.to_string() });
                let mut sizes = [("a", old, before), ("n", new, before)];
                let sets = |sizes: &[(&str, i32, i32)]| {
                    let all =
                        sizes.iter().map(|(name, size, desired)| annotated(name, *size, 0, note(*desired)));
                    ReplicaSets::new(&deployment, all.collect())
                };
                for Resize { set, to, .. } in scale(&deployment, &sets(&sizes)) {
                    let size = sizes.iter_mut().find(|(name, ..)| **name == *set.metadata.name).unwrap();
                    (size.1, size.2) = (to, wanted);
                }
                assert!(
                    !is_scaling_event(&deployment, &sets(&sizes)),
                    "{kind} {old} {new} {before}: {sizes:?}"
                );
            }
        }
    }
}
