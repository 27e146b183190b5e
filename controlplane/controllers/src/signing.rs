//! The interface through which controllers sign certificates and service account tokens.
//!
//! # Invariants
//! - Controllers never see a key.

use async_trait::async_trait;
use keelson_kinds::csr::CertificateRequest;
use serde_json::Value;
use std::time::Duration;

/// The parameters of a certificate to issue.
#[derive(Clone, Copy, Debug)]
pub struct SigningRequest<'a> {
    /// The request, as it was checked.
    pub request: &'a CertificateRequest,
    /// Key usages, by their Kubernetes names.
    pub usages: &'a [String],
    pub lifetime: Duration,
}

#[async_trait]
pub trait ClusterSigner: Send + Sync {
    /// The cluster's CA certificates, PEM.
    fn ca_bundle(&self) -> &str;

    /// Signs a certificate; returns it as PEM.
    ///
    /// # Errors
    /// The request or the CA is invalid.
    fn sign_certificate(&self, wanted: &SigningRequest<'_>) -> Result<String, String>;

    /// Signs the claims of a token of a service account.
    ///
    /// # Errors
    /// There is no key to sign with.
    async fn sign_token(&self, claims: &Value) -> Result<String, String>;
}
