//! rustls's verifiers of servers and clients.
//!
//! # Invariants
//! - A peer proves that it holds its certificate's key, even where any certificate is accepted.
//!
//! Source: Go, `crypto/tls` (`verifyServerCertificate`, `processCertsFromClient`).

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use webpki::KeyUsage;

use crate::CertPool;
use crate::leaf::Leaf;

/// Verifies servers, or clients, against a pool. A client must present a certificate.
#[derive(Debug)]
pub struct Verifier {
    pool: CertPool,
    hints: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    /// With an empty pool every peer is refused.
    pub fn new(pool: CertPool, provider: &CryptoProvider) -> Verifier {
        let hints = pool.subjects().to_vec();
        Verifier { pool, hints, algorithms: provider.signature_verification_algorithms }
    }

    /// Names further CAs to clients, without trusting them.
    #[must_use]
    pub fn with_hints(mut self, subjects: &[DistinguishedName]) -> Verifier {
        self.hints.extend_from_slice(subjects);
        self
    }
}

/// Accepts any server certificate: Go's `InsecureSkipVerify`.
#[derive(Debug)]
pub struct AnyServer {
    algorithms: WebPkiSupportedAlgorithms,
}

impl AnyServer {
    /// Checks handshake signatures with the provider's algorithms.
    pub fn new(provider: &CryptoProvider) -> AnyServer {
        AnyServer { algorithms: provider.signature_verification_algorithms }
    }
}

/// The methods that both of rustls's traits have.
macro_rules! handshake_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls12_signature(message, &Leaf::new(certificate).der, signed, &self.algorithms)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, &Leaf::new(certificate).der, signed, &self.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.pool.verify(certificate, intermediates, KeyUsage::server_auth(), now, self.algorithms.all)?;
        verify_server_name(&ParsedCertificate::try_from(&Leaf::new(certificate).der)?, name)?;
        Ok(ServerCertVerified::assertion())
    }

    handshake_signatures!();
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.pool.verify(certificate, intermediates, KeyUsage::client_auth(), now, self.algorithms.all)?;
        Ok(ClientCertVerified::assertion())
    }

    handshake_signatures!();
}

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _certificate: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    handshake_signatures!();
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustls::pki_types::pem::PemObject;
    use serde_json::Value;

    use super::*;

    /// Certificates of openssl with Go's verdicts, from `record/main.go`.
    fn recorded() -> Value {
        serde_json::from_str(include_str!("../recorded/verdicts.json")).unwrap()
    }

    fn certificates(recorded: &Value, names: &Value) -> Vec<CertificateDer<'static>> {
        let pem =
            |name: &Value| recorded["certificates"][name.as_str().unwrap()].as_str().unwrap().as_bytes();
        names
            .as_array()
            .unwrap()
            .iter()
            .map(|name| CertificateDer::from_pem_slice(pem(name)).unwrap())
            .collect()
    }

    /// Verifies `chain` with the roots of a case; without a host, as a client's.
    fn verify(
        recorded: &Value,
        case: &Value,
        chain: &[CertificateDer<'_>],
        question: &Value,
    ) -> Result<(), Error> {
        let pool = CertPool::of_parsable(certificates(recorded, &case["roots"]));
        let verifier = Verifier::new(pool, &rustls::crypto::aws_lc_rs::default_provider());
        let now = UnixTime::since_unix_epoch(Duration::from_secs(question["time"].as_u64().unwrap()));
        match question["host"].as_str().unwrap() {
            "" => verifier.verify_client_cert(&chain[0], &chain[1..], now).map(drop),
            host => {
                let host = ServerName::try_from(host).unwrap();
                verifier.verify_server_cert(&chain[0], &chain[1..], &host, &[], now).map(drop)
            }
        }
    }

    #[test]
    fn certificates_of_openssl_are_verified_as_go_verifies_them() {
        let recorded = recorded();
        let (mut wrong, mut accepted) = (Vec::new(), 0);
        for case in recorded["cases"].as_array().unwrap() {
            let chain = certificates(&recorded, &case["chain"]);
            let verdicts = case["verdicts"].as_array().unwrap();
            for (question, go) in recorded["questions"].as_array().unwrap().iter().zip(verdicts) {
                let ours = verify(&recorded, case, &chain, question);
                accepted += usize::from(ours.is_ok());
                if ours.is_ok() != (go == "ok") {
                    wrong.push(format!(
                        "{} in {}, {question}: {ours:?}, Go: {go}",
                        case["chain"], case["roots"]
                    ));
                }
            }
        }
        assert!(wrong.is_empty() && accepted > 30, "{accepted} accepted\n{}", wrong.join("\n"));
    }

    /// Covers the bytes that the copy for webpki leaves out or replaces.
    #[test]
    fn no_byte_of_an_accepted_certificate_can_change() {
        let recorded = recorded();
        let question = &recorded["questions"][0];
        for (leaf, root) in [("self-signed", "self-signed"), ("version-1", "ca"), ("issued-ca-true", "ca")] {
            let case = serde_json::json!({ "roots": [root], "chain": [leaf] });
            let chain = certificates(&recorded, &case["chain"]);
            verify(&recorded, &case, &chain, question).unwrap();
            for (at, flipped) in (0..chain[0].len()).flat_map(|at| [(at, 0x01), (at, 0xff)]) {
                let mut changed = chain[0].to_vec();
                changed[at] ^= flipped;
                assert!(verify(&recorded, &case, &[changed.into()], question).is_err(), "{leaf}, byte {at}");
            }
        }
    }
}
