//! Validation of affinity, tolerations, topology spread constraints and scheduling gates.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`validateAffinity`, `ValidateTolerations`,
//! `validateTopologySpreadConstraints`).

use std::collections::{BTreeMap, BTreeSet};

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::super::selectors;
use super::PodOptions;
use crate::names;

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

pub(super) fn affinity(out: &mut ErrorList, affinity: &FieldRef, options: PodOptions) {
    let node = affinity.get("nodeAffinity");
    if node.get(REQUIRED).is_set() {
        selectors::node_selector(out, &node.get(REQUIRED), options.node_values);
    }
    for term in node.get(PREFERRED).items() {
        weight(out, &term.get("weight"));
        selectors::node_term(out, &term.get("preference"), true);
    }
    for name in ["podAffinity", "podAntiAffinity"] {
        let pods = affinity.get(name);
        for term in pods.get(REQUIRED).items() {
            pod_term(out, &term, options);
        }
        for term in pods.get(PREFERRED).items() {
            weight(out, &term.get("weight"));
            pod_term(out, &term.get("podAffinityTerm"), options);
        }
    }
}

fn weight(out: &mut ErrorList, weight: &FieldRef) {
    if !(1..=100).contains(&weight.number()) {
        out.invalid_value(weight, weight.number(), "must be in the range 1-100");
    }
}

fn pod_term(out: &mut ErrorList, term: &FieldRef, options: PodOptions) {
    selectors::label_selector(out, &term.get("labelSelector"), options.selector_values);
    selectors::label_selector(out, &term.get("namespaceSelector"), options.selector_values);
    for name in term.get("namespaces").strings() {
        out.format_of(&term.named("namespace", None), name, names::dns_label);
    }
    label_keys(out, term);
    let topology = term.get("topologyKey");
    if topology.is_empty() {
        out.required(&topology, "can not be empty");
    }
    out.label_key(&topology);
}

/// The selectors of all terms, for [`PodOptions`].
pub(super) fn term_selectors(out: &mut ErrorList, affinity: &FieldRef) {
    for name in ["podAffinity", "podAntiAffinity"] {
        let pods = affinity.get(name);
        for term in pods.get(REQUIRED).items() {
            selectors::label_selector(out, &term.get("labelSelector"), false);
            selectors::label_selector(out, &term.get("namespaceSelector"), false);
        }
        for term in pods.get(PREFERRED).items() {
            let term = term.get("podAffinityTerm");
            selectors::label_selector(out, &term.get("labelSelector"), false);
            selectors::label_selector(out, &term.get("namespaceSelector"), false);
        }
    }
}

/// Keys whose values are taken from the pod, and which the selector therefore does not have.
pub(super) fn label_keys(out: &mut ErrorList, term: &FieldRef) {
    let selector = term.get("labelSelector");
    for name in ["matchLabelKeys", "mismatchLabelKeys"] {
        let keys = term.get(name);
        if !keys.is_empty() && !selector.is_set() {
            out.forbidden(&keys, "must not be specified when labelSelector is not set");
        } else {
            keys.items().for_each(|key| out.label_key(&key));
        }
    }
    let (same, other) = (term.get("matchLabelKeys"), term.get("mismatchLabelKeys"));
    let places: BTreeMap<_, _> = same.strings().enumerate().map(|(at, key)| (key, at)).collect();
    let labels = selector.get("matchLabels");
    let mut known: BTreeSet<_> = labels.entries().map(|(key, _)| key).collect();
    for rule in selector.get("matchExpressions").items() {
        let key = rule.get("key").str();
        if let Some(at) = places.get(key).filter(|_| known.contains(key)) {
            out.invalid_str(&term.index(*at), key, "exists in both matchLabelKeys and labelSelector");
        }
        known.insert(key);
    }
    for key in same.items().filter(|key| other.strings().any(|other| other == key.str())) {
        out.invalid(&key, "exists in both matchLabelKeys and mismatchLabelKeys");
    }
}

pub(super) fn spread(out: &mut ErrorList, constraints: &FieldRef, options: PodOptions) {
    let actions = ["DoNotSchedule", "ScheduleAnyway"];
    for (at, constraint) in constraints.items().enumerate() {
        let (skew, topology, action) =
            (constraint.get("maxSkew"), constraint.get("topologyKey"), constraint.get("whenUnsatisfiable"));
        positive(out, &skew);
        if topology.is_empty() {
            out.required(&topology, "can not be empty");
        }
        out.one_of(&action, &actions);
        let again = constraints.items().skip(at + 1).any(|other| {
            other.get("topologyKey").str() == topology.str()
                && other.get("whenUnsatisfiable").str() == action.str()
        });
        if again {
            let both = format!("{{{}, {}}}", topology.str(), action.str());
            out.duplicate(&constraint.named("{topologyKey, whenUnsatisfiable}", None), &both);
        }
        let domains = constraint.get("minDomains");
        if domains.is_set() {
            positive(out, &domains);
            if action.str() != "DoNotSchedule" {
                let why = "can only use minDomains if whenUnsatisfiable=DoNotSchedule, not";
                out.invalid_value(&domains, domains.number(), format!("{why} {}", action.str()));
            }
        }
        out.one_of_if_set(&constraint.get("nodeAffinityPolicy"), &["Honor", "Ignore"]);
        out.one_of_if_set(&constraint.get("nodeTaintsPolicy"), &["Honor", "Ignore"]);
        if options.spread_keys {
            older_label_keys(out, &constraint);
        } else {
            label_keys(out, &constraint);
        }
        if !options.spread_selectors {
            selectors::label_selector(out, &constraint.get("labelSelector"), false);
        }
    }
}

fn positive(out: &mut ErrorList, number: &FieldRef) {
    if number.number() <= 0 {
        out.invalid_value(number, number.number(), "must be greater than zero");
    }
}

/// The rule before 1.34, for objects from then.
fn older_label_keys(out: &mut ErrorList, constraint: &FieldRef) {
    let (keys, selector) = (constraint.get("matchLabelKeys"), constraint.get("labelSelector"));
    if keys.is_empty() {
        return;
    }
    if !selector.is_set() {
        out.forbidden(&keys, "must not be specified when labelSelector is not set");
    }
    let rules = selector.get("matchExpressions");
    for key in keys.items() {
        out.label_key(&key);
        let ruled = rules.items().any(|rule| rule.get("key").str() == key.str());
        if ruled || selector.get("matchLabels").key(key.str()).is_set() {
            out.invalid(&key, "exists in both matchLabelKeys and labelSelector");
        }
    }
}

pub(super) fn gates(out: &mut ErrorList, gates: &FieldRef) {
    let mut given = BTreeSet::new();
    for gate in gates.items() {
        let name = gate.get("name").str();
        out.format_of(&gate, name, names::label_key);
        if !given.insert(name) {
            out.duplicate(&gate, name);
        }
    }
}

pub(crate) fn tolerations(out: &mut ErrorList, tolerations: &FieldRef, options: PodOptions) {
    for toleration in tolerations.items() {
        let (key, operator) = (toleration.get("key"), toleration.get("operator"));
        let (value, effect) = (toleration.get("value"), toleration.get("effect"));
        out.format_if_any(&key, names::label_key);
        if key.is_empty() && operator.str() != "Exists" {
            let why =
                "operator must be Exists when `key` is empty, which means \"match all values and all keys\"";
            out.invalid(&operator, why);
        }
        if toleration.get("tolerationSeconds").is_set() && effect.str() != "NoExecute" {
            out.invalid(&effect, "effect must be 'NoExecute' when `tolerationSeconds` is set");
        }
        match operator.str() {
            "" | "Equal" => {
                let why = names::label_value(value.str());
                if !why.is_empty() {
                    out.invalid_str(&operator, value.str(), why.join(";"));
                }
            }
            "Exists" if !value.is_empty() => {
                let why = "value must be empty when `operator` is 'Exists'";
                out.invalid_str(&operator, value.str(), why);
            }
            "Exists" => {}
            "Lt" | "Gt" if options.toleration_comparisons => {
                if value.str().parse::<i64>().is_err() {
                    out.invalid(&value, "must be a valid decimal integer in canonical form");
                }
            }
            "Lt" | "Gt" => out.not_supported(&operator, &["Equal", "Exists", "Lt", "Gt"]),
            _ => out.not_supported(&operator, &["Equal", "Exists"]),
        }
        if !effect.is_empty() {
            taint_effect(out, &effect);
        }
    }
}

pub(crate) fn taint_effect(out: &mut ErrorList, effect: &FieldRef) {
    out.one_of(effect, &["NoSchedule", "PreferNoSchedule", "NoExecute"]);
}
