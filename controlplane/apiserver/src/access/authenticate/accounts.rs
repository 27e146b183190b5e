//! Tokens of service accounts: signed by the cluster, worth something only while their account is there.
//!
//! Owns where the keys are, and the checks of signature, issuer and audience.
//!
//! # Invariants
//! - Without files the servers of a cluster share one value of the store.
//! - The first that needs it makes it, and a key that is taken out of it is worth nothing on any server from then on.
//!
//! Source: k8s.io/kubernetes `pkg/serviceaccount/jwt.go`.

use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::Value;

use super::{Keys, Shown, Tokens, claims, common, legacy};
use crate::Refusal;
use crate::access::authorize::listed;
use crate::server::Server;

/// Where the store has the keys. Whoever reads this can speak for every service account, so it is sealed as Secrets are.
pub(crate) const ACCOUNT_KEYS: &str = "/keelson/service-account-keys";
/// How often the keys are looked for while others make them: once is enough, unless somebody deletes them again.
const ATTEMPTS: usize = 3;

/// Who a token speaks for to one of `audiences`; none if it is no token of a service account of this cluster.
///
/// # Errors
/// Upstream's words for what is wrong with it.
pub(super) async fn check(
    tokens: &Tokens,
    server: &Server,
    token: &str,
    audiences: &[String],
) -> Result<Option<Shown>, String> {
    let Some(read) = Read::of(token) else { return Ok(None) };
    let issuer = read.claims["iss"].as_str().unwrap_or_default();
    if issuer != legacy::ISSUER && tokens.settings.names().all(|name| name != issuer) {
        return Ok(None);
    }
    let keys = tokens.keys(server).await.map_err(|refusal| refusal.message)?;
    keys.verify(&read.header, read.message, &read.signature)?;
    let meant = match &read.claims["aud"] {
        Value::String(one) => vec![one.clone()],
        Value::Array(all) => all.iter().filter_map(Value::as_str).map(str::to_owned).collect(),
        _ => Vec::new(),
    };
    let meant = if meant.is_empty() { tokens.settings.audiences.clone() } else { meant };
    let shared = common(&meant, audiences);
    if shared.is_empty() {
        let (meant, wanted) = (listed(&meant), listed(audiences));
        return Err(format!("token audiences {meant} is invalid for the target audiences {wanted}"));
    }
    let who = if issuer == legacy::ISSUER {
        legacy::holder(server, &read.claims, token).await?
    } else {
        claims::holder(server, &read.claims).await?
    };
    Ok(Some(Shown { who, audiences: shared }))
}

/// The parts of a signed token, nothing of which is proven yet.
pub(super) struct Read<'a> {
    pub(super) header: Value,
    pub(super) claims: Value,
    /// What is signed.
    pub(super) message: &'a str,
    pub(super) signature: Vec<u8>,
}

impl Read<'_> {
    pub(super) fn of(token: &str) -> Option<Read<'_>> {
        let (message, signature) = token.rsplit_once('.')?;
        let (header, claims) = message.split_once('.')?;
        let part = |text: &str| BASE64_URL_SAFE_NO_PAD.decode(text).ok();
        let value = |text: &str| serde_json::from_slice::<Value>(&part(text)?).ok();
        Some(Read { header: value(header)?, claims: value(claims)?, message, signature: part(signature)? })
    }
}

impl Tokens {
    /// The keys as they are now.
    ///
    /// # Errors
    /// A store that does not answer, or that holds something else.
    pub(crate) async fn keys(&self, server: &Server) -> Result<Arc<Keys>, Refusal> {
        if let Some(keys) = &self.settings.keys {
            return Ok(Arc::clone(keys));
        }
        let internal = |why: &dyn std::fmt::Display| Refusal::internal(&why.to_string());
        for _ in 0..ATTEMPTS {
            let found = server.store.get(ACCOUNT_KEYS).await.map_err(|error| internal(&error))?.found;
            let Some(kept) = found else {
                let made = Keys::made().map_err(|error| internal(&error))?;
                // Whoever was faster made the keys of all.
                server.store.put(ACCOUNT_KEYS, 0, made.into()).await.map_err(|error| internal(&error))?;
                continue;
            };
            let mut known = self.kept.lock();
            if known.0 != kept.revision {
                *known =
                    (kept.revision, Arc::new(Keys::kept(&kept.value).map_err(|error| internal(&error))?));
            }
            return Ok(Arc::clone(&known.1));
        }
        Err(Refusal::internal("the keys of service accounts do not stay"))
    }
}
