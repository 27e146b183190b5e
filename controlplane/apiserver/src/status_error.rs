//! API errors, sent as Status objects, with one constructor per reason.
//!
//! # Invariants
//! - Code, reason, message, details and causes are upstream's, since clients decide by the reason and print the message.
//!
//! Source: k8s.io/apimachinery `api/errors`.

use std::fmt;

use crate::field::{FieldError, aggregate};
use keelson_merge::apply::Conflicts;
use keelson_schema::Object;
use keelson_schema::go::quoted;

/// A group with one of its resources, or with one of its kinds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Qualified<'a> {
    /// API group, empty for the core one.
    pub group: &'a str,
    /// Resource or kind.
    pub name: &'a str,
}

impl fmt::Display for Qualified<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.name)?;
        if self.group.is_empty() { Ok(()) } else { write!(out, ".{}", self.group) }
    }
}

/// An API error.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StatusError {
    /// HTTP status.
    pub code: u16,
    /// The machine-readable reason; empty where upstream has none.
    pub reason: &'static str,
    /// The human-readable message.
    pub message: String,
    pub details: Option<Box<StatusDetails>>,
    /// The token with which an expired list can continue; empty for none.
    pub continue_token: String,
    /// Sent as `Warning` headers.
    pub warnings: Vec<String>,
    /// Sent instead of the Status that the other fields describe.
    pub body_override: Option<Box<BodyOverride>>,
}

/// A response body that replaces the error's own Status.
#[derive(Clone, Debug, PartialEq)]
pub enum BodyOverride {
    /// The Status of another server.
    Status(Object),
    /// Plain text, where upstream fails before content negotiation.
    Text(String),
}

/// The `details` of a Status.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StatusDetails {
    /// Name of the object, or of the operation.
    pub name: String,
    /// API group.
    pub group: String,
    /// Resource; the kind where an object is invalid.
    pub kind: String,
    /// Uid of the object.
    pub uid: String,
    pub causes: Vec<StatusCause>,
    /// Seconds until a retry; 0 if unspecified.
    pub retry_after_seconds: i32,
}

/// One entry of `details.causes`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StatusCause {
    /// The machine-readable reason.
    pub reason: &'static str,
    /// The human-readable message.
    pub message: String,
    /// The path of the field.
    pub field: String,
}

impl StatusError {
    fn plain(code: u16, reason: &'static str, message: impl Into<String>) -> StatusError {
        StatusError { code, reason, message: message.into(), ..StatusError::default() }
    }

    fn with_details(mut self, what: Qualified<'_>, name: &str) -> StatusError {
        let details = self.details.get_or_insert_default();
        (details.group, details.kind) = (what.group.to_owned(), what.name.to_owned());
        name.clone_into(&mut details.name);
        self
    }

    /// Sets `Retry-After`, on which clients retry by themselves.
    pub(crate) fn retry_after(mut self, seconds: i32) -> StatusError {
        self.details.get_or_insert_default().retry_after_seconds = seconds;
        self
    }

    /// Passes on another server's Status.
    pub(crate) fn from_status(code: u16, message: String, status: Object) -> StatusError {
        StatusError {
            body_override: Some(Box::new(BodyOverride::Status(status))),
            ..StatusError::plain(code, "", message)
        }
    }

    /// An internal error while authorizing a request to `target`.
    pub(crate) fn authorization_failed(target: &str, why: &str) -> StatusError {
        let words = format!("Internal Server Error: {}: {why}\n", quoted(target));
        // Escaped for browsers that treat everything as HTML.
        let words = words.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        StatusError { body_override: Some(Box::new(BodyOverride::Text(words))), ..StatusError::internal(why) }
    }

    /// There is no such object.
    pub fn not_found(resource: Qualified<'_>, name: &str) -> StatusError {
        StatusError::plain(404, "NotFound", format!("{resource} {} not found", quoted(name)))
            .with_details(resource, name)
    }

    /// There is no such resource in a group that exists.
    pub fn no_resource() -> StatusError {
        let message = "the server could not find the requested resource";
        StatusError::plain(404, "NotFound", message).with_details(Qualified::default(), "")
    }

    /// There is such an object already.
    pub fn already_exists(resource: Qualified<'_>, name: &str) -> StatusError {
        let message = format!("{resource} {} already exists", quoted(name));
        StatusError::plain(409, "AlreadyExists", message).with_details(resource, name)
    }

    /// No free name was found.
    pub fn generate_name_conflict(resource: Qualified<'_>, name: &str, seconds: i32) -> StatusError {
        let why = "already exists, the server was not able to generate a unique name for the object";
        let message = format!("{resource} {} {why}", quoted(name));
        StatusError::plain(409, "AlreadyExists", message).with_details(resource, name).retry_after(seconds)
    }

    /// The caller is not authenticated.
    pub fn unauthorized(why: &str) -> StatusError {
        StatusError::plain(401, "Unauthorized", if why.is_empty() { "not authorized" } else { why })
    }

    /// The caller is not allowed to do this.
    pub fn forbidden(resource: Qualified<'_>, name: &str, why: &str) -> StatusError {
        let message = match (resource.name.is_empty() && resource.group.is_empty(), name) {
            (true, _) => format!("forbidden: {why}"),
            (false, "") => format!("{resource} is forbidden: {why}"),
            (false, name) => format!("{resource} {} is forbidden: {why}", quoted(name)),
        };
        StatusError::plain(403, "Forbidden", message).with_details(resource, name)
    }

    /// The object has changed.
    pub fn conflict(resource: Qualified<'_>, name: &str, why: &str) -> StatusError {
        let message = format!("Operation cannot be fulfilled on {resource} {}: {why}", quoted(name));
        StatusError::plain(409, "Conflict", message).with_details(resource, name)
    }

    /// Applied fields belong to other field managers.
    pub fn apply_conflict(conflicts: &Conflicts) -> StatusError {
        let mut error = StatusError::plain(409, "Conflict", conflicts.to_string());
        let cause = |found: keelson_merge::apply::Cause| StatusCause {
            reason: "FieldManagerConflict",
            message: found.message,
            field: found.field,
        };
        error.details.get_or_insert_default().causes = conflicts.causes().into_iter().map(cause).collect();
        error
    }

    /// The requested content is no longer available.
    pub fn gone(message: impl Into<String>) -> StatusError {
        StatusError::plain(410, "Gone", message)
    }

    /// The revision is too old.
    pub fn expired(message: impl Into<String>) -> StatusError {
        StatusError::plain(410, "Expired", message)
    }

    /// Fields of the object are wrong. `kind` names a kind, not a resource.
    pub fn invalid(kind: Qualified<'_>, name: &str, errors: &[FieldError]) -> StatusError {
        let what = format!("{kind} {} is invalid", quoted(name));
        let message = if errors.is_empty() { what } else { format!("{what}: {}", aggregate(errors)) };
        let mut refusal = StatusError::plain(422, "Invalid", message).with_details(kind, name);
        let cause = |error: &FieldError| StatusCause {
            reason: error.error_type.reason(),
            message: error.body(),
            field: error.path.clone(),
        };
        refusal.details.get_or_insert_default().causes = errors.iter().map(cause).collect();
        refusal
    }

    /// The request makes no sense.
    pub fn bad_request(why: impl Into<String>) -> StatusError {
        StatusError::plain(400, "BadRequest", why)
    }

    /// The client should retry after `seconds`.
    pub fn too_many_requests(message: impl Into<String>, seconds: i32) -> StatusError {
        StatusError::plain(429, "TooManyRequests", message).retry_after(seconds)
    }

    /// The service is temporarily unavailable.
    pub fn unavailable(why: impl Into<String>) -> StatusError {
        StatusError::plain(503, "ServiceUnavailable", why)
    }

    /// The resource does not have this operation.
    pub fn method_not_supported(resource: Qualified<'_>, action: &str) -> StatusError {
        let message =
            format!("{action} is not supported on resources of kind {}", quoted(&resource.to_string()));
        StatusError::plain(405, "MethodNotAllowed", message).with_details(resource, "")
    }

    /// The path does not support the method.
    pub fn method_not_allowed() -> StatusError {
        let message = "the server does not allow this method on the requested resource";
        StatusError::plain(405, "MethodNotAllowed", message).with_details(Qualified::default(), "")
    }

    /// The body's media type is not supported.
    pub fn unsupported_media_type(message: impl Into<String>) -> StatusError {
        StatusError::plain(415, "UnsupportedMediaType", message)
    }

    /// An unknown patch type, in the words of upstream's router.
    pub fn unsupported_patch() -> StatusError {
        let message = "415: Unsupported Media Type";
        StatusError::plain(415, "UnsupportedMediaType", message).with_details(Qualified::default(), "")
    }

    /// The request is well formed and cannot be done.
    pub fn unprocessable() -> StatusError {
        let message = "the server rejected our request due to an error in our request";
        StatusError::plain(422, "Invalid", message).with_details(Qualified::default(), "")
    }

    /// The client accepts no supported media type.
    pub fn not_acceptable(message: impl Into<String>) -> StatusError {
        StatusError::plain(406, "NotAcceptable", message)
    }

    /// The server could not finish for now.
    pub fn server_timeout(resource: Qualified<'_>, operation: &str, seconds: i32) -> StatusError {
        let message = format!(
            "The {operation} operation against {resource} could not be completed at this time, please try again."
        );
        StatusError::plain(500, "ServerTimeout", message)
            .with_details(resource, operation)
            .retry_after(seconds)
    }

    /// The request timed out; it may have taken effect nevertheless.
    pub fn timeout(message: &str, seconds: i32) -> StatusError {
        StatusError::plain(504, "Timeout", format!("Timeout: {message}")).retry_after(seconds)
    }

    /// The body is too large.
    pub fn too_large(message: &str) -> StatusError {
        StatusError::plain(413, "RequestEntityTooLarge", format!("Request entity too large: {message}"))
    }

    /// An error that upstream gives no reason for.
    pub fn unclassified(why: impl Into<String>) -> StatusError {
        StatusError::plain(500, "", why)
    }

    /// The server's own failure.
    pub fn internal(why: &str) -> StatusError {
        let mut error = StatusError::plain(500, "InternalError", format!("Internal error occurred: {why}"));
        let cause = StatusCause { message: why.to_owned(), ..StatusCause::default() };
        error.details.get_or_insert_default().causes.push(cause);
        error
    }

    /// A resource version that this server has not reached. Clients know it by the cause.
    pub fn too_large_resource_version(wanted: u64, current: u64, seconds: i32) -> StatusError {
        let message = format!("Too large resource version: {wanted}, current: {current}");
        let mut error = StatusError::timeout(&message, seconds);
        let cause = StatusCause {
            reason: "ResourceVersionTooLarge",
            message: "Too large resource version".to_owned(),
            ..StatusCause::default()
        };
        error.details.get_or_insert_default().causes.push(cause);
        error
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::field::ErrorType;

    const DEPLOYMENTS: Qualified<'_> = Qualified { group: "apps", name: "deployments" };
    const PODS: Qualified<'_> = Qualified { group: "", name: "pods" };

    #[test]
    fn messages_name_group_and_resource() {
        assert_eq!(StatusError::not_found(PODS, "a").message, r#"pods "a" not found"#);
        assert_eq!(
            StatusError::already_exists(DEPLOYMENTS, "a").message,
            r#"deployments.apps "a" already exists"#
        );
        assert_eq!(StatusError::forbidden(PODS, "", "no").message, "pods is forbidden: no");
        assert_eq!(StatusError::forbidden(Qualified::default(), "x", "no").message, "forbidden: no");
    }

    #[test]
    fn an_invalid_object_names_each_field() {
        let errors = [
            FieldError::new(ErrorType::Required, "spec.selector", ""),
            FieldError::of(ErrorType::Invalid, "spec.replicas", -1, "no"),
        ];
        let error = StatusError::invalid(Qualified { group: "apps", name: "Deployment" }, "a", &errors);
        assert_eq!(
            error.message,
            r#"Deployment.apps "a" is invalid: [spec.selector: Required value, spec.replicas: Invalid value: -1: no]"#
        );
        let causes = error.details.unwrap().causes;
        assert_eq!(
            (causes[0].reason, causes[1].message.as_str()),
            ("FieldValueRequired", "Invalid value: -1: no")
        );
    }
}
