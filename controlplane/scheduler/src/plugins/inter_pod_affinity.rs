//! InterPodAffinity: places a pod near other pods or away from them, by its own terms and by theirs.
//!
//! # Invariants
//! - Required affinity counts the pods that match all its terms; anti-affinity takes each term by itself.
//! - Terminating pods are counted.

use std::collections::BTreeMap;
use std::sync::Arc;

use keelson_client::views::{Labels, Pod, PodAffinityTerm};

use super::SCORE_MAX;
use crate::nodes::Slot;
use crate::profile::{InterPodAffinityArgs, Profile};
use crate::topology::{
    Counted, Counts, Effect, PodIndex, Relations, Role, Rule, Selectors, TermId, terms_of,
};

/// Reason of a rejection by the pod's affinity.
pub(crate) const AFFINITY: &str = "node(s) didn't match pod affinity rules";
/// The same by its anti-affinity.
pub(crate) const ANTI_AFFINITY: &str = "node(s) didn't match pod anti-affinity rules";
/// The same by the anti-affinity of other pods.
pub(crate) const EXISTING_ANTI_AFFINITY: &str = "node(s) didn't satisfy existing pods anti-affinity rules";

/// Adds the rules of a pod's terms, and of the terms that select it.
pub(crate) fn add_rules(
    pod: &Pod,
    profile: &Profile,
    selectors: &Selectors,
    index: &PodIndex,
    to: &mut Relations,
) {
    let (namespace, labels) = (&pod.metadata.namespace, &pod.metadata.labels);
    let required =
        |wanted: Role| terms_of(pod).filter(move |(role, _)| *role == wanted).map(|(_, term)| term);
    let rule = |term: &PodAffinityTerm, selected, effect| Rule {
        topology_key: Arc::clone(&term.topology_key),
        counted: Counted::Selected(selected),
        effect,
    };
    let alone = |term: &PodAffinityTerm, effect| rule(term, vec![selectors.of_term(term, namespace)], effect);

    let all: Vec<_> =
        required(Role::RequiredAffinity).map(|term| selectors.of_term(term, namespace)).collect();
    let is_self_affine = all.iter().all(|one| one.matches(namespace, labels));
    for (at, term) in required(Role::RequiredAffinity).enumerate() {
        to.hard.push(rule(term, all.clone(), Effect::Affinity { term: at, is_self_affine }));
    }
    for (at, term) in required(Role::RequiredAntiAffinity).enumerate() {
        to.hard.push(alone(term, Effect::AntiAffinity { term: at }));
    }
    let mut has_preferred = false;
    for (role, term) in terms_of(pod) {
        if let Role::Preferred(weight) = role {
            to.soft.push(alone(term, Effect::Score(weight)));
            has_preferred = true;
        }
    }

    let InterPodAffinityArgs { hard_pod_affinity_weight, ignore_preferred_terms_of_existing_pods } =
        profile.inter_pod_affinity;
    let is_scored = has_preferred || !ignore_preferred_terms_of_existing_pods;
    let (mut hard, mut soft) = (Holders::new(), Holders::new());
    let unlabelled = Labels::default();
    for (id, role, key) in index.selecting(pod, selectors.namespace_labels(namespace).unwrap_or(&unlabelled))
    {
        let (holders, weight) = match role {
            Role::RequiredAntiAffinity => (&mut hard, 1),
            _ if !is_scored => continue,
            Role::RequiredAffinity => (&mut soft, hard_pod_affinity_weight),
            Role::Preferred(weight) => (&mut soft, weight),
        };
        holders.entry(key).or_default().push((id, weight));
    }
    to.hard.extend(hard.into_iter().map(|holders| of_holders(holders, Effect::ExistingAntiAffinity)));
    to.soft.extend(soft.into_iter().map(|holders| of_holders(holders, Effect::Score(1))));
}

/// Terms of other pods with their weights, by topology key: one rule serves all terms of a key.
type Holders<'a> = BTreeMap<&'a Arc<str>, Vec<(TermId, i64)>>;

fn of_holders((key, mut terms): (&Arc<str>, Vec<(TermId, i64)>), effect: Effect) -> Rule {
    terms.sort_unstable();
    Rule { topology_key: Arc::clone(key), counted: Counted::Holders(terms), effect }
}

/// The normalised scores of the feasible nodes; none if no term bears on the pod.
pub(crate) fn scores(rules: &[Rule], counts: &[Counts], feasible: &[Slot]) -> Option<Vec<i64>> {
    let mut scores: Option<Vec<i64>> = None;
    for (rule, counts) in rules.iter().zip(counts) {
        let Effect::Score(weight) = rule.effect else { continue };
        for (score, &slot) in scores.get_or_insert_with(|| vec![0; feasible.len()]).iter_mut().zip(feasible) {
            if counts.places[slot].has_label {
                *score += counts.at(slot) * weight;
            }
        }
    }
    let mut scores = scores?;
    let (lowest, highest) = (*scores.iter().min()?, *scores.iter().max()?);
    // The order of operations is upstream's: another one rounds differently.
    let mut normalized = super::memoized(|raw| match highest - lowest {
        0 => 0,
        range => (SCORE_MAX as f64 * ((raw - lowest) as f64 / range as f64)) as i64,
    });
    scores.iter_mut().for_each(|score| *score = normalized(*score));
    Some(scores)
}
