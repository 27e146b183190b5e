//! Keys, requests and certificates, as far as joining reads and makes them.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use keelson_client::Timestamp;
use keelson_kinds::csr::SubjectAltNames;
use keelson_x509::pem;
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, SanType};
use sha2::{Digest as _, Sha256};
use x509_parser::pem::Pem;

use crate::{Error, files};

/// The SHA-256 of a SubjectPublicKeyInfo, as kubeadm's `--discovery-token-ca-cert-hash`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pin(pub(crate) [u8; 32]);

impl Pin {
    /// The pin of the first certificate of a PEM bundle.
    pub fn of_first(bundle: &str) -> Option<Pin> {
        Pin::of_certificate(&certificates(bundle).next()?)
    }

    /// The certificates of a PEM bundle that have this key; none if there are none.
    pub fn select(self, bundle: &str) -> Option<String> {
        let pinned = certificates(bundle).filter(|block| Pin::of_certificate(block) == Some(self));
        let pinned: String = pinned.map(|block| pem::block("CERTIFICATE", &block.contents)).collect();
        (!pinned.is_empty()).then_some(pinned)
    }

    /// A number that stands for the key.
    pub(crate) fn number(self) -> u64 {
        self.0[..8].iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
    }

    pub(crate) fn hex(self) -> String {
        self.0
            .iter()
            .flat_map(|byte| [byte >> 4, byte & 15])
            .filter_map(|half| char::from_digit(half.into(), 16))
            .collect()
    }

    fn of_certificate(block: &Pem) -> Option<Pin> {
        Some(Pin::of_key(block.parse_x509().ok()?.public_key().raw))
    }

    pub(crate) fn of_key(info: &[u8]) -> Pin {
        Pin(Sha256::digest(info).into())
    }
}

/// The subject and alternative names of a request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Subject {
    pub(crate) user: String,
    pub(crate) group: Option<&'static str>,
    /// DNS names and IP addresses.
    pub(crate) names: Vec<String>,
    pub(crate) uri: Option<String>,
}

/// A private key. A new one is on the curve P-256; a stored one may be on P-384.
pub struct Key {
    pair: KeyPair,
    pem: String,
}

impl Key {
    /// The key of a file, which is created if it is absent.
    ///
    /// # Errors
    /// The file cannot be read or written, or holds no key.
    pub fn load_or_create(path: &Path) -> Result<Key, Error> {
        let Some(pem) = files::read(path)? else {
            let key = Key::generate()?;
            return files::write(path, &key.pem).map(|()| key);
        };
        let pair = KeyPair::from_pem(&pem).map_err(|error| {
            Error::new(format!("{} holds no key: {error}", path.display()), "remove it, and join again")
        })?;
        Ok(Key { pair, pem })
    }

    /// The key in a text that also holds its certificate.
    pub(crate) fn beside_certificate(text: &str) -> Option<Key> {
        let mut blocks = Pem::iter_from_buffer(text.as_bytes()).map_while(Result::ok);
        let block = blocks.find(|block| block.label.ends_with("PRIVATE KEY"))?;
        let pem = pem::block(&block.label, &block.contents);
        Some(Key { pair: KeyPair::from_pem(&pem).ok()?, pem })
    }

    pub(crate) fn generate() -> Result<Key, Error> {
        let pair = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(failed)?;
        Ok(Key { pem: pem::private_key(pair.serialized_der()), pair })
    }

    /// The key as PEM.
    pub fn pem(&self) -> &str {
        &self.pem
    }

    pub(crate) fn der(&self) -> &[u8] {
        self.pair.serialized_der()
    }

    /// The public point.
    pub(crate) fn public(&self) -> &[u8] {
        self.pair.public_key_raw()
    }

    /// A certificate request, PEM.
    pub(crate) fn request(&self, subject: &Subject) -> Result<String, Error> {
        params(subject)?.serialize_request(&self.pair).and_then(|request| request.pem()).map_err(failed)
    }

    /// A self-signed certificate, PEM.
    pub(crate) fn self_signed(&self, subject: &Subject) -> Result<String, Error> {
        Ok(params(subject)?.self_signed(&self.pair).map_err(failed)?.pem())
    }
}

fn params(subject: &Subject) -> Result<CertificateParams, Error> {
    let mut params = CertificateParams::new(subject.names.clone()).map_err(failed)?;
    params.distinguished_name = DistinguishedName::new();
    if let Some(group) = subject.group {
        params.distinguished_name.push(DnType::OrganizationName, group);
    }
    params.distinguished_name.push(DnType::CommonName, subject.user.as_str());
    if let Some(uri) = &subject.uri {
        params.subject_alt_names.push(SanType::URI(uri.as_str().try_into().map_err(failed)?));
    }
    Ok(params)
}

fn failed(error: rcgen::Error) -> Error {
    Error::new(format!("cannot make a key or certificate request: {error}"), "check that the names are ASCII")
}

/// The fields of a certificate that decide its renewal.
#[derive(Clone, Debug)]
pub(crate) struct Certificate {
    pub(crate) not_after: Timestamp,
    /// At 70 to 90 % of its life, as with the kubelet. The key decides, so that a restart does not draw again.
    pub(crate) renewal: Timestamp,
    pub(crate) is_self_signed: bool,
    pub(crate) addresses: Vec<IpAddr>,
}

impl Certificate {
    /// The first certificate of a PEM text.
    pub(crate) fn read(text: &str) -> Option<Certificate> {
        let block = certificates(text).next()?;
        let parsed = block.parse_x509().ok()?;
        let validity = parsed.validity();
        let [not_before, not_after] =
            [validity.not_before, validity.not_after].map(|time| Timestamp::from_seconds(time.timestamp()));
        let thousandths = 700 + Pin::of_key(parsed.public_key().raw).number() % 200;
        let names = parsed.subject_alternative_name().ok()?;
        Some(Certificate {
            not_after,
            renewal: not_before + Duration::from_millis(not_after.since(not_before).as_secs() * thousandths),
            is_self_signed: parsed.subject() == parsed.issuer(),
            addresses: SubjectAltNames::of(names.iter().flat_map(|names| &names.value.general_names))
                .ok()?
                .addresses,
        })
    }
}

fn certificates(text: &str) -> impl Iterator<Item = Pem> {
    Pem::iter_from_buffer(text.as_bytes()).map_while(Result::ok).filter(|block| block.label == "CERTIFICATE")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pin_selects_only_the_certificates_of_its_key() {
        let subject = Subject { user: "keelson".to_owned(), ..Subject::default() };
        let [ours, theirs] = [(); 2].map(|()| Key::generate().unwrap().self_signed(&subject).unwrap());
        let pin = Pin::of_first(&ours).unwrap();
        assert_eq!(pin.select(&format!("{theirs}{ours}{theirs}")), Some(ours));
        assert_eq!(pin.select(&theirs), None);
        assert_eq!(Pin::of_first("garbage"), None);
    }

    #[test]
    fn a_stored_key_makes_the_same_requests() {
        let folder = tempfile::tempdir().unwrap();
        let names = vec!["a.example".to_owned(), "192.0.2.1".to_owned(), "2001:db8::1".to_owned()];
        let subject = Subject { names, uri: Some("https://192.0.2.1:2380".to_owned()), ..Subject::default() };
        let [first, second] = [(); 2].map(|()| {
            let request = Key::load_or_create(&folder.path().join("new/join.key")).unwrap().request(&subject);
            keelson_kinds::csr::CertificateRequest::read(request.unwrap().as_bytes()).unwrap()
        });
        assert_eq!(first.key_info, second.key_info);
        assert_eq!(first.public_key.len(), 65, "a point of P-256, whatever the library prefers");
        let SubjectAltNames { hosts, addresses, uris, .. } = first.names;
        assert_eq!((hosts.len(), addresses.len(), uris.first()), (1, 2, subject.uri.as_ref()));
    }
}
