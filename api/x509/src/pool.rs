//! The certificates of a CA bundle, and the verification of a chain against them.
//!
//! # Invariants
//! - A certificate that is itself in the pool needs no issuer. Its dates and extended key usage are checked all the same.
//! - Only a CA's certificate vouches for others, so listing a client does not let it issue identities.
//! - A CA vouches only within its own dates and extended key usage, which webpki does not look at.
//! - A certificate of a generated cluster CA names one user.
//!
//! Source: Go, `crypto/x509` (`CertPool`, `Verify`, `CheckSignatureFrom`).

use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use rustls::{CertificateError, DistinguishedName, Error, ExtendedKeyPurpose, OtherError};
use webpki::{
    EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeId, KeyPurposeIdIter, KeyUsage,
    RequiredEkuNotFoundContext,
};
use x509_parser::prelude::{FromDer, X509Certificate, X509Version};

use crate::leaf::Leaf;

/// `anyExtendedKeyUsage`, 2.5.29.37.0.
const ANY_USAGE: KeyPurposeId<'static> = KeyPurposeId::new(&[0x55, 0x1d, 0x25, 0x00]);

/// The common name of a generated cluster CA.
pub const CLUSTER_CA_NAME: &str = "keelson";

/// Trusted certificates.
#[derive(Clone, Debug, Default)]
pub struct CertPool {
    certificates: Vec<CertificateDer<'static>>,
    subjects: Vec<DistinguishedName>,
    issuers: Vec<Issuer>,
}

/// A certificate of the pool that may sign others.
#[derive(Clone, Debug)]
struct Issuer {
    anchor: TrustAnchor<'static>,
    not_before: UnixTime,
    not_after: UnixTime,
    for_servers: bool,
    for_clients: bool,
}

impl CertPool {
    /// A pool of the well-formed ones among `certificates`, for bundles that the user does not maintain.
    pub fn of_parsable(certificates: impl IntoIterator<Item = CertificateDer<'static>>) -> CertPool {
        let mut pool = CertPool::default();
        certificates.into_iter().for_each(|certificate| drop(pool.add(certificate)));
        pool
    }

    /// Trusts a certificate.
    ///
    /// # Errors
    /// It is malformed.
    pub fn add(&mut self, certificate: CertificateDer<'static>) -> Result<(), Error> {
        let anchor = webpki::anchor_from_trusted_cert(&certificate).map_err(refusal)?.to_owned();
        self.subjects.push(DistinguishedName::in_sequence(&anchor.subject));
        self.issuers.extend(Issuer::of(&certificate, anchor));
        self.certificates.push(certificate);
        Ok(())
    }

    /// Whether nothing is trusted.
    pub fn is_empty(&self) -> bool {
        self.certificates.is_empty()
    }

    /// The subjects of all certificates, by which a client chooses its own.
    pub fn subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    /// Verifies a chain for a usage. Host names are up to the caller.
    pub(crate) fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: KeyUsage,
        now: UnixTime,
        algorithms: &[&'static dyn SignatureVerificationAlgorithm],
    ) -> Result<(), Error> {
        let leaf = Leaf::new(certificate);
        let parsed = EndEntityCert::try_from(&leaf.der).map_err(refusal)?;
        if self.certificates.iter().any(|trusted| trusted.as_ref() == certificate.as_ref()) {
            // webpki looks for an issuer only after the certificate has passed its own checks.
            return match parsed.verify_for_usage(&[], &[], &[], now, Usage(usage), None, None) {
                Ok(_) | Err(webpki::Error::UnknownIssuer) => Ok(()),
                Err(error) => Err(refusal(error)),
            };
        }
        let algorithms: Vec<_> = algorithms.iter().map(|algorithm| leaf.algorithm(*algorithm)).collect();
        let algorithms: Vec<&dyn SignatureVerificationAlgorithm> =
            algorithms.iter().map(|algorithm| algorithm as _).collect();
        if names_several_users(certificate) {
            return Err(CertificateError::Revoked.into());
        }
        let verify_by = |anchors: &[TrustAnchor<'_>]| {
            let path =
                parsed.verify_for_usage(&algorithms, anchors, intermediates, now, Usage(usage), None, None);
            path.map(drop).map_err(refusal)
        };
        let fit = self.issuers.iter().filter(|issuer| issuer.fault(usage, now).is_none());
        verify_by(&fit.map(Issuer::anchor).collect::<Vec<_>>()).map_err(|error| {
            // The fault of the chain's own CA says more than "unknown issuer".
            let fault =
                |issuer: &Issuer| issuer.fault(usage, now).filter(|_| verify_by(&[issuer.anchor()]).is_ok());
            self.issuers.iter().find_map(fault).map_or(error, Error::from)
        })
    }
}

impl Issuer {
    /// None if the certificate may not sign others. Version 1 has no means to say that it may not.
    fn of(certificate: &[u8], anchor: TrustAnchor<'static>) -> Option<Issuer> {
        let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
        let signs =
            parsed.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()));
        let usages =
            parsed.extended_key_usage().ok()?.map(|usages| usages.value).filter(|usages| !usages.any);
        let time =
            |seconds: i64| UnixTime::since_unix_epoch(Duration::from_secs(seconds.try_into().unwrap_or(0)));
        (parsed.version() == X509Version::V1 || parsed.is_ca() && signs).then(|| Issuer {
            anchor,
            not_before: time(parsed.validity().not_before.timestamp()),
            not_after: time(parsed.validity().not_after.timestamp()),
            for_servers: usages.is_none_or(|usages| usages.server_auth),
            for_clients: usages.is_none_or(|usages| usages.client_auth),
        })
    }

    /// The anchor, without a copy of its bytes.
    fn anchor(&self) -> TrustAnchor<'_> {
        TrustAnchor {
            subject: self.anchor.subject.as_ref().into(),
            subject_public_key_info: self.anchor.subject_public_key_info.as_ref().into(),
            name_constraints: self.anchor.name_constraints.as_deref().map(Into::into),
        }
    }

    /// The reason why it does not vouch for a usage at a time.
    fn fault(&self, usage: KeyUsage, time: UnixTime) -> Option<CertificateError> {
        let Issuer { not_before, not_after, .. } = *self;
        let is_server = usage.oid_values().eq(KeyUsage::SERVER_AUTH_REPR.iter().copied());
        let has_usage = if is_server { self.for_servers } else { self.for_clients };
        if time < not_before {
            Some(CertificateError::NotValidYetContext { time, not_before })
        } else if time > not_after {
            Some(CertificateError::ExpiredContext { time, not_after })
        } else {
            (!has_usage).then_some(CertificateError::InvalidPurpose)
        }
    }
}

/// Whether a generated cluster CA has signed several common names, of which its approver checks only one. Other CAs have their
/// reasons for several, such as a directory's `CN=Users`.
fn names_several_users(certificate: &[u8]) -> bool {
    X509Certificate::from_der(certificate).is_ok_and(|(_, parsed)| {
        parsed.subject().iter_common_name().count() > 1
            && parsed.issuer().iter_common_name().any(|name| name.as_slice() == CLUSTER_CA_NAME.as_bytes())
    })
}

/// The required extended key usage. A certificate that lists none, or `anyExtendedKeyUsage`, has all.
struct Usage(KeyUsage);

impl ExtendedKeyUsageValidator for Usage {
    fn validate(&self, listed: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        let listed: Vec<_> = listed.collect::<Result<_, _>>()?;
        let present: Vec<_> = listed.iter().map(KeyPurposeId::to_decoded_oid).collect();
        let is_required = |oid: &Vec<usize>| self.0.oid_values().eq(oid.iter().copied());
        if listed.is_empty() || listed.contains(&ANY_USAGE) || present.iter().any(is_required) {
            return Ok(());
        }
        Err(webpki::Error::RequiredEkuNotFoundContext(RequiredEkuNotFoundContext {
            required: self.0,
            present,
        }))
    }
}

/// webpki's error as rustls's, which selects the TLS alert and the advice to the operator.
fn refusal(error: webpki::Error) -> Error {
    use webpki::Error as E;
    Error::InvalidCertificate(match error {
        E::BadDer | E::BadDerTime | E::TrailingData(_) => CertificateError::BadEncoding,
        E::CertNotValidYet { time, not_before } => CertificateError::NotValidYetContext { time, not_before },
        E::CertExpired { time, not_after } => CertificateError::ExpiredContext { time, not_after },
        E::InvalidCertValidity => CertificateError::Expired,
        E::UnknownIssuer => CertificateError::UnknownIssuer,
        E::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        E::UnsupportedSignatureAlgorithmContext(found) => {
            CertificateError::UnsupportedSignatureAlgorithmContext {
                signature_algorithm_id: found.signature_algorithm_id,
                supported_algorithms: found.supported_algorithms,
            }
        }
        E::RequiredEkuNotFoundContext(found) => CertificateError::InvalidPurposeContext {
            required: purpose(found.required.oid_values().collect()),
            presented: found.present.into_iter().map(purpose).collect(),
        },
        other => CertificateError::Other(OtherError(Arc::new(other))),
    })
}

fn purpose(oid: Vec<usize>) -> ExtendedKeyPurpose {
    match oid.as_slice() {
        KeyUsage::SERVER_AUTH_REPR => ExtendedKeyPurpose::ServerAuth,
        KeyUsage::CLIENT_AUTH_REPR => ExtendedKeyPurpose::ClientAuth,
        _ => ExtendedKeyPurpose::Other(oid),
    }
}
