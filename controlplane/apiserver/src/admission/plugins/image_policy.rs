//! `ImagePolicyWebhook`: an external backend decides which images may run.
//!
//! # Invariants
//! - Images of all containers are reviewed, including ephemeral ones (CVE-2023-2727).
//! - A response is cached for its TTL.
//! - If the backend fails, `defaultAllow` decides.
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
/// Timeout of one call; upstream's client also sends it in the query.
const ANSWER_TIME: Duration = Duration::from_secs(30);
const REMARK: &str = "imagepolicywebhook.image-policy.k8s.io/";

/// The plugin's section of `--admission-control-config-file`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImagePolicy {
    /// The backend's URL.
    pub url: String,
    /// TLS settings and credentials.
    pub peer: Peer,
    /// How long an approval is cached.
    pub allowed_for: Duration,
    /// How long a denial is cached.
    pub refused_for: Duration,
    /// Delay before the first retry; later delays grow.
    pub pause: Duration,
    /// Whether pods are admitted when the backend fails.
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
                tracing::warn!(why, "image policy webhook failed; admitting pod (defaultAllow)");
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
