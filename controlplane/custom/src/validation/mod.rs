//! Validation of a custom object: all checks, in upstream's order.
//!
//! # Invariants
//! - Errors have upstream's paths, types, messages and order.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/registry/customresource` (`strategy.go`, `status_strategy.go`, `validator.go`).

mod finalizers;
mod junctors;
mod list_type;
mod numbers;
pub(crate) mod path;
pub(crate) mod ratcheting;
mod result;
mod scale;
mod value;

use keelson_kinds::field::{ErrorType, FieldError};
use keelson_kinds::validate::ValidationResult;
use keelson_kinds::validate::metadata::{self, subdomain_name};
use keelson_schema::{Object, Value};

pub(crate) use self::numbers::truncated;
use self::ratcheting::{Correlated, EqualityCache};
pub(crate) use self::result::format_value;
use self::value::SchemaValidator;
use crate::cel::{COST_BUDGET, CelSchema, CelValidator};
use crate::node::Node;
use crate::{Inner, ValidationContext, object_meta};

const UNCHECKED: &str = "some validation rules were not checked because the object was invalid; correct the existing errors to complete validation";

/// The errors and warnings for an object.
pub(crate) fn validate_object(
    structure: &Inner,
    object: &Object,
    old: Option<&Object>,
    context: &ValidationContext,
    same: &mut EqualityCache,
) -> ValidationResult {
    let mut errors = validate_type_meta(object, context);
    let node = &structure.root;
    // The equality cache is keyed by address, so neither tree moves from here on. Field lookup needs sorted maps.
    let sorted = |object: &Object| {
        let mut object = object.clone();
        object.sort();
        Value::Object(object)
    };
    let (object, old) = (sorted(object), old.map(sorted));
    let (whole, whole_old) = (fields(&object), old.as_ref().map(fields));
    // A wrong `kind` or `apiVersion` skips these checks, but not the later ones.
    if errors.is_empty() {
        errors = match whole_old {
            None => metadata::validate_object_meta(
                "metadata",
                whole.get("metadata"),
                context.namespaced,
                subdomain_name,
            ),
            Some(old) => {
                metadata::validate_object_meta_update("metadata", whole.get("metadata"), old.get("metadata"))
            }
        };
        errors.extend(schema(node, &object, old.as_ref(), context.status_only, same));
        errors.extend(context.scale.iter().flat_map(|scale| scale::check(scale, whole, context.status_only)));
    }
    if !context.status_only {
        errors.extend(object_meta::check(node, whole));
    }
    if whole_old.is_none_or(|old| list_type::check(node, old).is_empty()) {
        errors.extend(list_type::check(node, whole));
    }
    let mut warnings = Vec::new();
    if has_rules(node) {
        match errors.iter().any(|error| blocks_cel_rules(error.error_type)) {
            true => errors.push(FieldError::of(ErrorType::Invalid, "<nil>", "null", UNCHECKED)),
            false => {
                let mut validator = CelValidator::new(
                    structure.cel_schema.get_or_init(|| CelSchema::of(node, true)),
                    same,
                    COST_BUDGET,
                );
                validator.object(node, &object, old.as_ref());
                errors.append(&mut validator.errors);
                warnings.extend(validator.ratcheted.iter().map(FieldError::to_string));
            }
        }
    }
    if errors.is_empty() && !context.status_only {
        warnings.extend(finalizers::warnings(whole, whole_old));
    }
    ValidationResult { errors, warnings }
}

fn fields(object: &Value) -> &Object {
    object.as_object().expect("it was made one")
}

/// Validates a value against its schema alone; `place` is its field path.
pub(crate) fn validate_value(node: &Node, value: &Value, place: &str) -> Vec<FieldError> {
    SchemaValidator::default().value(node, value, None).into_errors(Some(place)).collect()
}

/// Whether there are CEL rules outside of junctors.
pub(crate) fn has_rules(node: &Node) -> bool {
    node.has_rules && (!node.rules.is_empty() || node.children().any(has_rules))
}

/// Whether such an error skips CEL rules: the value may not have the type or size that they assume.
fn blocks_cel_rules(error_type: ErrorType) -> bool {
    matches!(
        error_type,
        ErrorType::NotSupported
            | ErrorType::Required
            | ErrorType::TooLong
            | ErrorType::TooMany
            | ErrorType::TypeInvalid
    )
}

/// Checks `kind` and `apiVersion`.
fn validate_type_meta(object: &Object, context: &ValidationContext) -> Vec<FieldError> {
    let said =
        [("kind", object.kind(), context.kind), ("apiVersion", object.api_version(), context.api_version)];
    let wrong = said.into_iter().filter(|(_, said, wanted)| said != wanted);
    wrong
        .map(|(name, said, wanted)| {
            FieldError::of_str(ErrorType::Invalid, name, said, format!("must be {wanted}"))
        })
        .collect()
}

/// Validates the object, or only its status, against the OpenAPI schema.
fn schema(
    node: &Node,
    object: &Value,
    old: Option<&Value>,
    status_only: bool,
    same: &mut EqualityCache,
) -> Vec<FieldError> {
    let correlated = old.map(|old| Correlated { node, old });
    let mut check = SchemaValidator::ratcheting(same);
    if !status_only {
        return check.value(node, object, correlated).into_errors(None).collect();
    }
    let status = object.as_object().and_then(|object| object.get("status"));
    let (Some(status), Some(node)) = (status, node.property("status")) else { return Vec::new() };
    check
        .value(node, status, correlated.and_then(|correlated| correlated.field("status")))
        .into_errors(Some("status"))
        .collect()
}
