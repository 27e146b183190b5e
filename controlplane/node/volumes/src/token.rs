//! Service account tokens of projected volumes.
//!
//! # Invariants
//! - A token is renewed after 80 % of its life or after a day, whichever is first, less up to ten seconds.
//! - A restarted agent keeps the token that is in the volume, and learns its age from its claims.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/token/token_manager.go`.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use keelson_client::{Clock, Timestamp};
use serde_json::{Value, json};

use crate::manifest::{Manifest, Token, is_name};
use crate::objects::Api;

/// The API's default of `expirationSeconds`.
const LIFE_SECONDS: u64 = 3600;
const AGE_SECONDS_MAX: u64 = 24 * 3600;
const JITTER_SECONDS_MAX: u64 = 10;

/// A token and the time of its renewal.
pub(crate) struct Issued {
    pub(crate) token: Vec<u8>,
    pub(crate) renew_at: Timestamp,
}

impl Issued {
    /// Requests a token that is bound to a pod.
    pub(crate) async fn request(api: &Api, pod: &Manifest, wanted: &Token) -> Result<Issued, String> {
        let (metadata, account) = (&pod.metadata, &pod.spec.service_account_name);
        if !is_name(account) {
            return Err(format!(
                "failed to fetch token: spec.serviceAccountName {account:?} names no service account"
            ));
        }
        let life = wanted.expiration_seconds.unwrap_or(LIFE_SECONDS);
        let audiences: Vec<&String> =
            [&wanted.audience].into_iter().filter(|audience| !audience.is_empty()).collect();
        let request = json!({
            "apiVersion": "authentication.k8s.io/v1",
            "kind": "TokenRequest",
            "spec": {
                "audiences": audiences,
                "expirationSeconds": life,
                "boundObjectRef": { "apiVersion": "v1", "kind": "Pod", "name": metadata.name, "uid": metadata.uid },
            },
        });
        let path = format!("/api/v1/namespaces/{}/serviceaccounts/{account}/token", metadata.namespace);
        let asked_at = api.clock.now();
        let response =
            api.create(&path, &request).await.map_err(|error| format!("failed to fetch token: {error}"))?;
        let token = response["status"]["token"].as_str().filter(|token| !token.is_empty());
        let token = token.ok_or("failed to fetch token: the response has none")?;
        // The server may shorten the life. Our own clock measures it, so a skew does not matter.
        let life = response["spec"]["expirationSeconds"].as_u64().map_or(life, |granted| granted.min(life));
        Ok(Issued { token: token.into(), renew_at: renewal(asked_at, life, &*api.clock) })
    }

    /// A token that an earlier agent wrote; `None` if it is no JWT.
    pub(crate) fn adopt(token: Vec<u8>, wanted: &Token, clock: &dyn Clock) -> Option<Issued> {
        let claims = URL_SAFE_NO_PAD.decode(token.split(|byte| *byte == b'.').nth(1)?).ok()?;
        let claims: Value = serde_json::from_slice(&claims).ok()?;
        let (issued, expires) = (claims["iat"].as_i64()?, claims["exp"].as_i64()?);
        // The server extends the default token to a year, for clients that never reload it.
        let life = u64::try_from(expires.checked_sub(issued)?)
            .ok()?
            .min(wanted.expiration_seconds.unwrap_or(LIFE_SECONDS));
        let issued = Some(Timestamp::from_seconds(issued))
            .filter(|issued| *issued <= clock.now() + Duration::from_secs(60))?;
        Some(Issued { token, renew_at: renewal(issued, life, clock) })
    }
}

fn renewal(issued: Timestamp, life_seconds: u64, clock: &dyn Clock) -> Timestamp {
    let mut random = [0];
    clock.random(&mut random);
    let age = (life_seconds - life_seconds / 5).min(AGE_SECONDS_MAX);
    // At least a second, so that no response can cause a busy loop.
    issued + Duration::from_secs(age.saturating_sub(u64::from(random[0]) % JITTER_SECONDS_MAX).max(1))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestClock, jwt};

    #[test]
    fn a_token_is_renewed_after_four_fifths_of_its_life_or_a_day() {
        let clock = TestClock::new();
        let now = clock.now();
        let age = |granted: i64, asked: u64| {
            let wanted = Token { expiration_seconds: Some(asked), ..Token::default() };
            let token = jwt(now.seconds(), now.seconds() + granted).into_bytes();
            Issued::adopt(token, &wanted, &*clock).unwrap().renew_at.since(now).as_secs()
        };
        assert!((471..=480).contains(&age(600, 3600)));
        assert!((2877..=2886).contains(&age(365 * 86_400, 3607)));
        assert!((86_391..=86_400).contains(&age(30 * 86_400, 30 * 86_400)));
        for token in
            [String::new(), "a.b.c".to_owned(), jwt(5, 4), jwt(i64::MIN, i64::MAX), jwt(i64::MAX, i64::MAX)]
        {
            assert!(Issued::adopt(token.into_bytes(), &Token::default(), &*clock).is_none());
        }
    }
}
