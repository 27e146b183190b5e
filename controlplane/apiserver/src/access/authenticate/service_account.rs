//! Service account token authentication: the signing keys, and the checks of signature, issuer and audience.
//!
//! # Invariants
//! - Without key files, all servers of a cluster share one stored key set; the first server that needs it creates it.
//! - A key that is removed from the set is invalid on every server from then on.
//!
//! Source: k8s.io/kubernetes `pkg/serviceaccount/jwt.go`.

use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::Value;

use super::{Authenticator, Keys, TokenInfo, claims, intersect, legacy};
use crate::StatusError;
use crate::access::authorize::listed;
use crate::server::Server;

/// Store key of the signing keys. They can mint a token for any service account, so they are encrypted like Secrets.
pub(crate) const ACCOUNT_KEYS: &str = "/keelson/service-account-keys";
/// Reads of the key set while other servers create it: one retry is enough, unless it is deleted again.
const ATTEMPTS: usize = 3;

/// Authenticates a token for one of `audiences`; `None` if it is not a service account token of this cluster.
///
/// # Errors
/// The token is invalid; the message is upstream's.
pub(super) async fn authenticate(
    tokens: &Authenticator,
    server: &Server,
    token: &str,
    audiences: &[String],
) -> Result<Option<TokenInfo>, String> {
    let Some(read) = UnverifiedJwt::parse(token) else { return Ok(None) };
    let issuer = read.claims["iss"].as_str().unwrap_or_default();
    if issuer != legacy::ISSUER && tokens.settings.names().all(|name| name != issuer) {
        return Ok(None);
    }
    let keys = tokens.keys(server).await.map_err(|refusal| refusal.message)?;
    keys.verify(&read.header, read.message, &read.signature)?;
    let token_audiences = match &read.claims["aud"] {
        Value::String(one) => vec![one.clone()],
        Value::Array(all) => all.iter().filter_map(Value::as_str).map(str::to_owned).collect(),
        _ => Vec::new(),
    };
    let token_audiences =
        if token_audiences.is_empty() { tokens.settings.audiences.clone() } else { token_audiences };
    let shared = intersect(&token_audiences, audiences);
    if shared.is_empty() {
        let (token_audiences, wanted) = (listed(&token_audiences), listed(audiences));
        return Err(format!(
            "token audiences {token_audiences} is invalid for the target audiences {wanted}"
        ));
    }
    let user_info = if issuer == legacy::ISSUER {
        legacy::validate(server, &read.claims, token).await?
    } else {
        claims::validate(server, &read.claims).await?
    };
    Ok(Some(TokenInfo { user: user_info, audiences: shared }))
}

/// A parsed JWT whose signature is not checked yet.
pub(super) struct UnverifiedJwt<'a> {
    pub(super) header: Value,
    pub(super) claims: Value,
    /// The signing input: header and claims.
    pub(super) message: &'a str,
    pub(super) signature: Vec<u8>,
}

impl UnverifiedJwt<'_> {
    pub(super) fn parse(token: &str) -> Option<UnverifiedJwt<'_>> {
        let (message, signature) = token.rsplit_once('.')?;
        let (header, claims) = message.split_once('.')?;
        let part = |text: &str| BASE64_URL_SAFE_NO_PAD.decode(text).ok();
        let value = |text: &str| serde_json::from_slice::<Value>(&part(text)?).ok();
        Some(UnverifiedJwt {
            header: value(header)?,
            claims: value(claims)?,
            message,
            signature: part(signature)?,
        })
    }
}

impl Authenticator {
    /// The current signing keys.
    ///
    /// # Errors
    /// The store is unavailable, or the stored value is not a key set.
    pub(crate) async fn keys(&self, server: &Server) -> Result<Arc<Keys>, StatusError> {
        if let Some(keys) = &self.settings.keys {
            return Ok(Arc::clone(keys));
        }
        let internal = |why: &dyn std::fmt::Display| StatusError::internal(&why.to_string());
        for _ in 0..ATTEMPTS {
            let found = server.store.get(ACCOUNT_KEYS).await.map_err(|error| internal(&error))?.found;
            let Some(stored) = found else {
                let made = Keys::generate().map_err(|error| internal(&error))?;
                // If another server created them first, its keys win.
                server.store.put(ACCOUNT_KEYS, 0, made.into()).await.map_err(|error| internal(&error))?;
                continue;
            };
            let mut known = self.stored_keys.lock();
            if known.0 != stored.revision {
                *known = (
                    stored.revision,
                    Arc::new(Keys::from_stored(&stored.value).map_err(|error| internal(&error))?),
                );
            }
            return Ok(Arc::clone(&known.1));
        }
        Err(StatusError::internal("the service account signing keys keep being deleted from the store"))
    }
}
