//! `SubjectAccessReview` and its self and local variants, for `kubectl auth can-i` and delegated authorization.
//!
//! # Invariants
//! - The decision is the one that a real request gets.
//!
//! Source: k8s.io/kubernetes `pkg/registry/authorization`, `pkg/apis/authorization/validation`.

use keelson_schema::go::quoted;
use keelson_schema::{Object, Schema, Text, Value, json};

use super::{Asked, selectors, who};
use crate::Refusal;
use crate::access::authorize::{Attributes, judge};
use crate::field::{Fault, FieldError};
use crate::metadata;
use crate::refusal::Qualified;

pub(super) async fn answered(asked: &Asked<'_>, mut question: Object) -> Result<Object, Refusal> {
    let faults = faults(&question);
    if !faults.is_empty() {
        // Upstream forgets the kind here.
        let kind = Qualified { group: "authorization.k8s.io", name: "" };
        return Err(Refusal::invalid(kind, "", &faults));
    }
    let spec = question.object("spec").cloned().unwrap_or_default();
    let about =
        if question.kind() == "SelfSubjectAccessReview" { asked.who.clone() } else { who(&spec, "user") };
    let judged = judge(asked.server, &about, &attributes(&spec)).await?;
    question.remove("status");
    let status = question.child("status");
    if judged.allowed {
        status.set(Text::fixed("allowed"), Value::Bool(true));
    }
    if judged.denied {
        status.set(Text::fixed("denied"), Value::Bool(true));
    }
    metadata::set(status, "reason", &judged.reason);
    let unread = spec.object("resourceAttributes").map(selectors::unread).unwrap_or_default();
    let errors: Vec<_> = [judged.error, unread].into_iter().filter(|error| !error.is_empty()).collect();
    metadata::set(status, "evaluationError", &errors.join("; "));
    Ok(question)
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

fn faults(question: &Object) -> Vec<FieldError> {
    let spec = question.object("spec").cloned().unwrap_or_default();
    let (resource, path) = (spec.object("resourceAttributes"), spec.object("nonResourceAttributes"));
    // As Go writes the struct, whose fields have no names in JSON.
    let shown = path.map_or("null".to_owned(), |path| {
        let text = |name: &str| quoted(path.str(name).unwrap_or_default());
        format!("{{\"Path\":{},\"Verb\":{}}}", text("path"), text("verb"))
    });
    let mut faults = Vec::new();
    if resource.is_some() == path.is_some() {
        let why = "exactly one of nonResourceAttributes or resourceAttributes must be specified";
        faults.push(FieldError::of(Fault::Invalid, "spec", &shown, why));
    }
    let names_nobody = spec.str("user").is_none() && spec.list("groups").is_empty();
    if question.kind() != "SelfSubjectAccessReview" && names_nobody {
        let why = "at least one of user or group must be specified";
        faults.push(FieldError::of_str(Fault::Invalid, "spec.user", "", why));
    }
    faults.extend(resource.into_iter().flat_map(selectors::faults));
    let is_local = question.kind() == "LocalSubjectAccessReview";
    faults.extend(metadata_fault(question, is_local));
    if is_local {
        let own = question.at(&["metadata", "namespace"]).and_then(Value::as_str).unwrap_or_default();
        let other = resource.map(|resource| resource.str("namespace").unwrap_or_default());
        if let Some(other) = other.filter(|other| *other != own) {
            let path = "spec.resourceAttributes.namespace";
            faults.push(FieldError::of_str(Fault::Invalid, path, other, "must match metadata.namespace"));
        }
        if path.is_some() {
            let why = "disallowed on this kind of request";
            faults.push(FieldError::of(Fault::Invalid, "spec.nonResourceAttributes", &shown, why));
        }
    }
    faults
}

/// A review's metadata must be empty.
fn metadata_fault(question: &Object, is_local: bool) -> Option<FieldError> {
    let metadata = question.object("metadata")?;
    let may_be = |name: &str| name == "managedFields" || (is_local && name == "namespace");
    if metadata.iter().all(|(name, _)| may_be(name)) {
        return None;
    }
    let schema = Schema::current();
    let id = schema.table().named("meta.v1", "ObjectMeta").expect("all objects have metadata");
    let mut shown = Vec::new();
    json::write_object(schema, id, metadata, &mut shown);
    let why = if is_local { "must be empty except for namespace" } else { "must be empty" };
    Some(FieldError::of(Fault::Invalid, "metadata", String::from_utf8_lossy(&shown), why))
}
