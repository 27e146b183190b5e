//! The AdmissionReview that is sent to a webhook.
//!
//! # Invariants
//! - Object, old object and options are encoded as upstream encodes them, byte for byte.
//! - The user is the effective one, after impersonation.
//!
//! Source: k8s.io/apiserver `admission/plugin/webhook/request/admissionreview.go`.

use bytes::Bytes;
use keelson_schema::codec::{self, Format};
use keelson_schema::{Object, Schema, Text, Value};

use super::source::Phase;
use crate::admission::matching::Pair;
use crate::admission::{AdmissionAttributes, Operation, versioned};
use crate::catalog::ServedResource;
use crate::metadata;

/// Builds the review; the objects are already in the webhook's version.
pub(super) fn review(
    attributes: &AdmissionAttributes<'_>,
    served: &ServedResource,
    side: Phase,
    uid: &str,
    (object, old): Pair<'_>,
) -> Object {
    let schema = attributes.schema();
    let mut request = versioned::request(attributes, served, object);
    metadata::set(&mut request, "uid", uid);
    for (name, object) in [("object", object), ("oldObject", old)] {
        if let Some(object) = object {
            request.set(Text::fixed(name), Value::Raw(json(schema, object)));
        }
    }
    if attributes.operation != Operation::Connect {
        let mut options = versioned::options(attributes, (object, old));
        if side == Phase::Validating
            && attributes.operation == Operation::Delete
            && attributes.is_for("", "namespaces")
        {
            pin(&mut options, old);
        }
        request.set(Text::fixed("options"), Value::Raw(json(schema, &options)));
    }
    let mut review = Object::new();
    review.set(Text::fixed("request"), Value::Object(request));
    review
}

/// The JSON of an object that has `apiVersion` and `kind`.
pub(super) fn json(schema: Schema, object: &Object) -> Bytes {
    let api_version = object.api_version();
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    let id = schema.kind(group, version, object.kind()).expect("objects have kinds of the schema");
    let mut json = codec::encode(schema, Format::Json, id, object);
    json.truncate(json.trim_ascii_end().len());
    json.into()
}

/// Upstream deletes a namespace with a UID precondition, which validating webhooks see.
fn pin(options: &mut Object, old: Option<&Object>) {
    let uid = old.and_then(|old| old.at(&["metadata", "uid"])).cloned();
    let preconditions = options.child("preconditions");
    if let Some(uid) = uid.filter(|_| preconditions.get("uid").is_none()) {
        preconditions.set(Text::fixed("uid"), uid);
    }
}
