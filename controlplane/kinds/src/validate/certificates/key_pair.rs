//! Checks the certificate and private key of a TLS Secret.
//!
//! Source: Go's `crypto/tls` (`X509KeyPair`).

use aws_lc_rs::signature::{
    self as algorithm, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair as _,
};
use x509_parser::der_parser::der::parse_der_sequence;
use x509_parser::parse_x509_certificate;
use x509_parser::pem::Pem;
use x509_parser::public_key::PublicKey;
use x509_parser::x509::SubjectPublicKeyInfo;

use super::blocks;
use super::keys::Key;

static CURVES: [&EcdsaSigningAlgorithm; 3] = [
    &algorithm::ECDSA_P256_SHA256_ASN1_SIGNING,
    &algorithm::ECDSA_P384_SHA384_ASN1_SIGNING,
    &algorithm::ECDSA_P521_SHA512_ASN1_SIGNING,
];

/// The public half of a key.
#[derive(Debug, PartialEq)]
enum Public {
    /// Modulus and exponent, without zeros before them.
    Rsa(Vec<u8>, Vec<u8>),
    Ecdsa(Vec<u8>),
    Ed25519(Vec<u8>),
}

/// Go's error for an unusable pair of PEM texts; none if they match.
pub(crate) fn key_pair_error(certificates: &[u8], key: &[u8]) -> Option<String> {
    let (certificate, key) = match certificate(certificates).and_then(|it| Ok((it, private_key(key)?))) {
        Ok(found) => found,
        Err(why) => return Some(format!("tls: {why}")),
    };
    let Ok((_, certificate)) = parse_x509_certificate(&certificate.contents) else {
        return Some("x509: malformed certificate".to_owned());
    };
    let why = match (private(&key.contents), public(certificate.public_key())) {
        (None, _) => "failed to parse private key",
        (_, None) => "unknown public key algorithm",
        (Some(one), Some(other)) if one == other => return None,
        (Some(one), Some(other)) if std::mem::discriminant(&one) == std::mem::discriminant(&other) => {
            "private key does not match public key"
        }
        _ => "private key type does not match public key type",
    };
    Some(format!("tls: {why}"))
}

fn certificate(text: &[u8]) -> Result<Pem, String> {
    let (mut found, others): (Vec<_>, Vec<_>) = blocks(text).partition(|block| block.label == "CERTIFICATE");
    if !found.is_empty() {
        return Ok(found.swap_remove(0));
    }
    Err(match labels(&others)[..] {
        [] => "failed to find any PEM data in certificate input".to_owned(),
        [label] if label.ends_with("PRIVATE KEY") => {
            let what = "failed to find certificate PEM data in certificate input, but did find a private key";
            format!("{what}; PEM inputs may have been switched")
        }
        ref labels => {
            let what = "failed to find \"CERTIFICATE\" PEM block in certificate input";
            format!("{what} after skipping PEM blocks of the following types: [{}]", labels.join(" "))
        }
    })
}

fn private_key(text: &[u8]) -> Result<Pem, String> {
    let mut others = Vec::new();
    for block in blocks(text) {
        if block.label == "PRIVATE KEY" || block.label.ends_with(" PRIVATE KEY") {
            return Ok(block);
        }
        others.push(block);
    }
    Err(match labels(&others)[..] {
        [] => "failed to find any PEM data in key input".to_owned(),
        ["CERTIFICATE"] => "found a certificate rather than a key in the PEM for the private key".to_owned(),
        ref labels => {
            let what = "failed to find PEM block with type ending in \"PRIVATE KEY\" in key input";
            format!("{what} after skipping PEM blocks of the following types: [{}]", labels.join(" "))
        }
    })
}

fn labels(blocks: &[Pem]) -> Vec<&str> {
    blocks.iter().map(|block| block.label.as_str()).collect()
}

fn number(bytes: &[u8]) -> Vec<u8> {
    bytes.iter().copied().skip_while(|byte| *byte == 0).collect()
}

fn public(info: &SubjectPublicKeyInfo) -> Option<Public> {
    let data = || info.subject_public_key.data.to_vec();
    match Key::of(info)? {
        Key::Ed25519 => Some(Public::Ed25519(data())),
        Key::Ecdsa(_) => Some(Public::Ecdsa(data())),
        Key::Rsa(_) => match info.parsed() {
            Ok(PublicKey::RSA(key)) => Some(Public::Rsa(number(key.modulus), number(key.exponent))),
            _ => None,
        },
        Key::Unsupported | Key::Unknown => None,
    }
}

/// Reads PKCS #1, PKCS #8 and SEC 1, whatever the label says, as Go does.
fn private(der: &[u8]) -> Option<Public> {
    let curve = |algorithm| {
        let found = EcdsaKeyPair::from_pkcs8(algorithm, der);
        let found = found.or_else(|_| EcdsaKeyPair::from_private_key_der(algorithm, der)).ok()?;
        Some(Public::Ecdsa(found.public_key().as_ref().to_vec()))
    };
    let edwards = || {
        let found = Ed25519KeyPair::from_pkcs8_maybe_unchecked(der).ok()?;
        Some(Public::Ed25519(found.public_key().as_ref().to_vec()))
    };
    rsa(der).or_else(|| CURVES.into_iter().find_map(curve)).or_else(edwards)
}

fn rsa(der: &[u8]) -> Option<Public> {
    let (_, found) = parse_der_sequence(der).ok()?;
    match found.as_sequence().ok()?.as_slice() {
        // PKCS #8: a version, the algorithm, the key of PKCS #1.
        [_, algorithm, key, ..] if algorithm.as_sequence().is_ok() => rsa(key.as_slice().ok()?),
        // PKCS #1: a version, modulus, exponent, and six numbers that are secret.
        [_, modulus, exponent, _, _, _, _, _, _, ..] => {
            Some(Public::Rsa(number(modulus.as_slice().ok()?), number(exponent.as_slice().ok()?)))
        }
        _ => None,
    }
}
