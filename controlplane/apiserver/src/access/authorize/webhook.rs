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
use super::{Attributes, Conditions};
use crate::access::Identity;
use crate::access::remembered::{Remembered, digest};
use crate::access::review::{texts, user_fields};
use crate::metadata;
use crate::outgoing::{Form, PAUSE, Peer};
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
    pub is_stable: bool,
    /// Timeout of one call.
    pub timeout: Duration,
    /// How long an allowing response is cached.
    pub allowed_for: Duration,
    /// How long any other response is cached.
    pub refused_for: Duration,
    /// Whether a failure denies the request (`failurePolicy: Deny`).
    pub must_answer: bool,
}

pub struct Webhook {
    settings: WebhookSettings,
    conditions: Conditions,
    known: Remembered<Opinion>,
}

impl Webhook {
    /// Creates the authorizer with an empty cache.
    pub fn new(settings: WebhookSettings) -> Webhook {
        Webhook { settings, conditions: Conditions::default(), known: Remembered::default() }
    }

    /// Restricts the webhook to requests that match `conditions`.
    pub fn with_conditions(self, conditions: Conditions) -> Webhook {
        Webhook { conditions, ..self }
    }

    pub(super) async fn opinion(&self, server: &Server, who: &Identity, asked: &Attributes) -> Opinion {
        let WebhookSettings { url, peer, timeout, must_answer, .. } = &self.settings;
        let unjudged = |error| {
            let decision = if *must_answer { Decision::No } else { Decision::None };
            Opinion { decision, reason: String::new(), error }
        };
        match self.conditions.hold(who, asked) {
            Ok(true) => {}
            Ok(false) => return Opinion::new(Decision::None, ""),
            Err(why) => return unjudged(why),
        }
        let version = if self.settings.is_stable { "v1" } else { "v1beta1" };
        let form = Form { group: "authorization.k8s.io", version, kind: "SubjectAccessReview" };
        let question = question(who, asked, self.settings.is_stable);
        let key = digest([&*keelson_schema::json::encode_any(&Value::Object(question.clone()))]);
        let now = server.ambient.uptime();
        if let Some(known) = self.known.get(&key, now) {
            return known;
        }
        let answer =
            server.outgoing.insist(&*server.ambient, peer, url, (form, &question), *timeout, PAUSE).await;
        let opinion = match answer {
            Ok(answer) => read(&answer),
            Err(error) => {
                tracing::warn!(%error, "failed to call the authorization webhook");
                return unjudged(error.to_string());
            }
        };
        let texts = [&asked.verb, &asked.group, &asked.resource, &asked.subresource, &asked.namespace];
        let length: usize = texts.into_iter().chain([&asked.name, &asked.path]).map(String::len).sum();
        if length < ATTRIBUTES_BYTES_MAX {
            let time = if opinion.decision == Decision::Yes {
                self.settings.allowed_for
            } else {
                self.settings.refused_for
            };
            self.known.keep(key, opinion.clone(), now, time);
        }
        opinion
    }
}

fn read(answer: &Object) -> Opinion {
    let status = answer.object("status").cloned().unwrap_or_default();
    let is = |name: &str| status.get(name).and_then(Value::as_bool) == Some(true);
    let reason = status.str("reason").unwrap_or_default().to_owned();
    let both = "webhook subject access review returned both allow and deny response";
    match (is("denied"), is("allowed")) {
        (true, true) => Opinion { error: both.to_owned(), ..Opinion::new(Decision::No, reason) },
        (true, false) => Opinion::new(Decision::No, reason),
        (false, true) => Opinion::new(Decision::Yes, reason),
        (false, false) => Opinion::new(Decision::None, reason),
    }
}

fn question(who: &Identity, asked: &Attributes, is_stable: bool) -> Object {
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
    user_fields(who, spec, "user", if is_stable { "groups" } else { "group" });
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
