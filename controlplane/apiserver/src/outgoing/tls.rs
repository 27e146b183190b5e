//! The TLS configuration for a [`Peer`]: server verification and client certificate.
//!
//! # Invariants
//! - A certificate is verified against the CA bundle or, without one, against the system's roots.
//!
//! Source: client-go `transport` (`TLSConfigFor`).

use std::sync::Arc;

use keelson_x509::{AnyServer, CertPool, Verifier};
use rustls::ClientConfig;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::aws_lc_rs;
use rustls::sign::SingleCertAndKey;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use super::Peer;

/// An unusable CA bundle or client certificate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TrustError {
    /// The CA bundle is not PEM; the message is upstream's.
    #[error("unable to load root certificates: unable to parse bytes as PEM block")]
    CaBundle,
    /// The client certificate or its key is invalid.
    #[error("the client certificate cannot be used: {0}")]
    Identity(String),
}

/// The settings of connections to a peer.
pub(super) fn settings(
    peer: &Peer,
    machine: impl FnOnce() -> Vec<CertificateDer<'static>>,
) -> Result<ClientConfig, TrustError> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let named = !peer.ca_bundle.trim_ascii().is_empty();
    let authorities = if named {
        let read: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&peer.ca_bundle).collect();
        read.ok().filter(|read| !read.is_empty()).ok_or(TrustError::CaBundle)?
    } else {
        machine()
    };
    let verifier: Arc<dyn ServerCertVerifier> = if peer.skip_tls_verify {
        Arc::new(AnyServer::new(&provider))
    } else {
        Arc::new(Verifier::new(CertPool::of_parsable(authorities), &provider))
    };
    let settings = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .expect("the provider has the suites of both versions")
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let Some((certificate, key)) = &peer.login.certificate else {
        return Ok(settings.with_no_client_auth());
    };
    let unfit = |why: &dyn std::fmt::Display| TrustError::Identity(why.to_string());
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(certificate).collect();
    let chain = chain.map_err(|error| unfit(&error))?;
    let key = PrivateKeyDer::from_pem_slice(key).map_err(|error| unfit(&error))?;
    let own = keelson_x509::certified_key(chain, key, &provider).map_err(|error| unfit(&error))?;
    Ok(settings.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))))
}
