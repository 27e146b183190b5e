//! Validation of PodDisruptionBudget.
//!
//! # Invariants
//! - Metadata gets only the checks common to all kinds.
//!
//! Source: k8s.io/kubernetes `pkg/apis/policy/validation`.

use super::conditions;
use super::faults::Faults;
use super::place::Place;
use super::rules::Rules;
use super::selectors;
use super::workloads::{at_most_all, number_or_percent};

pub(super) fn rules(kind: &str) -> Rules {
    match kind {
        "PodDisruptionBudget" => Rules::new(created, updated).status(status_updated),
        _ => Rules::default(),
    }
}

fn created(out: &mut Faults, object: &Place) {
    spec(out, &object.get("spec"), false);
}

fn updated(out: &mut Faults, object: &Place, old: &Place) {
    let old_spec = old.get("spec");
    spec(out, &object.get("spec"), selectors::has_faults(&old_spec.get("selector")));
}

fn spec(out: &mut Faults, spec: &Place, spared: bool) {
    let amounts = [spec.get("minAvailable"), spec.get("maxUnavailable")];
    if amounts.iter().all(Place::is_set) {
        let why = "minAvailable and maxUnavailable cannot be both set";
        out.invalid_as(spec, "policy.PodDisruptionBudgetSpec", why);
    }
    for amount in amounts.iter().filter(|amount| amount.is_set()) {
        number_or_percent(out, amount);
        at_most_all(out, amount);
    }
    selectors::by_labels(out, &spec.get("selector"), spared);
    out.one_of_if_set(&spec.get("unhealthyPodEvictionPolicy"), &["AlwaysAllow", "IfHealthyBudget"]);
}

fn status_updated(out: &mut Faults, object: &Place, _: &Place) {
    let status = object.get("status");
    conditions::all(out, &status.get("conditions"));
    for name in ["disruptionsAllowed", "currentHealthy", "desiredHealthy", "expectedPods"] {
        out.not_negative(&status.get(name));
    }
}
