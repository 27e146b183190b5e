//! Authentication, in this order: front proxy headers, client certificate, bearer token, anonymous.
//!
//! # Invariants
//! - An invalid token is rejected, even where anonymous requests are allowed.
//! - Tokens are never logged.
//!
//! Source: k8s.io/apiserver `authentication/request`; k8s.io/kubernetes `pkg/kubeapiserver/authenticator/config.go`.

mod bootstrap;
mod claims;
mod headers;
mod keys;
mod legacy;
pub(crate) mod lookup;
mod oidc;
mod openid_metadata;
mod service_account;
mod signature_cache;
mod token_file;
mod webhook;

pub(crate) use claims::{Claims, NameAndUid};
pub use headers::ProxyHeaders;
pub(crate) use headers::{extra, header_values, without_token};
pub use keys::{KeyError, Keys};
pub(super) use oidc::Expressions;
pub use oidc::{ClaimMappings, Issuer, IssuerSettings, Mapping};
pub(crate) use openid_metadata::serve_openid_metadata;
pub(crate) use service_account::ACCOUNT_KEYS;
pub use token_file::{TokenFileError, parse_token_file};
pub use webhook::{TokenWebhook, TokenWebhookSettings};

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use http::{Extensions, HeaderMap};
use keelson_schema::special::time::{self, Precision};
use parking_lot::{Mutex, RwLock};

use super::{ANONYMOUS, FrontProxy, Identity, UntrustedCertificate};
use crate::server::Server;

/// The key in `extra` that identifies the credential used.
pub const CREDENTIAL: &str = "authentication.kubernetes.io/credential-id";

/// Authentication settings.
#[derive(Clone)]
pub struct Settings {
    /// Issuer of service account tokens: the base URL for OIDC discovery.
    pub issuer: String,
    /// Previous issuers, whose tokens are still accepted.
    pub previous_issuers: Vec<String>,
    /// URL of the issuer's key set, if it is not this server's.
    pub jwks_uri: String,
    /// Audiences that this server accepts; defaults to the issuers.
    pub audiences: Vec<String>,
    /// Keys of service account tokens; without them the servers generate one and share it through the store.
    pub keys: Option<Arc<Keys>>,
    /// Static users by token; see [`parse_token_file`].
    pub tokens: HashMap<String, Identity>,
    /// Whether bootstrap tokens are accepted.
    pub bootstrap: bool,
    /// External OIDC issuers.
    pub issuers: Vec<Arc<Issuer>>,
    /// The webhook for tokens that no other authenticator accepts.
    pub webhook: Option<Arc<TokenWebhook>>,
    /// Whether requests without credentials are accepted as `system:anonymous`.
    pub anonymous: bool,
    /// Paths open to anonymous requests; empty for all.
    pub anonymous_paths: Vec<String>,
    /// The `anonymous` section of the configuration file, if any: it cannot change while the server runs.
    pub anonymous_by_file: Option<(bool, Vec<String>)>,
    /// Front proxy headers.
    pub proxy_headers: ProxyHeaders,
    /// Maximum lifetime of service account tokens in seconds; `None` for no limit.
    pub lifetime_max: Option<i64>,
    /// Whether injected pod tokens are extended to a year, for clients that do not reload them.
    pub extend_expiration: bool,
}

/// Omits the tokens.
impl fmt::Debug for Settings {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = (&self.issuer, &self.audiences, &self.keys, self.anonymous);
        out.debug_tuple("Settings").field(&shown).finish()
    }
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            issuer: "https://kubernetes.default.svc.cluster.local".to_owned(),
            previous_issuers: Vec::new(),
            jwks_uri: String::new(),
            audiences: Vec::new(),
            keys: None,
            tokens: HashMap::new(),
            bootstrap: false,
            issuers: Vec::new(),
            webhook: None,
            anonymous: false,
            anonymous_paths: Vec::new(),
            anonymous_by_file: None,
            proxy_headers: ProxyHeaders::default(),
            lifetime_max: None,
            extend_expiration: true,
        }
    }
}

impl Settings {
    /// All names of the issuer of service account tokens, the present one first.
    fn names(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.issuer).chain(&self.previous_issuers).map(String::as_str)
    }
}

/// Authenticates requests and tokens.
pub(crate) struct Authenticator {
    pub(crate) settings: Settings,
    /// OIDC issuers from the settings, or from the reloaded configuration file.
    issuers: RwLock<Arc<[Arc<Issuer>]>>,
    /// The stored key set, cached with its revision.
    stored_keys: Mutex<(u64, Arc<Keys>)>,
}

impl fmt::Debug for Authenticator {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Tokens").field("issuer", &self.settings.issuer).finish_non_exhaustive()
    }
}

/// An authenticated token: its user, and the requested audiences for which it is valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TokenInfo {
    pub(crate) user: Identity,
    pub(crate) audiences: Vec<String>,
}

impl Authenticator {
    pub(crate) fn new(mut settings: Settings) -> Authenticator {
        if settings.audiences.is_empty() {
            settings.audiences = settings.names().map(str::to_owned).collect();
        }
        let issuers = RwLock::new(settings.issuers.as_slice().into());
        Authenticator { settings, issuers, stored_keys: Mutex::default() }
    }

    /// Replaces the OIDC issuers.
    pub(crate) fn set_issuers(&self, issuers: Vec<Arc<Issuer>>) {
        *self.issuers.write() = issuers.into();
    }

    /// The caller's identity; `None` if authentication fails. The extensions hold the result of the TLS handshake.
    pub(super) async fn authenticate_request(
        &self,
        server: &Server,
        headers: &HeaderMap,
        extensions: &Extensions,
    ) -> Option<Identity> {
        let known = extensions.get::<Identity>();
        match self.authenticate_credentials(server, headers, extensions).await {
            Ok(Some(user_info)) => Some(user_info),
            Ok(None) => known.cloned().or_else(|| self.settings.anonymous.then(Identity::anonymous)),
            Err(why) => {
                tracing::debug!(why, "unable to authenticate the request");
                None
            }
        }
    }

    /// The caller's identity; `None` if the request has no credentials.
    async fn authenticate_credentials(
        &self,
        server: &Server,
        headers: &HeaderMap,
        extensions: &Extensions,
    ) -> Result<Option<Identity>, String> {
        let mut refused = extensions
            .get::<UntrustedCertificate>()
            .map(|_| "x509: certificate signed by unknown authority".to_owned());
        if let Some(FrontProxy(name)) = extensions.get() {
            match self.settings.proxy_headers.authenticate(name, headers) {
                Ok(Some(user_info)) => return Ok(Some(user_info)),
                Ok(None) => {}
                Err(why) => refused = Some(why),
            }
        }
        if let Some(known) = extensions.get::<Identity>().filter(|known| known.user != ANONYMOUS) {
            return Ok(Some(known.clone()));
        }
        if let Some(token) = headers::token(headers)? {
            let shown = self.authenticate_token(server, &token, &self.settings.audiences).await?;
            return shown.map(|shown| Some(shown.user)).ok_or_else(|| "invalid bearer token".to_owned());
        }
        refused.map_or(Ok(None), Err)
    }

    /// Authenticates a token for one of `audiences`; `None` if no authenticator recognizes it.
    ///
    /// # Errors
    /// A recognized but invalid token, with upstream's message.
    pub(crate) async fn authenticate_token(
        &self,
        server: &Server,
        token: &str,
        audiences: &[String],
    ) -> Result<Option<TokenInfo>, String> {
        let mut errors: Vec<String> = Vec::new();
        for source in TokenSource::ALL {
            match self.authenticate_token_with(source, server, token, audiences).await {
                Ok(Some(TokenInfo { user: user_info, audiences })) => {
                    return Ok(Some(TokenInfo { user: user_info.with_authenticated_group(), audiences }));
                }
                Ok(None) => {}
                Err(why) if errors.contains(&why) => {}
                Err(why) => errors.push(why),
            }
        }
        if errors.is_empty() { Ok(None) } else { Err(errors.join(", ")) }
    }

    async fn authenticate_token_with(
        &self,
        source: TokenSource,
        server: &Server,
        token: &str,
        audiences: &[String],
    ) -> Result<Option<TokenInfo>, String> {
        // Most tokens have no audience; they are valid for this server's audiences.
        let implied = || intersect(&self.settings.audiences, audiences);
        let to_implied = |user_info: Option<Identity>| {
            user_info.map(|user_info| TokenInfo { user: user_info, audiences: implied() })
        };
        match source {
            TokenSource::ServiceAccount => {
                service_account::authenticate(self, server, token, audiences).await
            }
            TokenSource::Webhook => match &self.settings.webhook {
                Some(webhook) => {
                    webhook.authenticate(server, token, audiences, &self.settings.audiences).await
                }
                None => Ok(None),
            },
            _ if implied().is_empty() => Ok(None),
            TokenSource::File => Ok(to_implied(self.settings.tokens.get(token).cloned())),
            TokenSource::Bootstrap if self.settings.bootstrap => {
                bootstrap::authenticate(server, token).await.map(to_implied)
            }
            TokenSource::Bootstrap => Ok(None),
            TokenSource::Oidc => {
                let issuers = Arc::clone(&self.issuers.read());
                for issuer in &*issuers {
                    if let Some(user_info) = issuer.authenticate(server, token).await? {
                        return Ok(to_implied(Some(user_info)));
                    }
                }
                Ok(None)
            }
        }
    }
}

/// The token authenticators.
#[derive(Clone, Copy, Debug)]
enum TokenSource {
    File,
    ServiceAccount,
    Bootstrap,
    Oidc,
    Webhook,
}

impl TokenSource {
    /// In upstream's order.
    const ALL: [TokenSource; 5] = [
        TokenSource::File,
        TokenSource::ServiceAccount,
        TokenSource::Bootstrap,
        TokenSource::Oidc,
        TokenSource::Webhook,
    ];
}

/// The intersection of two lists, in the order of the first.
fn intersect(one: &[String], other: &[String]) -> Vec<String> {
    one.iter().filter(|text| other.contains(text)).cloned().collect()
}

/// Seconds since 1970.
pub(crate) fn now(server: &Server) -> i64 {
    time::parse(&server.ambient.now(), Precision::Second).map_or(0, |now| now.seconds)
}

/// Compares two secrets in constant time.
fn is_equal(one: &[u8], other: &[u8]) -> bool {
    aws_lc_rs::constant_time::verify_slices_are_equal(one, other).is_ok()
}
