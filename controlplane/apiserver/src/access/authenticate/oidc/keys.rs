//! The remote key set of an OIDC issuer: discovery, fetching and caching.
//!
//! # Invariants
//! - Keys are fetched again when no cached key verifies a token, since issuers rotate their keys.
//! - Forged tokens cause at most one fetch every few seconds, however many arrive.
//!
//! Source: go-oidc `jwks.go`; OpenID Connect Discovery 1.0.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, StatusCode};
use keelson_schema::go::quoted;
use parking_lot::Mutex;
use serde_json::Value;

use super::IssuerSettings;
use super::jwk::Key;
use crate::access::authenticate::service_account::UnverifiedJwt;
use crate::outgoing::Peer;
use crate::server::Server;

/// Minimum time between two fetches.
const REFETCH_INTERVAL_MIN: Duration = Duration::from_secs(5);
/// Timeout of a request to the issuer.
const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Keys {
    cached: Mutex<CachedKeys>,
    /// Held during a fetch, so that concurrent callers share it.
    fetching: tokio::sync::Mutex<()>,
}

#[derive(Clone, Default)]
struct CachedKeys {
    /// Empty until discovery has succeeded.
    jwks_uri: String,
    keys: Arc<Vec<Key>>,
    /// Time of the last fetch attempt.
    fetched_at: Option<Duration>,
}

impl fmt::Debug for Keys {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let known = self.cached.lock();
        let ids: Vec<_> = known.keys.iter().map(|key| key.id.as_str()).collect();
        out.debug_tuple("Keys").field(&ids).finish()
    }
}

impl Keys {
    /// Checks that one of the keys signed a token.
    pub(super) async fn verify(
        &self,
        server: &Server,
        settings: &IssuerSettings,
        algorithm: &str,
        token: &UnverifiedJwt<'_>,
    ) -> Result<(), String> {
        let id = token.header["kid"].as_str().unwrap_or_default();
        let is_signed = |known: &CachedKeys| {
            let mut named = known.keys.iter().filter(|key| id.is_empty() || key.id == id);
            named.any(|key| key.verifies(algorithm, token.message.as_bytes(), &token.signature))
        };
        if is_signed(&self.cached.lock()) {
            return Ok(());
        }
        let _only = self.fetching.lock().await;
        let mut known = self.cached.lock().clone();
        let now = server.ambient.uptime();
        if known.fetched_at.is_none_or(|asked| now >= asked + REFETCH_INTERVAL_MIN) {
            known.fetched_at = Some(now);
            let fetched = fetch(server, settings, &mut known).await;
            *self.cached.lock() = known.clone();
            fetched.map_err(|why| format!("fetching keys {why}"))?;
        }
        if is_signed(&known) { Ok(()) } else { Err("failed to verify id token signature".to_owned()) }
    }
}

async fn fetch(server: &Server, settings: &IssuerSettings, known: &mut CachedKeys) -> Result<(), String> {
    if known.jwks_uri.is_empty() {
        let usual = || format!("{}/.well-known/openid-configuration", settings.url.trim_end_matches('/'));
        let place = Some(settings.discovery_url.clone()).filter(|url| !url.is_empty()).unwrap_or_else(usual);
        let document = get(server, settings, &place).await?;
        let issuer = document["issuer"].as_str().unwrap_or_default();
        if issuer != settings.url {
            let (expected, found) = (quoted(&settings.url), quoted(issuer));
            let why = "oidc: issuer did not match the issuer returned by provider, expected";
            return Err(format!("{why} {expected} got {found}"));
        }
        document["jwks_uri"].as_str().unwrap_or_default().clone_into(&mut known.jwks_uri);
    }
    let document = get(server, settings, &known.jwks_uri).await?;
    let keys = document["keys"].as_array().ok_or("oidc: failed to decode keys")?;
    known.keys = Arc::new(keys.iter().filter_map(Key::read).collect());
    Ok(())
}

/// A document of the issuer.
async fn get(server: &Server, settings: &IssuerSettings, url: &str) -> Result<Value, String> {
    let peer = Peer { ca_bundle: settings.ca_bundle.clone(), ..Peer::default() };
    let request = Request::get(url).body(Bytes::new()).map_err(|error| error.to_string())?;
    let response = server.outgoing.send(&*server.ambient, &peer, request, TIMEOUT).await;
    let response = response.map_err(|error| error.to_string())?;
    if response.status() != StatusCode::OK {
        return Err(format!("{url} returned {}", response.status()));
    }
    serde_json::from_slice(response.body()).map_err(|error| format!("{url} returned invalid JSON: {error}"))
}
