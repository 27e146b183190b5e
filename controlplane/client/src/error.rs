//! Errors of API requests.
//!
//! Source: k8s.io/apimachinery `api/errors`.

use serde::Deserialize;

#[derive(Clone, Debug, Default, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    /// The HTTP status; 0 if there was no response.
    pub code: u16,
    /// `NotFound`, `Conflict`, ...
    pub reason: String,
    pub message: String,
    /// The reasons in `details.causes`.
    pub causes: Vec<String>,
    /// Resource and name of the object that it is about.
    pub details: Box<[String; 2]>,
}

impl ApiError {
    /// A client-side error.
    pub fn new(message: impl Into<String>) -> ApiError {
        ApiError { message: message.into(), ..ApiError::default() }
    }

    pub fn is_not_found(&self) -> bool {
        self.code == 404
    }

    pub fn is_conflict(&self) -> bool {
        self.reason == "Conflict"
    }

    pub fn is_already_exists(&self) -> bool {
        self.reason == "AlreadyExists"
    }

    pub fn is_namespace_terminating(&self) -> bool {
        self.causes.iter().any(|cause| cause == "NamespaceTerminating")
    }

    /// Decodes an error response.
    pub(crate) fn from_response(code: u16, body: &[u8]) -> ApiError {
        #[derive(Default, Deserialize)]
        #[serde(default)]
        struct Status {
            reason: String,
            message: String,
            details: Details,
        }
        #[derive(Default, Deserialize)]
        #[serde(default)]
        struct Details {
            kind: String,
            name: String,
            causes: Vec<Cause>,
        }
        #[derive(Default, Deserialize)]
        #[serde(default)]
        struct Cause {
            reason: String,
        }
        let status: Status = serde_json::from_slice(body).unwrap_or_else(|_| Status {
            message: String::from_utf8_lossy(body).into_owned(),
            ..Status::default()
        });
        let Details { kind, name, causes } = status.details;
        let causes = causes.into_iter().map(|cause| cause.reason).collect();
        ApiError {
            code,
            reason: status.reason,
            message: status.message,
            causes,
            details: Box::new([kind, name]),
        }
    }
}

/// Treats 404 as success, for objects that may be deleted already.
pub trait IgnoreNotFound<T> {
    /// None in the place of "not found".
    ///
    /// # Errors
    /// Any other.
    fn ignore_not_found(self) -> Result<Option<T>, ApiError>;
}

impl<T> IgnoreNotFound<T> for Result<T, ApiError> {
    fn ignore_not_found(self) -> Result<Option<T>, ApiError> {
        match self {
            Err(error) if error.is_not_found() => Ok(None),
            found => found.map(Some),
        }
    }
}
