//! Validation of PodDisruptionBudget.
//!
//! # Invariants
//! - Metadata gets only the checks common to all kinds.
//!
//! Source: k8s.io/kubernetes `pkg/apis/policy/validation`.

use super::conditions;
use super::error_list::ErrorList;
use super::field_ref::FieldRef;
use super::rules::Rules;
use super::selectors;
use super::workloads::{at_most_100_percent, number_or_percent};

pub(super) fn rules(kind: &str) -> Rules {
    match kind {
        "PodDisruptionBudget" => Rules::new(created, updated).status(status_updated),
        _ => Rules::default(),
    }
}

fn created(out: &mut ErrorList, object: &FieldRef) {
    spec(out, &object.get("spec"), false);
}

fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    let old_spec = old.get("spec");
    spec(out, &object.get("spec"), selectors::is_invalid(&old_spec.get("selector")));
}

fn spec(out: &mut ErrorList, spec: &FieldRef, allow_invalid_values: bool) {
    let amounts = [spec.get("minAvailable"), spec.get("maxUnavailable")];
    if amounts.iter().all(FieldRef::is_set) {
        let why = "minAvailable and maxUnavailable cannot be both set";
        out.invalid_as(spec, "policy.PodDisruptionBudgetSpec", why);
    }
    for amount in amounts.iter().filter(|amount| amount.is_set()) {
        number_or_percent(out, amount);
        at_most_100_percent(out, amount);
    }
    selectors::label_selector(out, &spec.get("selector"), allow_invalid_values);
    out.one_of_if_set(&spec.get("unhealthyPodEvictionPolicy"), &["AlwaysAllow", "IfHealthyBudget"]);
}

fn status_updated(out: &mut ErrorList, object: &FieldRef, _: &FieldRef) {
    let status = object.get("status");
    conditions::all(out, &status.get("conditions"));
    for name in ["disruptionsAllowed", "currentHealthy", "desiredHealthy", "expectedPods"] {
        out.not_negative(&status.get(name));
    }
}
