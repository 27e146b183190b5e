//! Impersonation: the `Impersonate-*` headers and their authorization.
//!
//! # Invariants
//! - Legacy impersonation needs the verb `impersonate` on the user, each group and everything else that is named.
//! - Constrained impersonation needs one verb for the kind of user and one for the action. It never grants `system:masters`.
//!
//! Source: k8s.io/apiserver `endpoints/filters/impersonation`.

use std::collections::BTreeMap;

use http::HeaderMap;
use keelson_schema::go::quoted;

use super::authenticate::{extra, header_values};
use super::authorize::{self, Attributes, listed, require};
use super::{ANONYMOUS, AUTHENTICATED, Identity, MASTERS, UNAUTHENTICATED};
use crate::StatusError;
use crate::audit::AuditContext;
use crate::names;
use crate::request_head::RequestHead;
use crate::server::Server;

/// The API group of the impersonation resources.
const GROUP: &str = "authentication.k8s.io";
/// From this many values on, a wildcard check is tried first.
const MANY: usize = 4;

/// Impersonation modes, in the order in which they are tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    /// The node on which the requesting service account runs.
    AssociatedNode,
    ArbitraryNode,
    ServiceAccount,
    UserInfo,
    /// Any user, with all of their permissions.
    Legacy,
}

const MODES: [Mode; 5] =
    [Mode::AssociatedNode, Mode::ArbitraryNode, Mode::ServiceAccount, Mode::UserInfo, Mode::Legacy];

/// The user that the request is authorized as: the caller, or the impersonated user.
///
/// # Errors
/// The headers name no user, or impersonation is forbidden.
pub(super) async fn effective_user(
    server: &Server,
    requester: Identity,
    headers: &HeaderMap,
    asked: &RequestHead,
    trail: Option<&AuditContext>,
) -> Result<Identity, StatusError> {
    let Some(wanted) = requested_user(headers)? else { return Ok(requester) };
    let asked = Attributes::of(&asked.info, &asked.path);
    let mut first = None;
    for mode in MODES.into_iter().filter(|mode| mode.applies(&wanted, &requester)) {
        let attempt = Impersonation { server, requester: &requester, wanted: &wanted, mode };
        match attempt.run(&asked).await {
            Ok(found) => {
                if let Some(trail) = trail {
                    trail.impersonated(&found, &mode.verb());
                }
                return Ok(found);
            }
            Err(refusal) => first = first.or(Some(refusal)),
        }
    }
    Err(first.unwrap_or_else(|| StatusError::internal("all impersonation modes failed")))
}

/// The identity in the `Impersonate-*` headers.
fn requested_user(headers: &HeaderMap) -> Result<Option<Identity>, StatusError> {
    let first = |name: &str| header_values(headers, name).into_iter().next().unwrap_or_default();
    let wanted = Identity {
        user: first("impersonate-user"),
        uid: first("impersonate-uid"),
        groups: header_values(headers, "impersonate-group"),
        extra: extra(headers, "impersonate-extra-"),
    };
    if !wanted.user.is_empty() {
        return Ok(Some(wanted));
    }
    if wanted.uid.is_empty() && wanted.groups.is_empty() && wanted.extra.is_empty() {
        return Ok(None);
    }
    let list = |texts: &[String]| match texts {
        [] => "[]string(nil)".to_owned(),
        texts => {
            format!("[]string{{{}}}", texts.iter().map(|text| quoted(text)).collect::<Vec<_>>().join(", "))
        }
    };
    let extra: Vec<_> =
        wanted.extra.iter().map(|(key, values)| format!("{}:{}", quoted(key), list(values))).collect();
    let extra = if extra.is_empty() { "(nil)".to_owned() } else { format!("{{{}}}", extra.join(", ")) };
    let (uid, groups) = (quoted(&wanted.uid), list(&wanted.groups));
    let named = format!(
        "&user.DefaultInfo{{Name:\"\", UID:{uid}, Groups:{groups}, Extra:map[string][]string{extra}}}"
    );
    Err(StatusError::bad_request(format!("requested {named} without impersonating a user name")))
}

impl Mode {
    /// The mode's name in verbs; empty for the legacy mode.
    fn name(self) -> &'static str {
        match self {
            Mode::AssociatedNode => "associated-node",
            Mode::ArbitraryNode => "arbitrary-node",
            Mode::ServiceAccount => "serviceaccount",
            Mode::UserInfo => "user-info",
            Mode::Legacy => "",
        }
    }

    /// The verb that permits this mode; empty for the legacy mode.
    fn verb(self) -> String {
        match self.name() {
            "" => String::new(),
            name => format!("impersonate:{name}"),
        }
    }

    /// Whether the mode applies to the requested identity.
    fn applies(self, wanted: &Identity, requester: &Identity) -> bool {
        let plain = wanted.uid.is_empty() && wanted.groups.is_empty() && wanted.extra.is_empty();
        let (node, account) = (node(&wanted.user), account(&wanted.user));
        match self {
            Mode::AssociatedNode => plain && node.is_some() && node_of_account(requester) == node,
            Mode::ArbitraryNode => plain && node.is_some(),
            Mode::ServiceAccount => plain && account.is_some(),
            Mode::UserInfo => node.is_none() && account.is_none(),
            Mode::Legacy => true,
        }
    }
}

/// The node name in a service account's token, if it has one.
pub(crate) fn node_of_account(requester: &Identity) -> Option<&str> {
    let [name] = requester.extra.get("authentication.kubernetes.io/node-name")?.as_slice() else {
        return None;
    };
    account(&requester.user).map(|_| name.as_str())
}

/// The node name in a node's username.
fn node(user: &str) -> Option<&str> {
    user.strip_prefix("system:node:").filter(|name| names::dns_subdomain(name).is_empty())
}

/// Namespace and name in a service account's username.
fn account(user: &str) -> Option<(&str, &str)> {
    let (namespace, name) = user.strip_prefix("system:serviceaccount:")?.split_once(':')?;
    let is_one = names::dns_label(namespace).is_empty() && names::dns_subdomain(name).is_empty();
    is_one.then_some((namespace, name))
}

/// An impersonation request under one mode.
struct Impersonation<'a> {
    server: &'a Server,
    requester: &'a Identity,
    wanted: &'a Identity,
    mode: Mode,
}

impl Impersonation<'_> {
    async fn run(&self, asked: &Attributes) -> Result<Identity, StatusError> {
        if !self.is_legacy() {
            let verb = format!("impersonate-on:{}:{}", self.mode.name(), asked.verb);
            require(self.server, self.requester, &Attributes { verb, ..asked.clone() }).await?;
        }
        let mut found = self.wanted.clone();
        self.check_user(&mut found).await?;
        if !found.uid.is_empty() {
            self.require(&self.to(GROUP, "uids", &found.uid)).await?;
        }
        self.check_groups().await?;
        self.check_extra().await?;
        let known = found.user != ANONYMOUS;
        let group = if known { AUTHENTICATED } else { UNAUTHENTICATED };
        let is_said = found.is_in_group(group) || (known && found.is_in_group(UNAUTHENTICATED));
        if !is_said {
            found.groups.push(group.to_owned());
        }
        Ok(found)
    }

    fn is_legacy(&self) -> bool {
        self.mode == Mode::Legacy
    }

    async fn require(&self, asked: &Attributes) -> Result<(), StatusError> {
        require(self.server, self.requester, asked).await
    }

    fn forbidden(&self, asked: &Attributes, why: &str) -> StatusError {
        authorize::forbidden(self.requester, asked, why)
    }

    /// The attributes for impersonating one named user, group, UID or extra.
    fn to(&self, group: &str, resource: &str, name: &str) -> Attributes {
        let verb = if self.is_legacy() { "impersonate".to_owned() } else { self.mode.verb() };
        Attributes::for_resource(&verb, group, resource, name)
    }

    /// The API group of `users` and `groups`: the core group in the legacy mode.
    fn group(&self) -> &'static str {
        if self.is_legacy() { "" } else { GROUP }
    }

    /// Nodes and service accounts have groups that follow from their names.
    async fn check_user(&self, found: &mut Identity) -> Result<(), StatusError> {
        let groups = &self.wanted.groups;
        let mut asked = self.to(self.group(), "users", &self.wanted.user);
        let mut kind = "";
        if let Some(name) = node(&self.wanted.user).filter(|_| !self.is_legacy()) {
            kind = "node";
            "nodes".clone_into(&mut asked.resource);
            let name = if self.mode == Mode::AssociatedNode { "*" } else { name };
            name.clone_into(&mut asked.name);
            found.groups = vec!["system:nodes".to_owned()];
        }
        if let Some((namespace, name)) = account(&self.wanted.user) {
            kind = "service account";
            "serviceaccounts".clone_into(&mut asked.resource);
            namespace.clone_into(&mut asked.namespace);
            name.clone_into(&mut asked.name);
            if groups.is_empty() {
                found.groups =
                    vec!["system:serviceaccounts".to_owned(), format!("system:serviceaccounts:{namespace}")];
            }
        }
        if !self.is_legacy() && !kind.is_empty() && !groups.is_empty() {
            let why = format!("when impersonating a {kind}, cannot impersonate groups {}", listed(groups));
            return Err(self.forbidden(&asked, &why));
        }
        self.require(&asked).await
    }

    async fn check_groups(&self) -> Result<(), StatusError> {
        let groups = &self.wanted.groups;
        let to = |name: &str| self.to(self.group(), "groups", name);
        if !self.is_legacy() {
            if groups.iter().any(String::is_empty) {
                return Err(self.forbidden(&to(""), "impersonating the empty string group is not allowed"));
            }
            if self.wanted.is_in_group(MASTERS) {
                let why = "impersonating the system:masters group is not allowed";
                return Err(self.forbidden(&to(MASTERS), why));
            }
            if groups.len() >= MANY && self.require(&to("*")).await.is_ok() {
                return Ok(());
            }
        }
        for group in groups {
            self.require(&to(group)).await?;
        }
        Ok(())
    }

    async fn check_extra(&self) -> Result<(), StatusError> {
        let extra = &self.wanted.extra;
        let to = |key: &str, value: &str| Attributes {
            subresource: key.to_owned(),
            ..self.to(GROUP, "userextras", value)
        };
        if !self.is_legacy() {
            if let Some(why) = validate_extra(extra) {
                return Err(self.forbidden(&to("", ""), why));
            }
            let count: usize = extra.values().map(Vec::len).sum();
            if count >= MANY && self.require(&to("*", "*")).await.is_ok() {
                return Ok(());
            }
        }
        for (key, values) in extra {
            for value in values {
                self.require(&to(key, value)).await?;
            }
        }
        Ok(())
    }
}

fn validate_extra(extra: &BTreeMap<String, Vec<String>>) -> Option<&'static str> {
    let is_path = |key: &str| {
        key.split_once('/')
            .is_some_and(|(domain, path)| names::dns_subdomain(domain).is_empty() && !path.is_empty())
    };
    if extra.keys().any(String::is_empty) {
        return Some("impersonating the empty string key in extra is not allowed");
    }
    if !extra.keys().all(|key| is_path(key)) {
        return Some("impersonating an invalid key in extra is not allowed");
    }
    if extra.keys().any(|key| key.to_lowercase() != *key) {
        return Some("impersonating a non-lowercase key in extra is not allowed");
    }
    let empty = extra.values().flatten().any(String::is_empty);
    empty.then_some("impersonating the empty string value in extra is not allowed")
}
