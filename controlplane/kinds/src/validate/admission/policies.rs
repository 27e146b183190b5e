//! Validation of ValidatingAdmissionPolicy and MutatingAdmissionPolicy.
//!
//! Source: k8s.io/kubernetes `pkg/apis/admissionregistration/validation` (`validateValidatingAdmissionPolicySpec`,
//! `validateMutatingAdmissionPolicySpec`).

use std::collections::BTreeSet;

use keelson_cel::{RESERVED, Type};

use super::super::conditions;
use super::super::error_list::ErrorList;
use super::super::expressions::{Compiler, ExpressionOptions};
use super::super::field_ref::FieldRef;
use super::match_resources;
use crate::names;

const ANNOTATIONS_MAX: usize = 20;
const VALUE_BYTES_MAX: usize = 5 << 10;

pub(super) fn validating_created(out: &mut ErrorList, object: &FieldRef) {
    validating(out, object, None);
    super::not_static(out, object);
}

pub(super) fn validating_updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    validating(out, object, Some(old));
}

pub(super) fn mutating_created(out: &mut ErrorList, object: &FieldRef) {
    mutating(out, object, None);
    super::not_static(out, object);
}

pub(super) fn mutating_updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    mutating(out, object, Some(old));
}

fn keeps_conditions(object: &FieldRef, old: &FieldRef) -> bool {
    let (spec, old_spec) = (object.get("spec"), old.get("spec"));
    ["paramKind", "matchConditions"].iter().all(|name| spec.get(name).value == old_spec.get(name).value)
}

/// The strings at a field of all items of a list of the old object.
fn stored_expressions<'v>(old: Option<&FieldRef<'_, 'v>>, list: &str, field: &str) -> Vec<&'v str> {
    old.map(|old| super::texts(&old.get("spec").get(list), field)).unwrap_or_default()
}

/// Validates the fields of both kinds. Returns the compiler for the remaining expressions.
fn common(out: &mut ErrorList, object: &FieldRef, mutating: bool, old: Option<&FieldRef>) -> Compiler {
    super::metadata(out, object);
    let spec = object.get("spec");
    let (failure, parameters, matched) =
        (spec.get("failurePolicy"), spec.get("paramKind"), spec.get("matchConstraints"));
    if failure.is_set() {
        out.one_of(&failure, &["Fail", "Ignore"]);
    } else {
        out.required(&failure, "");
    }
    if parameters.is_set() {
        parameter_kind(out, &parameters);
    }
    if matched.is_set() {
        match_resources::validate(out, &matched);
        out.require(&matched.get("resourceRules"));
        if mutating {
            match_resources::mutating_operations(out, &matched);
        }
    } else {
        out.required(&matched, "");
    }
    if !old.is_some_and(|old| keeps_conditions(object, old)) {
        let stored = stored_expressions(old, "matchConditions", "expression");
        super::conditions(out, &spec.get("matchConditions"), parameters.is_set(), &stored);
    }
    let variables = spec.get("variables");
    let compiler = Compiler::new(parameters.is_set());
    let mut compiler = compiler.with_variables(mutating || !variables.is_empty());
    let stored = if mutating { Vec::new() } else { stored_expressions(old, "validations", "expression") };
    variables.items().for_each(|variable| self::variable(out, &mut compiler, &variable, &stored));
    compiler
}

fn parameter_kind(out: &mut ErrorList, parameters: &FieldRef) {
    let (version, kind) = (parameters.get("apiVersion"), parameters.get("kind"));
    let text = version.str();
    if text.matches('/').count() > 1 {
        out.invalid(&version, format!("unexpected GroupVersion string: {text}"));
    } else if out.require(&version) {
        let (group, number) = text.split_once('/').unwrap_or(("", text));
        let mut reported = |text: &str, why: Vec<String>| {
            if !why.is_empty() {
                out.invalid_str(&version, text, why.join(","));
            }
        };
        if !group.is_empty() {
            reported(group, names::dns_subdomain(group));
        }
        if number.is_empty() {
            out.invalid(&version, "version must be specified");
        } else {
            reported(number, names::dns_1035_label(number));
        }
    }
    if out.require(&kind) {
        let why = names::dns_1035_label(&kind.str().to_lowercase());
        if !why.is_empty() {
            let rule = "may have mixed case, but should otherwise match:";
            out.invalid(&kind, format!("{rule} {}", why.join(",")));
        }
    }
}

fn variable(out: &mut ErrorList, compiler: &mut Compiler, variable: &FieldRef, stored: &[&str]) {
    let (name, expression) = (variable.get("name"), variable.get("expression"));
    let text = name.str();
    let letters = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if text.trim().is_empty() {
        out.required(&name, "name is not specified");
    } else if !letters || text.starts_with(|first: char| first.is_ascii_digit()) || RESERVED.contains(&text) {
        out.invalid(&name, "must be a valid CEL identifier");
    }
    if expression.str().trim().is_empty() {
        out.required(&expression, "expression is not specified");
    } else {
        compiler.variable(out, &expression, text, stored);
    }
}

fn validating(out: &mut ErrorList, object: &FieldRef, old: Option<&FieldRef>) {
    let compiler = common(out, object, false, old);
    let (metadata, spec) = (object.get("metadata"), object.get("spec"));
    let (validations, annotations) = (spec.get("validations"), spec.get("auditAnnotations"));
    if validations.is_empty() && annotations.is_empty() {
        let why = "validations or auditAnnotations must contain at least one item";
        out.required(&validations, why);
        return out.required(&annotations, why);
    }
    let (rules, messages) = (
        stored_expressions(old, "validations", "expression"),
        stored_expressions(old, "validations", "messageExpression"),
    );
    let values = stored_expressions(old, "auditAnnotations", "valueExpression");
    validations
        .items()
        .for_each(|validation| self::validation(out, &compiler, &validation, &rules, &messages));
    if annotations.len() > ANNOTATIONS_MAX {
        let why = format!("must not have more than {ANNOTATIONS_MAX} auditAnnotations");
        out.invalid_as(&annotations, "[]admissionregistration.AuditAnnotation", why);
    }
    let mut given = BTreeSet::new();
    for annotation in annotations.items() {
        let key = annotation.get("key");
        self::annotation(out, &compiler, &annotation, metadata.get("name").str(), &values);
        if !given.insert(key.str()) {
            out.duplicate(&key, key.str());
        }
    }
}

fn validation(
    out: &mut ErrorList,
    compiler: &Compiler,
    validation: &FieldRef,
    rules: &[&str],
    messages: &[&str],
) {
    let (expression, message_expression, message) =
        (validation.get("expression"), validation.get("messageExpression"), validation.get("message"));
    if expression.str().trim().is_empty() {
        out.required(&expression, "expression is not specified");
    } else {
        compiler.check(
            out,
            &expression,
            expression.str(),
            &ExpressionOptions { stored: rules, ..ExpressionOptions::default() },
        );
    }
    if !message_expression.str().trim().is_empty() {
        let wanted =
            ExpressionOptions { stored: messages, types: &[Type::String], authorizer: false, patches: false };
        compiler.check(out, &message_expression, message_expression.str(), &wanted);
    }
    for field in [&message_expression, &message] {
        if !field.is_empty() && field.str().trim().is_empty() {
            out.invalid(field, "must be non-empty if specified");
        }
    }
    if message.str().trim().contains(['\n', '\r']) {
        out.invalid(&message, "must not contain line breaks");
    }
    out.one_of_if_set(&validation.get("reason"), &["Forbidden", "Invalid", "RequestEntityTooLarge"]);
}

fn annotation(
    out: &mut ErrorList,
    compiler: &Compiler,
    annotation: &FieldRef,
    policy: &str,
    stored: &[&str],
) {
    let (key, value) = (annotation.get("key"), annotation.get("valueExpression"));
    if policy.is_empty() {
        out.invalid(&key, "requires metadata.name be non-empty");
    } else {
        out.format_of(&key, &format!("{policy}/{}", key.str()), names::label_key);
    }
    let bytes = value.str().trim().len();
    if bytes == 0 {
        out.required(&value, "valueExpression is not specified");
    } else if bytes > VALUE_BYTES_MAX {
        out.required(&value, &format!("must not exceed {VALUE_BYTES_MAX} bytes in length"));
    } else {
        let types = &[Type::String, Type::Null];
        compiler.check(
            out,
            &value,
            value.str().trim(),
            &ExpressionOptions { stored, types, ..ExpressionOptions::default() },
        );
    }
}

fn mutating(out: &mut ErrorList, object: &FieldRef, old: Option<&FieldRef>) {
    let compiler = common(out, object, true, old);
    let spec = object.get("spec");
    let mutations = spec.get("mutations");
    if mutations.is_empty() {
        out.required(&mutations, "mutations must contain at least one item");
    }
    let before = old.map(|old| old.get("spec"));
    let before = before.as_ref().map(|spec| spec.get("mutations"));
    let applied =
        |mutation: FieldRef<'_, '_>| mutation.get("applyConfiguration").get("expression").str().to_owned();
    let stored: Vec<String> =
        before.iter().flat_map(|list| list.items().map(applied).collect::<Vec<_>>()).collect();
    let stored: Vec<&str> = stored.iter().map(String::as_str).filter(|text| !text.is_empty()).collect();
    mutations.items().for_each(|mutation| self::mutation(out, &compiler, &mutation, &stored));
    out.require_one_of(&spec.get("reinvocationPolicy"), &["IfNeeded", "Never"]);
}

/// A mutation is either a JSON patch or an apply configuration.
fn mutation(out: &mut ErrorList, compiler: &Compiler, mutation: &FieldRef, stored: &[&str]) {
    let kind = mutation.get("patchType");
    let (chosen, other) = match kind.str() {
        "JSONPatch" => ("jsonPatch", "applyConfiguration"),
        "ApplyConfiguration" => ("applyConfiguration", "jsonPatch"),
        _ => return out.require_one_of(&kind, &["ApplyConfiguration", "JSONPatch"]),
    };
    let (patch, kind) = (mutation.get(chosen), kind.str());
    if !patch.is_set() {
        out.required(&patch, &format!("must be specified when patchType is {kind}"));
    } else if patch.get("expression").str().trim().is_empty() {
        out.required(&patch.get("expression"), "");
    } else {
        let of = if chosen == "jsonPatch" {
            Type::list(Type::object("JSONPatch"))
        } else {
            Type::object("Object")
        };
        let (expression, types) = (patch.get("expression"), &[of]);
        let wanted = ExpressionOptions { stored, types, patches: true, ..ExpressionOptions::default() };
        compiler.check(out, &expression, expression.str().trim(), &wanted);
    }
    if mutation.get(other).is_set() {
        let why = format!("must not be specified when patchType is {kind}");
        out.invalid_str(&mutation.get(other), &format!("{{{other}}}"), why);
    }
}

pub(super) fn status_updated(out: &mut ErrorList, object: &FieldRef, _: &FieldRef) {
    let status = object.get("status");
    for warning in status.get("typeChecking").get("expressionWarnings").items() {
        out.require(&warning.get("warning"));
        if warning.get("fieldRef").str().trim().is_empty() {
            out.required(&warning.get("fieldRef"), "");
        }
    }
    conditions::all(out, &status.get("conditions"));
}
