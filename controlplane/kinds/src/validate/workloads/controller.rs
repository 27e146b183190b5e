//! Validation of ReplicationController.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`ValidateReplicationController`).

use super::{runs_always, unmatched};
use crate::names;
use crate::validate::faults::Faults;
use crate::validate::metadata;
use crate::validate::place::Place;
use crate::validate::pods::{Spared, template};
use crate::validate::selectors;

/// Accepts any name: a declarative rule checks it last.
fn any_name(_: &str, _: bool) -> Vec<String> {
    Vec::new()
}

pub(crate) fn created(out: &mut Faults, object: &Place) {
    metadata::created(out, &object.get("metadata"), true, any_name);
    spec(out, &object.get("spec"), Spared::default());
    numbers(out, object);
}

pub(crate) fn updated(out: &mut Faults, object: &Place, old: &Place) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    spec(out, &object.get("spec"), Spared::by_template(&old.get("spec").get("template")));
    numbers(out, object);
}

fn spec(out: &mut Faults, spec: &Place, spared: Spared) {
    let (selector, template) = (spec.get("selector"), spec.get("template"));
    out.need(&selector);
    if !template.is_set() {
        return out.required(&template, "");
    }
    let metadata = template.get("metadata");
    if !selectors::map_matches(&selector, &metadata.get("labels")) {
        unmatched(out, &template);
    }
    template::all(out, &template, spared);
    runs_always(out, &template, "ReplicationController");
}

/// Declarative rules, which come last.
fn numbers(out: &mut Faults, object: &Place) {
    let (metadata, spec) = (object.get("metadata"), object.get("spec"));
    out.form_if_any(&metadata.get("name"), names::long_name);
    if spec.get("replicas").is_set() {
        out.not_negative(&spec.get("replicas"));
    } else {
        out.required(&spec.get("replicas"), "");
    }
    out.not_negative(&spec.get("minReadySeconds"));
}
