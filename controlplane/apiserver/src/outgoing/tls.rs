//! The TLS configuration for a [`Peer`]: server verification and client certificate.
//!
//! # Invariants
//! - A certificate is verified against the CA bundle or, without one, against the system's roots.
//! - A certificate that is itself in the bundle is trusted, since webhooks often use a single self-signed one.
//!
//! Source: Go, `crypto/x509` (`Verify`).

use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{CryptoProvider, aws_lc_rs, verify_tls12_signature, verify_tls13_signature};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use x509_parser::prelude::{FromDer, X509Certificate};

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
    let verifier =
        Verifier { skip_verify: peer.skip_tls_verify, ..Verifier::new(authorities, named, &provider) };
    let settings = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the provider has the suites of both versions")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let Some((certificate, key)) = &peer.login.certificate else {
        return Ok(settings.with_no_client_auth());
    };
    let unfit = |why: &dyn std::fmt::Display| TrustError::Identity(why.to_string());
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(certificate).collect();
    let chain = chain.map_err(|error| unfit(&error))?;
    let key = PrivateKeyDer::from_pem_slice(key).map_err(|error| unfit(&error))?;
    settings.with_client_auth_cert(chain, key).map_err(|error| unfit(&error))
}

#[derive(Debug)]
struct Verifier {
    /// `None` without any usable root.
    chain: Option<Arc<WebPkiServerVerifier>>,
    /// The bundle's certificates, trusted even if they are not CAs.
    named: Vec<CertificateDer<'static>>,
    provider: Arc<CryptoProvider>,
    skip_verify: bool,
}

impl Verifier {
    fn new(
        authorities: Vec<CertificateDer<'static>>,
        named: bool,
        provider: &Arc<CryptoProvider>,
    ) -> Verifier {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(authorities.iter().cloned());
        let chain =
            WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(provider)).build();
        let named = if named { authorities } else { Vec::new() };
        Verifier { chain: chain.ok(), named, provider: Arc::clone(provider), skip_verify: false }
    }
}

/// Checks name and validity period of a directly trusted certificate.
fn check_itself(certificate: &CertificateDer<'_>, name: &ServerName<'_>, now: UnixTime) -> Result<(), Error> {
    verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
    let unreadable = |_| Error::from(CertificateError::BadEncoding);
    let (_, read) = X509Certificate::from_der(certificate).map_err(unreadable)?;
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    let validity = read.validity();
    if now < validity.not_before.timestamp() {
        return Err(CertificateError::NotValidYet.into());
    }
    if now > validity.not_after.timestamp() { Err(CertificateError::Expired.into()) } else { Ok(()) }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.skip_verify {
            return Ok(ServerCertVerified::assertion());
        }
        if self.named.iter().any(|named| named == certificate) {
            return check_itself(certificate, name, now).map(|()| ServerCertVerified::assertion());
        }
        match &self.chain {
            Some(chain) => chain.verify_server_cert(certificate, intermediates, name, ocsp, now),
            None => Err(CertificateError::UnknownIssuer.into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
