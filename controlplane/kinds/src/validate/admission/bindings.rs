//! Validation of ValidatingAdmissionPolicyBinding and MutatingAdmissionPolicyBinding.
//!
//! Source: k8s.io/kubernetes `pkg/apis/admissionregistration/validation` (`validateValidatingAdmissionPolicyBinding`).

use std::collections::BTreeSet;

use super::super::faults::Faults;
use super::super::place::Place;
use super::super::selectors;
use super::requests;
use crate::names;

pub(super) fn validating_created(out: &mut Faults, object: &Place) {
    actions(out, object);
    super::not_static(out, object);
    needed(out, object);
}

pub(super) fn validating(out: &mut Faults, object: &Place) {
    actions(out, object);
    needed(out, object);
}

/// Declarative rules, which come after all others.
fn needed(out: &mut Faults, object: &Place) {
    let spec = object.get("spec");
    out.need(&spec.get("policyName"));
    out.need(&spec.get("validationActions"));
}

fn actions(out: &mut Faults, object: &Place) {
    super::metadata(out, object);
    let spec = object.get("spec");
    out.form_if_any(&spec.get("policyName"), names::dns_subdomain);
    rest(out, &spec);
    let actions = spec.get("validationActions");
    let mut given = BTreeSet::new();
    for action in actions.items() {
        out.one_of(&action, &["Audit", "Deny", "Warn"]);
        if !given.insert(action.text()) {
            out.duplicate(&action, action.text());
        }
    }
    if given.contains("Deny") && given.contains("Warn") {
        let why = "must not contain both Deny and Warn (repeating the same validation failure information in the API response and headers serves no purpose)";
        out.invalid_as(&actions, "[]string", why);
    }
}

pub(super) fn mutating_created(out: &mut Faults, object: &Place) {
    mutating(out, object);
    super::not_static(out, object);
}

pub(super) fn mutating(out: &mut Faults, object: &Place) {
    super::metadata(out, object);
    let spec = object.get("spec");
    out.need_form(&spec.get("policyName"), names::dns_subdomain);
    rest(out, &spec);
    requests::changeable(out, &spec.get("matchResources"));
}

fn rest(out: &mut Faults, spec: &Place) {
    let (parameters, matched) = (spec.get("paramRef"), spec.get("matchResources"));
    if parameters.is_set() {
        self::parameters(out, &parameters);
    }
    if matched.is_set() {
        requests::matched(out, &matched);
    }
}

fn parameters(out: &mut Faults, parameters: &Place) {
    let (name, selector, missing) =
        (parameters.get("name"), parameters.get("selector"), parameters.get("parameterNotFoundAction"));
    let both = !name.is_empty() && selector.is_set();
    let why = "name and selector are mutually exclusive";
    out.form_if_any(&name, names::path_segment);
    if both {
        out.forbidden(&name, why);
    }
    selectors::by_labels(out, &selector, false);
    if both {
        out.forbidden(&selector, why);
    }
    if name.is_empty() && !selector.is_set() {
        out.required(parameters, "one of name or selector must be specified");
    }
    out.need_one_of(&missing, &["Deny", "Allow"]);
}
