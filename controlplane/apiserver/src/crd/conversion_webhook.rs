//! The client of a CRD's conversion webhook.
//!
//! # Invariants
//! - A webhook may change anything except an object's identity.
//! - Of its metadata only labels and annotations are taken.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/conversion/webhook_converter.go`.

use std::time::Duration;

use bytes::Bytes;
use keelson_schema::go::quoted;
use keelson_schema::{Object, Schema, Text, Value, json};

use super::interner::intern;
use crate::metadata;
use crate::outgoing::{ReviewKind, Target, WebhookClient};

/// CRDs have no field for the timeout.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The class of a failed conversion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The webhook did not answer.
    Call,
    /// It reported a failure, or its response was malformed.
    Response,
    /// It gave too few objects, or too many.
    ObjectCount,
    /// It returned an invalid object.
    Object,
}

impl Failure {
    /// The `failure_type` label in upstream's metrics.
    pub(super) fn name(self) -> &'static str {
        match self {
            Failure::Call => "conversion_webhook_call_failure",
            Failure::Response => "conversion_webhook_malformed_response_failure",
            Failure::ObjectCount => "conversion_webhook_partial_response_failure",
            Failure::Object => "conversion_webhook_invalid_converted_object_failure",
        }
    }
}

#[derive(Debug)]
pub(super) struct ConversionWebhook {
    target: Target,
    ca_bundle: Bytes,
    /// The first ConversionReview version that both sides support.
    review_version: Option<&'static str>,
}

impl ConversionWebhook {
    /// The webhook of a CRD, if it has one.
    pub(super) fn read(crd: &Object) -> Option<ConversionWebhook> {
        let said = crd.at(&["spec", "conversion"])?.as_object()?;
        let webhook = said.object("webhook").filter(|_| said.str("strategy") == Some("Webhook"))?;
        let (target, authorities) = Target::read(webhook.object("clientConfig").unwrap_or(&Object::new()));
        let reviews = webhook.list("conversionReviewVersions").iter().filter_map(Value::as_str);
        let reviews = reviews.filter(|version| matches!(*version, "v1" | "v1beta1")).map(intern).next();
        Some(ConversionWebhook { target, ca_bundle: authorities, review_version: reviews })
    }

    /// Converts objects to another version, keeping their order. `schema` must have their kind.
    ///
    /// # Errors
    /// The call fails, or the response is invalid.
    pub(super) async fn convert(
        &self,
        caller: &WebhookClient,
        schema: Schema,
        objects: &[Object],
        api_version: &str,
    ) -> Result<Vec<Object>, (Failure, String)> {
        let what = objects.first().map(|first| format!("{}, Kind={}", first.api_version(), first.kind()));
        let what = what.unwrap_or_default();
        let failed = |failure, why: &dyn std::fmt::Display| {
            (failure, format!("conversion webhook for {what} failed: {why}"))
        };
        let none = || (Failure::Call, "no supported conversion review versions".to_owned());
        let version = self.review_version.ok_or_else(none)?;
        let id = schema.table().unstructured();
        let mut random = [0; 16];
        caller.ambient.random(&mut random);
        let uid = metadata::uid(random);
        let text = |object: &Object| {
            let mut text = Vec::new();
            json::write_object(schema, id, object, &mut text);
            Value::Raw(text.into())
        };
        let mut question = Object::new();
        let request = question.child("request");
        metadata::set(request, "uid", &uid);
        metadata::set(request, "desiredAPIVersion", api_version);
        request.set(Text::fixed("objects"), Value::List(objects.iter().map(text).collect()));
        // Upstream sends an empty `response` along.
        question.child("response");
        let form = ReviewKind { group: "apiextensions.k8s.io", version, kind: "ConversionReview" };
        let within = format!("?timeout={}s", TIMEOUT.as_secs());
        let reached = self.target.resolve(caller, &self.ca_bundle, &within).await;
        let (url, peer) = reached.map_err(|why| failed(Failure::Call, &why))?;
        let response =
            caller.outgoing.review(&*caller.ambient, &peer, &url, (form, &question), TIMEOUT).await;
        let response = response.map_err(|why| failed(Failure::Call, &why))?;
        let converted =
            converted_objects(&response, version, &uid).map_err(|why| failed(Failure::Response, &why))?;
        if converted.len() != objects.len() {
            let (found, wanted) = (converted.len(), objects.len());
            let why = format!("conversion webhook for {what} returned {found} objects, expected {wanted}");
            return Err((Failure::ObjectCount, why));
        }
        let pairs = objects.iter().zip(converted);
        pairs
            .map(|(object, converted)| {
                let decoded = json::decode(schema, id, &converted, false).map_err(|why| format!(": {why}"));
                let taken =
                    decoded.and_then(|converted| validate_converted(object, converted.object, api_version));
                taken.map_err(|why| {
                    let why = format!("conversion webhook for {what} returned invalid object{why}");
                    (Failure::Object, why)
                })
            })
            .collect()
    }
}

fn converted_objects(review: &Object, version: &str, uid: &str) -> Result<Vec<Bytes>, String> {
    let response = review.object("response").ok_or("no response provided")?;
    let said = response.str("uid").unwrap_or_default();
    // Upstream does not check the UID in v1beta1.
    if version == "v1" && said != uid {
        return Err(format!("expected response.uid={}, got {}", quoted(uid), quoted(said)));
    }
    let result = response.object("result").cloned().unwrap_or_default();
    let status = result.str("status").unwrap_or_default();
    if status != "Success" {
        let message = result.str("message").filter(|message| !message.is_empty());
        let why = || format!("response.result.status was '{status}', not 'Success'");
        return Err(message.map_or_else(why, str::to_owned));
    }
    let text = |value: &Value| match value {
        Value::Raw(text) => text.clone(),
        other => json::encode_any(other).into(),
    };
    Ok(response.list("convertedObjects").iter().map(text).collect())
}

/// Validates a converted object and restores its metadata, except labels and annotations.
///
/// # Errors
/// The rest of the message after `invalid object`. The index is always 0, since a failed batch is retried object by object.
fn validate_converted(object: &Object, mut converted: Object, api_version: &str) -> Result<Object, String> {
    if converted.api_version() != api_version {
        let found = converted.api_version();
        return Err(format!(" at index 0: invalid groupVersion (expected {api_version}, received {found})"));
    }
    if converted.kind() != object.kind() {
        return Err(format!(
            " at index 0: invalid kind (expected {}, received {})",
            object.kind(),
            converted.kind()
        ));
    }
    let said = |object: &Object, name: &str| {
        object.at(&["metadata", name]).and_then(Value::as_str).unwrap_or_default().to_owned()
    };
    for (name, shown) in [("name", "name"), ("namespace", "namespace"), ("uid", "UID")] {
        let (held, found) = (said(object, name), said(&converted, name));
        if held != found {
            return Err(format!(": must have the same {shown}: {held} != {found}"));
        }
    }
    let mut metadata = object.object("metadata").cloned().unwrap_or_default();
    for name in ["labels", "annotations"] {
        match converted.at(&["metadata", name]) {
            Some(value) => metadata.set(name, value.clone()),
            None => drop(metadata.remove(name)),
        }
    }
    converted.set(Text::fixed("metadata"), Value::Object(metadata));
    Ok(converted)
}
