//! Validation of the `apps` kinds and ReplicationController.
//!
//! Source: k8s.io/kubernetes `pkg/apis/apps/validation`, `pkg/apis/core/validation` (`ValidateReplicationController`).

pub(crate) mod controller;
pub(crate) mod counts;
pub(crate) mod daemons;
pub(crate) mod deployment;
pub(crate) mod replicas;
pub(crate) mod revision;
pub(crate) mod stateful;

use super::faults::Faults;
use super::place::Place;
use super::selectors;
use crate::names;

const UNMATCHED: &str = "`selector` does not match template `labels`";
const LABELS: &str = "{}string";

/// A workload's template needs `restartPolicy: Always` and no active deadline; `kind` is for the message.
fn runs_always(out: &mut Faults, template: &Place, kind: &str) {
    let spec = template.get("spec");
    out.one_of(&spec.get("restartPolicy"), &["Always"]);
    if spec.get("activeDeadlineSeconds").is_set() {
        let why = format!("activeDeadlineSeconds in {kind} is not Supported");
        out.forbidden(&spec.get("activeDeadlineSeconds"), &why);
    }
}

fn unmatched(out: &mut Faults, template: &Place) {
    let metadata = template.get("metadata");
    out.invalid_as(&metadata.get("labels"), LABELS, UNMATCHED);
}

/// A workload's selector must not be empty.
fn selector(out: &mut Faults, selector: &Place, kind: &str) {
    if !selector.is_set() {
        return out.required(selector, "");
    }
    selectors::by_labels(out, selector, false);
    if selectors::is_empty(selector) {
        let why = format!("empty selector is invalid for {kind}");
        out.invalid_as(selector, "*meta.LabelSelector", why);
    }
}

/// Checks that the selector matches the template's labels. False if the selector is malformed.
fn selects(out: &mut Faults, spec: &Place, unreadable: &str) -> bool {
    let (selector, template) = (spec.get("selector"), spec.get("template"));
    let metadata = template.get("metadata");
    match selectors::matches(&selector, &metadata.get("labels")) {
        None => out.invalid_as(&selector, "*meta.LabelSelector", unreadable),
        Some(false) => unmatched(out, &template),
        Some(true) => {}
    }
    selectors::matches(&selector, &metadata.get("labels")).is_some()
}

/// A non-negative integer or a percentage.
pub(super) fn number_or_percent(out: &mut Faults, value: &Place) {
    match value.text_if_set() {
        Some(text) => names::percent(text).into_iter().for_each(|why| out.invalid(value, why)),
        None => out.not_negative(value),
    }
}

/// The integer or percentage; 0 if it is neither.
fn amount(value: &Place) -> i64 {
    match value.text_if_set() {
        Some(text) => text.strip_suffix('%').unwrap_or(text).parse().unwrap_or(0),
        None => value.number(),
    }
}

pub(super) fn at_most_all(out: &mut Faults, value: &Place) {
    let share = value.text_if_set().filter(|text| names::percent(text).is_empty());
    if share.is_some() && amount(value) > 100 {
        out.invalid(value, "must not be greater than 100%");
    }
}

/// Shows an integer as it is, a percentage in quotes.
fn refuse(out: &mut Faults, value: &Place, why: &str) {
    out.invalid_as(value, "json", why);
}

/// Whether a selector has an invalid label value.
pub(super) fn has_odd_values(selector: &Place) -> bool {
    let wrong = |value: &str| !names::label_value(value).is_empty();
    selector.get("matchExpressions").items().any(|rule| rule.get("values").texts().any(wrong))
}
