//! The pods on nodes by their labels, and by the affinity terms that they hold. A new [`super::Tally`] is filled from here, so it
//! evaluates a selector once for all pods with the same labels.
//!
//! # Invariants
//! - A term is known while a pod on a node or a nominated pod holds it. Its id is never given again.

use std::collections::BTreeSet;
use std::hash::Hash;
use std::sync::Arc;

use keelson_client::Selector;
use keelson_client::views::{Labels, Pod, PodAffinityTerm};

use super::{Counted, Rule, selects};
use crate::hash::HashMap;
use crate::nodes::{Resident, Slot};

pub(crate) type TermId = u64;

/// The list of a pod's affinity that a term is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Role {
    RequiredAffinity,
    RequiredAntiAffinity,
    /// With its weight, which is negative for anti-affinity.
    Preferred(i64),
}

/// A term of an existing pod.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Term {
    role: Role,
    topology_key: Arc<str>,
    labels: Option<Arc<Selector>>,
    namespaces: BTreeSet<Box<str>>,
    namespace_selector: Option<Arc<Selector>>,
}

impl Term {
    /// Its keys in [`PodIndex::by_namespace`].
    fn scopes(&self) -> Vec<Box<str>> {
        match self.namespace_selector {
            Some(_) => vec![ANY_NAMESPACE.into()],
            None => self.namespaces.iter().cloned().collect(),
        }
    }
}

/// The scope of terms with a `namespaceSelector`; no name of a namespace.
const ANY_NAMESPACE: &str = "*";

#[derive(Debug)]
struct Held {
    term: Arc<Term>,
    references: usize,
    /// The number of its pods by node.
    slots: HashMap<Slot, i64>,
}

/// The number of pods by node, and by whether they terminate.
type Group = HashMap<(u32, bool), i64>;

#[derive(Debug, Default)]
pub(crate) struct PodIndex {
    /// By namespace and labels.
    groups: HashMap<Arc<str>, HashMap<Arc<Labels>, Group>>,
    terms: HashMap<TermId, Held>,
    ids: HashMap<Arc<Term>, TermId>,
    /// Terms by the namespaces whose pods they may select.
    by_namespace: HashMap<Box<str>, BTreeSet<TermId>>,
    last_id: TermId,
}

impl PodIndex {
    /// Makes the terms of a pod known, until [`Self::release`].
    pub(crate) fn hold(&mut self, pod: &Pod) -> Box<[TermId]> {
        terms_of(pod).map(|(role, term)| self.hold_term(role, term, &pod.metadata.namespace)).collect()
    }

    fn hold_term(&mut self, role: Role, term: &PodAffinityTerm, namespace: &str) -> TermId {
        let mut namespaces: BTreeSet<Box<str>> = term.namespaces.iter().cloned().collect();
        if namespaces.is_empty() && term.namespace_selector.is_none() {
            namespaces.insert(namespace.into());
        }
        let term = Term {
            role,
            topology_key: Arc::clone(&term.topology_key),
            labels: term.label_selector.clone(),
            namespaces,
            namespace_selector: term.namespace_selector.clone(),
        };
        if let Some(id) = self.ids.get(&term) {
            self.terms.get_mut(id).expect("a term with an id is held").references += 1;
            return *id;
        }
        self.last_id += 1;
        let (term, id) = (Arc::new(term), self.last_id);
        for scope in term.scopes() {
            self.by_namespace.entry(scope).or_default().insert(id);
        }
        self.ids.insert(Arc::clone(&term), id);
        self.terms.insert(id, Held { term, references: 1, slots: HashMap::default() });
        id
    }

    /// The reverse of [`Self::hold`].
    pub(crate) fn release(&mut self, terms: &[TermId]) {
        for id in terms {
            let held = self.terms.get_mut(id).expect("a term is released once");
            held.references -= 1;
            if held.references > 0 {
                continue;
            }
            for scope in held.term.scopes() {
                let ids = self.by_namespace.get_mut(&scope).expect("a term is in its scopes");
                ids.remove(id);
                if ids.is_empty() {
                    self.by_namespace.remove(&scope);
                }
            }
            self.ids.remove(&held.term);
            self.terms.remove(id);
        }
    }

    /// Adds a pod to a node, or with the `sign` -1 removes it.
    pub(crate) fn count(&mut self, slot: Slot, resident: &Resident, sign: i64) {
        for id in &resident.terms {
            add(&mut self.terms.get_mut(id).expect("the terms of a pod are held").slots, slot, sign);
        }
        let metadata = &resident.pod.metadata;
        let groups = self.groups.entry(Arc::clone(&metadata.namespace)).or_default();
        let group = groups.entry(Arc::clone(&metadata.labels)).or_default();
        add(group, (u32::try_from(slot).expect("slots are few"), metadata.is_deleting()), sign);
        if group.is_empty() {
            groups.remove(&metadata.labels);
        }
        if groups.is_empty() {
            self.groups.remove(&metadata.namespace);
        }
    }

    /// Whether nothing is left of any pod.
    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.groups.is_empty() && self.terms.is_empty() && self.ids.is_empty() && self.by_namespace.is_empty()
    }

    /// The terms that select a pod whose namespace has these labels: id, role and topology key.
    pub(crate) fn selecting<'a>(
        &'a self,
        pod: &'a Pod,
        namespace_labels: &'a Labels,
    ) -> impl Iterator<Item = (TermId, Role, &'a Arc<str>)> {
        let namespace = &*pod.metadata.namespace;
        let ids = [namespace, ANY_NAMESPACE].into_iter().filter_map(|scope| self.by_namespace.get(scope));
        ids.flatten().filter_map(move |id| {
            let term = &self.terms[id].term;
            let is_in_scope = term.namespaces.contains(namespace)
                || selects(term.namespace_selector.as_deref(), namespace_labels);
            let is_selected = is_in_scope && selects(term.labels.as_deref(), &pod.metadata.labels);
            is_selected.then_some((*id, term.role, &term.topology_key))
        })
    }

    /// Calls `add` with nodes and the weights of their pods under a rule, in no order.
    pub(crate) fn visit(&self, rule: &Rule, mut add: impl FnMut(Slot, i64)) {
        match &rule.counted {
            Counted::Holders(terms) => {
                for (id, weight) in terms {
                    let slots = self.terms.get(id).into_iter().flat_map(|held| &held.slots);
                    slots.for_each(|(slot, pods)| add(*slot, pods * weight));
                }
            }
            Counted::Selected(all) => {
                let namespaces: Vec<_> = match &all[0].namespaces {
                    Some(names) => names.iter().filter_map(|name| self.groups.get_key_value(name)).collect(),
                    None => self.groups.iter().collect(),
                };
                let is_counted = [rule.counts(false), rule.counts(true)];
                for (namespace, groups) in namespaces {
                    let selected = groups
                        .iter()
                        .filter(|(labels, _)| all.iter().all(|one| one.matches(namespace, labels)));
                    for ((slot, is_terminating), pods) in selected.flat_map(|(_, group)| group) {
                        if is_counted[usize::from(*is_terminating)] {
                            add(*slot as Slot, *pods);
                        }
                    }
                }
            }
        }
    }
}

/// All affinity terms of a pod, the required ones first.
pub(crate) fn terms_of(pod: &Pod) -> impl Iterator<Item = (Role, &PodAffinityTerm)> {
    pod.affinity.iter().flat_map(|affinity| {
        let (with, against) = (&affinity.pod_affinity, &affinity.pod_anti_affinity);
        let required = [(Role::RequiredAffinity, with), (Role::RequiredAntiAffinity, against)]
            .into_iter()
            .flat_map(|(role, rules)| rules.required.iter().flatten().map(move |term| (role, term)));
        let preferred = [(1, with), (-1, against)].into_iter().flat_map(|(sign, rules)| {
            let terms = rules.preferred.iter();
            terms.map(move |term| (Role::Preferred(sign * i64::from(term.weight)), &term.pod_affinity_term))
        });
        required.chain(preferred)
    })
}

/// Changes a count, and leaves no zero behind.
fn add<K: Copy + Eq + Hash>(counts: &mut HashMap<K, i64>, key: K, sign: i64) {
    let count = counts.entry(key).or_default();
    *count += sign;
    assert!(*count >= 0, "a pod is removed once");
    if *count == 0 {
        counts.remove(&key);
    }
}
