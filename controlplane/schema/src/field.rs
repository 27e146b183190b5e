//! Field errors, as they appear in the causes and the message of a Status.
//!
//! # Invariants
//! - The texts are upstream's, quoting included.
//!
//! Source: k8s.io/apimachinery `util/validation/field`, `util/errors`.

use std::fmt;

use crate::go::quoted;

/// The type of a field error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorType {
    /// The referenced value does not exist.
    NotFound,
    /// A value is missing.
    Required,
    /// The value must be unique.
    Duplicate,
    /// The value is malformed.
    Invalid,
    /// The value is none of those that are known.
    NotSupported,
    /// The value is well formed and not allowed here.
    Forbidden,
    /// The value has too many bytes.
    TooLong,
    /// The list has too many items.
    TooMany,
    /// The list has too few items.
    TooFew,
    /// The value has too few bytes.
    TooShort,
    /// The server's own failure.
    Internal,
    /// The value has another type than the schema says.
    TypeInvalid,
}

impl ErrorType {
    /// The `reason` of a cause.
    pub fn reason(self) -> &'static str {
        match self {
            ErrorType::NotFound => "FieldValueNotFound",
            ErrorType::Required => "FieldValueRequired",
            ErrorType::Duplicate => "FieldValueDuplicate",
            ErrorType::Invalid => "FieldValueInvalid",
            ErrorType::NotSupported => "FieldValueNotSupported",
            ErrorType::Forbidden => "FieldValueForbidden",
            ErrorType::TooLong => "FieldValueTooLong",
            ErrorType::TooMany => "FieldValueTooMany",
            ErrorType::TooFew => "FieldValueTooFew",
            ErrorType::TooShort => "FieldValueTooShort",
            ErrorType::Internal => "InternalError",
            ErrorType::TypeInvalid => "FieldValueTypeInvalid",
        }
    }

    fn description(self) -> &'static str {
        match self {
            ErrorType::NotFound => "Not found",
            ErrorType::Required => "Required value",
            ErrorType::Duplicate => "Duplicate value",
            ErrorType::Invalid | ErrorType::TypeInvalid => "Invalid value",
            ErrorType::NotSupported => "Unsupported value",
            ErrorType::Forbidden => "Forbidden",
            ErrorType::TooLong => "Too long",
            ErrorType::TooMany => "Too many",
            ErrorType::TooFew => "Too few",
            ErrorType::TooShort => "Too short",
            ErrorType::Internal => "Internal error",
        }
    }
}

/// A validation error of one field.
#[derive(Clone, Debug, PartialEq)]
pub struct FieldError {
    /// The type of the error.
    pub error_type: ErrorType,
    /// The field path, e.g. `spec.ports[0].name`; upstream's `<nil>` if unknown.
    pub path: String,
    /// The value as it is shown: a number or JSON as it is, a string quoted; none where upstream shows none.
    bad_value: Option<String>,
    /// The explanation for the user.
    pub detail: String,
}

impl FieldError {
    /// An error that shows no value.
    pub fn new(error_type: ErrorType, path: impl Into<String>, detail: impl Into<String>) -> FieldError {
        FieldError { error_type, path: path.into(), bad_value: None, detail: detail.into() }
    }

    /// An error about a string.
    pub fn of_str(
        error_type: ErrorType,
        path: impl Into<String>,
        value: &str,
        detail: impl Into<String>,
    ) -> FieldError {
        FieldError { bad_value: Some(quoted(value)), ..FieldError::new(error_type, path, detail) }
    }

    /// An error about a number, a boolean or JSON, shown as it is.
    pub fn of(
        error_type: ErrorType,
        path: impl Into<String>,
        value: impl fmt::Display,
        detail: impl Into<String>,
    ) -> FieldError {
        FieldError { bad_value: Some(value.to_string()), ..FieldError::new(error_type, path, detail) }
    }

    /// A value that is none of `known`.
    pub fn not_supported(path: impl Into<String>, value: &str, known: &[&str]) -> FieldError {
        let known: Vec<_> = known.iter().map(|value| quoted(value)).collect();
        let detail =
            if known.is_empty() { String::new() } else { format!("supported values: {}", known.join(", ")) };
        FieldError::of_str(ErrorType::NotSupported, path, value, detail)
    }

    /// The message without the field path.
    pub fn body(&self) -> String {
        let mut text = self.error_type.description().to_owned();
        if let Some(shown) = &self.bad_value {
            text.push_str(": ");
            text.push_str(shown);
        }
        if !self.detail.is_empty() {
            text.push_str(": ");
            text.push_str(&self.detail);
        }
        text
    }
}

impl fmt::Display for FieldError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: {}", self.path, self.body())
    }
}

/// The text of several errors: each once, in brackets if there are two or more.
pub fn aggregate(errors: impl IntoIterator<Item = impl ToString>) -> String {
    let mut texts: Vec<String> = Vec::new();
    for error in errors {
        let text = error.to_string();
        if !texts.contains(&text) {
            texts.push(text);
        }
    }
    match texts.as_slice() {
        [text] => text.clone(),
        texts => format!("[{}]", texts.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_errors_are_reported_once() {
        let one = FieldError::of_str(ErrorType::Invalid, "metadata.name", "A\"b", "no");
        assert_eq!(aggregate(&[one.clone(), one.clone()]), r#"metadata.name: Invalid value: "A\"b": no"#);
        let other = FieldError::new(ErrorType::Required, "spec", "");
        let text = r#"[metadata.name: Invalid value: "A\"b": no, spec: Required value]"#;
        assert_eq!(aggregate(&[one.clone(), other, one]), text);
    }

    #[test]
    fn known_values_are_quoted() {
        let error = FieldError::not_supported("spec.type", "x", &["A", "B"]);
        assert_eq!(error.to_string(), r#"spec.type: Unsupported value: "x": supported values: "A", "B""#);
    }
}
