//! The review APIs and TokenRequest: objects that are created, returned with a status, and never stored.
//!
//! # Invariants
//! - A status reflects the time of the request.
//! - Ordinary authorization decides whether a caller may review other users.
//!
//! Source: k8s.io/kubernetes `pkg/registry/authentication`, `pkg/registry/authorization`.

mod rules;
mod selectors;
mod subject_access;
mod token;
mod token_request;

use keelson_schema::{Object, Text, Value};

use super::Identity;
use crate::StatusError;
use crate::catalog::ServedResource;
use crate::metadata;
use crate::request::RequestInfo;
use crate::server::Server;

/// The request that creates a review.
pub(crate) struct ReviewContext<'a> {
    pub(crate) server: &'a Server,
    pub(crate) caller: &'a Identity,
    pub(crate) info: &'a RequestInfo,
}

/// Whether a resource is a review or TokenRequest.
pub(crate) fn is_review(served: &ServedResource) -> bool {
    served.stored.is_none() && matches!(served.kind.group, "authentication.k8s.io" | "authorization.k8s.io")
}

/// Returns the object with its status, and warnings.
///
/// # Errors
/// The review is invalid.
pub(crate) async fn create(
    context: &ReviewContext<'_>,
    object: Object,
) -> Result<(Object, Vec<String>), StatusError> {
    let done = match object.kind() {
        "TokenRequest" => return token_request::create(context, object).await,
        "TokenReview" => token::create(context, object).await?,
        "SelfSubjectReview" => self_subject_review(context, &object),
        "SelfSubjectRulesReview" => rules::create(context, &object).await?,
        _ => subject_access::create(context, object).await?,
    };
    Ok((done, Vec::new()))
}

fn self_subject_review(context: &ReviewContext<'_>, review: &Object) -> Object {
    let mut answer = bare(review);
    metadata::set(metadata::of(&mut answer), "creationTimestamp", &context.server.ambient.now());
    answer.child("status").set(Text::fixed("userInfo"), Value::Object(user(context.caller)));
    answer
}

/// An empty object of the same kind.
fn bare(review: &Object) -> Object {
    let mut bare = Object::new();
    for name in ["kind", "apiVersion"] {
        metadata::set(&mut bare, name, review.str(name).unwrap_or_default());
    }
    bare
}

/// An identity as a `UserInfo`.
pub(crate) fn user(who: &Identity) -> Object {
    let mut user = Object::new();
    user_fields(who, &mut user, "username", "groups");
    user
}

/// Writes an identity into an object; the field names for username and groups vary by kind.
pub(crate) fn user_fields(who: &Identity, object: &mut Object, name: &'static str, groups: &'static str) {
    metadata::set(object, name, &who.user);
    metadata::set(object, "uid", &who.uid);
    if !who.groups.is_empty() {
        object.set(Text::fixed(groups), texts(&who.groups));
    }
    for (key, values) in &who.extra {
        object.child("extra").set(key.as_str(), texts(values));
    }
}

/// Reads an identity from an object; `name` is the username field.
pub(crate) fn read_user(object: &Object, name: &str) -> Identity {
    let text = |name: &str| object.str(name).unwrap_or_default().to_owned();
    let extra = object.object("extra").into_iter().flat_map(Object::iter);
    let values = |value: &Value| match value {
        Value::List(values) => values.iter().filter_map(Value::as_str).map(str::to_owned).collect(),
        _ => Vec::new(),
    };
    Identity {
        user: text(name),
        uid: text("uid"),
        groups: listed(object, "groups"),
        extra: extra.map(|(key, value)| (key.to_string(), values(value))).collect(),
    }
}

/// Strings as a list value.
pub(crate) fn texts(texts: &[String]) -> Value {
    Value::List(texts.iter().map(|text| Value::from(text.as_str())).collect())
}

/// The strings of a list field.
pub(crate) fn listed(object: &Object, name: &str) -> Vec<String> {
    object.list(name).iter().filter_map(Value::as_str).map(str::to_owned).collect()
}
