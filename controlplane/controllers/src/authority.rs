//! What only the cluster itself can sign.
//!
//! Owns [`Authority`], a port.
//!
//! # Invariants
//! - Controllers never see a key.

use async_trait::async_trait;
use serde_json::Value;
use std::time::Duration;

/// A certificate that somebody may have.
#[derive(Clone, Copy, Debug)]
pub struct Wanted<'a> {
    /// The request for it (PKCS #10), DER.
    pub request: &'a [u8],
    /// What it may be used for, by the names of Kubernetes.
    pub usages: &'a [String],
    /// How long it is good for.
    pub lifetime: Duration,
}

#[async_trait]
pub trait Authority: Send + Sync {
    /// The certificates by which others know who was signed here, PEM.
    fn known_by(&self) -> &str;

    /// Signs a certificate; gives it as PEM.
    ///
    /// # Errors
    /// What is wrong with the request, or with the authority.
    fn certificate(&self, wanted: &Wanted<'_>) -> Result<String, String>;

    /// Signs the claims of a token of a service account.
    ///
    /// # Errors
    /// There is no key to sign with.
    async fn token(&self, claims: &Value) -> Result<String, String>;
}
