//! Validation of DaemonSet.
//!
//! Source: k8s.io/kubernetes `pkg/apis/apps/validation` (`ValidateDaemonSet`).

use super::{amount, at_most_all, has_odd_values, number_or_percent, refuse, runs_always, unmatched};
use crate::validate::faults::Faults;
use crate::validate::metadata::{self, subdomain_name};
use crate::validate::place::Place;
use crate::validate::pods::{Spared, template};
use crate::validate::selectors;

pub(crate) fn created(out: &mut Faults, object: &Place) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    spec(out, &object.get("spec"), Spared::default());
}

pub(crate) fn updated(out: &mut Faults, object: &Place, old: &Place) {
    let (new, old_spec) = (object.get("spec"), old.get("spec"));
    let mut spared = Spared::by_template(&old_spec.get("template"));
    spared.selector_values |= has_odd_values(&old_spec.get("selector"));
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    out.immutable(&new.get("selector"), &old_spec.get("selector"), "*meta.LabelSelector");
    spec(out, &new, spared);
}

fn spec(out: &mut Faults, spec: &Place, spared: Spared) {
    let (selector, template) = (spec.get("selector"), spec.get("template"));
    let metadata = template.get("metadata");
    selectors::by_labels(out, &selector, spared.selector_values);
    if selectors::matches(&selector, &metadata.get("labels")) == Some(false) {
        unmatched(out, &template);
    }
    if selectors::is_empty(&selector) {
        out.invalid_as(&selector, "*meta.LabelSelector", "empty selector is invalid for daemonset");
    }
    template::all(out, &template, spared);
    runs_always(out, &template, "DaemonSet");
    out.not_negative(&spec.get("minReadySeconds"));
    strategy(out, &spec.get("updateStrategy"));
    out.not_negative(&spec.get("revisionHistoryLimit"));
}

fn strategy(out: &mut Faults, strategy: &Place) {
    let rolling = strategy.get("rollingUpdate");
    match strategy.get("type").text() {
        "OnDelete" => {}
        "RollingUpdate" if !rolling.is_set() => out.required(&rolling, ""),
        "RollingUpdate" => {
            let (gone, more) = (rolling.get("maxUnavailable"), rolling.get("maxSurge"));
            number_or_percent(out, &gone);
            number_or_percent(out, &more);
            at_most_all(out, &gone);
            at_most_all(out, &more);
            match (amount(&gone) != 0, amount(&more) != 0) {
                (true, true) => refuse(out, &more, "may not be set when maxUnavailable is non-zero"),
                (false, false) => out.required(&gone, "cannot be 0 when maxSurge is 0"),
                _ => {}
            }
        }
        _ => {
            let known = ["RollingUpdate", "OnDelete"];
            out.not_supported_as(strategy, "apps.DaemonSetUpdateStrategy", &known);
        }
    }
}
