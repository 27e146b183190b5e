//! One call to an admission webhook, which ends in admission, rejection or a call failure.
//!
//! Source: k8s.io/apiserver `admission/plugin/webhook/{mutating,validating}/dispatcher.go`, `util/webhook/client.go`.

use std::borrow::Cow;

use keelson_schema::Object;
use keelson_schema::go::quoted;

use super::configured::{Hook, Side};
use super::response::{self, Patch};
use super::review;
use crate::Refusal;
use crate::admission::Attempt;
use crate::admission::matching::Pair;
use crate::admission::seen::shown;
use crate::catalog::Served;
use crate::metadata;
use crate::outgoing::Form;

/// A response that allows the request.
pub(super) struct Said<'o> {
    pub(super) warnings: Vec<String>,
    /// The mutation, if any.
    pub(super) patch: Option<Patch>,
    /// The object as the webhook saw it.
    pub(super) object: Option<Cow<'o, Object>>,
}

/// A call that did not admit the request.
pub(super) enum Failure {
    /// A rejection, with warnings.
    Refused(Box<Refusal>, Vec<String>),
    /// No valid response; the failure policy decides.
    Unanswered(String),
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Failure {
        Failure::Refused(Box::new(refusal), Vec::new())
    }
}

/// `served` is the resource as which the webhook sees the object.
pub(super) async fn call<'o>(
    attempt: &Attempt<'_>,
    hook: &Hook,
    served: &Served,
    (object, old): Pair<'o>,
) -> Result<Said<'o>, Failure> {
    let server = attempt.server;
    if attempt.dry_run && !hook.is_harmless {
        let why = format!("admission webhook {} does not support dry run", quoted(&hook.name));
        return Err(Refusal::bad_request(why).into());
    }
    let version = hook.versions.iter().find_map(|version| match version.as_str() {
        "v1" => Some("v1"),
        "v1beta1" => Some("v1beta1"),
        _ => None,
    });
    let version = version.ok_or_else(|| {
        let why = "webhook does not accept known AdmissionReview versions (v1, v1beta1)";
        Failure::Unanswered(format!("could not create admission objects: {why}"))
    })?;
    let form = Form { group: "admission.k8s.io", version, kind: "AdmissionReview" };

    let mut random = [0; 16];
    server.ambient.random(&mut random);
    let uid = metadata::uid(random);
    let object = object.map(|object| shown(attempt, served, object));
    let old = old.map(|old| shown(attempt, served, old));
    let question = review::review(attempt, served, hook.side, &uid, (object.as_deref(), old.as_deref()));

    let failed = |why: &dyn std::fmt::Display| Failure::Unanswered(format!("failed to call webhook: {why}"));
    let within = format!("?timeout={}s", hook.timeout.as_secs());
    let reached = hook.place.reach(&server.caller(), &hook.authorities, &within).await;
    let (url, peer) = reached.map_err(|why| failed(&why))?;
    let answer = server.outgoing.ask(&*server.ambient, &peer, &url, (form, &question), hook.timeout).await;
    let answer = answer.map_err(|error| failed(&error))?;
    let is_stable = version == "v1";
    let answer = response::read(&answer, &uid, hook.side == Side::Mutating, is_stable)
        .map_err(|why| Failure::Unanswered(format!("received invalid webhook response: {why}")))?;
    for (key, value) in &answer.annotations {
        attempt.annotate(&format!("{}/{key}", hook.name), value.clone());
    }
    if !answer.allowed {
        return Err(Failure::Refused(
            Box::new(response::refusal(&hook.name, answer.status)),
            answer.warnings,
        ));
    }
    let patch = response::patch(&answer).map_err(Failure::Unanswered)?;
    Ok(Said { warnings: answer.warnings, patch, object })
}
