//! `SubjectAccessReview` and its self and local variants, for `kubectl auth can-i` and delegated authorization.
//!
//! # Invariants
//! - The decision is the one that a real request gets.
//!
//! Source: k8s.io/kubernetes `pkg/registry/authorization`, `pkg/apis/authorization/validation`.

use keelson_kinds::node_keys::REVOKED;
use keelson_schema::go::quoted;
use keelson_schema::{Object, Schema, Text, Value, json};

use super::{ReviewContext, read_user, selectors};
use crate::StatusError;
use crate::access::authorize::{Attributes, AuthzResult, authorize};
use crate::field::{ErrorType, FieldError};
use crate::metadata;
use crate::status_error::Qualified;

pub(super) async fn create(context: &ReviewContext<'_>, mut review: Object) -> Result<Object, StatusError> {
    let faults = validate(&review);
    if !faults.is_empty() {
        // Upstream forgets the kind here.
        let kind = Qualified { group: "authorization.k8s.io", name: "" };
        return Err(StatusError::invalid(kind, "", &faults));
    }
    let spec = review.object("spec").cloned().unwrap_or_default();
    let about = if review.kind() == "SelfSubjectAccessReview" {
        context.caller.clone()
    } else {
        read_user(&spec, "user")
    };
    let result = if context.server.is_revoked_node(&about).await? {
        AuthzResult { denied: true, reason: REVOKED.to_owned(), ..AuthzResult::default() }
    } else {
        authorize(context.server, &about, &attributes(&spec)).await?
    };
    review.remove("status");
    let status = review.child("status");
    if result.allowed {
        status.set(Text::fixed("allowed"), Value::Bool(true));
    }
    if result.denied {
        status.set(Text::fixed("denied"), Value::Bool(true));
    }
    metadata::set(status, "reason", &result.reason);
    let unread = spec.object("resourceAttributes").map(selectors::evaluation_error).unwrap_or_default();
    let errors: Vec<_> = [result.error, unread].into_iter().filter(|error| !error.is_empty()).collect();
    metadata::set(status, "evaluationError", &errors.join("; "));
    Ok(review)
}

fn attributes(spec: &Object) -> Attributes {
    let resource = spec.object("resourceAttributes");
    let found = resource.or(spec.object("nonResourceAttributes")).cloned().unwrap_or_default();
    let text = |name: &str| found.str(name).unwrap_or_default().to_owned();
    Attributes {
        is_resource: resource.is_some(),
        verb: text("verb"),
        group: text("group"),
        version: text("version"),
        resource: text("resource"),
        subresource: text("subresource"),
        namespace: text("namespace"),
        name: text("name"),
        path: text("path"),
        fields: selectors::fields(&found),
        labels: selectors::labels(&found),
    }
}

fn validate(review: &Object) -> Vec<FieldError> {
    let spec = review.object("spec").cloned().unwrap_or_default();
    let (resource, path) = (spec.object("resourceAttributes"), spec.object("nonResourceAttributes"));
    // As Go writes the struct, whose fields have no names in JSON.
    let shown = path.map_or("null".to_owned(), |path| {
        let text = |name: &str| quoted(path.str(name).unwrap_or_default());
        format!("{{\"Path\":{},\"Verb\":{}}}", text("path"), text("verb"))
    });
    let mut faults = Vec::new();
    if resource.is_some() == path.is_some() {
        let why = "exactly one of nonResourceAttributes or resourceAttributes must be specified";
        faults.push(FieldError::of(ErrorType::Invalid, "spec", &shown, why));
    }
    let names_nobody = spec.str("user").is_none() && spec.list("groups").is_empty();
    if review.kind() != "SelfSubjectAccessReview" && names_nobody {
        let why = "at least one of user or group must be specified";
        faults.push(FieldError::of_str(ErrorType::Invalid, "spec.user", "", why));
    }
    faults.extend(resource.into_iter().flat_map(selectors::validate));
    let is_local = review.kind() == "LocalSubjectAccessReview";
    faults.extend(validate_metadata(review, is_local));
    if is_local {
        let own = review.at(&["metadata", "namespace"]).and_then(Value::as_str).unwrap_or_default();
        let other = resource.map(|resource| resource.str("namespace").unwrap_or_default());
        if let Some(other) = other.filter(|other| *other != own) {
            let path = "spec.resourceAttributes.namespace";
            faults.push(FieldError::of_str(ErrorType::Invalid, path, other, "must match metadata.namespace"));
        }
        if path.is_some() {
            let why = "disallowed on this kind of request";
            faults.push(FieldError::of(ErrorType::Invalid, "spec.nonResourceAttributes", &shown, why));
        }
    }
    faults
}

/// A review's metadata must be empty.
fn validate_metadata(review: &Object, is_local: bool) -> Option<FieldError> {
    let metadata = review.object("metadata")?;
    let may_be = |name: &str| name == "managedFields" || (is_local && name == "namespace");
    if metadata.iter().all(|(name, _)| may_be(name)) {
        return None;
    }
    let schema = Schema::current();
    let id = schema.table().type_by_name("meta.v1", "ObjectMeta").expect("all objects have metadata");
    let mut shown = Vec::new();
    json::write_object(schema, id, metadata, &mut shown);
    let why = if is_local { "must be empty except for namespace" } else { "must be empty" };
    Some(FieldError::of(ErrorType::Invalid, "metadata", String::from_utf8_lossy(&shown), why))
}
