//! Validation of labels, label selectors and node selectors.
//!
//! Source: k8s.io/apimachinery `apis/meta/v1/validation`, `labels`; k8s.io/kubernetes `pkg/apis/core/validation`
//! (`ValidateNodeSelector`).

use super::error_list::ErrorList;
use super::field_ref::FieldRef;
use crate::names;

const UNKNOWN: &str = "not a valid selector operator";

/// The keys and values of labels.
pub(crate) fn labels(out: &mut ErrorList, labels: &FieldRef) {
    for (key, value) in labels.entries() {
        out.format_of(labels, key, names::label_key);
        out.format_of(labels, value.str(), names::label_value);
    }
}

/// With `allow_invalid_values`, label values in expressions are not checked: the old selector had invalid ones.
pub(crate) fn label_selector(out: &mut ErrorList, selector: &FieldRef, allow_invalid_values: bool) {
    labels(out, &selector.get("matchLabels"));
    for rule in selector.get("matchExpressions").items() {
        let (operator, values) = (rule.get("operator"), rule.get("values"));
        match operator.str() {
            "In" | "NotIn" if values.is_empty() => {
                out.required(&values, "must be specified when `operator` is 'In' or 'NotIn'");
            }
            "Exists" | "DoesNotExist" if !values.is_empty() => {
                out.forbidden(&values, "may not be specified when `operator` is 'Exists' or 'DoesNotExist'");
            }
            "In" | "NotIn" | "Exists" | "DoesNotExist" => {}
            _ => out.invalid(&operator, UNKNOWN),
        }
        out.label_key(&rule.get("key"));
        for value in values.items().filter(|_| !allow_invalid_values) {
            out.format(&value, names::label_value);
        }
    }
}

pub(crate) fn is_invalid(selector: &FieldRef) -> bool {
    let mut errors = ErrorList::default();
    label_selector(&mut errors, selector, false);
    errors.len() > 0
}

/// Whether a selector has no rule; an absent one matches nothing, and so is not empty.
pub(crate) fn is_empty(selector: &FieldRef) -> bool {
    selector.is_set() && selector.get("matchLabels").len() + selector.get("matchExpressions").len() == 0
}

/// Whether a selector matches labels; none if it is malformed.
pub(crate) fn matches(selector: &FieldRef, labels: &FieldRef) -> Option<bool> {
    if !selector.is_set() {
        return Some(false);
    }
    let mut matches = true;
    for (key, value) in selector.get("matchLabels").entries() {
        if !names::label_key(key).is_empty() || !names::label_value(value.str()).is_empty() {
            return None;
        }
        matches &= labels.key(key).str_if_set() == Some(value.str());
    }
    for rule in selector.get("matchExpressions").items() {
        let (key, values) = (rule.get("key").str(), rule.get("values"));
        let wrong = |value: &str| !names::label_value(value).is_empty();
        if !names::label_key(key).is_empty() || values.strings().any(wrong) {
            return None;
        }
        let found = labels.key(key);
        let held = found.is_set() && values.strings().any(|value| value == found.str());
        matches &= match (rule.get("operator").str(), values.is_empty()) {
            ("In", false) => held,
            ("NotIn", false) => !held,
            ("Exists", true) => found.is_set(),
            ("DoesNotExist", true) => !found.is_set(),
            _ => return None,
        };
    }
    Some(matches)
}

/// Whether all entries of a map are among the labels.
pub(crate) fn map_matches(selector: &FieldRef, labels: &FieldRef) -> bool {
    selector.entries().all(|(key, value)| labels.key(key).str_if_set() == Some(value.str()))
}

pub(crate) fn node_selector(out: &mut ErrorList, selector: &FieldRef, allow_invalid_values: bool) {
    let terms = selector.get("nodeSelectorTerms");
    if terms.is_empty() {
        out.required(&terms, "must have at least one node selector term");
    }
    for term in terms.items() {
        node_term(out, &term, allow_invalid_values);
    }
}

/// A node selector term.
pub(crate) fn node_term(out: &mut ErrorList, term: &FieldRef, allow_invalid_values: bool) {
    for rule in term.get("matchExpressions").items() {
        let (operator, values) = (rule.get("operator"), rule.get("values"));
        match operator.str() {
            "In" | "NotIn" if values.is_empty() => {
                out.required(&values, "must be specified when `operator` is 'In' or 'NotIn'");
            }
            "Exists" | "DoesNotExist" if !values.is_empty() => {
                out.forbidden(&values, "may not be specified when `operator` is 'Exists' or 'DoesNotExist'");
            }
            "Gt" | "Lt" if values.len() != 1 => {
                out.required(&values, "must be specified single value when `operator` is 'Lt' or 'Gt'");
            }
            "In" | "NotIn" | "Exists" | "DoesNotExist" | "Gt" | "Lt" => {}
            _ => out.invalid(&operator, UNKNOWN),
        }
        out.label_key(&rule.get("key"));
        for value in values.items().filter(|_| !allow_invalid_values) {
            out.format(&value, names::label_value);
        }
    }
    for rule in term.get("matchFields").items() {
        let (operator, values, key) = (rule.get("operator"), rule.get("values"), rule.get("key"));
        match operator.str() {
            "In" | "NotIn" if values.len() == 1 => {}
            "In" | "NotIn" => {
                let why = "must be only one value when `operator` is 'In' or 'NotIn' for node field selector";
                out.required(&values, why);
            }
            _ => out.invalid(&operator, UNKNOWN),
        }
        if key.str() != "metadata.name" {
            out.invalid(&key, "not a valid field selector key");
            continue;
        }
        for value in values.items() {
            out.format(&value, names::dns_subdomain);
        }
    }
}

/// Whether a term has an invalid label value.
pub(crate) fn has_invalid_values(terms: &FieldRef) -> bool {
    let wrong = |value: &str| !names::label_value(value).is_empty();
    terms
        .items()
        .any(|term| term.get("matchExpressions").items().any(|rule| rule.get("values").strings().any(wrong)))
}
