//! Validation of a custom object: all checks, in upstream's order.
//!
//! # Invariants
//! - Errors have upstream's paths, types, messages and order.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/registry/customresource` (`strategy.go`, `status_strategy.go`, `validator.go`).

mod alternatives;
mod finalizers;
mod findings;
mod lists;
mod numbers;
pub(crate) mod past;
pub(crate) mod path;
mod scale;
mod value;

use keelson_kinds::field::{Fault, FieldError};
use keelson_kinds::validate::Findings;
use keelson_kinds::validate::metadata::{self, subdomain_name};
use keelson_schema::{Object, Value};

pub(crate) use self::findings::shown;
pub(crate) use self::numbers::truncated;
use self::past::{Past, Sameness};
use self::value::Check;
use crate::node::Node;
use crate::rules::{COST_MOST, Judge, Sight};
use crate::{Inner, Terms, embedded};

const UNCHECKED: &str = "some validation rules were not checked because the object was invalid; correct the existing errors to complete validation";

/// The errors and warnings for an object.
pub(crate) fn all(
    structure: &Inner,
    object: &Object,
    old: Option<&Object>,
    terms: &Terms,
    same: &mut Sameness,
) -> Findings {
    let mut errors = identity(object, terms);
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
            None => {
                metadata::faults_of_new("metadata", whole.get("metadata"), terms.namespaced, subdomain_name)
            }
            Some(old) => metadata::faults_of_next("metadata", whole.get("metadata"), old.get("metadata")),
        };
        errors.extend(schema(node, &object, old.as_ref(), terms.status_alone, same));
        errors.extend(terms.scale.iter().flat_map(|scale| scale::check(scale, whole, terms.status_alone)));
    }
    if !terms.status_alone {
        errors.extend(embedded::check(node, whole));
    }
    if whole_old.is_none_or(|old| lists::check(node, old).is_empty()) {
        errors.extend(lists::check(node, whole));
    }
    let mut warnings = Vec::new();
    if has_rules(node) {
        match errors.iter().any(|error| blocks(error.fault)) {
            true => errors.push(FieldError::of(Fault::Invalid, "<nil>", "null", UNCHECKED)),
            false => {
                let mut judge =
                    Judge::new(structure.sight.get_or_init(|| Sight::of(node, true)), same, COST_MOST);
                judge.object(node, &object, old.as_ref());
                errors.append(&mut judge.errors);
                warnings.extend(judge.forgiven.iter().map(FieldError::to_string));
            }
        }
    }
    if errors.is_empty() && !terms.status_alone {
        warnings.extend(finalizers::warnings(whole, whole_old));
    }
    Findings { errors, warnings }
}

fn fields(object: &Value) -> &Object {
    object.as_object().expect("it was made one")
}

/// Validates a value against its schema alone; `place` is its field path.
pub(crate) fn alone(node: &Node, value: &Value, place: &str) -> Vec<FieldError> {
    Check::default().value(node, value, None).into_errors(Some(place)).collect()
}

/// Whether there are CEL rules outside of junctors.
pub(crate) fn has_rules(node: &Node) -> bool {
    node.has_rules && (!node.rules.is_empty() || node.parts().any(has_rules))
}

/// Whether such an error skips CEL rules: the value may not have the type or size that they assume.
fn blocks(fault: Fault) -> bool {
    matches!(
        fault,
        Fault::NotSupported | Fault::Required | Fault::TooLong | Fault::TooMany | Fault::TypeInvalid
    )
}

/// Checks `kind` and `apiVersion`.
fn identity(object: &Object, terms: &Terms) -> Vec<FieldError> {
    let said = [("kind", object.kind(), terms.kind), ("apiVersion", object.api_version(), terms.api_version)];
    let wrong = said.into_iter().filter(|(_, said, wanted)| said != wanted);
    wrong
        .map(|(name, said, wanted)| {
            FieldError::of_str(Fault::Invalid, name, said, format!("must be {wanted}"))
        })
        .collect()
}

/// Validates the object, or only its status, against the OpenAPI schema.
fn schema(
    node: &Node,
    object: &Value,
    old: Option<&Value>,
    status_alone: bool,
    same: &mut Sameness,
) -> Vec<FieldError> {
    let past = old.map(|old| Past { node, old });
    let mut check = Check::forgiving(same);
    if !status_alone {
        return check.value(node, object, past).into_errors(None).collect();
    }
    let status = object.as_object().and_then(|object| object.get("status"));
    let (Some(status), Some(node)) = (status, node.property("status")) else { return Vec::new() };
    check
        .value(node, status, past.and_then(|past| past.field("status")))
        .into_errors(Some("status"))
        .collect()
}
