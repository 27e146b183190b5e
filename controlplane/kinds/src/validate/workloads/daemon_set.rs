//! Validation of DaemonSet.
//!
//! Source: k8s.io/kubernetes `pkg/apis/apps/validation` (`ValidateDaemonSet`).

use super::{
    amount, at_most_100_percent, has_invalid_values, invalid_int_or_string, number_or_percent, runs_always,
    unmatched,
};
use crate::validate::error_list::ErrorList;
use crate::validate::field_ref::FieldRef;
use crate::validate::metadata::{self, subdomain_name};
use crate::validate::pods::{PodOptions, template};
use crate::validate::selectors;

pub(crate) fn created(out: &mut ErrorList, object: &FieldRef) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    spec(out, &object.get("spec"), PodOptions::default());
}

pub(crate) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    let (new, old_spec) = (object.get("spec"), old.get("spec"));
    let mut options = PodOptions::from_old_template(&old_spec.get("template"));
    options.selector_values |= has_invalid_values(&old_spec.get("selector"));
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    out.immutable(&new.get("selector"), &old_spec.get("selector"), "*meta.LabelSelector");
    spec(out, &new, options);
}

fn spec(out: &mut ErrorList, spec: &FieldRef, options: PodOptions) {
    let (selector, template) = (spec.get("selector"), spec.get("template"));
    let metadata = template.get("metadata");
    selectors::label_selector(out, &selector, options.selector_values);
    if selectors::matches(&selector, &metadata.get("labels")) == Some(false) {
        unmatched(out, &template);
    }
    if selectors::is_empty(&selector) {
        out.invalid_as(&selector, "*meta.LabelSelector", "empty selector is invalid for daemonset");
    }
    template::all(out, &template, options);
    runs_always(out, &template, "DaemonSet");
    out.not_negative(&spec.get("minReadySeconds"));
    strategy(out, &spec.get("updateStrategy"));
    out.not_negative(&spec.get("revisionHistoryLimit"));
}

fn strategy(out: &mut ErrorList, strategy: &FieldRef) {
    let rolling = strategy.get("rollingUpdate");
    match strategy.get("type").str() {
        "OnDelete" => {}
        "RollingUpdate" if !rolling.is_set() => out.required(&rolling, ""),
        "RollingUpdate" => {
            let (unavailable, surge) = (rolling.get("maxUnavailable"), rolling.get("maxSurge"));
            number_or_percent(out, &unavailable);
            number_or_percent(out, &surge);
            at_most_100_percent(out, &unavailable);
            at_most_100_percent(out, &surge);
            match (amount(&unavailable) != 0, amount(&surge) != 0) {
                (true, true) => {
                    invalid_int_or_string(out, &surge, "may not be set when maxUnavailable is non-zero")
                }
                (false, false) => out.required(&unavailable, "cannot be 0 when maxSurge is 0"),
                _ => {}
            }
        }
        _ => {
            let known = ["RollingUpdate", "OnDelete"];
            out.not_supported_as(strategy, "apps.DaemonSetUpdateStrategy", &known);
        }
    }
}
