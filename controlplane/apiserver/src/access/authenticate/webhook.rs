//! Webhook token authentication. It is tried last, since it costs a request.
//!
//! # Invariants
//! - A response is cached for the configured TTL, keyed by a digest of the token and a secret of this process.
//! - An unreachable webhook authenticates nobody.
//!
//! Source: k8s.io/apiserver `plugin/pkg/authenticator/token/webhook`, `authentication/token/cache`.

use std::fmt;
use std::time::Duration;

use keelson_schema::{Object, Text, Value};
use parking_lot::Mutex;

use super::{TokenInfo, intersect};
use crate::access::Identity;
use crate::access::review::{listed, read_user, texts};
use crate::access::ttl_cache::{TtlCache, digest};
use crate::metadata;
use crate::outgoing::{INITIAL_BACKOFF, Peer, ReviewKind};
use crate::server::Server;

/// The configuration of a token webhook.
#[derive(Clone, Debug)]
pub struct TokenWebhookSettings {
    /// The webhook's URL.
    pub url: String,
    /// TLS settings and credentials.
    pub peer: Peer,
    /// Whether reviews are sent as v1 rather than v1beta1.
    pub is_v1: bool,
    /// How long a response is cached.
    pub cache_ttl: Duration,
}

/// Timeout of one call.
const TIMEOUT: Duration = Duration::from_secs(30);

pub struct TokenWebhook {
    settings: TokenWebhookSettings,
    cache: TtlCache<Option<TokenInfo>>,
    /// Salts the cache keys; generated on first use.
    secret: Mutex<Option<[u8; 32]>>,
}

impl fmt::Debug for TokenWebhook {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("TokenWebhook").field("settings", &self.settings).finish_non_exhaustive()
    }
}

impl TokenWebhook {
    /// Creates the authenticator with an empty cache.
    pub fn new(settings: TokenWebhookSettings) -> TokenWebhook {
        TokenWebhook { settings, cache: TtlCache::default(), secret: Mutex::default() }
    }

    /// Authenticates a token for one of `audiences`; `implied` applies if the response names no audience.
    pub(super) async fn authenticate(
        &self,
        server: &Server,
        token: &str,
        audiences: &[String],
        implied: &[String],
    ) -> Result<Option<TokenInfo>, String> {
        let secret = self.secret(server);
        let parts = [&secret[..], token.as_bytes()].into_iter();
        let key = digest(parts.chain(audiences.iter().map(String::as_bytes)));
        let now = server.ambient.uptime();
        if let Some(known) = self.cache.get(&key, now) {
            return Ok(known);
        }
        let shown = self.review(server, token, audiences, implied).await?;
        self.cache.insert(key, shown.clone(), now, self.settings.cache_ttl);
        Ok(shown)
    }

    fn secret(&self, server: &Server) -> [u8; 32] {
        *self.secret.lock().get_or_insert_with(|| {
            let mut made = [0; 32];
            server.ambient.random(&mut made);
            made
        })
    }

    async fn review(
        &self,
        server: &Server,
        token: &str,
        audiences: &[String],
        implied: &[String],
    ) -> Result<Option<TokenInfo>, String> {
        let TokenWebhookSettings { url, peer, is_v1: is_stable, .. } = &self.settings;
        let version = if *is_stable { "v1" } else { "v1beta1" };
        let form = ReviewKind { group: "authentication.k8s.io", version, kind: "TokenReview" };
        let mut review = Object::new();
        let spec = review.child("spec");
        metadata::set(spec, "token", token);
        spec.set(Text::fixed("audiences"), texts(audiences));
        let response = server
            .outgoing
            .review_with_retries(&*server.ambient, peer, url, (form, &review), TIMEOUT, INITIAL_BACKOFF)
            .await;
        let response = response.map_err(|error| {
            tracing::warn!(%error, "failed to call the authentication webhook");
            error.to_string()
        })?;
        let status = response.object("status").cloned().unwrap_or_default();
        let token_audiences = listed(&status, "audiences");
        let shared =
            intersect(audiences, if token_audiences.is_empty() { implied } else { &token_audiences });
        if shared.is_empty() {
            return Ok(None);
        }
        if status.get("authenticated").and_then(Value::as_bool) != Some(true) {
            return match status.str("error").unwrap_or_default() {
                "" => Ok(None),
                why => Err(why.to_owned()),
            };
        }
        let user = status.object("user").cloned().unwrap_or_default();
        let user_info: Identity = read_user(&user, "username");
        Ok(Some(TokenInfo { user: user_info, audiences: shared }))
    }
}
