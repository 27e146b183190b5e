//! Whether somebody may do something.
//!
//! Owns [`Attributes`], what is asked for, and the judgement: masters may everything, the others what those allow who are asked
//! in their order ([`Authorizer`]).
//!
//! # Invariants
//! - What nobody allows is refused.
//! - A refusal says who, what and where.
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

/// What somebody wants to do.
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
    /// Where it is about no resource.
    pub path: String,
    /// Which objects are asked for, where it is about several.
    pub fields: fields::Selector,
    /// See `fields`.
    pub labels: labels::Selector,
}

/// What was found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Judgement {
    /// Whether they may.
    pub allowed: bool,
    /// Whether somebody said that they may not, and not only nobody that they may.
    pub denied: bool,
    /// Which binding allows it, or what kept others from being judged; often empty.
    pub reason: String,
    /// Who could not judge, and why; often empty.
    pub error: String,
}

impl Attributes {
    /// What a request asks for.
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

    /// Something to be done to a resource of the whole cluster.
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
    /// Judges by roles alone.
    ///
    /// # Errors
    /// The store's.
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

/// What is told of roles that are not there; often nothing.
fn errors(held: &[Held], text: impl Fn(&Missing) -> String) -> String {
    let missing = held.iter().filter_map(|held| held.rules.as_ref().err());
    aggregated(missing.map(text))
}

/// Judges by everything there is.
///
/// # Errors
/// The store's.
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
        // Who found nothing is named, since others were asked as well.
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

/// What somebody may in a namespace, as far as it can be told.
#[derive(Debug, Default)]
pub(crate) struct Rights {
    pub(crate) rules: Vec<Rule>,
    /// Whether they may have more.
    pub(crate) is_incomplete: bool,
    /// What kept the rest from being told.
    pub(crate) error: String,
}

impl Roles {
    /// The rules somebody has in a namespace, and what is told of roles that are not there.
    async fn rights(&self, who: &Identity, namespace: &str) -> Result<Rights, StoreError> {
        let held = self.held(who, namespace, |_: &Held| false).await?;
        let rules = held.iter().filter_map(|held| held.rules.as_deref().ok()).flatten().cloned().collect();
        Ok(Rights { rules, is_incomplete: false, error: errors(&held, Missing::found_by_itself) })
    }
}

/// The rules that all who judge give somebody in a namespace.
///
/// # Errors
/// The store's.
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

/// Who cannot be judged is not let in.
pub(crate) fn unjudged(error: &StoreError) -> Refusal {
    Refusal::internal(&format!("roles cannot be read: {error}"))
}

/// Judges a request.
///
/// # Errors
/// What is not allowed.
pub(crate) async fn check(
    server: &Server,
    who: &Identity,
    asked: &Asked,
    trail: Option<&Trail>,
) -> Result<(), Refusal> {
    // Most requests of a cluster's own parts need no list of what they ask for.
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

/// What a request asks for, with the selectors of those that ask for several objects.
fn attributes(asked: &Asked) -> Attributes {
    let mut attributes = Attributes::of(&asked.info, &asked.path);
    if matches!(asked.info.verb.as_str(), "list" | "watch" | "deletecollection") {
        let text = |name: &str| asked.query().first(name).unwrap_or_default();
        // What cannot be read narrows nothing, and is refused later.
        attributes.fields = fields::Selector::parse(text("fieldSelector")).unwrap_or_default();
        attributes.labels = labels::Selector::parse(text("labelSelector")).unwrap_or_default();
    }
    attributes
}

/// Refuses what somebody may not.
///
/// # Errors
/// That they may not.
pub(crate) async fn demand(server: &Server, who: &Identity, asked: &Attributes) -> Result<(), Refusal> {
    let Judgement { allowed, reason, .. } = judge(server, who, asked).await?;
    if allowed { Ok(()) } else { Err(refusal(who, asked, &reason)) }
}

/// Says that somebody may not do something, and why if there is more to say.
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
