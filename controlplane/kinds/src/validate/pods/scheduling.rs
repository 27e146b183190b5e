//! Validation of affinity, tolerations, topology spread constraints and scheduling gates.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`validateAffinity`, `ValidateTolerations`,
//! `validateTopologySpreadConstraints`).

use std::collections::{BTreeMap, BTreeSet};

use super::super::faults::Faults;
use super::super::place::Place;
use super::super::selectors;
use super::Spared;
use crate::names;

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

pub(super) fn affinity(out: &mut Faults, affinity: &Place, spared: Spared) {
    let node = affinity.get("nodeAffinity");
    if node.get(REQUIRED).is_set() {
        selectors::by_nodes(out, &node.get(REQUIRED), spared.node_values);
    }
    for term in node.get(PREFERRED).items() {
        weight(out, &term.get("weight"));
        selectors::node_term(out, &term.get("preference"), true);
    }
    for name in ["podAffinity", "podAntiAffinity"] {
        let pods = affinity.get(name);
        for term in pods.get(REQUIRED).items() {
            pod_term(out, &term, spared);
        }
        for term in pods.get(PREFERRED).items() {
            weight(out, &term.get("weight"));
            pod_term(out, &term.get("podAffinityTerm"), spared);
        }
    }
}

fn weight(out: &mut Faults, weight: &Place) {
    if !(1..=100).contains(&weight.number()) {
        out.invalid_shown(weight, weight.number(), "must be in the range 1-100");
    }
}

fn pod_term(out: &mut Faults, term: &Place, spared: Spared) {
    selectors::by_labels(out, &term.get("labelSelector"), spared.selector_values);
    selectors::by_labels(out, &term.get("namespaceSelector"), spared.selector_values);
    for name in term.get("namespaces").texts() {
        out.form_of(&term.named("namespace", None), name, names::dns_label);
    }
    label_keys(out, term);
    let topology = term.get("topologyKey");
    if topology.is_empty() {
        out.required(&topology, "can not be empty");
    }
    out.label_key(&topology);
}

/// The selectors of all terms, for [`Spared`].
pub(super) fn term_selectors(out: &mut Faults, affinity: &Place) {
    for name in ["podAffinity", "podAntiAffinity"] {
        let pods = affinity.get(name);
        for term in pods.get(REQUIRED).items() {
            selectors::by_labels(out, &term.get("labelSelector"), false);
            selectors::by_labels(out, &term.get("namespaceSelector"), false);
        }
        for term in pods.get(PREFERRED).items() {
            let term = term.get("podAffinityTerm");
            selectors::by_labels(out, &term.get("labelSelector"), false);
            selectors::by_labels(out, &term.get("namespaceSelector"), false);
        }
    }
}

/// Keys whose values are taken from the pod, and which the selector therefore does not have.
pub(super) fn label_keys(out: &mut Faults, term: &Place) {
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
    let places: BTreeMap<_, _> = same.texts().enumerate().map(|(at, key)| (key, at)).collect();
    let labels = selector.get("matchLabels");
    let mut known: BTreeSet<_> = labels.entries().map(|(key, _)| key).collect();
    for rule in selector.get("matchExpressions").items() {
        let key = rule.get("key").text();
        if let Some(at) = places.get(key).filter(|_| known.contains(key)) {
            out.invalid_text(&term.index(*at), key, "exists in both matchLabelKeys and labelSelector");
        }
        known.insert(key);
    }
    for key in same.items().filter(|key| other.texts().any(|other| other == key.text())) {
        out.invalid(&key, "exists in both matchLabelKeys and mismatchLabelKeys");
    }
}

pub(super) fn spread(out: &mut Faults, constraints: &Place, spared: Spared) {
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
            other.get("topologyKey").text() == topology.text()
                && other.get("whenUnsatisfiable").text() == action.text()
        });
        if again {
            let both = format!("{{{}, {}}}", topology.text(), action.text());
            out.duplicate(&constraint.named("{topologyKey, whenUnsatisfiable}", None), &both);
        }
        let domains = constraint.get("minDomains");
        if domains.is_set() {
            positive(out, &domains);
            if action.text() != "DoNotSchedule" {
                let why = "can only use minDomains if whenUnsatisfiable=DoNotSchedule, not";
                out.invalid_shown(&domains, domains.number(), format!("{why} {}", action.text()));
            }
        }
        out.one_of_if_set(&constraint.get("nodeAffinityPolicy"), &["Honor", "Ignore"]);
        out.one_of_if_set(&constraint.get("nodeTaintsPolicy"), &["Honor", "Ignore"]);
        if spared.spread_keys {
            older_label_keys(out, &constraint);
        } else {
            label_keys(out, &constraint);
        }
        if !spared.spread_selectors {
            selectors::by_labels(out, &constraint.get("labelSelector"), false);
        }
    }
}

fn positive(out: &mut Faults, number: &Place) {
    if number.number() <= 0 {
        out.invalid_shown(number, number.number(), "must be greater than zero");
    }
}

/// The rule before 1.34, for objects from then.
fn older_label_keys(out: &mut Faults, constraint: &Place) {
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
        let ruled = rules.items().any(|rule| rule.get("key").text() == key.text());
        if ruled || selector.get("matchLabels").key(key.text()).is_set() {
            out.invalid(&key, "exists in both matchLabelKeys and labelSelector");
        }
    }
}

pub(super) fn gates(out: &mut Faults, gates: &Place) {
    let mut given = BTreeSet::new();
    for gate in gates.items() {
        let name = gate.get("name").text();
        out.form_of(&gate, name, names::label_key);
        if !given.insert(name) {
            out.duplicate(&gate, name);
        }
    }
}

pub(crate) fn tolerations(out: &mut Faults, tolerations: &Place, spared: Spared) {
    for toleration in tolerations.items() {
        let (key, operator) = (toleration.get("key"), toleration.get("operator"));
        let (value, effect) = (toleration.get("value"), toleration.get("effect"));
        out.form_if_any(&key, names::label_key);
        if key.is_empty() && operator.text() != "Exists" {
            let why =
                "operator must be Exists when `key` is empty, which means \"match all values and all keys\"";
            out.invalid(&operator, why);
        }
        if toleration.get("tolerationSeconds").is_set() && effect.text() != "NoExecute" {
            out.invalid(&effect, "effect must be 'NoExecute' when `tolerationSeconds` is set");
        }
        match operator.text() {
            "" | "Equal" => {
                let why = names::label_value(value.text());
                if !why.is_empty() {
                    out.invalid_text(&operator, value.text(), why.join(";"));
                }
            }
            "Exists" if !value.is_empty() => {
                let why = "value must be empty when `operator` is 'Exists'";
                out.invalid_text(&operator, value.text(), why);
            }
            "Exists" => {}
            "Lt" | "Gt" if spared.comparisons => {
                if value.text().parse::<i64>().is_err() {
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

pub(crate) fn taint_effect(out: &mut Faults, effect: &Place) {
    out.one_of(effect, &["NoSchedule", "PreferNoSchedule", "NoExecute"]);
}
