//! OpenID Connect token authentication.
//!
//! # Invariants
//! - A token is valid only with a signature by one of its issuer's keys, for one of the audiences, within its lifetime, and with
//!   all required claims.
//! - Tokens of other issuers are ignored.
//!
//! Source: k8s.io/apiserver `plugin/pkg/authenticator/token/oidc`; go-oidc `verify.go`.

mod claims;
mod expressions;
mod jwk;
mod keys;

pub use claims::{Claims as ClaimMappings, Mapping};
pub(in crate::access) use expressions::Expressions;

use bytes::Bytes;
use keelson_schema::go::quoted;
use keelson_schema::special::time::{self, Instant, Precision};
use serde_json::Value;

use super::service_account::UnverifiedJwt;
use crate::access::Identity;
use crate::access::authorize::listed;
use crate::server::Server;
use keys::Keys;

/// Google once wrote its name without a scheme.
const GOOGLE: (&str, &str) = ("accounts.google.com", "https://accounts.google.com");
/// How far the clock of an issuer may be ahead.
const LEEWAY_SECONDS: i64 = 60;

/// The configuration of an OIDC issuer.
#[derive(Clone, Debug, Default)]
pub struct IssuerSettings {
    /// Issuer URL, the base for discovery.
    pub url: String,
    /// Overrides the discovery URL unless empty.
    pub discovery_url: String,
    /// CA certificates as PEM; if empty, the system's roots.
    pub ca_bundle: Bytes,
    /// Accepted audiences.
    pub audiences: Vec<String>,
    /// Accepted signing algorithms, e.g. `RS256`.
    pub algorithms: Vec<String>,
    /// The mapping from claims to a user.
    pub claims: ClaimMappings,
}

#[derive(Debug)]
pub struct Issuer {
    settings: IssuerSettings,
    expressions: Expressions,
    keys: Keys,
}

impl Issuer {
    /// Supported signing algorithms.
    pub const ALGORITHMS: [&str; 9] =
        ["ES256", "ES384", "ES512", "PS256", "PS384", "PS512", "RS256", "RS384", "RS512"];

    /// Creates an issuer; its keys are fetched on first use.
    pub fn new(settings: IssuerSettings) -> Issuer {
        Issuer { keys: Keys::default(), expressions: Expressions::default(), settings }
    }

    /// Adds CEL claim mappings and validation rules.
    pub(in crate::access) fn with_expressions(self, expressions: Expressions) -> Issuer {
        Issuer { expressions, ..self }
    }

    /// Maps the claims of a verified token to a user.
    ///
    /// # Errors
    /// Upstream's message for a claim that is missing or wrong, or for a rule that is broken.
    pub fn identity(&self, claims: &Value) -> Result<Identity, String> {
        self.settings.claims.identity(claims, &self.expressions)
    }

    /// The token's user; `None` for a token of another issuer.
    ///
    /// # Errors
    /// The token is invalid; the message is upstream's.
    pub(super) async fn authenticate(
        &self,
        server: &Server,
        token: &str,
    ) -> Result<Option<Identity>, String> {
        let Some(read) = UnverifiedJwt::parse(token) else { return Ok(None) };
        let said = read.claims["iss"].as_str().unwrap_or_default();
        let said = if said == GOOGLE.0 { GOOGLE.1 } else { said };
        if said != self.settings.url {
            return Ok(None);
        }
        self.verify(server, &read).await.map_err(|why| format!("oidc: verify token: {why}"))?;
        self.identity(&read.claims).map(Some)
    }

    async fn verify(&self, server: &Server, token: &UnverifiedJwt<'_>) -> Result<(), String> {
        let IssuerSettings { algorithms, audiences, .. } = &self.settings;
        let algorithm = token.header["alg"].as_str().unwrap_or_default();
        if !algorithms.iter().any(|known| known == algorithm) {
            let (expected, found) = (listed(algorithms), quoted(algorithm));
            let why = "oidc: id token signed with unsupported algorithm, expected";
            return Err(format!("{why} {expected} got {found}"));
        }
        let signed = self.keys.verify(server, &self.settings, algorithm, token).await;
        signed.map_err(|why| format!("failed to verify signature: {why}"))?;

        let subject = &token.claims["sub"];
        if !matches!(subject, Value::Null | Value::String(_)) {
            let why = claims::mistyped(subject, "string").replace("Go value", "Go struct field idToken.sub");
            return Err(format!("oidc: failed to unmarshal claims: {why}"));
        }
        let token_audiences: Vec<String> = match &token.claims["aud"] {
            Value::String(one) => vec![one.clone()],
            Value::Array(all) => all.iter().filter_map(Value::as_str).map(str::to_owned).collect(),
            _ => Vec::new(),
        };
        if !audiences.iter().any(|audience| token_audiences.contains(audience)) {
            let mut sorted = audiences.clone();
            sorted.sort_unstable();
            let expected = if let [one] = audiences.as_slice() {
                quoted(one)
            } else {
                format!("in {}", listed(&sorted))
            };
            return Err(format!("oidc: expected audience {expected} got {}", listed(&token_audiences)));
        }
        let now = super::now(server);
        let seconds = |name: &str| token.claims[name].as_f64().map(|seconds| seconds as i64);
        let end = seconds("exp").unwrap_or(Instant::ZERO.seconds);
        if end < now {
            return Err(format!("oidc: token is expired (Token Expiry: {})", clock(end)));
        }
        if let Some(begin) = seconds("nbf").filter(|begin| now + LEEWAY_SECONDS < *begin) {
            let (now, begin) = (clock(now), clock(begin));
            return Err(format!("oidc: current time {now} before the nbf (not before) time: {begin}"));
        }
        Ok(())
    }
}

/// A time as Go prints it.
fn clock(seconds: i64) -> String {
    let text = time::format(Instant { seconds, nanos: 0 }, Precision::Second);
    format!("{} +0000 UTC", text.trim_end_matches('Z').replace('T', " "))
}
