//! Validation of ReplicaSet, partly shared with Deployment.
//!
//! Source: k8s.io/kubernetes `pkg/apis/apps/validation` (`ValidateReplicaSet`).

use super::{runs_always, selector, selects};
use crate::validate::error_list::ErrorList;
use crate::validate::field_ref::FieldRef;
use crate::validate::metadata::{self, subdomain_name};
use crate::validate::pods::{PodOptions, template};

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
    out.not_negative(&spec.get("minReadySeconds"));
    selected(out, spec, options);
}

pub(super) fn selected(out: &mut ErrorList, spec: &FieldRef, options: PodOptions) {
    selector(out, &spec.get("selector"), "deployment");
    if selects(out, spec, "invalid label selector") {
        template::all(out, &spec.get("template"), options);
        runs_always(out, &spec.get("template"), "ReplicaSet");
    }
}
