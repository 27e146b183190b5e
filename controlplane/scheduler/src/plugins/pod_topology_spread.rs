//! PodTopologySpread: keeps the numbers of selected pods in the domains of a topology key close to each other.
//!
//! # Invariants
//! - A pod without constraints gets the profile's, with the selector of its Services and its controller.
//! - Terminating pods are not counted.

use std::sync::Arc;

use keelson_client::Selector;
use keelson_client::views::{Pod, TopologySpreadConstraint};
use keelson_schema::selector::labels::{Operator, Requirement};

use super::SCORE_MAX;
use crate::nodes::Slot;
use crate::profile::Profile;
use crate::topology::{Counted, Counts, Effect, PodSelector, Relations, Rule, Selectors, Spread, selects};

/// Reason of a rejection.
pub(crate) const REASON: &str = "node(s) didn't match pod topology spread constraints";
/// The same for a node without the topology key.
pub(crate) const MISSING_LABEL: &str =
    "node(s) didn't match pod topology spread constraints (missing required label)";
pub(crate) const HOSTNAME: &str = "kubernetes.io/hostname";
/// `whenUnsatisfiable` of a constraint that rejects nodes.
pub(crate) const DO_NOT_SCHEDULE: &str = "DoNotSchedule";

/// Topology keys and `maxSkew` of the system's default constraints, which only score.
const SYSTEM_DEFAULTS: [(&str, i32); 2] = [(HOSTNAME, 3), ("topology.kubernetes.io/zone", 5)];

/// Adds the rules of a pod's constraints, or of the default ones.
pub(crate) fn add_rules(pod: &Pod, profile: &Profile, selectors: &Selectors, to: &mut Relations) {
    let mut add = |constraint: &TopologySpreadConstraint, labels: Option<Arc<Selector>>, is_lenient: bool| {
        let spread = Spread {
            max_skew: constraint.max_skew.into(),
            min_domains: usize::try_from(constraint.min_domains.unwrap_or(1)).unwrap_or_default(),
            selects_itself: selects(labels.as_deref(), &pod.metadata.labels),
            honors_affinity: *constraint.node_affinity_policy != *"Ignore",
            honors_taints: *constraint.node_taints_policy == *"Honor",
            is_lenient,
        };
        let selector = PodSelector { namespaces: Some(vec![Arc::clone(&pod.metadata.namespace)]), labels };
        let rules =
            if *constraint.when_unsatisfiable == *DO_NOT_SCHEDULE { &mut to.hard } else { &mut to.soft };
        rules.push(Rule {
            topology_key: Arc::clone(&constraint.topology_key),
            counted: Counted::Selected(vec![selector]),
            effect: Effect::Spread(spread),
        });
    };
    let own = &pod.spec.topology_spread_constraints;
    if !own.is_empty() {
        own.iter().for_each(|constraint| add(constraint, selector_of(constraint, pod), false));
    } else if let Some(selector) = selectors.default_selector(pod) {
        match &profile.default_constraints {
            Some(listed) => listed.iter().for_each(|one| add(one, Some(Arc::clone(&selector)), false)),
            None => {
                for (key, max_skew) in SYSTEM_DEFAULTS {
                    let one =
                        TopologySpreadConstraint { max_skew, topology_key: key.into(), ..Default::default() };
                    add(&one, Some(Arc::clone(&selector)), true);
                }
            }
        }
    }
}

/// The selector of a constraint, narrowed by the pod's values of its `matchLabelKeys`.
fn selector_of(constraint: &TopologySpreadConstraint, pod: &Pod) -> Option<Arc<Selector>> {
    let selector = constraint.label_selector.as_ref()?;
    if constraint.match_label_keys.is_empty() {
        return Some(Arc::clone(selector));
    }
    let own = constraint.match_label_keys.iter().filter_map(|key| {
        let values = vec![pod.metadata.labels.get(key)?.to_owned()];
        Some(Requirement { key: key.to_string(), operator: Operator::Equals, values })
    });
    Some(Arc::new(Selector::of(selector.requirements().iter().cloned().chain(own).collect())))
}

/// The two lowest counts of a hard constraint. A trial changes one domain, so they give the global minimum in any trial.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Lowest {
    /// The domain of the first.
    domain: usize,
    first: i64,
    second: i64,
    /// With fewer domains than `minDomains`, the global minimum is 0.
    has_enough_domains: bool,
}

impl Lowest {
    pub(crate) fn of(spread: &Spread, counts: &Counts) -> Lowest {
        let (mut domain, mut first, mut second, mut domains) = (0, i64::MAX, i64::MAX, 0);
        for (at, (&pods, _)) in
            counts.pods.iter().zip(&counts.nodes).enumerate().filter(|(_, (_, nodes))| **nodes > 0)
        {
            domains += 1;
            if pods < first {
                (domain, first, second) = (at, pods, first);
            } else {
                second = second.min(pods);
            }
        }
        Lowest { domain, first, second, has_enough_domains: domains >= spread.min_domains.max(1) }
    }

    /// The skew of a node's domain with the pod on it, after the node's count has changed by `change`.
    pub(crate) fn skew(&self, spread: &Spread, counts: &Counts, slot: Slot, change: i64) -> i64 {
        let place = counts.places[slot];
        let count = counts.at(slot) + change;
        let lowest = match (self.has_enough_domains, place.is_counted) {
            (false, _) => 0,
            (true, false) => self.first,
            (true, true) if place.domain as usize == self.domain => self.second.min(count),
            (true, true) => self.first.min(count),
        };
        count + i64::from(spread.selects_itself) - lowest
    }
}

/// The normalised scores of the feasible nodes; none for a pod without soft constraints.
pub(crate) fn scores(rules: &[Rule], counts: &[Counts], feasible: &[Slot]) -> Option<Vec<i64>> {
    let constraints: Vec<(&Rule, &Spread, &Counts)> =
        rules.iter().zip(counts).filter_map(|(rule, counts)| Some((rule, rule.spread()?, counts))).collect();
    let is_lenient = constraints.first()?.1.is_lenient;
    let is_scored =
        |slot: &Slot| is_lenient || constraints.iter().all(|(_, _, counts)| counts.places[*slot].has_label);
    let is_scored: Vec<bool> = feasible.iter().map(is_scored).collect();
    let scored =
        || feasible.iter().zip(&is_scored).filter(|(_, is_scored)| **is_scored).map(|(slot, _)| *slot);

    let mut sums = vec![0.0; feasible.len()];
    for (rule, spread, counts) in &constraints {
        let domains = if *rule.topology_key == *HOSTNAME {
            scored().count()
        } else {
            let mut is_seen = vec![false; counts.pods.len()];
            scored().for_each(|slot| is_seen[counts.places[slot].domain as usize] = true);
            is_seen.into_iter().filter(|is_seen| *is_seen).count()
        };
        let (weight, offset) = (((domains + 2) as f64).ln(), (spread.max_skew - 1) as f64);
        for (sum, &slot) in sums.iter_mut().zip(feasible) {
            if counts.places[slot].has_label {
                *sum += counts.at(slot) as f64 * weight + offset;
            }
        }
    }

    // Sums are never negative, so this rounds half away from zero.
    let mut scores: Vec<i64> = sums.into_iter().map(|sum: f64| (sum + 0.5) as i64).collect();
    let (mut lowest, mut highest) = (i64::MAX, 0);
    for (score, _) in scores.iter().zip(&is_scored).filter(|(_, is_scored)| **is_scored) {
        (lowest, highest) = (lowest.min(*score), highest.max(*score));
    }
    let mut normalized = super::memoized(|raw| match highest {
        0 => SCORE_MAX,
        _ => SCORE_MAX * (highest + lowest - raw) / highest,
    });
    for (score, is_scored) in scores.iter_mut().zip(is_scored) {
        *score = if is_scored { normalized(*score) } else { 0 };
    }
    Some(scores)
}
