//! Validation of ValidatingAdmissionPolicyBinding and MutatingAdmissionPolicyBinding.
//!
//! Source: k8s.io/kubernetes `pkg/apis/admissionregistration/validation` (`validateValidatingAdmissionPolicyBinding`).

use std::collections::BTreeSet;

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::super::selectors;
use super::match_resources;
use crate::names;

pub(super) fn validating_created(out: &mut ErrorList, object: &FieldRef) {
    actions(out, object);
    super::not_static(out, object);
    needed(out, object);
}

pub(super) fn validating(out: &mut ErrorList, object: &FieldRef) {
    actions(out, object);
    needed(out, object);
}

/// Declarative rules, which come after all others.
fn needed(out: &mut ErrorList, object: &FieldRef) {
    let spec = object.get("spec");
    out.require(&spec.get("policyName"));
    out.require(&spec.get("validationActions"));
}

fn actions(out: &mut ErrorList, object: &FieldRef) {
    super::metadata(out, object);
    let spec = object.get("spec");
    out.format_if_any(&spec.get("policyName"), names::dns_subdomain);
    rest(out, &spec);
    let actions = spec.get("validationActions");
    let mut given = BTreeSet::new();
    for action in actions.items() {
        out.one_of(&action, &["Audit", "Deny", "Warn"]);
        if !given.insert(action.str()) {
            out.duplicate(&action, action.str());
        }
    }
    if given.contains("Deny") && given.contains("Warn") {
        let why = "must not contain both Deny and Warn (repeating the same validation failure information in the API response and headers serves no purpose)";
        out.invalid_as(&actions, "[]string", why);
    }
}

pub(super) fn mutating_created(out: &mut ErrorList, object: &FieldRef) {
    mutating(out, object);
    super::not_static(out, object);
}

pub(super) fn mutating(out: &mut ErrorList, object: &FieldRef) {
    super::metadata(out, object);
    let spec = object.get("spec");
    out.require_format(&spec.get("policyName"), names::dns_subdomain);
    rest(out, &spec);
    match_resources::mutating_operations(out, &spec.get("matchResources"));
}

fn rest(out: &mut ErrorList, spec: &FieldRef) {
    let (parameters, matched) = (spec.get("paramRef"), spec.get("matchResources"));
    if parameters.is_set() {
        self::parameters(out, &parameters);
    }
    if matched.is_set() {
        match_resources::validate(out, &matched);
    }
}

fn parameters(out: &mut ErrorList, parameters: &FieldRef) {
    let (name, selector, missing) =
        (parameters.get("name"), parameters.get("selector"), parameters.get("parameterNotFoundAction"));
    let both = !name.is_empty() && selector.is_set();
    let why = "name and selector are mutually exclusive";
    out.format_if_any(&name, names::path_segment);
    if both {
        out.forbidden(&name, why);
    }
    selectors::label_selector(out, &selector, false);
    if both {
        out.forbidden(&selector, why);
    }
    if name.is_empty() && !selector.is_set() {
        out.required(parameters, "one of name or selector must be specified");
    }
    out.require_one_of(&missing, &["Deny", "Allow"]);
}
