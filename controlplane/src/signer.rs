//! Signs certificate requests and service account tokens for the controllers.
//!
//! # Invariants
//! - The CA files are read for each certificate, so a new CA takes effect at once.
//! - A certificate has the names and the key of the parsed request that the approver saw, and nothing else of it.
//! - It expires no later than the CA.
//!
//! Source: k8s.io/kubernetes `pkg/controller/certificates/authority`; Go `crypto/x509` (`CreateCertificate`).

use std::fs;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use keelson_apiserver::server::{Ambient, Server};
use keelson_controllers::signing::{ClusterSigner, SigningRequest};
use keelson_kinds::csr::{CertificateRequest, SubjectAltNames};
use keelson_schema::special::time::{self, Instant, Precision};
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, SigningKey};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use serde_json::Value;
use x509_parser::extensions::ParsedExtension;
use x509_parser::prelude::{FromDer, X509Certificate};
use yasna::models::ObjectIdentifier;
use yasna::{DERWriter, Tag, construct_der};

use crate::ambient::SystemClock;

/// Seconds by which certificates are backdated, for clock skew.
const BACKDATED: i64 = 300;
/// Lifetimes below this are not reduced by the backdating.
const SHORT: Duration = Duration::from_secs(8 * 3600);
const ECDSA_WITH_SHA256: &[u64] = &[1, 2, 840, 10045, 4, 3, 2];

/// Usages of a key, and their bits from the left.
const KEY_USAGES: [(&str, u8); 10] = [
    ("signing", 0),
    ("digital signature", 0),
    ("content commitment", 1),
    ("key encipherment", 2),
    ("data encipherment", 3),
    ("key agreement", 4),
    ("cert sign", 5),
    ("crl sign", 6),
    ("encipher only", 7),
    ("decipher only", 8),
];

/// Extended key usages, in the order in which they are written.
const EXTENDED_KEY_USAGES: [(&str, &[u64]); 13] = [
    ("any", &[2, 5, 29, 37, 0]),
    ("server auth", &[1, 3, 6, 1, 5, 5, 7, 3, 1]),
    ("client auth", &[1, 3, 6, 1, 5, 5, 7, 3, 2]),
    ("code signing", &[1, 3, 6, 1, 5, 5, 7, 3, 3]),
    ("email protection", &[1, 3, 6, 1, 5, 5, 7, 3, 4]),
    ("s/mime", &[1, 3, 6, 1, 5, 5, 7, 3, 4]),
    ("ipsec end system", &[1, 3, 6, 1, 5, 5, 7, 3, 5]),
    ("ipsec tunnel", &[1, 3, 6, 1, 5, 5, 7, 3, 6]),
    ("ipsec user", &[1, 3, 6, 1, 5, 5, 7, 3, 7]),
    ("timestamping", &[1, 3, 6, 1, 5, 5, 7, 3, 8]),
    ("ocsp signing", &[1, 3, 6, 1, 5, 5, 7, 3, 9]),
    ("microsoft sgc", &[1, 3, 6, 1, 4, 1, 311, 10, 3, 3]),
    ("netscape sgc", &[2, 16, 840, 1, 113730, 4, 1]),
];

pub struct Signer {
    server: Arc<Server>,
    known_by: String,
    /// The CA certificate, PEM; its key is beside it.
    ca_file: PathBuf,
}

impl Signer {
    /// Signs with the CA file `authority` and the server's service account key. `known_by` is the published root CA bundle.
    pub fn new(server: Arc<Server>, known_by: String, authority: PathBuf) -> Signer {
        Signer { server, known_by, ca_file: authority }
    }
}

#[async_trait]
impl ClusterSigner for Signer {
    fn ca_bundle(&self) -> &str {
        &self.known_by
    }

    fn sign_certificate(&self, wanted: &SigningRequest<'_>) -> Result<String, String> {
        let read = |path: PathBuf| {
            fs::read_to_string(&path).map_err(|error| format!("cannot read {}: {error}", path.display()))
        };
        let authority = CertificateDer::from_pem_slice(read(self.ca_file.clone())?.as_bytes());
        let authority = authority.map_err(|error| format!("cannot parse the CA certificate: {error}"))?;
        let key = KeyPair::from_pem(&read(self.ca_file.with_extension("key"))?);
        let key = key.map_err(|error| format!("cannot parse the CA key: {error}"))?;
        let mut serial = [0; 16];
        SystemClock.random(&mut serial);
        let now = time::parse(&SystemClock.now(), Precision::Second)?.seconds;
        let signed = signed(wanted, &authority, &key, &serial, now)?;
        Ok(keelson_x509::pem::block("CERTIFICATE", &signed))
    }

    async fn sign_token(&self, claims: &Value) -> Result<String, String> {
        self.server.sign(claims).await.map_err(|error| error.message)
    }
}

/// A certificate for a request, DER.
fn signed(
    wanted: &SigningRequest<'_>,
    authority: &[u8],
    key: &KeyPair,
    serial: &[u8; 16],
    now: i64,
) -> Result<Vec<u8>, String> {
    if !key.is_compatible(&PKCS_ECDSA_P256_SHA256) {
        return Err("unsupported CA key: only ECDSA P-256 can sign".to_owned());
    }
    let request = wanted.request;
    if !request.is_signed {
        return Err("unable to verify certificate request signature".to_owned());
    }
    let (_, issuer) = X509Certificate::from_der(authority).map_err(|error| error.to_string())?;
    let end = issuer.validity().not_after.timestamp();
    if now >= end {
        return Err(
            "refusing to sign a certificate that expired in the past: the signer has expired".to_owned()
        );
    }
    let lifetime = i64::try_from(wanted.lifetime.as_secs()).unwrap_or(i64::MAX);
    let lifetime = if wanted.lifetime < SHORT { lifetime } else { lifetime - BACKDATED };
    let validity = [now - BACKDATED, now.saturating_add(lifetime).min(end)];
    let extensions = extensions(wanted, &issuer)?;
    let body = construct_der(|writer| {
        writer.write_sequence(|writer| {
            writer.next().write_tagged(Tag::context(0), |writer| writer.write_u8(2));
            writer.next().write_bigint_bytes(serial, true);
            algorithm(writer.next());
            writer.next().write_der(issuer.subject().as_raw());
            writer.next().write_sequence(|writer| {
                validity.iter().for_each(|time| writer.next().write_der(&instant(*time)));
            });
            subject(writer.next(), request);
            writer.next().write_der(&request.key_info);
            writer.next().write_tagged(Tag::context(3), |writer| {
                writer.write_sequence(|writer| {
                    extensions.iter().for_each(|extension| writer.next().write_der(extension));
                });
            });
        });
    });
    let signature = key.sign(&body).map_err(|error| format!("failed to sign certificate: {error}"))?;
    Ok(construct_der(|writer| {
        writer.write_sequence(|writer| {
            writer.next().write_der(&body);
            algorithm(writer.next());
            writer.next().write_bitvec_bytes(&signature, signature.len() * 8);
        });
    }))
}

fn algorithm(writer: DERWriter<'_>) {
    writer.write_sequence(|writer| writer.next().write_oid(&oid(ECDSA_WITH_SHA256)));
}

fn oid(parts: &[u64]) -> ObjectIdentifier {
    ObjectIdentifier::from_slice(parts)
}

/// A time: with two digits of the year up to 2049, with four from then on.
fn instant(seconds: i64) -> Vec<u8> {
    let text = time::format(Instant { seconds, nanos: 0 }, Precision::Second);
    let mut digits: String = text.chars().filter(char::is_ascii_digit).collect();
    digits.push('Z');
    let (tag, digits) = if *"2050" > digits[..4] { (0x17, &digits[2..]) } else { (0x18, &digits[..]) };
    let length = u8::try_from(digits.len()).expect("at most fifteen");
    [&[tag, length], digits.as_bytes()].concat()
}

/// The attributes that the subject has, each by its number below 2.5.4, in the order in which they are written.
fn attributes(request: &CertificateRequest) -> impl Iterator<Item = (u64, &[String])> {
    let CertificateRequest { common_name, organizations, details, .. } = request;
    let all: [(u64, &[String]); 9] = [
        (6, &details.countries),
        (10, organizations),
        (11, &details.units),
        (7, &details.localities),
        (8, &details.provinces),
        (9, &details.streets),
        (17, &details.postal_codes),
        (3, if common_name.is_empty() { &[] } else { std::slice::from_ref(common_name) }),
        (5, details.serial_number.as_slice()),
    ];
    all.into_iter().filter(|(_, values)| !values.is_empty())
}

/// Writes all values of an attribute as one set, so that a user can have several groups.
fn subject(writer: DERWriter<'_>, request: &CertificateRequest) {
    writer.write_sequence(|writer| {
        for (number, values) in attributes(request) {
            writer.next().write_set_of(|writer| {
                for value in values {
                    writer.next().write_sequence(|writer| {
                        writer.next().write_oid(&oid(&[2, 5, 4, number]));
                        writer.next().write_utf8_string(value);
                    });
                }
            });
        }
    });
}

fn extensions(wanted: &SigningRequest<'_>, issuer: &X509Certificate<'_>) -> Result<Vec<Vec<u8>>, String> {
    let is_known = |usage: &&String| {
        !KEY_USAGES.iter().any(|(name, _)| name == usage)
            && !EXTENDED_KEY_USAGES.iter().any(|(name, _)| name == usage)
    };
    let unknown: Vec<&String> = wanted.usages.iter().filter(is_known).collect();
    if !unknown.is_empty() {
        return Err(format!("unrecognized usage values: {unknown:?}"));
    }
    let is_wanted = |name: &str| wanted.usages.iter().any(|usage| usage == name);
    let mut all = Vec::new();
    let bits = KEY_USAGES
        .iter()
        .filter(|(name, _)| is_wanted(name))
        .fold(0_u16, |bits, (_, at)| bits | 0x8000 >> at);
    if bits != 0 {
        let length = 16 - bits.trailing_zeros() as usize;
        let value = construct_der(|writer| {
            writer.write_bitvec_bytes(&bits.to_be_bytes()[..length.div_ceil(8)], length)
        });
        all.push(extension(&[2, 5, 29, 15], true, &value));
    }
    let mut purposes: Vec<&[u64]> =
        EXTENDED_KEY_USAGES.iter().filter(|(name, _)| is_wanted(name)).map(|(_, purpose)| *purpose).collect();
    purposes.dedup();
    if !purposes.is_empty() {
        let value = construct_der(|writer| {
            writer.write_sequence(|writer| {
                purposes.iter().for_each(|purpose| writer.next().write_oid(&oid(purpose)));
            });
        });
        all.push(extension(&[2, 5, 29, 37], false, &value));
    }
    // Basic constraints: not a CA.
    all.push(extension(&[2, 5, 29, 19], true, &construct_der(|writer| writer.write_sequence(|_| {}))));
    let id = issuer.iter_extensions().find_map(|extension| match extension.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0),
        _ => None,
    });
    if let Some(id) = id {
        let value = construct_der(|writer| {
            writer.write_sequence(|writer| {
                writer.next().write_tagged_implicit(Tag::context(0), |writer| writer.write_bytes(id));
            });
        });
        all.push(extension(&[2, 5, 29, 35], false, &value));
    }
    let names = names(&wanted.request.names);
    if !names.is_empty() {
        let value = construct_der(|writer| {
            writer.write_sequence(|writer| {
                for (tag, name) in names {
                    writer
                        .next()
                        .write_tagged_implicit(Tag::context(tag), |writer| writer.write_bytes(&name));
                }
            });
        });
        let is_nameless = attributes(wanted.request).next().is_none();
        all.push(extension(&[2, 5, 29, 17], is_nameless, &value));
    }
    Ok(all)
}

/// The requested subject alternative names with their tags, in the order DNS, email, IP, URI.
fn names(names: &SubjectAltNames) -> Vec<(u64, Vec<u8>)> {
    let text = |tag: u64| move |name: &String| (tag, name.as_bytes().to_vec());
    let addresses = names.addresses.iter().map(|address| match address {
        IpAddr::V4(address) => (7, address.octets().to_vec()),
        IpAddr::V6(address) => (7, address.octets().to_vec()),
    });
    let hosts = names.hosts.iter().map(text(2));
    hosts
        .chain(names.emails.iter().map(text(1)))
        .chain(addresses)
        .chain(names.uris.iter().map(text(6)))
        .collect()
}

fn extension(id: &[u64], is_critical: bool, value: &[u8]) -> Vec<u8> {
    construct_der(|writer| {
        writer.write_sequence(|writer| {
            writer.next().write_oid(&oid(id));
            if is_critical {
                writer.next().write_bool(true);
            }
            writer.next().write_bytes(value);
        });
    })
}

#[cfg(test)]
#[path = "signer_identity_test.rs"]
mod identity_test;

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType};

    use super::*;
    use crate::certificates;

    const NOW: i64 = 1_800_000_000;

    fn request(name: &str, hosts: &[&str]) -> CertificateRequest {
        let mut params =
            CertificateParams::new(hosts.iter().map(|host| (*host).to_owned()).collect::<Vec<_>>()).unwrap();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, "people");
        params.distinguished_name.push(DnType::CommonName, name);
        // By this a client could give itself an id.
        params.distinguished_name.push(DnType::CustomDnType(vec![1, 3, 6, 1, 4, 1, 57683, 2]), "uid");
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
        CertificateRequest::read(params.serialize_request(&key).unwrap().pem().unwrap().as_bytes()).unwrap()
    }

    #[test]
    fn a_certificate_says_what_was_asked_for_and_holds_under_its_authority() {
        let folder = tempfile::tempdir().unwrap();
        let made = certificates::ensure(folder.path(), &[], Duration::from_secs(NOW as u64)).unwrap();
        let authority = CertificateDer::from_pem_file(&made.ca).unwrap();
        let key = KeyPair::from_pem(&fs::read_to_string(made.ca.with_extension("key")).unwrap()).unwrap();
        let usages = ["client auth", "digital signature", "key encipherment"].map(str::to_owned);
        let request = request("anna", &["a.example", "192.0.2.1"]);
        let sign = |seconds| {
            let lifetime = Duration::from_secs(seconds);
            let wanted = SigningRequest { request: &request, usages: &usages, lifetime };
            signed(&wanted, &authority, &key, &[0x80; 16], NOW).unwrap()
        };
        let certificate = sign(3600);
        let (_, seen) = X509Certificate::from_der(&certificate).unwrap();
        let (_, above) = X509Certificate::from_der(&authority).unwrap();
        seen.verify_signature(Some(above.public_key())).unwrap();
        assert_eq!(seen.subject().to_string(), "O=people, CN=anna");
        assert_eq!(seen.issuer(), above.subject());
        assert!(!seen.is_ca() && seen.serial.bits() == 128);
        let [from, to] = [seen.validity().not_before, seen.validity().not_after].map(|time| time.timestamp());
        assert_eq!((from, to), (NOW - 300, NOW + 3600));
        let usage = seen.key_usage().unwrap().unwrap().value;
        assert!(usage.digital_signature() && usage.key_encipherment() && !usage.key_cert_sign());
        let purposes = seen.extended_key_usage().unwrap().unwrap().value;
        assert!(purposes.client_auth && !purposes.server_auth);
        let names = seen.subject_alternative_name().unwrap().unwrap().value;
        assert_eq!(names.general_names.len(), 2);

        let long = sign(20 * 365 * 24 * 3600);
        let (_, long) = X509Certificate::from_der(&long).unwrap();
        assert_eq!(long.validity().not_after, above.validity().not_after, "none outlives the authority");
    }

    #[test]
    fn times_have_two_forms() {
        assert_eq!(instant(0), b"\x17\x0d700101000000Z");
        assert_eq!(instant(2_524_608_000), b"\x18\x0f20500101000000Z");
    }
}
