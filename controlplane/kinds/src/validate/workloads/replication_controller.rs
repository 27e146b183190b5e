//! Validation of ReplicationController.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`ValidateReplicationController`).

use super::{runs_always, unmatched};
use crate::names;
use crate::validate::error_list::ErrorList;
use crate::validate::field_ref::FieldRef;
use crate::validate::metadata;
use crate::validate::pods::{PodOptions, template};
use crate::validate::selectors;

/// Accepts any name: a declarative rule checks it last.
fn any_name(_: &str, _: bool) -> Vec<String> {
    Vec::new()
}

pub(crate) fn created(out: &mut ErrorList, object: &FieldRef) {
    metadata::created(out, &object.get("metadata"), true, any_name);
    spec(out, &object.get("spec"), PodOptions::default());
    numbers(out, object);
}

pub(crate) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    spec(out, &object.get("spec"), PodOptions::from_old_template(&old.get("spec").get("template")));
    numbers(out, object);
}

fn spec(out: &mut ErrorList, spec: &FieldRef, options: PodOptions) {
    let (selector, template) = (spec.get("selector"), spec.get("template"));
    out.require(&selector);
    if !template.is_set() {
        return out.required(&template, "");
    }
    let metadata = template.get("metadata");
    if !selectors::map_matches(&selector, &metadata.get("labels")) {
        unmatched(out, &template);
    }
    template::all(out, &template, options);
    runs_always(out, &template, "ReplicationController");
}

/// Declarative rules, which come last.
fn numbers(out: &mut ErrorList, object: &FieldRef) {
    let (metadata, spec) = (object.get("metadata"), object.get("spec"));
    out.format_if_any(&metadata.get("name"), names::long_name);
    if spec.get("replicas").is_set() {
        out.not_negative(&spec.get("replicas"));
    } else {
        out.required(&spec.get("replicas"), "");
    }
    out.not_negative(&spec.get("minReadySeconds"));
}
