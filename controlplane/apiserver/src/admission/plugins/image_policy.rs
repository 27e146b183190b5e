//! `ImagePolicyWebhook`: somebody else says which images may run.
//!
//! Owns the plugin and its settings.
//!
//! # Invariants
//! - Images of every kind of container are asked about, those of ephemeral ones as well (CVE-2023-2727).
//! - The same question is asked once for as long as its answer holds.
//! - Where nobody answers, the settings say what that means.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/imagepolicy`.

use std::time::Duration;

use async_trait::async_trait;
use keelson_schema::{Object, Text, Value, json};

use crate::Refusal;
use crate::access::{Remembered, digest};
use crate::admission::tree::{structs, text};
use crate::admission::{Attempt, Operation, Plugin};
use crate::outgoing::{Form, Peer};

const REVIEW: Form = Form { group: "imagepolicy.k8s.io", version: "v1alpha1", kind: "ImageReview" };
/// How long an answer may take; upstream's client tells whom it asks.
const ANSWER_TIME: Duration = Duration::from_secs(30);
/// What the keys of annotations in the audit log begin with.
const REMARK: &str = "imagepolicywebhook.image-policy.k8s.io/";

/// What the file of `--admission-control-config-file` says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImagePolicy {
    /// Who is asked.
    pub url: String,
    /// How they are known.
    pub peer: Peer,
    /// For how long an image stays allowed.
    pub allowed_for: Duration,
    /// For how long one stays refused.
    pub refused_for: Duration,
    /// How long to wait before somebody who fails is asked again; later pauses grow.
    pub pause: Duration,
    /// Whether images may run that nobody judged.
    pub allows_unjudged: bool,
}

pub(super) struct ImagePolicyWebhook {
    settings: ImagePolicy,
    known: Remembered<Judgement>,
}

#[derive(Clone)]
struct Judgement {
    allowed: bool,
    reason: String,
    remarks: Vec<(String, String)>,
}

impl ImagePolicyWebhook {
    pub(super) fn new(settings: ImagePolicy) -> ImagePolicyWebhook {
        ImagePolicyWebhook { settings, known: Remembered::default() }
    }

    async fn judge(&self, attempt: &Attempt<'_>, question: &Object) -> Result<Judgement, String> {
        let ImagePolicy { url, peer, allowed_for, refused_for, pause, .. } = &self.settings;
        let server = attempt.server;
        let spec = question.get("spec").cloned().unwrap_or(Value::Null);
        let key = digest([&*json::encode_any(&spec)]);
        let now = server.ambient.uptime();
        if let Some(known) = self.known.get(&key, now) {
            return Ok(known);
        }
        let url = format!("{url}{}timeout=30s", if url.contains('?') { '&' } else { '?' });
        let asked = (REVIEW, question);
        let answer = server.outgoing.insist(&*server.ambient, peer, &url, asked, ANSWER_TIME, *pause).await;
        let judgement = read(&answer.map_err(|error| error.to_string())?);
        let time = if judgement.allowed { *allowed_for } else { *refused_for };
        self.known.keep(key, judgement.clone(), now, time);
        Ok(judgement)
    }
}

#[async_trait]
impl Plugin for ImagePolicyWebhook {
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        matches!(attempt.operation, Operation::Create | Operation::Update)
            && attempt.resource().group.is_empty()
            && attempt.resource().name == "pods"
            && matches!(attempt.subresource(), "" | "ephemeralcontainers")
    }

    async fn check(&self, attempt: &Attempt<'_>, pod: &Object, _: Option<&Object>) -> Result<(), Refusal> {
        let judgement = match self.judge(attempt, &question(attempt, pod)).await {
            Ok(judgement) => judgement,
            Err(why) if self.settings.allows_unjudged => {
                tracing::warn!(why, "nobody says whether images may run, so they may");
                attempt.annotate(&format!("{REMARK}failed-open"), "true");
                return Ok(());
            }
            Err(why) => return Err(attempt.forbidden(Some(pod), &why)),
        };
        for (name, value) in &judgement.remarks {
            attempt.annotate(&format!("{REMARK}{name}"), value.as_str());
        }
        let why = match judgement.reason.as_str() {
            _ if judgement.allowed => return Ok(()),
            "" => "one or more images rejected by webhook backend".to_owned(),
            reason => format!("image policy webhook backend denied one or more images: {reason}"),
        };
        Err(attempt.forbidden(Some(pod), &why))
    }
}

/// What is asked of a pod.
fn question(attempt: &Attempt<'_>, pod: &Object) -> Object {
    let lists: &[&str] = if attempt.subresource().is_empty() {
        &["containers", "initContainers"]
    } else {
        &["ephemeralContainers"]
    };
    let containers = lists.iter().flat_map(|list| structs(pod, &["spec", list])).map(|container| {
        let mut asked = Object::new();
        asked.set(Text::fixed("image"), Value::from(text(container, &["image"])));
        Value::Object(asked)
    });
    let mut question = Object::new();
    let spec = question.child("spec");
    spec.set(Text::fixed("containers"), Value::List(containers.collect()));
    let mut annotations = Object::new();
    if let Some(Value::Object(all)) = pod.at(&["metadata", "annotations"]) {
        let told = all.iter().filter(|(name, _)| name.as_str().contains(".image-policy.k8s.io/"));
        told.for_each(|(name, value)| annotations.set(name.clone(), value.clone()));
    }
    if !annotations.is_empty() {
        spec.set(Text::fixed("annotations"), Value::Object(annotations));
    }
    spec.set(Text::fixed("namespace"), Value::from(attempt.namespace()));
    question.child("status");
    question
}

fn read(answer: &Object) -> Judgement {
    let remarks = match answer.at(&["status", "auditAnnotations"]) {
        Some(Value::Object(all)) => all
            .iter()
            .map(|(name, value)| (name.as_str().to_owned(), value.as_str().unwrap_or_default().to_owned()))
            .collect(),
        _ => Vec::new(),
    };
    Judgement {
        allowed: answer.at(&["status", "allowed"]).and_then(Value::as_bool) == Some(true),
        reason: text(answer, &["status", "reason"]).to_owned(),
        remarks,
    }
}
