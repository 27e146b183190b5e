//! Validation of `admissionregistration.k8s.io`: webhooks, policies and their bindings.
//!
//! Source: k8s.io/kubernetes `pkg/apis/admissionregistration/validation`.

mod bindings;
mod match_resources;
mod policies;
mod webhooks;

use super::error_list::ErrorList;
use super::expressions::{Compiler, ExpressionOptions};
use super::field_ref::FieldRef;
use super::metadata::{self, subdomain_name};
use super::rules::Rules;
use crate::names;

/// The name suffix reserved for static manifests.
const STATIC: &str = ".static.k8s.io";
const CONDITIONS_MAX: usize = 64;

pub(super) fn rules(kind: &str) -> Rules {
    let rules = match kind {
        "MutatingWebhookConfiguration" | "ValidatingWebhookConfiguration" => {
            return Rules::new(webhooks::created, webhooks::updated).warn(webhooks::warnings);
        }
        "ValidatingAdmissionPolicy" => Rules::new(policies::validating_created, policies::validating_updated)
            .status(policies::status_updated),
        "MutatingAdmissionPolicy" => Rules::new(policies::mutating_created, policies::mutating_updated),
        "ValidatingAdmissionPolicyBinding" => {
            Rules::new(bindings::validating_created, |out, object, _| bindings::validating(out, object))
        }
        "MutatingAdmissionPolicyBinding" => {
            Rules::new(bindings::mutating_created, |out, object, _| bindings::mutating(out, object))
        }
        _ => return Rules::default(),
    };
    rules.warn(|object, old| old.and_then(|_| static_name(object)).into_iter().collect())
}

/// The warning for a reserved name; on create it is an error.
fn static_name(object: &FieldRef) -> Option<String> {
    let metadata = object.get("metadata");
    let reported = static_name_error(metadata.get("name").str());
    reported.map(|why| format!("metadata.name: {why}"))
}

fn static_name_error(name: &str) -> Option<String> {
    let why = "are reserved for static manifest-based configurations and cannot be managed via the API";
    name.ends_with(STATIC).then(|| format!("names ending with \"{STATIC}\" {why}"))
}

fn metadata(out: &mut ErrorList, object: &FieldRef) {
    metadata::created(out, &object.get("metadata"), false, subdomain_name);
}

fn not_static(out: &mut ErrorList, object: &FieldRef) {
    let metadata = object.get("metadata");
    let name = metadata.get("name");
    static_name_error(name.str()).into_iter().for_each(|why| out.invalid(&name, why));
}

/// The strings at a field of all items of a list.
fn texts<'v>(list: &FieldRef<'_, 'v>, field: &str) -> Vec<&'v str> {
    list.items().map(|item| item.get(field).str()).collect()
}

/// Validates `matchConditions`; `stored` are the old object's expressions.
fn conditions(out: &mut ErrorList, conditions: &FieldRef, parameters: bool, stored: &[&str]) {
    let compiler = Compiler::new(parameters);
    if conditions.len() > CONDITIONS_MAX {
        out.too_many(conditions, CONDITIONS_MAX);
    }
    let mut given = Vec::new();
    for condition in conditions.items() {
        let (name, expression) = (condition.get("name"), condition.get("expression"));
        if expression.str().trim().is_empty() {
            out.required(&expression, "");
        } else {
            compiler.check(
                out,
                &expression,
                expression.str().trim(),
                &ExpressionOptions { stored, ..ExpressionOptions::default() },
            );
        }
        out.require_format(&name, names::label_key);
        if !name.is_empty() && given.contains(&name.str()) {
            out.duplicate(&name, name.str());
        }
        given.push(name.str());
    }
}
