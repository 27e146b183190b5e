//! PEM encoding of certificates and private keys.
//!
//! Source: client-go `util/keyutil`; etcd client/pkg/transport/listener.go (`SelfCert`).

use aws_lc_rs::encoding::{AsDer, EcPrivateKeyRfc5915Der};
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;

/// Encodes one PEM block.
pub fn block(label: &str, der: &[u8]) -> String {
    let lines: Vec<_> = der.chunks(48).map(|line| BASE64_STANDARD.encode(line)).collect();
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
}

/// Encodes a P-256 key as SEC 1, as Go's tools do: fabric8 takes every PKCS #8 key for RSA. Other keys stay PKCS #8.
pub fn private_key(pkcs8: &[u8]) -> String {
    let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, pkcs8).ok();
    let der: Option<EcPrivateKeyRfc5915Der<'_>> = key.and_then(|key| key.private_key().as_der().ok());
    der.map_or_else(|| block("PRIVATE KEY", pkcs8), |der| block("EC PRIVATE KEY", der.as_ref()))
}
