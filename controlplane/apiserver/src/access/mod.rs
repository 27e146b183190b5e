//! Who asks, and whether they may.
//!
//! Owns [`Identity`], how it is found out ([`authenticate`]), acting as another ([`impersonate`]), the judgement ([`authorize`]),
//! questions about both ([`review`]) and the roles every cluster has ([`boot`]).
//!
//! # Invariants
//! - Who is not known is told so, whatever they ask for.
//! - What is not allowed is refused before it is said whether it exists.
//! - Nothing that was derived from the store is used unless the store shows that it still holds.
//!
//! Source: k8s.io/apiserver `authentication`, `authorization`.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::Extensions;
use parking_lot::RwLock;
use serde_json::Value;

use crate::Refusal;
use crate::asked::Asked;
use crate::audit::Trail;
use crate::server::Server;

pub mod authenticate;
pub mod authorize;
pub mod boot;
pub mod configuration;
mod expression;
pub(crate) mod impersonate;
mod remembered;
pub(crate) mod review;

use authenticate::Tokens;
use authorize::{Authorizer, Roles};
pub(crate) use remembered::{Remembered, digest};

/// The group of those who may do everything.
pub const MASTERS: &str = "system:masters";
/// The group of everybody who is known.
pub const AUTHENTICATED: &str = "system:authenticated";
/// The group of everybody else.
pub const UNAUTHENTICATED: &str = "system:unauthenticated";
/// Who shows nothing.
pub const ANONYMOUS: &str = "system:anonymous";

/// Who asks. A listener that knows puts it into the request's extensions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// Name of the user.
    pub user: String,
    /// What tells users of one name apart; often empty.
    pub uid: String,
    /// Groups of the user; [`AUTHENTICATED`] is one of everybody's.
    pub groups: Vec<String>,
    /// What else is known, e.g. the pod of a service account.
    pub extra: BTreeMap<String, Vec<String>>,
}

impl Identity {
    /// A user who is known, of some groups.
    pub fn new(user: impl Into<String>, groups: impl IntoIterator<Item = String>) -> Identity {
        let mut groups: Vec<String> = groups.into_iter().collect();
        if !groups.iter().any(|group| group == AUTHENTICATED) {
            groups.push(AUTHENTICATED.to_owned());
        }
        Identity { user: user.into(), groups, ..Identity::default() }
    }

    /// Somebody who shows nothing, where that is allowed.
    pub fn anonymous() -> Identity {
        Identity {
            user: ANONYMOUS.to_owned(),
            groups: vec![UNAUTHENTICATED.to_owned()],
            ..Identity::default()
        }
    }

    /// With the group of everybody who is known, unless somebody said already whether they are.
    pub(crate) fn known(mut self) -> Identity {
        if self.user != ANONYMOUS && !self.is_of(AUTHENTICATED) && !self.is_of(UNAUTHENTICATED) {
            self.groups.push(AUTHENTICATED.to_owned());
        }
        self
    }

    /// Whether the user is in a group.
    pub fn is_of(&self, group: &str) -> bool {
        self.groups.iter().any(|held| held == group)
    }
}

/// In a request's extensions: a certificate was shown that says nothing about its user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stranger;

/// In a request's extensions: the common name of a proxy that may say for whom it asks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FrontProxy(pub String);

/// What a server knows of users and rights besides what is in the store.
pub(crate) struct Access {
    pub(crate) roles: Roles,
    /// Who judges requests, in this order.
    pub(crate) authorizers: RwLock<Arc<[Authorizer]>>,
    pub(crate) tokens: Tokens,
}

impl Access {
    /// Those who judge now: a file may name others while the server runs.
    pub(crate) fn authorizers(&self) -> Arc<[Authorizer]> {
        Arc::clone(&self.authorizers.read())
    }
}

impl Server {
    /// Who a request is done for.
    ///
    /// # Errors
    /// Nobody known; somebody who may not be whom they name.
    pub(crate) async fn recognised(
        &self,
        asked: &Asked,
        headers: &http::HeaderMap,
        extensions: &Extensions,
    ) -> Result<Identity, Refusal> {
        let trail = extensions.get::<Trail>();
        let who = self.access.tokens.identity(self, headers, extensions).await;
        let open = &self.access.tokens.settings.anonymous_paths;
        let who = who.filter(|who| who.user != ANONYMOUS || open.is_empty() || open.contains(&asked.path));
        let Some(who) = who else {
            if let Some(trail) = trail {
                trail.refused_early(asked);
            }
            return Err(Refusal::unauthorized("Unauthorized"));
        };
        if let Some(trail) = trail {
            trail.received(asked, &who);
        }
        impersonate::effective(self, who, headers, asked, trail).await
    }

    /// A signed token of a service account, with these claims: for whoever writes tokens into Secrets.
    ///
    /// # Errors
    /// A store that does not answer; no key to sign with.
    pub async fn sign(&self, claims: &Value) -> Result<String, Refusal> {
        let token = self.access.tokens.keys(self).await?.sign(claims);
        token.ok_or_else(|| Refusal::internal("there is no key to sign with"))
    }
}
