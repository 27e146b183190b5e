//! Counts of pods by topology domain, for InterPodAffinity and PodTopologySpread.
//!
//! A pending pod's constraints, and the terms of other pods that select it, are resolved into [`Rule`]s. A [`Tally`] holds the
//! counts of these rules for one class, and follows each pod and node that comes or goes.
//!
//! # Invariants
//! - Rules name no label of the pending pod, so pods that differ only in labels that nothing selects share them.
//! - A tally equals a recount.

mod domains;
mod index;
mod selectors;
mod tally;

use std::sync::Arc;

use keelson_client::Selector;
use keelson_client::views::{Labels, Pod};

pub(crate) use self::domains::Domains;
pub(crate) use self::index::{PodIndex, Role, TermId, terms_of};
pub(crate) use self::selectors::Selectors;
pub(crate) use self::tally::{Counts, Tally};
use crate::nodes::Resident;
use crate::plugins::{Plugin, inter_pod_affinity, pod_topology_spread};
use crate::profile::Profile;

/// The rules between a pending pod and other pods.
#[derive(Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Relations {
    /// Those that reject nodes, in the order of their checks.
    pub(crate) hard: Vec<Rule>,
    /// Those that score nodes.
    pub(crate) soft: Vec<Rule>,
}

impl Relations {
    /// The rules of a pod in the cluster as it is now.
    pub(crate) fn of(pod: &Pod, profile: &Profile, selectors: &Selectors, index: &PodIndex) -> Relations {
        let mut relations = Relations::default();
        pod_topology_spread::add_rules(pod, profile, selectors, &mut relations);
        inter_pod_affinity::add_rules(pod, profile, selectors, index, &mut relations);
        relations.hard.retain(|rule| profile.filters.contains(&rule.plugin()));
        relations.soft.retain(|rule| profile.weight(rule.plugin()) != 0);
        relations
    }
}

/// A number for each domain of a topology key, and its meaning.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct Rule {
    /// Nodes with the same value of this label are one domain.
    pub(crate) topology_key: Arc<str>,
    pub(crate) counted: Counted,
    pub(crate) effect: Effect,
}

/// The pods that a rule counts.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) enum Counted {
    /// Those that all of the selectors select; there is at least one.
    Selected(Vec<PodSelector>),
    /// Those that hold these terms, each term at its weight. Sorted.
    Holders(Vec<(TermId, i64)>),
}

/// The meaning of a rule's counts.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) enum Effect {
    /// The domains must or should have about as many.
    Spread(Spread),
    /// The domain must have one.
    Affinity {
        /// The place among the pod's required terms.
        term: usize,
        /// Whether the pod matches its own terms, so that it may be the first of its group.
        is_self_affine: bool,
    },
    /// The domain must have none, by this required term of the pod.
    AntiAffinity { term: usize },
    /// The domain must have none, by their terms.
    ExistingAntiAffinity,
    /// Each adds this weight to the raw score of the domain.
    Score(i64),
}

/// A topology spread constraint, with its defaults.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct Spread {
    pub(crate) max_skew: i64,
    pub(crate) min_domains: usize,
    /// Whether the pod itself would be counted.
    pub(crate) selects_itself: bool,
    /// Whether only nodes count that match the pod's node affinity.
    pub(crate) honors_affinity: bool,
    /// Whether only nodes count whose taints it tolerates.
    pub(crate) honors_taints: bool,
    /// Whether nodes take part that lack a topology key, as with the system's default constraints.
    pub(crate) is_lenient: bool,
}

impl Rule {
    pub(crate) fn plugin(&self) -> Plugin {
        if self.spread().is_some() { Plugin::PodTopologySpread } else { Plugin::InterPodAffinity }
    }

    pub(crate) fn spread(&self) -> Option<&Spread> {
        match &self.effect {
            Effect::Spread(spread) => Some(spread),
            _ => None,
        }
    }

    /// The amount that a pod adds to its domain in a trial. There upstream counts even the pods that [`Self::weight`] leaves out.
    pub(crate) fn trial_weight(&self, resident: &Resident) -> i64 {
        let metadata = &resident.pod.metadata;
        match &self.counted {
            Counted::Selected(all) => {
                all.iter().all(|one| one.matches(&metadata.namespace, &metadata.labels)).into()
            }
            Counted::Holders(terms) => {
                let weight = |id: &TermId| Some(terms[terms.binary_search_by_key(id, |(id, _)| *id).ok()?].1);
                resident.terms.iter().filter_map(weight).sum()
            }
        }
    }

    /// The amount that a pod on a node adds to its domain.
    pub(crate) fn weight(&self, resident: &Resident) -> i64 {
        if self.counts(resident.pod.metadata.is_deleting()) { self.trial_weight(resident) } else { 0 }
    }

    /// Whether a selected pod is counted. Spreading leaves out terminating pods, and all where its selector is empty.
    fn counts(&self, is_terminating: bool) -> bool {
        match (&self.effect, &self.counted) {
            (Effect::Spread(_), Counted::Selected(all)) => {
                !is_terminating && all.iter().all(|one| one.labels.as_ref().is_some_and(|it| !it.is_empty()))
            }
            _ => true,
        }
    }
}

/// Pods by namespace and labels.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PodSelector {
    /// Sorted and distinct; none for all.
    pub(crate) namespaces: Option<Vec<Arc<str>>>,
    /// None for no pod.
    pub(crate) labels: Option<Arc<Selector>>,
}

impl PodSelector {
    pub(crate) fn matches(&self, namespace: &Arc<str>, labels: &Labels) -> bool {
        self.namespaces.as_ref().is_none_or(|names| names.binary_search(namespace).is_ok())
            && selects(self.labels.as_deref(), labels)
    }
}

/// Whether there is a selector, and it matches.
pub(crate) fn selects(selector: Option<&Selector>, labels: &Labels) -> bool {
    selector.is_some_and(|selector| selector.matches(|key| labels.get(key)))
}
