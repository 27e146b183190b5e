//! Validation of Lease.
//!
//! Source: k8s.io/kubernetes `pkg/apis/coordination/validation`.

use super::faults::Faults;
use super::metadata::{self, subdomain_name};
use super::place::Place;
use super::rules::Rules;
use crate::names;

pub(super) fn rules(kind: &str) -> Rules {
    match kind {
        "Lease" => Rules::new(created, updated),
        _ => Rules::default(),
    }
}

fn created(out: &mut Faults, object: &Place) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    spec(out, &object.get("spec"));
}

fn updated(out: &mut Faults, object: &Place, old: &Place) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    spec(out, &object.get("spec"));
}

fn spec(out: &mut Faults, spec: &Place) {
    let (seconds, strategy, holder) =
        (spec.get("leaseDurationSeconds"), spec.get("strategy"), spec.get("preferredHolder"));
    if seconds.is_set() && seconds.number() <= 0 {
        out.invalid_shown(&seconds, seconds.number(), "must be greater than 0");
    }
    out.not_negative(&spec.get("leaseTransitions"));
    if strategy.is_set() {
        // Upstream adds the name once more.
        let told = strategy.named("strategy", strategy.value);
        if strategy.text().contains('/') {
            out.form(&told, names::label_key);
        } else {
            out.one_of(&told, &["OldestEmulationVersion"]);
        }
    }
    if !holder.is_empty() && strategy.is_empty() {
        out.forbidden(&holder, "may only be specified if `strategy` is defined");
    }
}
