//! The result of validating a value against its OpenAPI schema.
//!
//! # Invariants
//! - Errors are deduplicated.
//! - There are never more than [`ERRORS_MAX`], whatever a client sends.
//!
//! Source: k8s.io/kube-openapi `pkg/validation/validate/result.go`, `pkg/validation/errors/schema.go`;
//! k8s.io/apiextensions-apiserver `pkg/apiserver/validation/validation.go`.

use std::sync::Arc;

use hashbrown::HashSet;
use keelson_kinds::field::{ErrorType, FieldError};
use keelson_schema::Value;
use keelson_schema::go::{float, quoted};
use keelson_schema::json::encode_any;

/// Cap on reported errors: every invalid item of a long list would be one. Upstream reports them all.
const ERRORS_MAX: usize = 10_000;

/// One schema violation.
#[derive(Clone, Debug)]
pub(super) struct SchemaError {
    error_type: ErrorType,
    /// The field path; none if the error is reported for the whole value.
    path: Option<Box<str>>,
    bad_value: Option<Box<str>>,
    /// The detail for the client; defaults to `text`.
    detail: Option<Box<str>>,
    /// The key for deduplication.
    text: Arc<str>,
}

/// The errors of a value, and how many checks it passed.
#[derive(Debug, Default)]
pub(super) struct SchemaResult {
    errors: Vec<SchemaError>,
    texts: HashSet<Arc<str>>,
    /// The number of passed checks. A junctor reports the errors of the schema with the most.
    pub(super) matches: u64,
}

impl SchemaResult {
    /// One check was passed.
    pub(super) fn passed() -> SchemaResult {
        SchemaResult { matches: 1, ..SchemaResult::default() }
    }

    pub(super) fn is_valid(&self) -> bool {
        self.errors.is_empty()
    }

    pub(super) fn add(&mut self, error: SchemaError) {
        if self.errors.len() < ERRORS_MAX && self.texts.insert(error.text.clone()) {
            self.errors.push(error);
        }
    }

    pub(super) fn merge(&mut self, other: SchemaResult) {
        self.matches += other.matches;
        if self.errors.is_empty() {
            (self.errors, self.texts) = (other.errors, other.texts);
        } else {
            other.errors.into_iter().for_each(|error| self.add(error));
        }
    }

    /// Drops the errors, since the value is unchanged.
    pub(super) fn ratchet(&mut self) {
        self.errors.clear();
        self.texts.clear();
    }

    /// Converts to field errors, with `within` as the path prefix.
    pub(super) fn into_errors(self, within: Option<&str>) -> impl Iterator<Item = FieldError> {
        let place = move |path: Option<&str>| {
            let path = path.map_or("", |path| path.strip_prefix('.').unwrap_or(path));
            match within {
                Some(within) if path.is_empty() => within.to_owned(),
                Some(within) => format!("{within}.{path}"),
                None if path.is_empty() => "<nil>".to_owned(),
                None => path.to_owned(),
            }
        };
        self.errors.into_iter().map(move |error| {
            let (path, detail) =
                (place(error.path.as_deref()), error.detail.as_deref().unwrap_or(&error.text));
            match &error.bad_value {
                Some(shown) => FieldError::of(error.error_type, path, shown, detail),
                None => FieldError::new(error.error_type, path, detail),
            }
        })
    }
}

impl From<SchemaError> for SchemaResult {
    fn from(error: SchemaError) -> SchemaResult {
        let mut found = SchemaResult::default();
        found.add(error);
        found
    }
}

/// A value as errors show it.
pub(crate) fn format_value(value: &Value) -> String {
    match value {
        Value::Float(number) => float(*number),
        Value::String(text) => quoted(text),
        other => String::from_utf8_lossy(&encode_any(other)).into_owned(),
    }
}

impl SchemaError {
    fn new(
        error_type: ErrorType,
        path: &str,
        shown: Option<String>,
        detail: Option<String>,
        text: String,
    ) -> SchemaError {
        let (shown, detail) = (shown.map(Into::into), detail.map(Into::into));
        SchemaError { error_type, path: Some(path.into()), bad_value: shown, detail, text: text.into() }
    }

    /// An invalid value; `rule` is the violated constraint.
    pub(super) fn invalid(path: &str, shown: String, rule: &str) -> SchemaError {
        SchemaError::new(ErrorType::Invalid, path, Some(shown), None, format!("{path} in body {rule}"))
    }

    /// An error without a field path; the message names the place.
    pub(super) fn without_path(text: String) -> SchemaError {
        SchemaError {
            path: None,
            ..SchemaError::new(ErrorType::Invalid, "", Some("\"\"".to_owned()), None, text)
        }
    }

    /// A forbidden property.
    pub(super) fn forbidden(path: &str, name: &str) -> SchemaError {
        let text = format!("{path}.{name} in body is a forbidden property");
        SchemaError::new(ErrorType::Invalid, path, Some(quoted(name)), None, text)
    }

    /// The schema's `multipleOf` is not positive.
    pub(super) fn invalid_multiple_of(path: &str, factor: String) -> SchemaError {
        let text = format!("factor MultipleOf declared for {path} must be positive: {factor}");
        SchemaError::new(ErrorType::Invalid, path, Some(factor), None, text)
    }

    /// A wrong type or format; `found` is the actual type, or the value itself.
    pub(super) fn invalid_type(path: &str, wanted: &str, found: &str) -> SchemaError {
        let found = quoted(found);
        let text = format!("{path} in body must be of type {wanted}: {found}");
        SchemaError::new(ErrorType::TypeInvalid, path, Some(found), None, text)
    }

    /// A field is missing.
    pub(super) fn required(path: &str) -> SchemaError {
        let text = format!("{path} in body is required");
        SchemaError::new(ErrorType::Required, path, None, Some(String::new()), text)
    }

    /// A value outside the schema's `enum`.
    pub(super) fn not_in_enum(path: &str, value: &Value, listed: &[Value]) -> SchemaError {
        let listed = listed.iter().map(|value| match value {
            Value::String(text) => quoted(text),
            other => quoted(&String::from_utf8_lossy(&encode_any(other))),
        });
        let listed = listed.collect::<Vec<_>>().join(", ");
        let text = format!("{path} in body should be one of [{listed}]");
        let detail = format!("supported values: {listed}");
        SchemaError::new(ErrorType::NotSupported, path, Some(format_value(value)), Some(detail), text)
    }

    /// A string longer than `maxLength`.
    pub(super) fn too_long(path: &str, most: i64) -> SchemaError {
        let text = format!("{path} in body should be at most {most} chars long");
        let detail = match most {
            1 => "may not be more than 1 byte".to_owned(),
            0.. => format!("may not be more than {most} bytes"),
            _ => "value is too long".to_owned(),
        };
        SchemaError::new(ErrorType::TooLong, path, None, Some(detail), text)
    }

    /// There are too many items or properties; `of` says which.
    pub(super) fn too_many(path: &str, count: i64, most: i64, of: &str) -> SchemaError {
        let text = format!("{path} in body should have at most {most} {of}");
        let detail = match most {
            1 => "must have at most 1 item".to_owned(),
            0.. => format!("must have at most {most} items"),
            _ => "has too many items".to_owned(),
        };
        SchemaError::new(ErrorType::TooMany, path, Some(count.to_string()), Some(detail), text)
    }
}
