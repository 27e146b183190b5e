//! Validation of Deployment.
//!
//! Source: k8s.io/kubernetes `pkg/apis/apps/validation` (`ValidateDeployment`).

use super::{amount, at_most_all, number_or_percent, refuse, replicas};
use crate::validate::faults::Faults;
use crate::validate::metadata::{self, subdomain_name};
use crate::validate::place::Place;
use crate::validate::pods::Spared;

pub(crate) fn created(out: &mut Faults, object: &Place) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    spec(out, &object.get("spec"), Spared::default());
}

pub(crate) fn updated(out: &mut Faults, object: &Place, old: &Place) {
    let (new, old_spec) = (object.get("spec"), old.get("spec"));
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    spec(out, &new, Spared::by_template(&old_spec.get("template")));
    out.immutable(&new.get("selector"), &old_spec.get("selector"), "*meta.LabelSelector");
}

fn spec(out: &mut Faults, spec: &Place, spared: Spared) {
    out.not_negative(&spec.get("replicas"));
    replicas::selected(out, spec, spared);
    strategy(out, &spec.get("strategy"));
    let (ready, deadline) = (spec.get("minReadySeconds"), spec.get("progressDeadlineSeconds"));
    out.not_negative(&ready);
    out.not_negative(&spec.get("revisionHistoryLimit"));
    out.not_negative(&deadline);
    if deadline.is_set() && deadline.number() <= ready.number() {
        out.invalid_shown(&deadline, deadline.number(), "must be greater than minReadySeconds");
    }
}

fn strategy(out: &mut Faults, strategy: &Place) {
    let rolling = strategy.get("rollingUpdate");
    match strategy.get("type").text() {
        "Recreate" if rolling.is_set() => {
            out.forbidden(&rolling, "may not be specified when strategy `type` is 'Recreate'");
        }
        "Recreate" => {}
        "RollingUpdate" if !rolling.is_set() => {
            out.required(&rolling, "this should be defaulted and never be nil");
        }
        "RollingUpdate" => {
            let (gone, more) = (rolling.get("maxUnavailable"), rolling.get("maxSurge"));
            number_or_percent(out, &gone);
            number_or_percent(out, &more);
            if amount(&gone) == 0 && amount(&more) == 0 {
                refuse(out, &gone, "may not be 0 when `maxSurge` is 0");
            }
            at_most_all(out, &gone);
        }
        _ => out.not_supported_as(strategy, "apps.DeploymentStrategy", &["Recreate", "RollingUpdate"]),
    }
}
