//! Authorization: `system:masters` may do everything; other users go through the chain of [`Authorizer`]s.
//!
//! # Invariants
//! - A request that no authorizer allows is forbidden.
//! - The error names user, verb, resource and scope.
//!
//! Source: k8s.io/apiserver `authorization`, `endpoints/handlers/responsewriters/errors.go`; k8s.io/kubernetes
//! `plugin/pkg/auth/authorizer/rbac`.

mod abac;
mod covers;
mod escalation;
mod match_conditions;
mod mode;
mod node;
mod rbac;
mod rule;
mod webhook;

pub use abac::{Policies, PolicyError};
pub(crate) use covers::{describe_missing, missing};
pub use escalation::escalation_error;
pub(crate) use escalation::{RbacWrite, changes_only_gc_fields, confirm_no_escalation};
pub use match_conditions::MatchConditions;
pub use mode::{Authorizer, Mode};
use mode::{Decision, Opinion};
pub use node::{NodeGraph, authorize as authorize_node};
pub use rbac::{BoundRole, MissingRole, Roles};
pub use rule::Rule;
pub(crate) use rule::{contains_or_wildcard, listed, url_covers};
pub use webhook::{Webhook, WebhookSettings};

use http::uri::PathAndQuery;
use keelson_schema::go::quoted;

use super::{Identity, MASTERS};
use crate::StatusError;
use crate::audit::AuditContext;
use crate::field::aggregate;
use crate::request::RequestInfo;
use crate::request_head::RequestHead;
use crate::selector::{fields, labels};
use crate::server::Server;
use crate::status_error::Qualified;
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
pub struct AuthzResult {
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
    pub(crate) fn for_resource(verb: &str, group: &str, resource: &str, name: &str) -> Attributes {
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
    pub async fn authorize(&self, caller: &Identity, asked: &Attributes) -> Result<AuthzResult, StoreError> {
        let allows = |held: &BoundRole| {
            held.rules.as_ref().is_ok_and(|rules| rules.iter().any(|rule| rule.allows(asked)))
        };
        let held = self.bound_roles(caller, &asked.namespace, allows).await?;
        if let Some(last) = held.last().filter(|last| allows(last)) {
            let reason = format!("RBAC: allowed by {last}");
            return Ok(AuthzResult { allowed: true, reason, ..AuthzResult::default() });
        }
        let errors = errors(&held, MissingRole::not_found_message);
        let reason = if errors.is_empty() { errors } else { format!("RBAC: {errors}") };
        Ok(AuthzResult { reason, ..AuthzResult::default() })
    }
}

/// The aggregated errors for missing roles; often empty.
fn errors(held: &[BoundRole], text: impl Fn(&MissingRole) -> String) -> String {
    let missing = held.iter().filter_map(|held| held.rules.as_ref().err());
    aggregated(missing.map(text))
}

/// Runs the authorizer chain.
///
/// # Errors
/// The store cannot be read.
pub(crate) async fn authorize(
    server: &Server,
    caller: &Identity,
    asked: &Attributes,
) -> Result<AuthzResult, StatusError> {
    if caller.is_in_group(MASTERS) {
        return Ok(AuthzResult { allowed: true, ..AuthzResult::default() });
    }
    let (mut reasons, mut errors) = (Vec::new(), Vec::new());
    let authorizers = server.access.authorizers();
    for authorizer in &*authorizers {
        let Opinion { decision, reason, error } = authorizer.authorize(server, caller, asked).await?;
        if decision != Decision::NoOpinion {
            let (allowed, denied) = (decision == Decision::Allow, decision == Decision::Deny);
            return Ok(AuthzResult { allowed, denied, reason, error });
        }
        // Several authorizers may give a reason, so each is named.
        if !reason.is_empty() {
            reasons.push(format!("{}: {reason}", authorizer.name));
        }
        errors.push(error);
    }
    Ok(AuthzResult { reason: reasons.join("\n"), error: aggregated(errors), ..AuthzResult::default() })
}

/// Several errors as one; empty if there is none.
fn aggregated(errors: impl IntoIterator<Item = String>) -> String {
    let mut told = errors.into_iter().filter(|error| !error.is_empty()).peekable();
    if told.peek().is_none() { String::new() } else { aggregate(told) }
}

/// A user's rules in a namespace, as far as the authorizers can list them.
#[derive(Debug, Default)]
pub(crate) struct ResolvedRules {
    pub(crate) rules: Vec<Rule>,
    /// Whether they may have more.
    pub(crate) is_incomplete: bool,
    /// Errors during rule resolution.
    pub(crate) error: String,
}

impl Roles {
    /// A user's RBAC rules in a namespace, with errors for missing roles.
    async fn rules_for(&self, caller: &Identity, namespace: &str) -> Result<ResolvedRules, StoreError> {
        let held = self.bound_roles(caller, namespace, |_: &BoundRole| false).await?;
        let rules = held.iter().filter_map(|held| held.rules.as_deref().ok()).flatten().cloned().collect();
        Ok(ResolvedRules {
            rules,
            is_incomplete: false,
            error: errors(&held, MissingRole::not_found_message),
        })
    }
}

/// A user's rules in a namespace, from all authorizers.
///
/// # Errors
/// The store cannot be read.
pub(crate) async fn rules_for(
    server: &Server,
    caller: &Identity,
    namespace: &str,
) -> Result<ResolvedRules, StatusError> {
    let (mut all, mut errors) = (ResolvedRules::default(), Vec::new());
    for authorizer in &*server.access.authorizers() {
        let rights = authorizer.rules_for(server, caller, namespace).await?;
        all.rules.extend(rights.rules);
        all.is_incomplete |= rights.is_incomplete;
        errors.push(rights.error);
    }
    Ok(ResolvedRules { error: aggregated(errors), ..all })
}

/// Authorization fails closed when the store cannot be read.
pub(crate) fn store_error(error: &StoreError) -> StatusError {
    StatusError::internal(&format!("authorization failed to read the store: {error}"))
}

/// Authorizes a request and records the decision for the audit log.
///
/// # Errors
/// The request is forbidden, or authorization failed.
pub(crate) async fn check(
    server: &Server,
    caller: &Identity,
    asked: &RequestHead,
    trail: Option<&AuditContext>,
) -> Result<(), StatusError> {
    // Fast path: most requests of the cluster's own components need no attributes.
    if caller.is_in_group(MASTERS) {
        if let Some(trail) = trail {
            trail.log_decision(&AuthzResult { allowed: true, ..AuthzResult::default() });
        }
        return Ok(());
    }
    let attributes = attributes(asked);
    let result = authorize(server, caller, &attributes).await?;
    if let Some(trail) = trail {
        trail.log_decision(&result);
    }
    let AuthzResult { allowed, reason, error, .. } = result;
    match error.as_str() {
        _ if allowed => Ok(()),
        "" => Err(forbidden(caller, &attributes, &reason)),
        error => Err(StatusError::authorization_failed(
            asked.target.path_and_query().map_or("", PathAndQuery::as_str),
            error,
        )),
    }
}

/// The attributes of a request, with selectors for verbs on collections.
fn attributes(asked: &RequestHead) -> Attributes {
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
pub(crate) async fn require(
    server: &Server,
    caller: &Identity,
    asked: &Attributes,
) -> Result<(), StatusError> {
    let AuthzResult { allowed, reason, .. } = authorize(server, caller, asked).await?;
    if allowed { Ok(()) } else { Err(forbidden(caller, asked, &reason)) }
}

/// The Forbidden error, with the reason if there is one.
pub(crate) fn forbidden(caller: &Identity, asked: &Attributes, reason: &str) -> StatusError {
    let (user, verb) = (quoted(&caller.user), &asked.verb);
    let reason = if reason.is_empty() { String::new() } else { format!(": {reason}") };
    if !asked.is_resource {
        let why = format!("User {user} cannot {verb} path {}{reason}", quoted(&asked.path));
        return StatusError::forbidden(Qualified::default(), "", &why);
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
    StatusError::forbidden(Qualified { group: &asked.group, name: &asked.resource }, &asked.name, &why)
}
