//! Validation of ResourceClaim and ResourceClaimTemplate.
//!
//! Source: k8s.io/kubernetes `pkg/apis/resource/validation` (`validateDeviceClaim`).

use keelson_cel::{Refusal, devices};
use keelson_schema::Value;

use super::super::declared;
use super::super::faults::Faults;
use super::super::metadata::{self, subdomain_name};
use super::super::place::Place;
use crate::field::{Fault, FieldError};
use crate::names;

/// Longer lists are rejected as a whole, by declarative rules.
const ITEMS_MAX: usize = 32;
const CHOICES_MAX: usize = 8;
const EXPRESSION_BYTES_MAX: usize = 10 << 10;
const PARAMETERS_BYTES_MAX: usize = 10 << 10;

pub(super) fn created(out: &mut Faults, object: &Place) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    claim(out, &object.get("spec").get("devices"));
    declared::check(out, object, "ResourceClaim");
}

pub(super) fn updated(out: &mut Faults, object: &Place, old: &Place) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    out.fixed(&object.get("spec"), &old.get("spec"), "resource.ResourceClaimSpec");
}

pub(super) fn template_created(out: &mut Faults, object: &Place) {
    template(out, object);
    declared::check(out, object, "ResourceClaimTemplate");
}

pub(super) fn template_updated(out: &mut Faults, object: &Place, old: &Place) {
    template(out, object);
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    out.immutable(&object.get("spec"), &old.get("spec"), "resource.ResourceClaimTemplateSpec");
    declared::check(out, object, "ResourceClaimTemplate");
}

fn template(out: &mut Faults, object: &Place) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    let spec = object.get("spec");
    metadata::template(out, &spec.get("metadata"));
    claim(out, &spec.get("spec").get("devices"));
}

/// The items of a list, unless there are too many of them.
pub(super) fn items<'p, 'v>(list: &'p Place<'p, 'v>, most: usize) -> impl Iterator<Item = Place<'p, 'v>> {
    list.items().take(if list.len() > most { 0 } else { most })
}

/// The names of a claim's requests and subrequests.
pub(super) fn requests(claim: &Place) -> Vec<String> {
    let mut known = Vec::new();
    for request in claim.get("requests").items() {
        let name = request.get("name").text();
        known.push(name.to_owned());
        known.extend(
            request.get("firstAvailable").items().map(|part| format!("{name}/{}", part.get("name").text())),
        );
    }
    known
}

fn claim(out: &mut Faults, claim: &Place) {
    let (requests, known) = (claim.get("requests"), self::requests(claim));
    for request in items(&requests, ITEMS_MAX) {
        self::request(out, &request);
    }
    for constraint in items(&claim.get("constraints"), ITEMS_MAX) {
        references(out, &constraint.get("requests"), &known);
        if !constraint.get("matchAttribute").is_set() && !constraint.get("distinctAttribute").is_set() {
            let why = "exactly one of \"matchAttribute\" or \"distinctAttribute\" is required, but multiple fields are set";
            out.required(&constraint, why);
        }
    }
    for config in items(&claim.get("config"), ITEMS_MAX) {
        references(out, &config.get("requests"), &known);
        configuration(out, &config);
    }
}

fn request(out: &mut Faults, request: &Place) {
    let (choices, exactly) = (request.get("firstAvailable"), request.get("exactly"));
    let why = "exactly one of `exactly` or `firstAvailable` is required";
    out.form(&request.get("name"), names::dns_label);
    match (choices.is_empty(), exactly.is_set()) {
        (true, false) => out.required(request, why),
        (false, true) => out.invalid_shown(request, "null", format!("{why}, but multiple fields are set")),
        (true, true) => {
            out.need_form(&exactly.get("deviceClassName"), names::dns_subdomain);
            devices(out, &exactly);
        }
        (false, false) => {
            for choice in items(&choices, CHOICES_MAX) {
                out.form(&choice.get("name"), names::dns_label);
                devices(out, &choice);
            }
        }
    }
}

/// Selectors, allocation mode, count and tolerations of a request.
fn devices(out: &mut Faults, request: &Place) {
    selectors(out, &request.get("selectors"));
    let (mode, count) = (request.get("allocationMode"), request.get("count"));
    match mode.text() {
        "All" if count.number() != 0 => {
            out.invalid_shown(&count, count.number(), "must not be specified when allocationMode is 'All'");
        }
        "ExactCount" if count.number() <= 0 => {
            out.invalid_shown(&count, count.number(), "must be greater than zero");
        }
        _ => {}
    }
    tolerations(out, &request.get("tolerations"));
}

pub(super) fn tolerations(out: &mut Faults, tolerations: &Place) {
    for toleration in tolerations.items() {
        let value = toleration.get("value");
        match toleration.get("operator").text() {
            "Exists" if !value.is_empty() => out.invalid(&value, "must be empty for operator `Exists`"),
            "Equal" => out.form(&value, names::label_value),
            _ => {}
        }
    }
}

fn expression(out: &mut Faults, expression: &Place) {
    if expression.len() > EXPRESSION_BYTES_MAX {
        return out.too_long(expression, EXPRESSION_BYTES_MAX);
    }
    match devices::check(expression.text()) {
        Ok(()) => {}
        Err(devices::Fault::TooComplex) => out.forbidden(expression, "too complex, exceeds cost limit"),
        Err(devices::Fault::Refused(Refusal::Invalid(why))) => out.invalid(expression, why),
        Err(devices::Fault::Refused(Refusal::Internal(why))) => {
            out.push(FieldError::new(Fault::Internal, expression.path.to_string(), why));
        }
    }
}

pub(super) fn selectors(out: &mut Faults, selectors: &Place) {
    for selector in items(selectors, ITEMS_MAX) {
        let rule = selector.get("cel");
        if rule.is_set() {
            expression(out, &rule.get("expression"));
        } else {
            out.required(&rule, "");
        }
    }
}

/// References to requests or subrequests.
pub(super) fn references(out: &mut Faults, names: &Place, known: &[String]) {
    items(names, ITEMS_MAX).for_each(|name| reference(out, &name, known));
}

pub(super) fn reference(out: &mut Faults, name: &Place, known: &[String]) {
    let text = name.text();
    let parts: Vec<_> = text.split('/').collect();
    if parts.len() <= 2 {
        parts.iter().for_each(|part| out.form_of(name, part, names::dns_label));
    }
    if !known.iter().any(|known| known == text) {
        let why = "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'";
        out.invalid(name, why);
    }
}

/// The opaque configuration for a driver.
pub(super) fn configuration(out: &mut Faults, config: &Place) {
    let opaque = config.get("opaque");
    if opaque.is_set() {
        parameters(out, &opaque.get("parameters"));
    } else {
        out.required(&opaque, "");
    }
}

/// Any JSON object.
pub(super) fn parameters(out: &mut Faults, parameters: &Place) {
    match parameters.value {
        None | Some(Value::Null) => out.required(parameters, ""),
        Some(value) => {
            let text = keelson_schema::json::encode_any(value);
            if text.len() > PARAMETERS_BYTES_MAX {
                out.too_long(parameters, PARAMETERS_BYTES_MAX);
            } else if text == b"null" {
                out.required(parameters, "");
            } else if !text.starts_with(b"{") {
                out.invalid_text(parameters, "<value omitted>", "must be a valid JSON object");
            }
        }
    }
}
