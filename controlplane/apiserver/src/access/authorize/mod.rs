//! Authorization: `system:masters` may do everything; other users go through the chain of [`Authorizer`]s.
//!
//! # Invariants
//! - A request that no authorizer allows is forbidden.
//! - The error names user, verb, resource and scope.
//!
//! Source: k8s.io/apiserver `authorization`, `endpoints/handlers/responsewriters/errors.go`; k8s.io/kubernetes
//! `plugin/pkg/auth/authorizer/rbac`.

mod abac;
mod conditions;
mod covers;
mod grant;
mod held;
mod mode;
mod node;
mod rule;
mod webhook;

pub use abac::{Policies, PolicyError};
pub use conditions::Conditions;
pub(crate) use covers::{missing, told};
pub use grant::excess;
pub(crate) use grant::{Given, changes_owners_alone, check_given};
pub use held::{Held, Missing, Roles};
pub use mode::{Authorizer, Mode};
use mode::{Decision, Opinion};
pub use node::{Relations, judge as judge_node};
pub use rule::Rule;
pub(crate) use rule::{holds, listed, url_covers};
pub use webhook::{Webhook, WebhookSettings};

use http::uri::PathAndQuery;
use keelson_schema::go::quoted;

use super::{Identity, MASTERS};
use crate::Refusal;
use crate::asked::Asked;
use crate::audit::Trail;
use crate::field::aggregate;
use crate::refusal::Qualified;
use crate::request::RequestInfo;
use crate::selector::{fields, labels};
use crate::server::Server;
use crate::store::StoreError;

/// The attributes of a request that authorizers decide on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attributes {
    /// Whether it is about a resource; otherwise only verb and path count.
    pub is_resource: bool,
    /// See [`RequestInfo`].
    pub verb: String,
    /// API group.
    pub group: String,
    /// Version of the group.
    pub version: String,
    /// Plural name.
    pub resource: String,
    /// E.g. `status`.
    pub subresource: String,
    /// Namespace; empty for the whole cluster.
    pub namespace: String,
    /// Name of the object.
    pub name: String,
    /// Path of a non-resource request.
    pub path: String,
    /// Field selector of a request for a collection.
    pub fields: fields::Selector,
    /// Label selector of a request for a collection.
    pub labels: labels::Selector,
}

/// The decision of the authorizer chain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Judgement {
    /// Whether the request is allowed.
    pub allowed: bool,
    /// Whether an authorizer denied it explicitly, as opposed to having no opinion.
    pub denied: bool,
    /// The binding that allows it, or why none does; often empty.
    pub reason: String,
    /// Evaluation errors; often empty.
    pub error: String,
}

impl Attributes {
    /// The attributes of a request.
    pub fn of(info: &RequestInfo, path: &str) -> Attributes {
        Attributes {
            is_resource: info.is_resource,
            verb: info.verb.clone(),
            group: info.group.clone(),
            version: info.version.clone(),
            resource: info.resource.clone(),
            subresource: info.subresource.clone(),
            namespace: info.namespace.clone(),
            name: info.name.clone(),
            path: path.to_owned(),
            ..Attributes::default()
        }
    }

    /// The attributes of a verb on a cluster-scoped resource.
    pub(crate) fn to(verb: &str, group: &str, resource: &str, name: &str) -> Attributes {
        Attributes {
            is_resource: true,
            verb: verb.to_owned(),
            group: group.to_owned(),
            resource: resource.to_owned(),
            name: name.to_owned(),
            ..Attributes::default()
        }
    }
}

impl Roles {
    /// Authorizes by RBAC alone.
    ///
    /// # Errors
    /// The store cannot be read.
    pub async fn judge(&self, who: &Identity, asked: &Attributes) -> Result<Judgement, StoreError> {
        let allows =
            |held: &Held| held.rules.as_ref().is_ok_and(|rules| rules.iter().any(|rule| rule.allows(asked)));
        let held = self.held(who, &asked.namespace, allows).await?;
        if let Some(last) = held.last().filter(|last| allows(last)) {
            let reason = format!("RBAC: allowed by {last}");
            return Ok(Judgement { allowed: true, reason, ..Judgement::default() });
        }
        let errors = errors(&held, Missing::found_by_itself);
        let reason = if errors.is_empty() { errors } else { format!("RBAC: {errors}") };
        Ok(Judgement { reason, ..Judgement::default() })
    }
}

/// The aggregated errors for missing roles; often empty.
fn errors(held: &[Held], text: impl Fn(&Missing) -> String) -> String {
    let missing = held.iter().filter_map(|held| held.rules.as_ref().err());
    aggregated(missing.map(text))
}

/// Runs the authorizer chain.
///
/// # Errors
/// The store cannot be read.
pub(crate) async fn judge(server: &Server, who: &Identity, asked: &Attributes) -> Result<Judgement, Refusal> {
    if who.is_of(MASTERS) {
        return Ok(Judgement { allowed: true, ..Judgement::default() });
    }
    let (mut reasons, mut errors) = (Vec::new(), Vec::new());
    let authorizers = server.access.authorizers();
    for authorizer in &*authorizers {
        let Opinion { decision, reason, error } = authorizer.opinion(server, who, asked).await?;
        if decision != Decision::None {
            let (allowed, denied) = (decision == Decision::Yes, decision == Decision::No);
            return Ok(Judgement { allowed, denied, reason, error });
        }
        // Several authorizers may give a reason, so each is named.
        if !reason.is_empty() {
            reasons.push(format!("{}: {reason}", authorizer.name));
        }
        errors.push(error);
    }
    Ok(Judgement { reason: reasons.join("\n"), error: aggregated(errors), ..Judgement::default() })
}

/// Several errors as one; empty if there is none.
fn aggregated(errors: impl IntoIterator<Item = String>) -> String {
    let mut told = errors.into_iter().filter(|error| !error.is_empty()).peekable();
    if told.peek().is_none() { String::new() } else { aggregate(told) }
}

/// A user's rules in a namespace, as far as the authorizers can list them.
#[derive(Debug, Default)]
pub(crate) struct Rights {
    pub(crate) rules: Vec<Rule>,
    /// Whether they may have more.
    pub(crate) is_incomplete: bool,
    /// Errors during rule resolution.
    pub(crate) error: String,
}

impl Roles {
    /// A user's RBAC rules in a namespace, with errors for missing roles.
    async fn rights(&self, who: &Identity, namespace: &str) -> Result<Rights, StoreError> {
        let held = self.held(who, namespace, |_: &Held| false).await?;
        let rules = held.iter().filter_map(|held| held.rules.as_deref().ok()).flatten().cloned().collect();
        Ok(Rights { rules, is_incomplete: false, error: errors(&held, Missing::found_by_itself) })
    }
}

/// A user's rules in a namespace, from all authorizers.
///
/// # Errors
/// The store cannot be read.
pub(crate) async fn rights(server: &Server, who: &Identity, namespace: &str) -> Result<Rights, Refusal> {
    let (mut all, mut errors) = (Rights::default(), Vec::new());
    for authorizer in &*server.access.authorizers() {
        let rights = authorizer.rights(server, who, namespace).await?;
        all.rules.extend(rights.rules);
        all.is_incomplete |= rights.is_incomplete;
        errors.push(rights.error);
    }
    Ok(Rights { error: aggregated(errors), ..all })
}

/// Authorization fails closed when the store cannot be read.
pub(crate) fn unjudged(error: &StoreError) -> Refusal {
    Refusal::internal(&format!("authorization failed to read the store: {error}"))
}

/// Authorizes a request and records the decision for the audit log.
///
/// # Errors
/// The request is forbidden, or authorization failed.
pub(crate) async fn check(
    server: &Server,
    who: &Identity,
    asked: &Asked,
    trail: Option<&Trail>,
) -> Result<(), Refusal> {
    // Fast path: most requests of the cluster's own components need no attributes.
    if who.is_of(MASTERS) {
        if let Some(trail) = trail {
            trail.judged(&Judgement { allowed: true, ..Judgement::default() });
        }
        return Ok(());
    }
    let attributes = attributes(asked);
    let judged = judge(server, who, &attributes).await?;
    if let Some(trail) = trail {
        trail.judged(&judged);
    }
    let Judgement { allowed, reason, error, .. } = judged;
    match error.as_str() {
        _ if allowed => Ok(()),
        "" => Err(refusal(who, &attributes, &reason)),
        error => {
            Err(Refusal::unjudged(asked.target.path_and_query().map_or("", PathAndQuery::as_str), error))
        }
    }
}

/// The attributes of a request, with selectors for verbs on collections.
fn attributes(asked: &Asked) -> Attributes {
    let mut attributes = Attributes::of(&asked.info, &asked.path);
    if matches!(asked.info.verb.as_str(), "list" | "watch" | "deletecollection") {
        let text = |name: &str| asked.query().first(name).unwrap_or_default();
        // A malformed selector narrows nothing, and is rejected later.
        attributes.fields = fields::Selector::parse(text("fieldSelector")).unwrap_or_default();
        attributes.labels = labels::Selector::parse(text("labelSelector")).unwrap_or_default();
    }
    attributes
}

/// Requires that a user is authorized.
///
/// # Errors
/// Forbidden, or a store error.
pub(crate) async fn demand(server: &Server, who: &Identity, asked: &Attributes) -> Result<(), Refusal> {
    let Judgement { allowed, reason, .. } = judge(server, who, asked).await?;
    if allowed { Ok(()) } else { Err(refusal(who, asked, &reason)) }
}

/// The Forbidden error, with the reason if there is one.
pub(crate) fn refusal(who: &Identity, asked: &Attributes, reason: &str) -> Refusal {
    let (user, verb) = (quoted(&who.user), &asked.verb);
    let reason = if reason.is_empty() { String::new() } else { format!(": {reason}") };
    if !asked.is_resource {
        let why = format!("User {user} cannot {verb} path {}{reason}", quoted(&asked.path));
        return Refusal::forbidden(Qualified::default(), "", &why);
    }
    let resource = match asked.subresource.as_str() {
        "" => asked.resource.clone(),
        subresource => format!("{}/{subresource}", asked.resource),
    };
    let place = match asked.namespace.as_str() {
        "" => "at the cluster scope".to_owned(),
        namespace => format!("in the namespace {}", quoted(namespace)),
    };
    let (resource, group) = (quoted(&resource), quoted(&asked.group));
    let why = format!("User {user} cannot {verb} resource {resource} in API group {group} {place}{reason}");
    Refusal::forbidden(Qualified { group: &asked.group, name: &asked.resource }, &asked.name, &why)
}
