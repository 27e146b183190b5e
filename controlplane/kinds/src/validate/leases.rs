//! Validation of Lease.
//!
//! Source: k8s.io/kubernetes `pkg/apis/coordination/validation`.

use super::error_list::ErrorList;
use super::field_ref::FieldRef;
use super::metadata::{self, subdomain_name};
use super::rules::Rules;
use crate::names;

pub(super) fn rules(kind: &str) -> Rules {
    match kind {
        "Lease" => Rules::new(created, updated),
        _ => Rules::default(),
    }
}

fn created(out: &mut ErrorList, object: &FieldRef) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    spec(out, &object.get("spec"));
}

fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    spec(out, &object.get("spec"));
}

fn spec(out: &mut ErrorList, spec: &FieldRef) {
    let (seconds, strategy, holder) =
        (spec.get("leaseDurationSeconds"), spec.get("strategy"), spec.get("preferredHolder"));
    if seconds.is_set() && seconds.number() <= 0 {
        out.invalid_value(&seconds, seconds.number(), "must be greater than 0");
    }
    out.not_negative(&spec.get("leaseTransitions"));
    if strategy.is_set() {
        // Upstream adds the name once more.
        let reported = strategy.named("strategy", strategy.value);
        if strategy.str().contains('/') {
            out.format(&reported, names::label_key);
        } else {
            out.one_of(&reported, &["OldestEmulationVersion"]);
        }
    }
    if !holder.is_empty() && strategy.is_empty() {
        out.forbidden(&holder, "may only be specified if `strategy` is defined");
    }
}
