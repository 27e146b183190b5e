//! The rolling update of a DaemonSet.
//!
//! # Invariants
//! - Pure.
//! - No available pod is deleted while `maxUnavailable` nodes lack one, and none gets a second pod while `maxSurge` have two.
//! - Old pods that are unavailable are replaced at once and beyond the limits, as upstream does. In a strict update they wait their
//!   turn, youngest first, and those on nodes that are down wait for the node.
//! - A terminating pod on a node that is gone or excluded does not count against the limits.
//!
//! Source: k8s.io/kubernetes `pkg/controller/daemon/update.go`.

use std::cmp::Reverse;
use std::sync::Arc;

use keelson_client::views::{DaemonSet, IntOrPercent, Pod, UpdateLimits};

use super::plan::{Daemons, Place, Plan};
use super::template::Fit;

/// The staying pods of a node.
enum Pair<'a> {
    Empty,
    New(&'a Arc<Pod>),
    Old(&'a Arc<Pod>),
    /// The old pod of a surging node, or any pod of one that has too many.
    Several(&'a Arc<Pod>),
}

/// `maxSurge` for so many eligible nodes.
pub(super) fn max_surge(set: &DaemonSet, desired: usize) -> usize {
    scaled(limits(set).and_then(|limits| limits.max_surge.as_ref()), desired)
}

/// The next writes of the update.
pub(super) fn update(daemons: &Daemons<'_>) -> Plan {
    let Some(limits) = limits(daemons.set) else { return Plan::default() };
    let desired = daemons.places.iter().filter(|place| place.fit == Fit::Eligible).count();
    match (max_surge(daemons.set, desired), scaled(limits.max_unavailable.as_ref(), desired)) {
        (0, 0) => replace(daemons, desired.min(1)),
        (0, max_unavailable) => replace(daemons, max_unavailable),
        (max_surge, _) => surge(daemons, max_surge, desired),
    }
}

/// Deletes old pods; the next sync creates the new ones.
fn replace(daemons: &Daemons<'_>, max_unavailable: usize) -> Plan {
    let (mut unavailable, mut in_progress) = (0, 0);
    let (mut broken, mut healthy) = (Vec::new(), Vec::new());
    for place in &daemons.places {
        match pair(daemons, place) {
            Pair::Empty if place.fit == Fit::Excluded => {}
            Pair::New(new) if daemons.is_available(new) => {}
            Pair::Old(old) if daemons.is_available(old) => healthy.push(old),
            Pair::Old(old) => {
                unavailable += 1;
                broken.push((place, old));
            }
            Pair::Empty | Pair::New(_) | Pair::Several(_) => {
                unavailable += 1;
                in_progress += usize::from(!place.is_down);
            }
        }
    }
    if daemons.is_strict {
        ration(&mut broken, max_unavailable.saturating_sub(in_progress));
    }
    healthy.truncate(max_unavailable.saturating_sub(unavailable));
    let delete = broken.into_iter().map(|(_, old)| old).chain(healthy).cloned().collect();
    Plan { delete, ..Plan::default() }
}

/// Creates new pods beside old ones; a later sync deletes the old one when the new one is available.
fn surge(daemons: &Daemons<'_>, max_surge: usize, desired: usize) -> Plan {
    let (mut surging, mut available) = (0, 0_usize);
    let (mut broken, mut healthy, mut closed, mut delete) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for place in &daemons.places {
        let pair = pair(daemons, place);
        let (Pair::New(pod) | Pair::Old(pod) | Pair::Several(pod)) = pair else { continue };
        let is_available = daemons.is_available(pod);
        available += usize::from(is_available);
        match (pair, place.fit == Fit::Eligible, is_available) {
            (Pair::Several(_), ..) => surging += usize::from(!(daemons.is_strict && place.is_down)),
            (Pair::Old(_), true, true) => healthy.push(place),
            (Pair::Old(_), true, false) => broken.push((place, pod)),
            (Pair::Old(_), false, true) => closed.push(Arc::clone(pod)),
            (Pair::Old(_), false, false) => delete.push(Arc::clone(pod)),
            _ => {}
        }
    }
    let mut budget = max_surge.saturating_sub(surging);
    if daemons.is_strict {
        ration(&mut broken, budget);
        budget -= broken.len();
    }
    healthy.truncate(budget);
    // A closed node gets no new pod, so its old one goes when enough others are available.
    delete.extend(closed.into_iter().take(available.saturating_sub(desired)));
    let places = broken.into_iter().map(|(place, _)| place).chain(healthy);
    Plan { create: places.map(|place| Arc::clone(&place.node)).collect(), delete, ..Plan::default() }
}

/// Keeps the unavailable pods that a strict update replaces next. The youngest is the likeliest to come from a bad update.
fn ration(broken: &mut Vec<(&Place, &Arc<Pod>)>, budget: usize) {
    broken.retain(|(place, _)| !place.is_down);
    broken.sort_by_key(|(_, pod)| Reverse(pod.metadata.creation_timestamp));
    broken.truncate(budget);
}

fn pair<'a>(daemons: &Daemons<'_>, place: &'a Place) -> Pair<'a> {
    let is_old = |pod: &&Arc<Pod>| !daemons.template.is_updated(pod);
    let mut pods = place.staying();
    match (pods.next(), pods.next()) {
        (None, _) => Pair::Empty,
        (Some(pod), None) if is_old(&pod) => Pair::Old(pod),
        (Some(pod), None) => Pair::New(pod),
        (Some(first), Some(_)) => Pair::Several(place.staying().find(is_old).unwrap_or(first)),
    }
}

fn limits(set: &DaemonSet) -> Option<&UpdateLimits> {
    let strategy = &set.spec.update_strategy;
    strategy.rolling_update.as_ref().filter(|_| &*strategy.kind == "RollingUpdate")
}

/// A limit for so many nodes; percentages round up.
fn scaled(limit: Option<&IntOrPercent>, desired: usize) -> usize {
    let total = i32::try_from(desired).unwrap_or(i32::MAX);
    limit.and_then(|limit| usize::try_from(limit.scaled(total, true)?).ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::daemon::plan::tests::check;

    #[test]
    fn available_pods_go_within_max_unavailable() {
        let cases = [
            ("a1 b1 c1", "-a1"),
            ("a1:ending b1 c1", ""),
            ("a2:fresh b1 c1", ""),
            ("a2 b1 c1", "-b1"),
            ("a2 b2 c2 n1", "-n1"),
            ("a1 b1 c1 n1:ending", ""),
            ("a1 b1 c1 x1:ending z1:ending", "-a1"),
        ];
        check(&json!({ "maxUnavailable": 1 }), &cases);
        check(&json!({ "maxUnavailable": "34%" }), &[("a1 b1 c1", "-a1 -b1"), ("a1 b1 c2:sick", "-a1")]);
        check(&json!({ "maxUnavailable": 0 }), &[("a1 b1 c1", "-a1")]);
        check(&json!({ "type": "OnDelete" }), &[("a1 b1:sick c1", "")]);
    }

    #[test]
    fn unavailable_pods_go_at_once_unless_the_update_is_strict() {
        let all_sick = "a0:sick b0:sick c1:sick";
        check(
            &json!({ "maxUnavailable": 1 }),
            &[("a1 b1 c1:sick", "-c1:sick"), (all_sick, "-a0:sick -b0:sick -c1:sick")],
        );
        let cases = [("a1 b1 c1:sick", "-c1:sick"), (all_sick, "-c1:sick"), ("a0:sick b0:sick c2:sick", "")];
        check(&json!({ "maxUnavailable": 1, "strict": true }), &cases);
        let cases = [("a1:sick b1 c1", ""), ("a1:ending b1:sick c1", "-b1:sick")];
        check(&json!({ "maxUnavailable": 1, "strict": true, "down": "a" }), &cases);
    }

    #[test]
    fn new_pods_come_within_max_surge() {
        let cases = [
            ("a1 b1 c1", "+a"),
            ("a1 a2:sick b1 c1", ""),
            ("a1 a2:sick b1:sick c1", "+b"),
            ("a1:ending a2 b1 c1", "+b"),
            ("a2 b2 c2:sick n1", ""),
            ("a2 b2 c2 n1", "-n1"),
            ("a2 b2 c2:sick n1:sick", "-n1:sick"),
        ];
        check(&json!({ "maxSurge": 1 }), &cases);
        let cases = [("a1:sick b1:sick c1", "+b"), ("a1:sick a2:sick b1:sick c1", "")];
        check(&json!({ "maxSurge": 1, "strict": true }), &cases);
    }
}
