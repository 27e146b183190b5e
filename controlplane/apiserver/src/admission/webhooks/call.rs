//! One call to an admission webhook, which ends in admission, rejection or a call failure.
//!
//! Source: k8s.io/apiserver `admission/plugin/webhook/{mutating,validating}/dispatcher.go`, `util/webhook/client.go`.

use std::borrow::Cow;

use keelson_schema::Object;
use keelson_schema::go::quoted;

use super::response::{self, Patch};
use super::review;
use super::source::{Hook, Phase};
use crate::StatusError;
use crate::admission::AdmissionAttributes;
use crate::admission::versioned::VersionedPair;
use crate::catalog::ServedResource;
use crate::metadata;
use crate::outgoing::ReviewKind;

/// A response that allows the request.
pub(super) struct Admitted<'o> {
    pub(super) warnings: Vec<String>,
    /// The mutation, if any.
    pub(super) patch: Option<Patch>,
    /// The object as the webhook saw it.
    pub(super) object: Option<Cow<'o, Object>>,
}

/// A call that did not admit the request.
pub(super) enum Failure {
    /// A rejection, with warnings.
    Rejected(Box<StatusError>, Vec<String>),
    /// No valid response; the failure policy decides.
    CallFailed(String),
}

impl From<StatusError> for Failure {
    fn from(refusal: StatusError) -> Failure {
        Failure::Rejected(Box::new(refusal), Vec::new())
    }
}

/// `served` is the resource as which the webhook sees the objects, which are in its version.
pub(super) async fn call<'o>(
    attributes: &AdmissionAttributes<'_>,
    hook: &Hook,
    served: &ServedResource,
    (object, old): VersionedPair<'o>,
) -> Result<Admitted<'o>, Failure> {
    let server = attributes.server;
    if attributes.dry_run && !hook.supports_dry_run {
        let why = format!("admission webhook {} does not support dry run", quoted(&hook.name));
        return Err(StatusError::bad_request(why).into());
    }
    let version = hook.versions.iter().find_map(|version| match version.as_str() {
        "v1" => Some("v1"),
        "v1beta1" => Some("v1beta1"),
        _ => None,
    });
    let version = version.ok_or_else(|| {
        let why = "webhook does not accept known AdmissionReview versions (v1, v1beta1)";
        Failure::CallFailed(format!("could not create admission objects: {why}"))
    })?;
    let form = ReviewKind { group: "admission.k8s.io", version, kind: "AdmissionReview" };

    let mut random = [0; 16];
    server.ambient.random(&mut random);
    let uid = metadata::uid(random);
    let question = review::review(attributes, served, hook.phase, &uid, (object.as_deref(), old.as_deref()));

    let failed = |why: &dyn std::fmt::Display| Failure::CallFailed(format!("failed to call webhook: {why}"));
    let within = format!("?timeout={}s", hook.timeout.as_secs());
    let reached = hook.target.resolve(&server.webhook_client(), &hook.ca_bundle, &within).await;
    let (url, peer) = reached.map_err(|why| failed(&why))?;
    let answer = server.outgoing.review(&*server.ambient, &peer, &url, (form, &question), hook.timeout).await;
    let answer = answer.map_err(|error| failed(&error))?;
    let is_stable = version == "v1";
    let answer = response::read(&answer, &uid, hook.phase == Phase::Mutating, is_stable)
        .map_err(|why| Failure::CallFailed(format!("received invalid webhook response: {why}")))?;
    for (key, value) in &answer.annotations {
        attributes.annotate(&format!("{}/{key}", hook.name), value.clone());
    }
    if !answer.allowed {
        return Err(Failure::Rejected(
            Box::new(response::to_status_error(&hook.name, answer.status)),
            answer.warnings,
        ));
    }
    let patch = response::patch(&answer).map_err(Failure::CallFailed)?;
    Ok(Admitted { warnings: answer.warnings, patch, object })
}
