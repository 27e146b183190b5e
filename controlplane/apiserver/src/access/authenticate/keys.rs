//! The keys that sign and verify service account tokens.
//!
//! # Invariants
//! - The first key signs and all keys verify, so a key is rotated by putting a new one before it.
//! - A key ID is derived from the public key alone.
//!
//! Source: k8s.io/kubernetes `pkg/serviceaccount` (`jwt.go`, `openidmetadata.go`); RFC 7517 and 7518.

use std::fmt;

use aws_lc_rs::encoding::{AsDer, PublicKeyX509Der};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::KeyPair as RsaKeyPair;
use aws_lc_rs::signature::{self, EcdsaKeyPair, KeyPair, UnparsedPublicKey, VerificationAlgorithm};
use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use rustls_pki_types::pem::{PemObject, SectionKind};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo, X509Certificate};
use x509_parser::public_key::PublicKey as Parts;

use super::signature_cache::SignatureCache;

/// A file or a stored value that holds no key that could be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("service account key: {0}")]
pub struct KeyError(String);

#[derive(Default)]
pub struct Keys {
    signer: Option<Signer>,
    public: Vec<PublicKey>,
    verified: SignatureCache,
}

enum Signer {
    Ecdsa(EcdsaKeyPair),
    Rsa(Box<RsaKeyPair>),
}

struct PublicKey {
    id: String,
    algorithm: &'static str,
    key: UnparsedPublicKey<Vec<u8>>,
    /// The key as a JSON Web Key.
    jwk: String,
}

impl fmt::Debug for Keys {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ids: Vec<_> = self.public.iter().map(|key| &key.id).collect();
        out.debug_struct("Keys").field("ids", &ids).finish_non_exhaustive()
    }
}

impl Keys {
    /// Keys from files: the one that signs, and others that verify, public or private. Any of them may hold several.
    ///
    /// # Errors
    /// A file without a key, or with one of another kind than RSA and the curves of the NIST.
    pub fn from_files(signing: &[u8], verifying: &[u8]) -> Result<Keys, KeyError> {
        let mut keys = Keys::default();
        for pem in [signing, verifying] {
            for section in <(SectionKind, Vec<u8>) as PemObject>::pem_slice_iter(pem) {
                let (kind, der) = section.map_err(|error| KeyError(format!("{error:?}")))?;
                keys.add(&kind, &der)?;
            }
        }
        if keys.signer.is_none() {
            return Err(KeyError("no private key found for signing".to_owned()));
        }
        Ok(keys)
    }

    /// Generates a key set with one key, in its stored encoding.
    ///
    /// # Errors
    /// No randomness.
    pub(crate) fn generate() -> Result<Vec<u8>, KeyError> {
        let made =
            EcdsaKeyPair::generate_pkcs8(&signature::ECDSA_P256_SHA256_FIXED_SIGNING, &SystemRandom::new());
        let made = made.map_err(|_| KeyError("key generation failed".to_owned()))?;
        let key = BASE64_STANDARD.encode(made.as_ref());
        Ok(json!({ "keys": [key] }).to_string().into_bytes())
    }

    /// Decodes a stored key set.
    ///
    /// # Errors
    /// The value is malformed.
    pub(crate) fn from_stored(value: &[u8]) -> Result<Keys, KeyError> {
        let value: Value = serde_json::from_slice(value).map_err(|error| KeyError(error.to_string()))?;
        let mut keys = Keys::default();
        for key in value["keys"].as_array().into_iter().flatten().filter_map(Value::as_str) {
            let der = BASE64_STANDARD.decode(key).map_err(|error| KeyError(error.to_string()))?;
            keys.add(&SectionKind::PrivateKey, &der)?;
        }
        Ok(keys)
    }

    fn add(&mut self, kind: &SectionKind, der: &[u8]) -> Result<(), KeyError> {
        let unfit = |why: &dyn fmt::Display| KeyError(why.to_string());
        let public = match kind {
            SectionKind::PublicKey => der.to_vec(),
            SectionKind::Certificate => {
                let (_, certificate) = X509Certificate::from_der(der).map_err(|error| unfit(&error))?;
                certificate.tbs_certificate.subject_pki.raw.to_vec()
            }
            SectionKind::PrivateKey | SectionKind::EcPrivateKey | SectionKind::RsaPrivateKey => {
                let signer =
                    Signer::read(der).ok_or_else(|| unfit(&"unsupported private key: use RSA or ECDSA"))?;
                let public = signer.public().ok_or_else(|| unfit(&"cannot derive the public key"))?;
                self.signer.get_or_insert(signer);
                public
            }
            // Such as the parameters of a curve.
            _ => return Ok(()),
        };
        let public = PublicKey::read(&public)?;
        if !self.public.iter().any(|known| known.id == public.id) {
            self.public.push(public);
        }
        Ok(())
    }

    /// A signed token; none without a key that signs.
    pub(crate) fn sign(&self, claims: &Value) -> Option<String> {
        let (signer, public) = (self.signer.as_ref()?, self.public.first()?);
        let part = |value: &Value| BASE64_URL_SAFE_NO_PAD.encode(value.to_string());
        let message =
            format!("{}.{}", part(&json!({ "alg": public.algorithm, "kid": public.id })), part(claims));
        let signature = signer.sign(message.as_bytes())?;
        Some(format!("{message}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature)))
    }

    /// Verifies a token's signature with the key that its `kid` names, or with any key if it has no `kid`.
    ///
    /// # Errors
    /// Upstream's message.
    pub(crate) fn verify(&self, header: &Value, message: &str, signature: &[u8]) -> Result<(), &'static str> {
        let id = header["kid"].as_str().unwrap_or_default();
        let mut named = self.public.iter().filter(|key| id.is_empty() || key.id == id).peekable();
        if named.peek().is_none() {
            return Err("invalid signature, no keys found");
        }
        // The algorithm must be the key's: the token's header is not trusted.
        let mut fitting = named.filter(|key| header["alg"].as_str() == Some(key.algorithm)).peekable();
        let has_key = fitting.peek().is_some();
        let is_signed = || fitting.any(|key| key.key.verify(message.as_bytes(), signature).is_ok());
        if has_key && self.verified.verify_with(message, signature, is_signed) {
            Ok(())
        } else {
            Err("go-jose/go-jose: error in cryptographic primitive")
        }
    }

    /// The public keys as a JSON Web Key Set.
    pub(crate) fn jwks(&self) -> String {
        let keys: Vec<_> = self.public.iter().map(|key| key.jwk.as_str()).collect();
        format!(r#"{{"keys":[{}]}}"#, keys.join(","))
    }

    /// The algorithms of all keys, sorted.
    pub(crate) fn algorithms(&self) -> Vec<&'static str> {
        let mut found: Vec<_> = self.public.iter().map(|key| key.algorithm).collect();
        found.sort_unstable();
        found.dedup();
        found
    }
}

impl Signer {
    /// Reads a private key in any of its usual forms.
    fn read(der: &[u8]) -> Option<Signer> {
        let curves = [
            &signature::ECDSA_P256_SHA256_FIXED_SIGNING,
            &signature::ECDSA_P384_SHA384_FIXED_SIGNING,
            &signature::ECDSA_P521_SHA512_FIXED_SIGNING,
        ];
        let of_curve = |curve| {
            let read = EcdsaKeyPair::from_pkcs8(curve, der);
            read.or_else(|_| EcdsaKeyPair::from_private_key_der(curve, der)).ok()
        };
        if let Some(pair) = curves.into_iter().find_map(of_curve) {
            return Some(Signer::Ecdsa(pair));
        }
        let pair = RsaKeyPair::from_pkcs8(der).or_else(|_| RsaKeyPair::from_der(der)).ok()?;
        Some(Signer::Rsa(Box::new(pair)))
    }

    fn public(&self) -> Option<Vec<u8>> {
        let der: PublicKeyX509Der<'_> = match self {
            Signer::Ecdsa(pair) => pair.public_key().as_der().ok()?,
            Signer::Rsa(pair) => pair.public_key().as_der().ok()?,
        };
        Some(der.as_ref().to_vec())
    }

    fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        let random = SystemRandom::new();
        match self {
            Signer::Ecdsa(pair) => Some(pair.sign(&random, message).ok()?.as_ref().to_vec()),
            Signer::Rsa(pair) => {
                let mut signature = vec![0; pair.public_modulus_len()];
                pair.sign(&signature::RSA_PKCS1_SHA256, &random, message, &mut signature).ok()?;
                Some(signature)
            }
        }
    }
}

impl PublicKey {
    /// Reads a public key with its kind (X.509, `SubjectPublicKeyInfo`).
    fn read(der: &[u8]) -> Result<PublicKey, KeyError> {
        let unfit = |why: &str| KeyError(why.to_owned());
        let (_, info) = SubjectPublicKeyInfo::from_der(der).map_err(|error| unfit(&error.to_string()))?;
        let number = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
        let id = number(&Sha256::digest(der));
        let parts = info.parsed().map_err(|error| unfit(&error.to_string()))?;
        // Only letters, digits, dashes and underscores; the order of the fields is upstream's.
        let publish = |kind: &str, curve: &str, algorithm: &str, numbers: String| {
            format!(r#"{{"use":"sig","kty":"{kind}","kid":"{id}",{curve}"alg":"{algorithm}",{numbers}}}"#)
        };
        let (algorithm, method, published): (_, &'static dyn VerificationAlgorithm, _) = match parts {
            Parts::RSA(key) => {
                let plain = |bytes: &[u8]| {
                    let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
                    number(&bytes[zeros..])
                };
                let numbers = format!(r#""n":"{}","e":"{}""#, plain(key.modulus), plain(key.exponent));
                ("RS256", &signature::RSA_PKCS1_2048_8192_SHA256, publish("RSA", "", "RS256", numbers))
            }
            Parts::EC(point) => {
                let point = point.data();
                let (algorithm, method, curve): (_, &'static dyn VerificationAlgorithm, _) = match point.len()
                {
                    65 => ("ES256", &signature::ECDSA_P256_SHA256_FIXED, "P-256"),
                    97 => ("ES384", &signature::ECDSA_P384_SHA384_FIXED, "P-384"),
                    133 => ("ES512", &signature::ECDSA_P521_SHA512_FIXED, "P-521"),
                    _ => return Err(unfit("unsupported curve: use P-256, P-384 or P-521")),
                };
                let (x, y) = point[1..].split_at(point.len() / 2);
                let numbers = format!(r#""x":"{}","y":"{}""#, number(x), number(y));
                (algorithm, method, publish("EC", &format!(r#""crv":"{curve}","#), algorithm, numbers))
            }
            _ => return Err(unfit("unsupported public key: use RSA or ECDSA")),
        };
        let key = UnparsedPublicKey::new(method, info.subject_public_key.data.to_vec());
        Ok(PublicKey { id, algorithm, key, jwk: published })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_verified_by_the_key_they_name() {
        let (keys, others) = (
            Keys::from_stored(&Keys::generate().unwrap()).unwrap(),
            Keys::from_stored(&Keys::generate().unwrap()).unwrap(),
        );
        let token = keys.sign(&json!({ "sub": "a" })).unwrap();
        let (message, signature) = token.rsplit_once('.').unwrap();
        let signature = BASE64_URL_SAFE_NO_PAD.decode(signature).unwrap();
        let id = &keys.public[0].id;
        let check = |keys: &Keys, header: Value| keys.verify(&header, message, &signature);
        assert_eq!(check(&keys, json!({ "alg": "ES256", "kid": id })), Ok(()));
        assert_eq!(check(&keys, json!({ "alg": "ES256" })), Ok(()));
        assert!(check(&keys, json!({ "alg": "none" })).is_err());
        assert!(check(&keys, json!({ "alg": "HS256", "kid": id })).is_err());
        assert_eq!(
            check(&others, json!({ "alg": "ES256", "kid": id })),
            Err("invalid signature, no keys found")
        );
        assert!(check(&others, json!({ "alg": "ES256" })).is_err());
    }
}
