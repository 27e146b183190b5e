//! JSON Web Keys: parsing and signature verification.
//!
//! # Invariants
//! - A key is used only with algorithms of its own type, whatever the token's header says.
//!
//! Source: RFC 7517, RFC 7518.

use aws_lc_rs::signature::{
    self, EcdsaVerificationAlgorithm, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey,
};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::Value;

pub(super) struct Key {
    /// The `kid`; may be empty.
    pub(super) id: String,
    material: KeyMaterial,
}

enum KeyMaterial {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    /// The name of the curve, and a point of it.
    Curve(String, Vec<u8>),
}

impl Key {
    /// Parses a key; `None` for an unsupported key type.
    pub(super) fn read(key: &Value) -> Option<Key> {
        let number =
            |name: &str| BASE64_URL_SAFE_NO_PAD.decode(key[name].as_str()?.trim_end_matches('=')).ok();
        let numbers = match key["kty"].as_str()? {
            "RSA" => KeyMaterial::Rsa(RsaPublicKeyComponents { n: number("n")?, e: number("e")? }),
            "EC" => KeyMaterial::Curve(
                key["crv"].as_str()?.to_owned(),
                // A point that is not compressed.
                [vec![4], number("x")?, number("y")?].concat(),
            ),
            _ => return None,
        };
        Some(Key { id: key["kid"].as_str().unwrap_or_default().to_owned(), material: numbers })
    }

    /// Whether a signature is valid under this key and an algorithm of RFC 7518.
    pub(super) fn verifies(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        match &self.material {
            KeyMaterial::Rsa(numbers) => {
                rsa(algorithm).is_some_and(|method| numbers.verify(method, message, signature).is_ok())
            }
            KeyMaterial::Curve(curve, point) => {
                ecdsa(algorithm).filter(|(of, _)| of == curve).is_some_and(|(_, method)| {
                    UnparsedPublicKey::new(method, point).verify(message, signature).is_ok()
                })
            }
        }
    }
}

fn rsa(algorithm: &str) -> Option<&'static RsaParameters> {
    Some(match algorithm {
        "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
        "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
        "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
        "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
        "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
        "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
        _ => return None,
    })
}

fn ecdsa(algorithm: &str) -> Option<(&'static str, &'static EcdsaVerificationAlgorithm)> {
    Some(match algorithm {
        "ES256" => ("P-256", &signature::ECDSA_P256_SHA256_FIXED),
        "ES384" => ("P-384", &signature::ECDSA_P384_SHA384_FIXED),
        "ES512" => ("P-521", &signature::ECDSA_P521_SHA512_FIXED),
        _ => return None,
    })
}
