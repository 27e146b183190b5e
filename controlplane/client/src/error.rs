//! Requests that were not done.
//!
//! Source: k8s.io/apimachinery `api/errors`.

use serde::Deserialize;

#[derive(Clone, Debug, Default, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    /// The status of the answer; 0 if there is none.
    pub code: u16,
    /// `NotFound`, `Conflict`, ...
    pub reason: String,
    /// What the server said.
    pub message: String,
    /// The reasons behind the reason.
    pub causes: Vec<String>,
    /// Resource and name of the object that it is about.
    pub about: Box<[String; 2]>,
}

impl ApiError {
    /// Something that no server said.
    pub fn new(message: impl Into<String>) -> ApiError {
        ApiError { message: message.into(), ..ApiError::default() }
    }

    /// There is no such object.
    pub fn is_not_found(&self) -> bool {
        self.code == 404
    }

    /// The object is another than was thought.
    pub fn is_conflict(&self) -> bool {
        self.reason == "Conflict"
    }

    /// Somebody else has made it.
    pub fn is_already_exists(&self) -> bool {
        self.reason == "AlreadyExists"
    }

    /// Nothing can be made in the namespace any more.
    pub fn is_namespace_terminating(&self) -> bool {
        self.causes.iter().any(|cause| cause == "NamespaceTerminating")
    }

    /// Reads an answer that is no success.
    pub(crate) fn read(code: u16, body: &[u8]) -> ApiError {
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
            about: Box::new([kind, name]),
        }
    }
}

/// For who takes a missing object as one that is gone already.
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
