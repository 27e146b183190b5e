//! The field and label selectors of a SubjectAccessReview: validation and parsing.
//!
//! RBAC ignores selectors; a webhook may use them.
//!
//! Source: k8s.io/kubernetes `pkg/apis/authorization/validation`, `pkg/registry/authorization/util`.

use keelson_schema::{Object, Text, Value};

use super::listed;
use crate::field::{ErrorType, FieldError};
use crate::names;
use crate::selector::{fields, label_selector, labels};

/// Both selectors, with whether they are of labels.
const SELECTORS: [(&str, bool); 2] = [("fieldSelector", false), ("labelSelector", true)];

/// Validates the selectors of `spec.resourceAttributes`.
pub(super) fn validate(attributes: &Object) -> Vec<FieldError> {
    let found = |(name, of_labels)| Some((name, of_labels, attributes.object(name)?));
    let found = SELECTORS.into_iter().filter_map(found);
    found.flat_map(|(name, of_labels, selector)| validate_selector(name, of_labels, selector)).collect()
}

fn validate_selector(name: &str, of_labels: bool, selector: &Object) -> Vec<FieldError> {
    let path = format!("spec.resourceAttributes.{name}");
    let (raw, requirements) =
        (selector.str("rawSelector").unwrap_or_default(), selector.list("requirements"));
    let mut errors = Vec::new();
    match (raw.is_empty(), requirements.is_empty()) {
        (false, false) => {
            let why = "may not specified at the same time as requirements";
            errors.push(FieldError::of_str(ErrorType::Invalid, format!("{path}.rawSelector"), raw, why));
        }
        (true, true) => {
            let why = format!("when {path} is specified, requirements or rawSelector is required");
            errors.push(FieldError::new(ErrorType::Required, format!("{path}.requirements"), why));
        }
        _ => {}
    }
    for (at, requirement) in requirements.iter().filter_map(Value::as_object).enumerate() {
        errors.extend(validate_requirement(&format!("{path}.requirements[{at}]"), of_labels, requirement));
    }
    errors
}

fn validate_requirement(path: &str, of_labels: bool, requirement: &Object) -> Vec<FieldError> {
    let (key, values) = (requirement.str("key").unwrap_or_default(), listed(requirement, "values"));
    let mut errors = Vec::new();
    if !of_labels && key.is_empty() {
        errors.push(FieldError::new(ErrorType::Required, format!("{path}.key"), "must be specified"));
    }
    match requirement.str("operator").unwrap_or_default() {
        "In" | "NotIn" if values.is_empty() => {
            let why = "must be specified when `operator` is 'In' or 'NotIn'";
            errors.push(FieldError::new(ErrorType::Required, format!("{path}.values"), why));
        }
        "Exists" | "DoesNotExist" if !values.is_empty() => {
            let why = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'";
            errors.push(FieldError::new(ErrorType::Forbidden, format!("{path}.values"), why));
        }
        _ => {}
    }
    if of_labels {
        let invalid = |path: String, text: &str, why| FieldError::of_str(ErrorType::Invalid, path, text, why);
        errors.extend(names::label_key(key).into_iter().map(|why| invalid(format!("{path}.key"), key, why)));
        for (at, value) in values.iter().enumerate() {
            let wrong = names::label_value(value).into_iter();
            errors.extend(wrong.map(|why| invalid(format!("{path}.values[{at}]"), value, why)));
        }
    }
    errors
}

/// The `evaluationError` for selectors that are wholly or partly unparsable.
pub(super) fn evaluation_error(attributes: &Object) -> String {
    let text = |(name, of_labels)| {
        let selector = attributes.object(name)?;
        let raw = selector.str("rawSelector").unwrap_or_default();
        let raw_is_read = if of_labels {
            labels::Selector::parse(raw).is_ok()
        } else {
            fields::Selector::parse(raw).is_ok()
        };
        let requirements: Vec<_> =
            selector.list("requirements").iter().filter_map(Value::as_object).collect();
        let read = requirements.iter().filter(|requirement| is_supported(of_labels, requirement)).count();
        let part = match (raw_is_read && read == requirements.len(), read) {
            (true, _) => return None,
            (false, 0) => "",
            (false, _) => "partially ",
        };
        Some(format!("spec.resourceAttributes.{name} {part}ignored due to parse error"))
    };
    SELECTORS.into_iter().filter_map(text).collect::<Vec<_>>().join("; ")
}

/// The field requirements that parse; the others would only narrow the request.
pub(super) fn fields(attributes: &Object) -> fields::Selector {
    let selector = attributes.object("fieldSelector").cloned().unwrap_or_default();
    let raw = selector.str("rawSelector").unwrap_or_default();
    let mut found = fields::Selector::parse(raw).unwrap_or_default();
    let requirements = selector.list("requirements").iter().filter_map(Value::as_object);
    for requirement in requirements.filter(|requirement| is_supported(false, requirement)) {
        found.push(fields::Term {
            field: requirement.str("key").unwrap_or_default().to_owned(),
            value: listed(requirement, "values").swap_remove(0),
            equal: requirement.str("operator") == Some("In"),
        });
    }
    found
}

/// The same for labels.
pub(super) fn labels(attributes: &Object) -> labels::Selector {
    let selector = attributes.object("labelSelector").cloned().unwrap_or_default();
    match selector.str("rawSelector") {
        Some(raw) => labels::Selector::parse(raw).unwrap_or_default(),
        None => {
            let requirements = selector.list("requirements").iter();
            let is_read = |value: &&Value| value.as_object().is_some_and(|found| is_supported(true, found));
            let mut conditions = Object::new();
            let read = requirements.filter(is_read).cloned().collect();
            conditions.set(Text::fixed("matchExpressions"), Value::List(read));
            label_selector::of_object(&conditions).unwrap_or_default()
        }
    }
}

fn is_supported(of_labels: bool, requirement: &Object) -> bool {
    let operator = requirement.str("operator").unwrap_or_default();
    if of_labels {
        matches!(operator, "In" | "NotIn" | "Exists" | "DoesNotExist")
    } else {
        matches!(operator, "In" | "NotIn") && requirement.list("values").len() == 1
    }
}
