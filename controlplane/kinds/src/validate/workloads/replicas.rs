//! Validation of ReplicaSet, partly shared with Deployment.
//!
//! Source: k8s.io/kubernetes `pkg/apis/apps/validation` (`ValidateReplicaSet`).

use super::{runs_always, selector, selects};
use crate::validate::faults::Faults;
use crate::validate::metadata::{self, subdomain_name};
use crate::validate::place::Place;
use crate::validate::pods::{Spared, template};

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
    out.not_negative(&spec.get("minReadySeconds"));
    selected(out, spec, spared);
}

pub(super) fn selected(out: &mut Faults, spec: &Place, spared: Spared) {
    selector(out, &spec.get("selector"), "deployment");
    if selects(out, spec, "invalid label selector") {
        template::all(out, &spec.get("template"), spared);
        runs_always(out, &spec.get("template"), "ReplicaSet");
    }
}
