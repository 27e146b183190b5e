//! Validation of the `apps` kinds and ReplicationController.
//!
//! Source: k8s.io/kubernetes `pkg/apis/apps/validation`, `pkg/apis/core/validation` (`ValidateReplicationController`).

pub(crate) mod controller_revision;
pub(crate) mod daemon_set;
pub(crate) mod deployment;
pub(crate) mod replica_set;
pub(crate) mod replication_controller;
pub(crate) mod stateful_set;
pub(crate) mod status;

use super::error_list::ErrorList;
use super::field_ref::FieldRef;
use super::selectors;
use crate::names;

const UNMATCHED: &str = "`selector` does not match template `labels`";
const LABELS: &str = "{}string";

/// A workload's template needs `restartPolicy: Always` and no active deadline; `kind` is for the message.
fn runs_always(out: &mut ErrorList, template: &FieldRef, kind: &str) {
    let spec = template.get("spec");
    out.one_of(&spec.get("restartPolicy"), &["Always"]);
    if spec.get("activeDeadlineSeconds").is_set() {
        let why = format!("activeDeadlineSeconds in {kind} is not Supported");
        out.forbidden(&spec.get("activeDeadlineSeconds"), &why);
    }
}

fn unmatched(out: &mut ErrorList, template: &FieldRef) {
    let metadata = template.get("metadata");
    out.invalid_as(&metadata.get("labels"), LABELS, UNMATCHED);
}

/// A workload's selector must not be empty.
fn selector(out: &mut ErrorList, selector: &FieldRef, kind: &str) {
    if !selector.is_set() {
        return out.required(selector, "");
    }
    selectors::label_selector(out, selector, false);
    if selectors::is_empty(selector) {
        let why = format!("empty selector is invalid for {kind}");
        out.invalid_as(selector, "*meta.LabelSelector", why);
    }
}

/// Checks that the selector matches the template's labels. False if the selector is malformed.
fn selects(out: &mut ErrorList, spec: &FieldRef, unreadable: &str) -> bool {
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
pub(super) fn number_or_percent(out: &mut ErrorList, value: &FieldRef) {
    match value.str_if_set() {
        Some(text) => names::percent(text).into_iter().for_each(|why| out.invalid(value, why)),
        None => out.not_negative(value),
    }
}

/// The integer or percentage; 0 if it is neither.
fn amount(value: &FieldRef) -> i64 {
    match value.str_if_set() {
        Some(text) => text.strip_suffix('%').unwrap_or(text).parse().unwrap_or(0),
        None => value.number(),
    }
}

pub(super) fn at_most_100_percent(out: &mut ErrorList, value: &FieldRef) {
    let share = value.str_if_set().filter(|text| names::percent(text).is_empty());
    if share.is_some() && amount(value) > 100 {
        out.invalid(value, "must not be greater than 100%");
    }
}

/// Shows an integer as it is, a percentage in quotes.
fn invalid_int_or_string(out: &mut ErrorList, value: &FieldRef, why: &str) {
    out.invalid_as(value, "json", why);
}

/// Whether a selector has an invalid label value.
pub(super) fn has_invalid_values(selector: &FieldRef) -> bool {
    let wrong = |value: &str| !names::label_value(value).is_empty();
    selector.get("matchExpressions").items().any(|rule| rule.get("values").strings().any(wrong))
}
