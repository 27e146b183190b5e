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

use crate::StatusError;
use crate::access::{TtlCache, digest};
use crate::admission::tree::{structs, text};
use crate::admission::{AdmissionAttributes, Operation, Plugin};
use crate::outgoing::{Peer, ReviewKind};

const REVIEW: ReviewKind =
    ReviewKind { group: "imagepolicy.k8s.io", version: "v1alpha1", kind: "ImageReview" };
/// Timeout of one call; upstream's client also sends it in the query.
const TIMEOUT: Duration = Duration::from_secs(30);
const AUDIT_KEY_PREFIX: &str = "imagepolicywebhook.image-policy.k8s.io/";

/// The plugin's section of `--admission-control-config-file`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImagePolicy {
    /// The backend's URL.
    pub url: String,
    /// TLS settings and credentials.
    pub peer: Peer,
    /// How long an approval is cached.
    pub allow_ttl: Duration,
    /// How long a denial is cached.
    pub deny_ttl: Duration,
    /// Delay before the first retry; later delays grow.
    pub retry_backoff: Duration,
    /// Whether pods are admitted when the backend fails.
    pub default_allow: bool,
}

pub(super) struct ImagePolicyWebhook {
    settings: ImagePolicy,
    cache: TtlCache<ReviewStatus>,
}

#[derive(Clone)]
struct ReviewStatus {
    allowed: bool,
    reason: String,
    audit_annotations: Vec<(String, String)>,
}

impl ImagePolicyWebhook {
    pub(super) fn new(settings: ImagePolicy) -> ImagePolicyWebhook {
        ImagePolicyWebhook { settings, cache: TtlCache::default() }
    }

    async fn review(
        &self,
        attributes: &AdmissionAttributes<'_>,
        question: &Object,
    ) -> Result<ReviewStatus, String> {
        let ImagePolicy {
            url,
            peer,
            allow_ttl: allowed_for,
            deny_ttl: refused_for,
            retry_backoff: pause,
            ..
        } = &self.settings;
        let server = attributes.server;
        let spec = question.get("spec").cloned().unwrap_or(Value::Null);
        let key = digest([&*json::encode_any(&spec)]);
        let now = server.ambient.uptime();
        if let Some(known) = self.cache.get(&key, now) {
            return Ok(known);
        }
        let url = format!("{url}{}timeout=30s", if url.contains('?') { '&' } else { '?' });
        let asked = (REVIEW, question);
        let response =
            server.outgoing.review_with_retries(&*server.ambient, peer, &url, asked, TIMEOUT, *pause).await;
        let status = read(&response.map_err(|error| error.to_string())?);
        let time = if status.allowed { *allowed_for } else { *refused_for };
        self.cache.insert(key, status.clone(), now, time);
        Ok(status)
    }
}

#[async_trait]
impl Plugin for ImagePolicyWebhook {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        matches!(attributes.operation, Operation::Create | Operation::Update)
            && attributes.resource().group.is_empty()
            && attributes.resource().name == "pods"
            && matches!(attributes.subresource(), "" | "ephemeralcontainers")
    }

    async fn validate_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        pod: &Object,
        _: Option<&Object>,
    ) -> Result<(), StatusError> {
        let status = match self.review(attributes, &image_review(attributes, pod)).await {
            Ok(status) => status,
            Err(why) if self.settings.default_allow => {
                tracing::warn!(why, "image policy webhook failed; admitting pod (defaultAllow)");
                attributes.annotate(&format!("{AUDIT_KEY_PREFIX}failed-open"), "true");
                return Ok(());
            }
            Err(why) => return Err(attributes.forbidden(Some(pod), &why)),
        };
        for (name, value) in &status.audit_annotations {
            attributes.annotate(&format!("{AUDIT_KEY_PREFIX}{name}"), value.as_str());
        }
        let why = match status.reason.as_str() {
            _ if status.allowed => return Ok(()),
            "" => "one or more images rejected by webhook backend".to_owned(),
            reason => format!("image policy webhook backend denied one or more images: {reason}"),
        };
        Err(attributes.forbidden(Some(pod), &why))
    }
}

fn image_review(attributes: &AdmissionAttributes<'_>, pod: &Object) -> Object {
    let lists: &[&str] = if attributes.subresource().is_empty() {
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
    spec.set(Text::fixed("namespace"), Value::from(attributes.namespace()));
    question.child("status");
    question
}

fn read(response: &Object) -> ReviewStatus {
    let remarks = match response.at(&["status", "auditAnnotations"]) {
        Some(Value::Object(all)) => all
            .iter()
            .map(|(name, value)| (name.as_str().to_owned(), value.as_str().unwrap_or_default().to_owned()))
            .collect(),
        _ => Vec::new(),
    };
    ReviewStatus {
        allowed: response.at(&["status", "allowed"]).and_then(Value::as_bool) == Some(true),
        reason: text(response, &["status", "reason"]).to_owned(),
        audit_annotations: remarks,
    }
}
