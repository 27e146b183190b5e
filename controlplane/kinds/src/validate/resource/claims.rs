//! Validation of ResourceClaim and ResourceClaimTemplate.
//!
//! Source: k8s.io/kubernetes `pkg/apis/resource/validation` (`validateDeviceClaim`).

use keelson_cel::{CompileError, devices};
use keelson_schema::Value;

use super::super::declarative;
use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::super::metadata::{self, subdomain_name};
use crate::field::{ErrorType, FieldError};
use crate::names;

/// Longer lists are rejected as a whole, by declarative rules.
const ITEMS_MAX: usize = 32;
const CHOICES_MAX: usize = 8;
const EXPRESSION_BYTES_MAX: usize = 10 << 10;
const PARAMETERS_BYTES_MAX: usize = 10 << 10;

pub(super) fn created(out: &mut ErrorList, object: &FieldRef) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    claim(out, &object.get("spec").get("devices"));
    declarative::check(out, object, "ResourceClaim");
}

pub(super) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    out.immutable_declarative(&object.get("spec"), &old.get("spec"), "resource.ResourceClaimSpec");
}

pub(super) fn template_created(out: &mut ErrorList, object: &FieldRef) {
    template(out, object);
    declarative::check(out, object, "ResourceClaimTemplate");
}

pub(super) fn template_updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    template(out, object);
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    out.immutable(&object.get("spec"), &old.get("spec"), "resource.ResourceClaimTemplateSpec");
    declarative::check(out, object, "ResourceClaimTemplate");
}

fn template(out: &mut ErrorList, object: &FieldRef) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    let spec = object.get("spec");
    metadata::template(out, &spec.get("metadata"));
    claim(out, &spec.get("spec").get("devices"));
}

/// The items of a list, unless there are too many of them.
pub(super) fn items<'p, 'v>(
    list: &'p FieldRef<'p, 'v>,
    most: usize,
) -> impl Iterator<Item = FieldRef<'p, 'v>> {
    list.items().take(if list.len() > most { 0 } else { most })
}

/// The names of a claim's requests and subrequests.
pub(super) fn requests(claim: &FieldRef) -> Vec<String> {
    let mut known = Vec::new();
    for request in claim.get("requests").items() {
        let name = request.get("name").str();
        known.push(name.to_owned());
        known.extend(
            request.get("firstAvailable").items().map(|part| format!("{name}/{}", part.get("name").str())),
        );
    }
    known
}

fn claim(out: &mut ErrorList, claim: &FieldRef) {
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

fn request(out: &mut ErrorList, request: &FieldRef) {
    let (choices, exactly) = (request.get("firstAvailable"), request.get("exactly"));
    let why = "exactly one of `exactly` or `firstAvailable` is required";
    out.format(&request.get("name"), names::dns_label);
    match (choices.is_empty(), exactly.is_set()) {
        (true, false) => out.required(request, why),
        (false, true) => out.invalid_value(request, "null", format!("{why}, but multiple fields are set")),
        (true, true) => {
            out.require_format(&exactly.get("deviceClassName"), names::dns_subdomain);
            devices(out, &exactly);
        }
        (false, false) => {
            for choice in items(&choices, CHOICES_MAX) {
                out.format(&choice.get("name"), names::dns_label);
                devices(out, &choice);
            }
        }
    }
}

/// Selectors, allocation mode, count and tolerations of a request.
fn devices(out: &mut ErrorList, request: &FieldRef) {
    selectors(out, &request.get("selectors"));
    let (mode, count) = (request.get("allocationMode"), request.get("count"));
    match mode.str() {
        "All" if count.number() != 0 => {
            out.invalid_value(&count, count.number(), "must not be specified when allocationMode is 'All'");
        }
        "ExactCount" if count.number() <= 0 => {
            out.invalid_value(&count, count.number(), "must be greater than zero");
        }
        _ => {}
    }
    tolerations(out, &request.get("tolerations"));
}

pub(super) fn tolerations(out: &mut ErrorList, tolerations: &FieldRef) {
    for toleration in tolerations.items() {
        let value = toleration.get("value");
        match toleration.get("operator").str() {
            "Exists" if !value.is_empty() => out.invalid(&value, "must be empty for operator `Exists`"),
            "Equal" => out.format(&value, names::label_value),
            _ => {}
        }
    }
}

fn expression(out: &mut ErrorList, expression: &FieldRef) {
    if expression.len() > EXPRESSION_BYTES_MAX {
        return out.too_long(expression, EXPRESSION_BYTES_MAX);
    }
    match devices::check(expression.str()) {
        Ok(()) => {}
        Err(devices::SelectorError::TooComplex) => {
            out.forbidden(expression, "too complex, exceeds cost limit")
        }
        Err(devices::SelectorError::Compile(CompileError::Invalid(why))) => out.invalid(expression, why),
        Err(devices::SelectorError::Compile(CompileError::Internal(why))) => {
            out.push(FieldError::new(ErrorType::Internal, expression.path.to_string(), why));
        }
    }
}

pub(super) fn selectors(out: &mut ErrorList, selectors: &FieldRef) {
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
pub(super) fn references(out: &mut ErrorList, names: &FieldRef, known: &[String]) {
    items(names, ITEMS_MAX).for_each(|name| reference(out, &name, known));
}

pub(super) fn reference(out: &mut ErrorList, name: &FieldRef, known: &[String]) {
    let text = name.str();
    let parts: Vec<_> = text.split('/').collect();
    if parts.len() <= 2 {
        parts.iter().for_each(|part| out.format_of(name, part, names::dns_label));
    }
    if !known.iter().any(|known| known == text) {
        let why = "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'";
        out.invalid(name, why);
    }
}

/// The opaque configuration for a driver.
pub(super) fn configuration(out: &mut ErrorList, config: &FieldRef) {
    let opaque = config.get("opaque");
    if opaque.is_set() {
        parameters(out, &opaque.get("parameters"));
    } else {
        out.required(&opaque, "");
    }
}

/// Any JSON object.
pub(super) fn parameters(out: &mut ErrorList, parameters: &FieldRef) {
    match parameters.value {
        None | Some(Value::Null) => out.required(parameters, ""),
        Some(value) => {
            let text = keelson_schema::json::encode_any(value);
            if text.len() > PARAMETERS_BYTES_MAX {
                out.too_long(parameters, PARAMETERS_BYTES_MAX);
            } else if text == b"null" {
                out.required(parameters, "");
            } else if !text.starts_with(b"{") {
                out.invalid_str(parameters, "<value omitted>", "must be a valid JSON object");
            }
        }
    }
}
