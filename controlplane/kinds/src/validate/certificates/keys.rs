//! Public key types as Go distinguishes them, and signature checks of certificate requests.
//!
//! Source: Go's `crypto/x509` (`parsePublicKey`, `CheckSignature`).

use aws_lc_rs::signature::{
    self as algorithm, EcdsaVerificationAlgorithm, ParsedPublicKey, RsaParameters, RsaPssSaltLength,
    UnparsedPublicKey, VerificationAlgorithm,
};
use x509_parser::certification_request::X509CertificationRequest;
use x509_parser::prelude::FromDer;
use x509_parser::public_key::PublicKey;
use x509_parser::x509::{AlgorithmIdentifier, SubjectPublicKeyInfo};

/// A public key that can be read.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Key {
    Ed25519,
    Ecdsa(Curve),
    /// The bits of the modulus, in whole bytes.
    Rsa(usize),
    /// A type that Go parses but the API rejects: DSA, X25519.
    Unsupported,
    /// Of a kind that Go does not know.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Curve {
    P224,
    P256,
    P384,
    P521,
}

impl Key {
    /// None if the key is malformed.
    pub(super) fn of(info: &SubjectPublicKeyInfo) -> Option<Key> {
        let data = &info.subject_public_key.data;
        let has_parameters = info.algorithm.parameters.is_some();
        match info.algorithm.algorithm.to_id_string().as_str() {
            "1.2.840.113549.1.1.1" => rsa(info),
            "1.2.840.10045.2.1" => Curve::of(&info.algorithm).filter(|curve| curve.has(data)).map(Key::Ecdsa),
            "1.3.101.112" => (!has_parameters && data.len() == 32).then_some(Key::Ed25519),
            "1.3.101.110" | "1.2.840.10040.4.1" => Some(Key::Unsupported),
            _ => Some(Key::Unknown),
        }
    }
}

fn rsa(info: &SubjectPublicKeyInfo) -> Option<Key> {
    let Ok(PublicKey::RSA(key)) = info.parsed() else { return None };
    let is_positive = |number: &[u8]| {
        number.first().is_some_and(|first| *first < 0x80) && number.iter().any(|byte| *byte != 0)
    };
    let zeros = key.modulus.iter().take_while(|byte| **byte == 0).count();
    (is_positive(key.modulus) && is_positive(key.exponent)).then(|| Key::Rsa((key.modulus.len() - zeros) * 8))
}

impl Curve {
    fn of(algorithm: &AlgorithmIdentifier) -> Option<Curve> {
        let name = algorithm.parameters.as_ref()?.as_oid().ok()?;
        match name.to_id_string().as_str() {
            "1.3.132.0.33" => Some(Curve::P224),
            "1.2.840.10045.3.1.7" => Some(Curve::P256),
            "1.3.132.0.34" => Some(Curve::P384),
            "1.3.132.0.35" => Some(Curve::P521),
            _ => None,
        }
    }

    /// Whether the point is uncompressed and lies on the curve.
    fn has(self, point: &[u8]) -> bool {
        point.first() == Some(&4)
            && self.signed(256).is_none_or(|algorithm| ParsedPublicKey::new(algorithm, point).is_ok())
    }

    /// The verification algorithm for a hash of this size.
    fn signed(self, bits: usize) -> Option<&'static EcdsaVerificationAlgorithm> {
        Some(match (self, bits) {
            (Curve::P256, 256) => &algorithm::ECDSA_P256_SHA256_ASN1,
            (Curve::P256, 384) => &algorithm::ECDSA_P256_SHA384_ASN1,
            (Curve::P256, 512) => &algorithm::ECDSA_P256_SHA512_ASN1,
            (Curve::P384, 256) => &algorithm::ECDSA_P384_SHA256_ASN1,
            (Curve::P384, 384) => &algorithm::ECDSA_P384_SHA384_ASN1,
            (Curve::P384, 512) => &algorithm::ECDSA_P384_SHA512_ASN1,
            (Curve::P521, 256) => &algorithm::ECDSA_P521_SHA256_ASN1,
            (Curve::P521, 384) => &algorithm::ECDSA_P521_SHA384_ASN1,
            (Curve::P521, 512) => &algorithm::ECDSA_P521_SHA512_ASN1,
            _ => return None,
        })
    }
}

/// Parses a DER request without trailing data.
pub(super) fn request(der: &[u8]) -> Option<X509CertificationRequest<'_>> {
    let (rest, request) = X509CertificationRequest::from_der(der).ok()?;
    rest.is_empty().then_some(request)
}

/// Whether the request is signed with its own key.
pub fn is_signed(request: &X509CertificationRequest) -> bool {
    let info = &request.certification_request_info;
    let bits = match request.signature_algorithm.algorithm.to_id_string().as_str() {
        "1.2.840.10045.4.3.2" => 256,
        "1.2.840.10045.4.3.3" => 384,
        "1.2.840.10045.4.3.4" => 512,
        _ => return request.verify_signature().is_ok(),
    };
    let found = Curve::of(&info.subject_pki.algorithm).and_then(|curve| curve.signed(bits));
    found.is_some_and(|algorithm| {
        verified(algorithm, &info.subject_pki, info.raw, &request.signature_value.data)
    })
}

fn verified(
    algorithm: &'static dyn VerificationAlgorithm,
    key: &SubjectPublicKeyInfo,
    text: &[u8],
    signature: &[u8],
) -> bool {
    UnparsedPublicKey::new(algorithm, &key.subject_public_key.data).verify(text, signature).is_ok()
}

/// Whether `proof` is the key's signature of `text`: the proof of possession that preceded the PKCS #10 stub.
pub(super) fn verifies_proof(key: &SubjectPublicKeyInfo, text: &str, proof: &[u8]) -> bool {
    /// Go takes a salt of any length; these are those that signers choose: the hash's, the longest, none.
    static SALTED: [RsaParameters; 3] = [
        algorithm::RSA_PSS_2048_8192_SHA256,
        algorithm::RSA_PSS_2048_8192_SHA256.with_pss_salt_length(RsaPssSaltLength::Max),
        algorithm::RSA_PSS_2048_8192_SHA256.with_pss_salt_length(RsaPssSaltLength::Custom(0)),
    ];
    let is_verified = |algorithm| verified(algorithm, key, text.as_bytes(), proof);
    match Key::of(key) {
        Some(Key::Ed25519) => is_verified(&algorithm::ED25519),
        Some(Key::Ecdsa(curve)) => curve.signed(256).is_some_and(|algorithm| is_verified(algorithm)),
        Some(Key::Rsa(_)) => SALTED.iter().any(|algorithm| is_verified(algorithm)),
        _ => false,
    }
}
