//! Answers that refuse: the Status object of every error.
//!
//! Owns [`Refusal`] and one constructor per reason.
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

/// An answer that refuses.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Refusal {
    /// HTTP status.
    pub code: u16,
    /// A word that programs decide by; empty where upstream knows none.
    pub reason: &'static str,
    /// A sentence for people.
    pub message: String,
    /// What it is about.
    pub details: Option<Box<Details>>,
    /// With which token a list that broke off can go on; empty for none.
    pub continue_token: String,
    /// What else its client is told.
    pub warnings: Vec<String>,
    /// What goes to the client in the place of all this.
    pub instead: Option<Box<Instead>>,
}

/// An answer that is not made of a refusal's parts.
#[derive(Clone, Debug, PartialEq)]
pub enum Instead {
    /// The Status of somebody else who refused.
    Status(Object),
    /// A few words: where upstream fails before it knows what its client reads.
    Words(String),
}

/// What a refusal is about.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Details {
    /// Name of the object, or of the operation.
    pub name: String,
    /// API group.
    pub group: String,
    /// Resource; the kind where an object is invalid.
    pub kind: String,
    /// Uid of the object.
    pub uid: String,
    /// Each single thing that is wrong.
    pub causes: Vec<Cause>,
    /// After how many seconds to try again; 0 for nothing to say.
    pub retry_after_seconds: i32,
}

/// A single thing that is wrong.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Cause {
    /// A word that programs decide by.
    pub reason: &'static str,
    /// A sentence for people.
    pub message: String,
    /// Which field.
    pub field: String,
}

impl Refusal {
    fn plain(code: u16, reason: &'static str, message: impl Into<String>) -> Refusal {
        Refusal { code, reason, message: message.into(), ..Refusal::default() }
    }

    fn about(mut self, what: Qualified<'_>, name: &str) -> Refusal {
        let details = self.details.get_or_insert_default();
        (details.group, details.kind) = (what.group.to_owned(), what.name.to_owned());
        name.clone_into(&mut details.name);
        self
    }

    /// Says when to ask again; clients do so by themselves.
    pub(crate) fn retry_after(mut self, seconds: i32) -> Refusal {
        self.details.get_or_insert_default().retry_after_seconds = seconds;
        self
    }

    /// Somebody else refuses, with a Status of their own.
    pub(crate) fn of_status(code: u16, message: String, status: Object) -> Refusal {
        Refusal { instead: Some(Box::new(Instead::Status(status))), ..Refusal::plain(code, "", message) }
    }

    /// The server fails while it finds out whether somebody may send a request to `target`.
    pub(crate) fn unjudged(target: &str, why: &str) -> Refusal {
        let words = format!("Internal Server Error: {}: {why}\n", quoted(target));
        // For browsers that take everything for a page.
        let words = words.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        Refusal { instead: Some(Box::new(Instead::Words(words))), ..Refusal::internal(why) }
    }

    /// There is no such object.
    pub fn not_found(resource: Qualified<'_>, name: &str) -> Refusal {
        Refusal::plain(404, "NotFound", format!("{resource} {} not found", quoted(name)))
            .about(resource, name)
    }

    /// There is no such resource in a group that exists.
    pub fn no_resource() -> Refusal {
        let message = "the server could not find the requested resource";
        Refusal::plain(404, "NotFound", message).about(Qualified::default(), "")
    }

    /// There is such an object already.
    pub fn already_exists(resource: Qualified<'_>, name: &str) -> Refusal {
        let message = format!("{resource} {} already exists", quoted(name));
        Refusal::plain(409, "AlreadyExists", message).about(resource, name)
    }

    /// No free name was found.
    pub fn no_name_generated(resource: Qualified<'_>, name: &str, seconds: i32) -> Refusal {
        let why = "already exists, the server was not able to generate a unique name for the object";
        let message = format!("{resource} {} {why}", quoted(name));
        Refusal::plain(409, "AlreadyExists", message).about(resource, name).retry_after(seconds)
    }

    /// Nobody knows who asks.
    pub fn unauthorized(why: &str) -> Refusal {
        Refusal::plain(401, "Unauthorized", if why.is_empty() { "not authorized" } else { why })
    }

    /// Who asks may not.
    pub fn forbidden(resource: Qualified<'_>, name: &str, why: &str) -> Refusal {
        let message = match (resource.name.is_empty() && resource.group.is_empty(), name) {
            (true, _) => format!("forbidden: {why}"),
            (false, "") => format!("{resource} is forbidden: {why}"),
            (false, name) => format!("{resource} {} is forbidden: {why}", quoted(name)),
        };
        Refusal::plain(403, "Forbidden", message).about(resource, name)
    }

    /// The object is another by now.
    pub fn conflict(resource: Qualified<'_>, name: &str, why: &str) -> Refusal {
        let message = format!("Operation cannot be fulfilled on {resource} {}: {why}", quoted(name));
        Refusal::plain(409, "Conflict", message).about(resource, name)
    }

    /// Others own what is applied.
    pub fn apply_conflict(conflicts: &Conflicts) -> Refusal {
        let mut refusal = Refusal::plain(409, "Conflict", conflicts.to_string());
        let cause = |found: keelson_merge::apply::Cause| Cause {
            reason: "FieldManagerConflict",
            message: found.message,
            field: found.field,
        };
        refusal.details.get_or_insert_default().causes = conflicts.causes().into_iter().map(cause).collect();
        refusal
    }

    /// What was asked for is gone.
    pub fn gone(message: impl Into<String>) -> Refusal {
        Refusal::plain(410, "Gone", message)
    }

    /// The revision is too old.
    pub fn expired(message: impl Into<String>) -> Refusal {
        Refusal::plain(410, "Expired", message)
    }

    /// Fields of the object are wrong. `kind` names a kind, not a resource.
    pub fn invalid(kind: Qualified<'_>, name: &str, errors: &[FieldError]) -> Refusal {
        let what = format!("{kind} {} is invalid", quoted(name));
        let message = if errors.is_empty() { what } else { format!("{what}: {}", aggregate(errors)) };
        let mut refusal = Refusal::plain(422, "Invalid", message).about(kind, name);
        let cause = |error: &FieldError| Cause {
            reason: error.fault.reason(),
            message: error.body(),
            field: error.path.clone(),
        };
        refusal.details.get_or_insert_default().causes = errors.iter().map(cause).collect();
        refusal
    }

    /// The request makes no sense.
    pub fn bad_request(why: impl Into<String>) -> Refusal {
        Refusal::plain(400, "BadRequest", why)
    }

    /// The client asks too much; it says for itself when to come back.
    pub fn too_many_requests(message: impl Into<String>, seconds: i32) -> Refusal {
        Refusal::plain(429, "TooManyRequests", message).retry_after(seconds)
    }

    /// Not now.
    pub fn unavailable(why: impl Into<String>) -> Refusal {
        Refusal::plain(503, "ServiceUnavailable", why)
    }

    /// The resource does not have this operation.
    pub fn method_not_supported(resource: Qualified<'_>, action: &str) -> Refusal {
        let message =
            format!("{action} is not supported on resources of kind {}", quoted(&resource.to_string()));
        Refusal::plain(405, "MethodNotAllowed", message).about(resource, "")
    }

    /// Nothing here takes the method.
    pub fn method_not_allowed() -> Refusal {
        let message = "the server does not allow this method on the requested resource";
        Refusal::plain(405, "MethodNotAllowed", message).about(Qualified::default(), "")
    }

    /// The body has a form that nobody reads.
    pub fn unsupported_media_type(message: impl Into<String>) -> Refusal {
        Refusal::plain(415, "UnsupportedMediaType", message)
    }

    /// The body is a patch of no known form; in the words of upstream's router.
    pub fn unsupported_patch() -> Refusal {
        let message = "415: Unsupported Media Type";
        Refusal::plain(415, "UnsupportedMediaType", message).about(Qualified::default(), "")
    }

    /// The request is well formed and cannot be done.
    pub fn unprocessable() -> Refusal {
        let message = "the server rejected our request due to an error in our request";
        Refusal::plain(422, "Invalid", message).about(Qualified::default(), "")
    }

    /// No form of answer is wanted that anybody writes.
    pub fn not_acceptable(message: impl Into<String>) -> Refusal {
        Refusal::plain(406, "NotAcceptable", message)
    }

    /// The server could not finish for now.
    pub fn server_timeout(resource: Qualified<'_>, operation: &str, seconds: i32) -> Refusal {
        let message = format!(
            "The {operation} operation against {resource} could not be completed at this time, please try again."
        );
        Refusal::plain(500, "ServerTimeout", message).about(resource, operation).retry_after(seconds)
    }

    /// The time for the request is over; it may have been done nevertheless.
    pub fn timeout(message: &str, seconds: i32) -> Refusal {
        Refusal::plain(504, "Timeout", format!("Timeout: {message}")).retry_after(seconds)
    }

    /// The body is too large.
    pub fn too_large(message: &str) -> Refusal {
        Refusal::plain(413, "RequestEntityTooLarge", format!("Request entity too large: {message}"))
    }

    /// An error that upstream gives no reason for.
    pub fn unclassified(why: impl Into<String>) -> Refusal {
        Refusal::plain(500, "", why)
    }

    /// The server's own failure.
    pub fn internal(why: &str) -> Refusal {
        let mut refusal = Refusal::plain(500, "InternalError", format!("Internal error occurred: {why}"));
        let cause = Cause { message: why.to_owned(), ..Cause::default() };
        refusal.details.get_or_insert_default().causes.push(cause);
        refusal
    }

    /// A resource version that this server has not reached. Clients know it by the cause.
    pub fn too_large_resource_version(wanted: u64, current: u64, seconds: i32) -> Refusal {
        let message = format!("Too large resource version: {wanted}, current: {current}");
        let mut refusal = Refusal::timeout(&message, seconds);
        let cause = Cause {
            reason: "ResourceVersionTooLarge",
            message: "Too large resource version".to_owned(),
            ..Cause::default()
        };
        refusal.details.get_or_insert_default().causes.push(cause);
        refusal
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::field::Fault;

    const DEPLOYMENTS: Qualified<'_> = Qualified { group: "apps", name: "deployments" };
    const PODS: Qualified<'_> = Qualified { group: "", name: "pods" };

    #[test]
    fn messages_name_group_and_resource() {
        assert_eq!(Refusal::not_found(PODS, "a").message, r#"pods "a" not found"#);
        assert_eq!(
            Refusal::already_exists(DEPLOYMENTS, "a").message,
            r#"deployments.apps "a" already exists"#
        );
        assert_eq!(Refusal::forbidden(PODS, "", "no").message, "pods is forbidden: no");
        assert_eq!(Refusal::forbidden(Qualified::default(), "x", "no").message, "forbidden: no");
    }

    #[test]
    fn an_invalid_object_names_each_field() {
        let errors = [
            FieldError::new(Fault::Required, "spec.selector", ""),
            FieldError::of(Fault::Invalid, "spec.replicas", -1, "no"),
        ];
        let refusal = Refusal::invalid(Qualified { group: "apps", name: "Deployment" }, "a", &errors);
        assert_eq!(
            refusal.message,
            r#"Deployment.apps "a" is invalid: [spec.selector: Required value, spec.replicas: Invalid value: -1: no]"#
        );
        let causes = refusal.details.unwrap().causes;
        assert_eq!(
            (causes[0].reason, causes[1].message.as_str()),
            ("FieldValueRequired", "Invalid value: -1: no")
        );
    }
}
