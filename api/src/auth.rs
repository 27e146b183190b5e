//! Authentication and authorization of requests: [`Credentials`], tokens and passwords.
//!
//! Users, roles and their permissions are replicated state ([`keelson_mvcc::auth`]).
//!
//! # Invariants
//! - A read is judged by the users and roles of the very view it reads.
//! - A write is judged where it is applied.
//! - A request without credentials costs two look-ups in its headers while authentication is off, and nothing else.
//! - Secrets are in no log and no entry of the replicated log.
//!
//! Source: etcd 3.7 `server/auth`, `server/etcdserver/api/v3rpc/auth.go`.

mod gate;
mod jwt;
mod keys;
mod password;
mod tokens;

use std::sync::Arc;

use http::{Extensions, HeaderMap, HeaderName, HeaderValue};
use keelson_edge::tls::PeerIdentity;
use keelson_mvcc::auth::{Auth, Caller};

use crate::options::ApiOptions;

pub use jwt::Jwt;
pub use keys::TokenKeyError;
pub(crate) use password::Passwords;
pub(crate) use tokens::{Tokens, new_prefix};

/// Where the clients' libraries put the token.
const TOKEN: HeaderName = HeaderName::from_static("token");
/// Where the JSON gateway puts it.
const AUTHORIZATION: HeaderName = HeaderName::from_static("authorization");
/// Says that a request came through a JSON gateway, whose certificate is not the user's.
const GATEWAY: HeaderName = HeaderName::from_static("grpcgateway-accept");

/// How logged-in users show who they are.
#[derive(Clone, Debug, Default)]
pub enum TokenKind {
    /// Random tokens every member keeps in memory.
    #[default]
    Simple,
    /// Signed tokens nobody keeps.
    Jwt(Arc<Jwt>),
}

/// What a request shows of its sender, not yet checked.
#[derive(Clone, Debug)]
pub(crate) struct Credentials {
    token: Option<HeaderValue>,
    certificate: Option<Arc<PeerIdentity>>,
}

impl Credentials {
    /// `None` for a request that shows nothing.
    pub(crate) fn of(
        options: &ApiOptions,
        headers: &HeaderMap,
        extensions: &Extensions,
    ) -> Option<Box<Self>> {
        let token = headers.get(TOKEN).or_else(|| headers.get(AUTHORIZATION));
        let certificate = match options.client_cert_auth {
            true if !headers.contains_key(GATEWAY) => extensions.get::<Arc<PeerIdentity>>(),
            _ => None,
        };
        (token.is_some() || certificate.is_some())
            .then(|| Box::new(Credentials { token: token.cloned(), certificate: certificate.cloned() }))
    }

    /// Those of a user whom nobody has to ask.
    pub(crate) fn named(user: &str) -> Self {
        let identity = PeerIdentity { common_name: user.to_owned(), ..PeerIdentity::default() };
        Credentials { token: None, certificate: Some(Arc::new(identity)) }
    }

    /// The token; bytes that are no text are as good as no token anybody was given.
    fn token(&self) -> Option<&str> {
        let text = self.token.as_ref()?.to_str().unwrap_or_default();
        Some(text.strip_prefix("Bearer ").unwrap_or(text))
    }
}

/// A user whose credentials were found right.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    user: String,
    /// Tokens of the signed kind say themselves what they count for.
    revision: Option<u64>,
}

impl Identity {
    /// The caller at the newest users and roles this member knows.
    fn caller(&self, auth: &Auth) -> Caller {
        Caller { user: self.user.clone(), auth_revision: self.revision.unwrap_or_else(|| auth.revision()) }
    }
}
