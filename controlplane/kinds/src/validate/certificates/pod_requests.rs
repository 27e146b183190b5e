//! Validation of PodCertificateRequest, without its status.
//!
//! # Invariants
//! - The spec is immutable.
//! - The requester has proved possession of the private key.
//!
//! Source: k8s.io/kubernetes `pkg/apis/certificates/validation` (`ValidatePodCertificateRequestCreate`).

use x509_parser::prelude::FromDer;
use x509_parser::x509::SubjectPublicKeyInfo;

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::super::metadata::{self, subdomain_name};
use super::super::signers;
use super::keys::{self, Curve, Key};
use super::{bytes, invalid_without_value};
use crate::names;

const UID_BYTES_MAX: usize = 128;
const SECONDS_MIN: i64 = 60 * 60;
const SECONDS_MAX: i64 = 91 * 24 * 60 * 60;
/// For signers of Kubernetes itself.
const OWN_SECONDS_MAX: i64 = 24 * 60 * 60;
/// Of a key, a proof and a request, each.
const KEY_BYTES_MAX: usize = 10 << 10;
const FOREIGN: &str = "unknown public key type; supported types are Ed25519, ECDSA, and RSA";

pub(super) fn created(out: &mut ErrorList, object: &FieldRef) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    let spec = object.get("spec");
    let signer = spec.get("signerName");
    signers::name(out, &signer);
    signers::annotations(out, &spec.get("unverifiedUserAnnotations"));
    let parts = [("podName", "podUID"), ("serviceAccountName", "serviceAccountUID"), ("nodeName", "nodeUID")];
    for (name, uid) in parts {
        out.format(&spec.get(name), names::dns_subdomain);
        let uid = spec.get(uid);
        if uid.is_empty() {
            out.invalid(&uid, "must not be empty");
        }
        out.bytes_at_most(&uid, UID_BYTES_MAX);
    }
    let seconds = spec.get("maxExpirationSeconds");
    if !seconds.is_set() {
        return out.required(&seconds, "must be set");
    }
    let most = if signers::is_kubernetes(signer.str()) { OWN_SECONDS_MAX } else { SECONDS_MAX };
    if !(SECONDS_MIN..=most).contains(&seconds.number()) {
        let why = format!("must be in the range [{SECONDS_MIN}, {most}]");
        out.invalid_value(&seconds, seconds.number(), why);
    }
    let given =
        ["stubPKCS10Request", "pkixPublicKey", "proofOfPossession"].map(|name| !spec.get(name).is_empty());
    match given {
        [true, false, false] => request(out, &spec.get("stubPKCS10Request")),
        [false, true, true] => key(out, &spec),
        _ => {
            let why = "exactly one of (stubPKCS10Request) or (pkixPublicKey, proofOfPossession) must be set";
            invalid_without_value(out, &spec, why);
        }
    }
}

pub(super) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    out.immutable(&object.get("spec"), &old.get("spec"), "certificates.PodCertificateRequestSpec");
}

fn request(out: &mut ErrorList, request: &FieldRef) {
    if request.len() > KEY_BYTES_MAX {
        return out.too_long(request, KEY_BYTES_MAX);
    }
    let found = keys::request(bytes(request));
    let found =
        found.and_then(|found| Some((Key::of(&found.certification_request_info.subject_pki)?, found)));
    let Some((key, found)) = found else {
        return invalid_without_value(out, request, "must be a valid PKCS#10 CSR");
    };
    if matches!(key, Key::Unsupported | Key::Unknown) {
        invalid_without_value(out, request, FOREIGN);
    } else if is_strong(out, request, key, "P256, P384, or P521") && !keys::is_signed(&found) {
        invalid_without_value(out, request, "invalid signature");
    }
}

/// The older form, which only an older version of the API has: a key, and the pod's id signed with it.
fn key(out: &mut ErrorList, spec: &FieldRef) {
    let (key, proof) = (spec.get("pkixPublicKey"), spec.get("proofOfPossession"));
    if let Some(long) = [&key, &proof].into_iter().find(|field| field.len() > KEY_BYTES_MAX) {
        return out.too_long(long, KEY_BYTES_MAX);
    }
    let found = public_key(bytes(&key));
    let Some((kind, found)) = found.and_then(|found| Some((Key::of(&found)?, found))) else {
        return out.invalid_as(&key, "json", "must be a valid PKIX-serialized public key");
    };
    if kind == Key::Unsupported {
        out.invalid_as(&key, "json", FOREIGN);
    } else if is_strong(out, &key, kind, "P256 or P384")
        && !keys::verifies_proof(&found, spec.get("podUID").str(), bytes(&proof))
    {
        invalid_without_value(out, &proof, "could not verify proof-of-possession signature");
    }
}

/// Parses a DER key of a known type, without trailing data.
pub(super) fn public_key(der: &[u8]) -> Option<SubjectPublicKeyInfo<'_>> {
    let (rest, key) = SubjectPublicKeyInfo::from_der(der).ok()?;
    (rest.is_empty() && !matches!(Key::of(&key), None | Some(Key::Unknown))).then_some(key)
}

/// Reports a weak key. `curves` is the list in upstream's message; P521 is accepted even where it is not listed.
fn is_strong(out: &mut ErrorList, at: &FieldRef, key: Key, curves: &str) -> bool {
    match key {
        Key::Ecdsa(Curve::P224) => {
            out.invalid_str(at, "curve P-224", format!("elliptic public keys must use curve {curves}"));
        }
        Key::Rsa(bits) if ![3072, 4096].contains(&bits) => {
            let shown = format!("{bits}-bit modulus");
            out.invalid_str(at, &shown, "RSA keys must have modulus size 3072 or 4096");
        }
        _ => return true,
    }
    false
}
