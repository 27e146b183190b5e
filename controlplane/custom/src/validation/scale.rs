//! Validation of the fields that the `scale` subresource reads.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/registry/customresource/validator.go`; k8s.io/apimachinery
//! `pkg/apis/meta/v1/unstructured/helpers.go`.

use keelson_kinds::field::{ErrorType, FieldError};
use keelson_merge::go;
use keelson_schema::{Object, Value};

use crate::ScalePaths;

/// Validates the replica counts and the label selector.
pub(super) fn check(scale: &ScalePaths, object: &Object, status_only: bool) -> Vec<FieldError> {
    let mut found = Vec::new();
    if !status_only {
        found.extend(replicas(object, &scale.spec_replicas));
    }
    found.extend(replicas(object, &scale.status_replicas));
    if let Some(path) = &scale.label_selector {
        let why = match at(object, path) {
            Ok(None | Some(Value::String(_))) => None,
            Ok(Some(value)) => Some(mistyped(path, value, "string")),
            Err(why) => Some(why),
        };
        found.extend(why.map(|why| FieldError::of_str(ErrorType::Invalid, path, "", why)));
    }
    found
}

fn replicas(object: &Object, path: &str) -> Option<FieldError> {
    let (number, why) = match at(object, path) {
        Ok(None) => return None,
        Ok(Some(Value::Int(number))) if *number < 0 => {
            (*number, "should be a non-negative integer".to_owned())
        }
        Ok(Some(Value::Int(number))) if *number > i64::from(i32::MAX) => {
            (*number, format!("should be less than or equal to {}", i32::MAX))
        }
        Ok(Some(Value::Int(_))) => return None,
        Ok(Some(value)) => (0, mistyped(path, value, "int64")),
        Err(why) => (0, why),
    };
    Some(FieldError::of(ErrorType::Invalid, path, number, why))
}

/// The value at a path; none if there is no such field.
///
/// # Errors
/// A parent on the path is not an object.
fn at<'o>(object: &'o Object, path: &str) -> Result<Option<&'o Value>, String> {
    let path = path.strip_prefix('.').unwrap_or(path);
    let (mut inside, mut rest) = (object, path);
    loop {
        let (name, then) = rest.split_once('.').map_or((rest, None), |(name, then)| (name, Some(then)));
        let (Some(value), Some(then)) = (inside.get(name), then) else { return Ok(inside.get(name)) };
        rest = then;
        inside = match value {
            Value::Object(inner) => inner,
            Value::Null => return Ok(None),
            other => {
                let next = then.split('.').next().unwrap_or_default();
                let until = &path[..path.len() - then.len() + next.len()];
                return Err(mistyped(until, other, "map[string]interface{}"));
            }
        };
    }
}

fn mistyped(path: &str, value: &Value, wanted: &str) -> String {
    let path = path.strip_prefix('.').unwrap_or(path);
    let found = if *value == Value::Null { "<nil>" } else { go::type_of(value) };
    format!(".{path} accessor error: {} is of the type {found}, expected {wanted}", go::format_value(value))
}
