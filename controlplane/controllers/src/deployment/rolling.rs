//! The next step of a rolling update.
//!
//! # Invariants
//! - Pure.
//! - Total replicas stay within `maxSurge`, and available pods are removed only within `maxUnavailable`.
//!
//! Source: k8s.io/kubernetes `pkg/controller/deployment/rolling.go`.

use std::sync::Arc;

use keelson_client::views::ReplicaSet;

use super::replica_sets::{Limits, ReplicaSets, Resize};

/// The sizes that change now: first the new ReplicaSet grows, then old ones shrink. Empty where pods have to become available, or
/// everything is done.
pub(super) fn next(limits: Limits, sets: &ReplicaSets) -> Vec<Resize> {
    let Some(new) = &sets.new else { return Vec::new() };
    let size = new_size(limits, sets.total_replicas(), new.spec.replicas);
    if size != new.spec.replicas { vec![Resize::new(new, size)] } else { shrink(limits, sets, new) }
}

/// How many pods a new ReplicaSet can have that has `current`, where all are to have `total`.
pub(super) fn new_size(limits: Limits, total: i32, current: i32) -> i32 {
    match limits.replicas - current {
        missing if missing > 0 => current + (limits.max_total() - total).clamp(0, missing),
        _ => limits.replicas,
    }
}

fn shrink(limits: Limits, sets: &ReplicaSets, new: &Arc<ReplicaSet>) -> Vec<Resize> {
    let mut old: Vec<(&Arc<ReplicaSet>, i32)> =
        sets.old.iter().map(|set| (set, set.spec.replicas)).filter(|(_, size)| *size > 0).collect();
    // New pods that are not available yet must not cost old ones.
    let unavailable = new.spec.replicas - new.status.available_replicas;
    let most = sets.total_replicas() - limits.min_available() - unavailable;
    if old.is_empty() || most <= 0 {
        return Vec::new();
    }
    let mut resizes = Vec::new();
    let mut take = |set: &Arc<ReplicaSet>, size: &mut i32, count: i32| {
        resizes.push(Resize { set: Arc::clone(set), from: *size, to: *size - count });
        *size -= count;
    };
    // Unhealthy replicas first: that costs no availability, and they could block the rollout.
    let mut left = most;
    for (set, size) in &mut old {
        let unhealthy = *size - set.status.available_replicas;
        if unhealthy < 0 {
            // Its status is older than its size; what else is available is not known either.
            return resizes;
        }
        let count = unhealthy.min(left);
        if count > 0 {
            take(set, size, count);
            left -= count;
        }
    }
    let available: i32 = old.iter().map(|(set, _)| set.status.available_replicas).sum();
    let mut left = available + new.status.available_replicas - limits.min_available();
    for (set, size) in &mut old {
        let count = left.min(*size);
        if count > 0 {
            take(set, size, count);
            left -= count;
        }
    }
    resizes
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::replica_sets::tests::{deployment, set, texts};
    use super::*;

    /// Sets by name, size and available pods; `n` is the new one.
    fn check(limits: (i32, Value, Value), all: &[(&str, i32, i32)], expected: &[&str]) {
        let deployment = deployment(limits.0, limits.1, limits.2);
        let all = all.iter().map(|(name, wanted, available)| set(name, *wanted, *available)).collect();
        let resizes = next(Limits::new(&deployment), &ReplicaSets::new(&deployment, all));
        assert_eq!(texts(&resizes), expected);
    }

    #[test]
    fn the_new_one_grows_as_far_as_the_surge_allows() {
        check((10, json!(3), json!(2)), &[("a", 10, 10), ("n", 0, 0)], &["n 0>3"]);
        check((10, json!(3), json!(2)), &[("a", 8, 8), ("n", 3, 0)], &["n 3>5"]);
        check((10, json!(0), json!(2)), &[("a", 10, 10), ("n", 0, 0)], &["a 10>8"]);
        check((10, json!(5), json!(0)), &[("a", 2, 2), ("n", 9, 9)], &["n 9>10"]);
        check((3, json!(1), json!(0)), &[("n", 5, 5)], &["n 5>3"]);
    }

    #[test]
    fn old_ones_shrink_as_far_as_new_ones_are_available() {
        check((10, json!(3), json!(2)), &[("a", 10, 10), ("n", 3, 0)], &["a 10>8"]);
        check((10, json!(3), json!(2)), &[("a", 8, 8), ("n", 5, 0)], &[]);
        check((10, json!(3), json!(2)), &[("a", 8, 8), ("n", 5, 4)], &["a 8>4"]);
        check((10, json!(0), json!(0)), &[("a", 1, 1), ("n", 9, 9)], &["a 1>0"]);
        check((4, json!(1), json!(0)), &[("a", 2, 2), ("b", 1, 1), ("n", 2, 2)], &["a 2>1"]);
    }

    #[test]
    fn pods_that_are_not_available_go_first() {
        check((10, json!(0), json!(2)), &[("a", 5, 5), ("b", 5, 2), ("n", 0, 0)], &["b 5>3"]);
        // Old pods that never came up make room without a new one being available.
        check((3, json!(1), json!(0)), &[("a", 3, 3), ("b", 1, 0), ("n", 0, 0)], &["b 1>0"]);
        check((10, json!(3), json!(2)), &[("a", 8, 6), ("n", 5, 5)], &["a 8>6", "a 6>3"]);
    }

    #[test]
    fn an_old_status_decides_nothing() {
        check((10, json!(3), json!(2)), &[("a", 8, 10), ("n", 5, 1)], &[]);
    }

    #[test]
    fn every_rollout_ends_within_its_limits() {
        for replicas in 0..7 {
            for (surge, unavailable) in [(0, 1), (1, 0), (1, 1), (3, 0), (0, 3), (0, 0)] {
                let deployment = deployment(replicas, json!(surge), json!(unavailable));
                let limits = Limits::new(&deployment);
                let mut sizes = vec![("a", replicas), ("b", 0), ("n", 0)];
                for turn in 0.. {
                    let all = sizes.iter().map(|(name, size)| set(name, *size, *size)).collect();
                    let resizes = next(limits, &ReplicaSets::new(&deployment, all));
                    if resizes.is_empty() {
                        break;
                    }
                    for Resize { set, to, .. } in resizes {
                        let size = sizes.iter_mut().find(|(name, _)| **name == *set.metadata.name).unwrap();
                        size.1 = to;
                        let total: i32 = sizes.iter().map(|(_, size)| size).sum();
                        assert!(
                            total <= limits.max_total() && total >= limits.min_available(),
                            "{limits:?} {sizes:?}"
                        );
                    }
                    assert!(turn < 50, "{limits:?} goes on for ever: {sizes:?}");
                }
                assert_eq!(sizes, [("a", 0), ("b", 0), ("n", replicas)], "{limits:?}");
            }
        }
    }
}
