//! Access control: authentication, impersonation, authorization, the review APIs and the default RBAC policy ([`boot`]).
//!
//! # Invariants
//! - An unauthenticated caller gets 401, whatever the request.
//! - A forbidden request is rejected before it can reveal whether the object exists.
//! - Data cached from the store is used only after the store confirms that it is current.
//!
//! Source: k8s.io/apiserver `authentication`, `authorization`.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::Extensions;
use parking_lot::RwLock;
use serde_json::Value;

use crate::StatusError;
use crate::audit::AuditContext;
use crate::request_head::RequestHead;
use crate::server::Server;

pub mod authenticate;
pub mod authorize;
pub mod boot;
pub mod configuration;
mod expression;
pub(crate) mod impersonate;
mod node_keys;
pub(crate) mod review;
mod ttl_cache;

use authenticate::Authenticator;
use authorize::{Authorizer, Roles};
pub(crate) use ttl_cache::{TtlCache, digest};

/// The superuser group.
pub const MASTERS: &str = "system:masters";
/// The group of all authenticated users.
pub const AUTHENTICATED: &str = "system:authenticated";
/// The group of anonymous requests.
pub const UNAUTHENTICATED: &str = "system:unauthenticated";
/// The user of requests without credentials.
pub const ANONYMOUS: &str = "system:anonymous";

/// The caller's identity (upstream's `user.Info`). A listener that authenticates the connection puts it in the request's
/// extensions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// Name of the user.
    pub user: String,
    /// Distinguishes users of the same name; often empty.
    pub uid: String,
    /// Groups of the user, normally including [`AUTHENTICATED`].
    pub groups: Vec<String>,
    /// Extra attributes, e.g. the pod of a service account.
    pub extra: BTreeMap<String, Vec<String>>,
}

impl Identity {
    /// An authenticated user with these groups.
    pub fn new(user: impl Into<String>, groups: impl IntoIterator<Item = String>) -> Identity {
        let mut groups: Vec<String> = groups.into_iter().collect();
        if !groups.iter().any(|group| group == AUTHENTICATED) {
            groups.push(AUTHENTICATED.to_owned());
        }
        Identity { user: user.into(), groups, ..Identity::default() }
    }

    /// The anonymous user.
    pub fn anonymous() -> Identity {
        Identity {
            user: ANONYMOUS.to_owned(),
            groups: vec![UNAUTHENTICATED.to_owned()],
            ..Identity::default()
        }
    }

    /// Adds [`AUTHENTICATED`], unless the user is anonymous or already in that group or in [`UNAUTHENTICATED`].
    pub(crate) fn with_authenticated_group(mut self) -> Identity {
        if self.user != ANONYMOUS && !self.is_in_group(AUTHENTICATED) && !self.is_in_group(UNAUTHENTICATED) {
            self.groups.push(AUTHENTICATED.to_owned());
        }
        self
    }

    /// Whether the user is in a group.
    pub fn is_in_group(&self, group: &str) -> bool {
        self.groups.iter().any(|held| held == group)
    }
}

/// Request extension: the client presented a certificate that does not authenticate it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UntrustedCertificate;

/// Request extension: the common name of a front proxy's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FrontProxy(pub String);

/// A server's authenticator and authorizers.
pub(crate) struct Access {
    pub(crate) roles: Roles,
    /// The authorizer chain, in order.
    pub(crate) authorizers: RwLock<Arc<[Authorizer]>>,
    pub(crate) authenticator: Authenticator,
    pub(crate) node_connections: node_keys::NodeConnections,
}

impl Access {
    /// The current chain: the configuration file may be reloaded.
    pub(crate) fn authorizers(&self) -> Arc<[Authorizer]> {
        Arc::clone(&self.authorizers.read())
    }
}

impl Server {
    /// The user that a request runs as.
    ///
    /// # Errors
    /// Authentication failed, or impersonation is forbidden.
    pub(crate) async fn authenticate_and_impersonate(
        &self,
        asked: &RequestHead,
        headers: &http::HeaderMap,
        extensions: &Extensions,
    ) -> Result<Identity, StatusError> {
        let trail = extensions.get::<AuditContext>();
        let who = self.access.authenticator.authenticate_request(self, headers, extensions).await;
        let open = &self.access.authenticator.settings.anonymous_paths;
        let who = who.filter(|who| who.user != ANONYMOUS || open.is_empty() || open.contains(&asked.path));
        let who = match who {
            Some(mut who) => self.check_node_key(&mut who, extensions).await.map(|()| who),
            None => Err(StatusError::unauthorized("Unauthorized")),
        };
        if let (Err(_), Some(trail)) = (&who, trail) {
            trail.rejected_early(asked);
        }
        let who = who?;
        if let Some(trail) = trail {
            trail.received(asked, &who);
        }
        impersonate::effective_user(self, who, headers, asked, trail).await
    }

    /// Signs a service account token with these claims, for token Secrets.
    ///
    /// # Errors
    /// An unavailable store; no key to sign with.
    pub async fn sign(&self, claims: &Value) -> Result<String, StatusError> {
        let token = self.access.authenticator.keys(self).await?.sign(claims);
        token.ok_or_else(|| StatusError::internal("there is no key to sign with"))
    }
}
