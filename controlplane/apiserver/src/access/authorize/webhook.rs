//! The webhook authorizer, which sends a SubjectAccessReview.
//!
//! # Invariants
//! - Match conditions are evaluated first, also where a response is cached.
//! - A response is cached for the configured TTL.
//! - An unreachable webhook has no opinion or denies, according to its failure policy.
//!
//! Source: k8s.io/apiserver `plugin/pkg/authorizer/webhook`.

use std::time::Duration;

use keelson_schema::{Object, Text, Value};

use super::mode::{Decision, Opinion};
use super::{Attributes, MatchConditions};
use crate::access::Identity;
use crate::access::review::{texts, user_fields};
use crate::access::ttl_cache::{TtlCache, digest};
use crate::metadata;
use crate::outgoing::{INITIAL_BACKOFF, Peer, ReviewKind};
use crate::selector::labels::Operator;
use crate::server::Server;

/// Decisions on longer attributes are not cached, since the caller controls them.
const ATTRIBUTES_BYTES_MAX: usize = 10_000;

/// The configuration of an authorization webhook.
#[derive(Clone, Debug)]
pub struct WebhookSettings {
    /// The webhook's URL.
    pub url: String,
    /// TLS settings and credentials.
    pub peer: Peer,
    /// Whether reviews are sent as v1 rather than v1beta1.
    pub is_v1: bool,
    /// Timeout of one call.
    pub timeout: Duration,
    /// How long an allowing response is cached.
    pub authorized_ttl: Duration,
    /// How long any other response is cached.
    pub unauthorized_ttl: Duration,
    /// Whether a failure denies the request (`failurePolicy: Deny`).
    pub fails_closed: bool,
}

pub struct Webhook {
    settings: WebhookSettings,
    conditions: MatchConditions,
    cache: TtlCache<Opinion>,
}

impl Webhook {
    /// Creates the authorizer with an empty cache.
    pub fn new(settings: WebhookSettings) -> Webhook {
        Webhook { settings, conditions: MatchConditions::default(), cache: TtlCache::default() }
    }

    /// Restricts the webhook to requests that match `conditions`.
    pub fn with_conditions(self, conditions: MatchConditions) -> Webhook {
        Webhook { conditions, ..self }
    }

    pub(super) async fn authorize(&self, server: &Server, caller: &Identity, asked: &Attributes) -> Opinion {
        let WebhookSettings { url, peer, timeout, fails_closed: must_answer, .. } = &self.settings;
        let unjudged = |error| {
            let decision = if *must_answer { Decision::Deny } else { Decision::NoOpinion };
            Opinion { decision, reason: String::new(), error }
        };
        match self.conditions.matches(caller, asked) {
            Ok(true) => {}
            Ok(false) => return Opinion::new(Decision::NoOpinion, ""),
            Err(why) => return unjudged(why),
        }
        let version = if self.settings.is_v1 { "v1" } else { "v1beta1" };
        let form = ReviewKind { group: "authorization.k8s.io", version, kind: "SubjectAccessReview" };
        let question = subject_access_review(caller, asked, self.settings.is_v1);
        let key = digest([&*keelson_schema::json::encode_any(&Value::Object(question.clone()))]);
        let now = server.ambient.uptime();
        if let Some(known) = self.cache.get(&key, now) {
            return known;
        }
        let response = server
            .outgoing
            .review_with_retries(&*server.ambient, peer, url, (form, &question), *timeout, INITIAL_BACKOFF)
            .await;
        let opinion = match response {
            Ok(response) => read(&response),
            Err(error) => {
                tracing::warn!(%error, "failed to call the authorization webhook");
                return unjudged(error.to_string());
            }
        };
        let texts = [&asked.verb, &asked.group, &asked.resource, &asked.subresource, &asked.namespace];
        let length: usize = texts.into_iter().chain([&asked.name, &asked.path]).map(String::len).sum();
        if length < ATTRIBUTES_BYTES_MAX {
            let time = if opinion.decision == Decision::Allow {
                self.settings.authorized_ttl
            } else {
                self.settings.unauthorized_ttl
            };
            self.cache.insert(key, opinion.clone(), now, time);
        }
        opinion
    }
}

fn read(response: &Object) -> Opinion {
    let status = response.object("status").cloned().unwrap_or_default();
    let is = |name: &str| status.get(name).and_then(Value::as_bool) == Some(true);
    let reason = status.str("reason").unwrap_or_default().to_owned();
    let both = "webhook subject access review returned both allow and deny response";
    match (is("denied"), is("allowed")) {
        (true, true) => Opinion { error: both.to_owned(), ..Opinion::new(Decision::Deny, reason) },
        (true, false) => Opinion::new(Decision::Deny, reason),
        (false, true) => Opinion::new(Decision::Allow, reason),
        (false, false) => Opinion::new(Decision::NoOpinion, reason),
    }
}

fn subject_access_review(caller: &Identity, asked: &Attributes, is_stable: bool) -> Object {
    let mut question = Object::new();
    let spec = question.child("spec");
    let attributes = if asked.is_resource { "resourceAttributes" } else { "nonResourceAttributes" };
    let found = spec.child(attributes);
    let of_resource = [
        ("namespace", &asked.namespace),
        ("verb", &asked.verb),
        ("group", &asked.group),
        ("version", &asked.version),
        ("resource", &asked.resource),
        ("subresource", &asked.subresource),
        ("name", &asked.name),
    ];
    let others = [("path", &asked.path), ("verb", &asked.verb)];
    let texts = if asked.is_resource { &of_resource[..] } else { &others[..] };
    for (name, text) in texts {
        metadata::set(found, name, text);
    }
    if asked.is_resource {
        select(found, "fieldSelector", fields(asked));
        select(found, "labelSelector", labels(asked));
    }
    // v1beta1 calls the field `group`.
    user_fields(caller, spec, "user", if is_stable { "groups" } else { "group" });
    question
}

fn select(attributes: &mut Object, name: &'static str, requirements: Vec<Value>) {
    if !requirements.is_empty() {
        attributes.child(name).set(Text::fixed("requirements"), Value::List(requirements));
    }
}

fn requirement(key: &str, operator: &str, values: &[String]) -> Value {
    let mut requirement = Object::new();
    metadata::set(&mut requirement, "key", key);
    metadata::set(&mut requirement, "operator", operator);
    if !values.is_empty() {
        requirement.set(Text::fixed("values"), texts(values));
    }
    Value::Object(requirement)
}

pub(super) fn fields(asked: &Attributes) -> Vec<Value> {
    let terms = asked.fields.terms().iter();
    let one = |term: &crate::selector::fields::Term| {
        requirement(&term.field, if term.equal { "In" } else { "NotIn" }, std::slice::from_ref(&term.value))
    };
    terms.map(one).collect()
}

pub(super) fn labels(asked: &Attributes) -> Vec<Value> {
    let requirements = asked.labels.requirements().iter();
    // A requirement that a review cannot express is dropped: it would only narrow the request.
    let one = |found: &crate::selector::labels::Requirement| {
        let operator = match found.operator {
            Operator::Equals | Operator::DoubleEquals | Operator::In => "In",
            Operator::NotEquals | Operator::NotIn => "NotIn",
            Operator::Exists => "Exists",
            Operator::DoesNotExist => "DoesNotExist",
            Operator::GreaterThan | Operator::LessThan => return None,
        };
        Some(requirement(&found.key, operator, &found.values))
    };
    requirements.filter_map(one).collect()
}
