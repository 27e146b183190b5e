//! The structured configuration files for authentication and authorization.
//!
//! # Invariants
//! - An unknown field is an error, since it was meant to protect something.
//! - Referenced files are read through the caller's [`Files`].
//! - All validation errors are reported together, with upstream's messages.
//!
//! Source: k8s.io/apiserver `apis/apiserver` (`v1`, `load`, `validation`).

mod authentication;
mod authorization;
mod claims;

pub use authentication::{Authentication, authentication};
pub use authorization::authorization;

use bytes::Bytes;
use keelson_cel::{CompileError, Environment, Type};
use keelson_schema::yaml;
use serde::de::DeserializeOwned;

use super::expression::Expression;
use crate::field::{ErrorType, FieldError, aggregate};

/// The group of these kinds, and its versions.
const GROUP: &str = "apiserver.config.k8s.io";
const VERSIONS: [&str; 3] = ["v1", "v1beta1", "v1alpha1"];

/// An invalid configuration file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConfigurationError(String);

/// Gives the content of a file by its name.
pub type Files<'a> = &'a dyn Fn(&str) -> Result<Vec<u8>, String>;

/// Reads a file of a kind.
fn read<T: DeserializeOwned>(text: &Bytes, kind: &str) -> Result<T, ConfigurationError> {
    if text.trim_ascii().is_empty() {
        return Err(ConfigurationError("empty config data".to_owned()));
    }
    let json = yaml::file_to_json(text).map_err(ConfigurationError)?.json;
    let mut found: serde_json::Value =
        serde_json::from_slice(&json).map_err(|error| ConfigurationError(error.to_string()))?;
    let is_text = |name: &str| found[name].as_str().is_some_and(|text| !text.is_empty());
    for (name, what) in [("kind", "Kind"), ("apiVersion", "apiVersion")] {
        if !is_text(name) {
            return Err(ConfigurationError(format!("Object '{what}' is missing in '{found}'")));
        }
    }
    let version = found["apiVersion"].as_str().unwrap_or_default().to_owned();
    let is_known =
        version.split_once('/').is_some_and(|(group, version)| group == GROUP && VERSIONS.contains(&version));
    if found["kind"] != kind || !is_known {
        let said = found["kind"].as_str().unwrap_or_default();
        return Err(ConfigurationError(format!("expected {kind} of {GROUP}/v1, got {said} of {version}")));
    }
    if let Some(fields) = found.as_object_mut() {
        fields.retain(|name, _| !matches!(name.as_str(), "kind" | "apiVersion"));
    }
    serde_json::from_value(found)
        .map_err(|error| ConfigurationError(format!("strict decoding error: {error}")))
}

/// The field errors of a file.
#[derive(Default)]
struct ErrorList(Vec<FieldError>);

impl ErrorList {
    fn required(&mut self, path: &str, why: &str) {
        self.0.push(FieldError::new(ErrorType::Required, path, why));
    }

    fn invalid(&mut self, path: &str, value: &str, why: &str) {
        self.0.push(FieldError::of_str(ErrorType::Invalid, path, value, why));
    }

    fn duplicate(&mut self, path: &str, value: &str) {
        self.0.push(FieldError::of_str(ErrorType::Duplicate, path, value, ""));
    }

    fn not_supported(&mut self, path: &str, value: &str, known: &[&str]) {
        self.0.push(FieldError::not_supported(path, value, known));
    }

    fn too_many(&mut self, path: &str, count: usize, most: usize) {
        let why = format!("must have at most {most} items");
        self.0.push(FieldError::of(ErrorType::TooMany, path, count, why));
    }

    /// Compiles an expression; on failure records the error and returns `None`.
    fn compiled(
        &mut self,
        path: &str,
        environment: &Environment,
        text: &str,
        wanted: &[Type],
    ) -> Option<Expression> {
        match Expression::new(environment, text, wanted) {
            Ok(made) => Some(made),
            Err(refusal) => {
                self.compile_error(path, text, refusal);
                None
            }
        }
    }

    fn compile_error(&mut self, path: &str, text: &str, refusal: CompileError) {
        match refusal {
            CompileError::Invalid(why) => self.invalid(path, text, &why),
            CompileError::Internal(why) => self.0.push(FieldError::new(ErrorType::Internal, path, why)),
        }
    }

    fn into_result(self) -> Result<(), ConfigurationError> {
        if self.0.is_empty() { Ok(()) } else { Err(ConfigurationError(aggregate(&self.0))) }
    }
}
