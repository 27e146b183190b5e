//! Validation of Deployment.
//!
//! Source: k8s.io/kubernetes `pkg/apis/apps/validation` (`ValidateDeployment`).

use super::{amount, at_most_100_percent, invalid_int_or_string, number_or_percent, replica_set};
use crate::validate::error_list::ErrorList;
use crate::validate::field_ref::FieldRef;
use crate::validate::metadata::{self, subdomain_name};
use crate::validate::pods::PodOptions;

pub(crate) fn created(out: &mut ErrorList, object: &FieldRef) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    spec(out, &object.get("spec"), PodOptions::default());
}

pub(crate) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    let (new, old_spec) = (object.get("spec"), old.get("spec"));
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    spec(out, &new, PodOptions::from_old_template(&old_spec.get("template")));
    out.immutable(&new.get("selector"), &old_spec.get("selector"), "*meta.LabelSelector");
}

fn spec(out: &mut ErrorList, spec: &FieldRef, options: PodOptions) {
    out.not_negative(&spec.get("replicas"));
    replica_set::selected(out, spec, options);
    strategy(out, &spec.get("strategy"));
    let (ready, deadline) = (spec.get("minReadySeconds"), spec.get("progressDeadlineSeconds"));
    out.not_negative(&ready);
    out.not_negative(&spec.get("revisionHistoryLimit"));
    out.not_negative(&deadline);
    if deadline.is_set() && deadline.number() <= ready.number() {
        out.invalid_value(&deadline, deadline.number(), "must be greater than minReadySeconds");
    }
}

fn strategy(out: &mut ErrorList, strategy: &FieldRef) {
    let rolling = strategy.get("rollingUpdate");
    match strategy.get("type").str() {
        "Recreate" if rolling.is_set() => {
            out.forbidden(&rolling, "may not be specified when strategy `type` is 'Recreate'");
        }
        "Recreate" => {}
        "RollingUpdate" if !rolling.is_set() => {
            out.required(&rolling, "this should be defaulted and never be nil");
        }
        "RollingUpdate" => {
            let (unavailable, surge) = (rolling.get("maxUnavailable"), rolling.get("maxSurge"));
            number_or_percent(out, &unavailable);
            number_or_percent(out, &surge);
            if amount(&unavailable) == 0 && amount(&surge) == 0 {
                invalid_int_or_string(out, &unavailable, "may not be 0 when `maxSurge` is 0");
            }
            at_most_100_percent(out, &unavailable);
        }
        _ => out.not_supported_as(strategy, "apps.DeploymentStrategy", &["Recreate", "RollingUpdate"]),
    }
}
