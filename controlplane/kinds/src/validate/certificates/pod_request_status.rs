//! Validation of the status of PodCertificateRequest, which is issued, denied or failed once.
//!
//! # Invariants
//! - The certificate is for the requested key, and the status repeats its validity period.
//!
//! Source: k8s.io/kubernetes `pkg/apis/certificates/validation` (`ValidatePodCertificateRequestStatusUpdate`).

use std::time::{SystemTime, UNIX_EPOCH};

use keelson_schema::Object;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::parse_x509_certificate;

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::super::{conditions, internal, metadata};
use super::{blocks, bytes, email, invalid_without_value, keys, pod_requests};

const STATUS: &str = "certificates.PodCertificateRequestStatus";
const TERMINAL_CONDITIONS: [&str; 3] = ["Issued", "Denied", "Failed"];
const CHAIN_BYTES_MAX: usize = 100 << 10;
const TIMES: [&str; 3] = ["notBefore", "notAfter", "beginRefreshAt"];
const MINUTE: i64 = 60;
const HOUR: i64 = 60 * MINUTE;
const NANOSECONDS: i64 = 1_000_000_000;

pub(super) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    let before = out.len();
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    if out.len() > before {
        return;
    }
    let (status, old_status) = (object.get("status"), old.get("status"));
    terminal_conditions(out, &status.get("conditions"));
    conditions::all(out, &status.get("conditions"));
    if out.len() > before {
        return;
    }
    let is_same = || internal::semantic_equal(STATUS, status.value, old_status.value);
    if TERMINAL_CONDITIONS.iter().any(|end| is(&old_status, end)) {
        if !is_same() {
            invalid_without_value(
                out,
                &status,
                "immutable after PodCertificateRequest is issued, denied, or failed",
            );
        }
    } else if is(&status, "Denied") || is(&status, "Failed") {
        if !status.get("certificateChain").is_empty() || TIMES.iter().any(|name| status.get(name).is_set()) {
            let why =
                "non-condition status fields must be empty when denying or failing the PodCertificateRequest";
            invalid_without_value(out, &status, why);
        }
    } else if is(&status, "Issued") {
        issued(out, &status, &old.get("spec"));
    } else if !is_same() {
        let why = r#"status is immutable unless transitioning to "Issued", "Denied", or "Failed""#;
        invalid_without_value(out, &status, why);
    }
}

/// Whether the status of a PodCertificateRequest changed. Upstream then requires permission to sign.
pub fn pod_certificate_status_changed(request: &Object, old: &Object) -> bool {
    !internal::semantic_equal(STATUS, request.get("status"), old.get("status"))
}

fn is(status: &FieldRef, kind: &str) -> bool {
    let conditions = status.get("conditions");
    conditions.items().any(|it| it.get("type").str() == kind && it.get("status").str() == "True")
}

/// At most one terminal condition, and no others. Upstream writes these paths with a dot before the index.
fn terminal_conditions(out: &mut ErrorList, conditions: &FieldRef) {
    let mut count = 0;
    for (at, condition) in conditions.items().enumerate() {
        let name = format!("[{at}]");
        let condition = conditions.named(&name, condition.value);
        let (kind, status) = (condition.get("type"), condition.get("status"));
        if !TERMINAL_CONDITIONS.contains(&kind.str()) {
            out.not_supported(&kind, &TERMINAL_CONDITIONS);
            continue;
        }
        count += 1;
        if count > 1 {
            let why = r#"There may be at most one condition with type "Issued", "Denied", or "Failed""#;
            out.invalid(&kind, why);
        }
        out.one_of(&status, &["True"]);
    }
}

/// Stops at the first step that fails.
fn issued(out: &mut ErrorList, status: &FieldRef, spec: &FieldRef) {
    let chain = status.get("certificateChain");
    if chain.len() > CHAIN_BYTES_MAX {
        return out.too_long(&chain, CHAIN_BYTES_MAX);
    }
    let mut blocks = blocks(bytes(&chain));
    let Some(block) = blocks.next() else {
        return out.invalid(&chain, "issued certificate chain must contain at least one certificate");
    };
    if block.label != "CERTIFICATE" {
        let why = "issued certificate chain must consist entirely of CERTIFICATE PEM blocks";
        return out.invalid(&chain, why);
    }
    let Some(leaf) = certificate(&block.contents) else {
        return out.invalid(&chain, "leaf certificate does not parse as valid X.509");
    };
    let before = out.len();
    subject_alt_names(out, &chain, &leaf);
    if !is_for_key(out, &chain, &leaf, spec) {
        return;
    }
    for (name, why) in TIMES.into_iter().zip([
        "must be present and consistent with the issued certificate",
        "must be present and consistent with the issued certificate",
        "must be present and in the range [notbefore+10min, notafter-10min]",
    ]) {
        if !status.get(name).is_set() {
            out.required(&status.get(name), why);
        }
    }
    if out.len() > before
        || !has_valid_lifetime(out, status, &leaf, spec.get("maxExpirationSeconds").number())
    {
        return;
    }
    for block in blocks {
        if block.label != "CERTIFICATE" {
            // The typo is upstream's.
            let why = "issued certificate chain must consist entirely of CERTFICATE PEM blocks";
            return out.invalid(&chain, why);
        }
        if certificate(&block.contents).is_none() {
            return out.invalid(&chain, "intermediate certificate does not parse as valid X.509");
        }
    }
}

fn certificate(der: &[u8]) -> Option<X509Certificate<'_>> {
    let (rest, found) = parse_x509_certificate(der).ok()?;
    rest.is_empty().then_some(found)
}

/// The certificate's DNS names and email addresses.
fn subject_alt_names(out: &mut ErrorList, chain: &FieldRef, leaf: &X509Certificate) {
    let found = leaf.subject_alternative_name().ok().flatten();
    let names = || found.iter().flat_map(|names| &names.value.general_names);
    for name in names() {
        let GeneralName::DNSName(name) = name else { continue };
        if name.is_empty() {
            out.invalid_str(chain, name, "leaf certificate should not contain empty DNSName");
        }
        if name.contains("..") {
            out.invalid_str(chain, name, "leaf certificate's DNSName should not contain '..'");
        }
        if name.starts_with('.') || name.ends_with('.') {
            out.invalid_str(chain, name, "leaf certificate's DNSName should not start or end with '.'");
        }
    }
    for name in names() {
        if let GeneralName::RFC822Name(name) = name
            && !email::is_address(name)
        {
            out.invalid_str(chain, name, "leaf certificate should not contain invalid EmailAddress");
        }
    }
}

fn is_for_key(out: &mut ErrorList, chain: &FieldRef, leaf: &X509Certificate, spec: &FieldRef) -> bool {
    let (request, key) = (spec.get("stubPKCS10Request"), spec.get("pkixPublicKey"));
    let wanted = if request.is_empty() {
        let wanted = pod_requests::public_key(bytes(&key));
        wanted.ok_or((&key, "must be a valid PKIX-serialized public key"))
    } else {
        let wanted = keys::request(bytes(&request));
        let wanted = wanted.map(|request| request.certification_request_info.subject_pki);
        wanted.ok_or((&request, "must be a valid PKCS#10 CSR"))
    };
    match wanted {
        Err((at, why)) => invalid_without_value(out, at, why),
        Ok(wanted) if wanted.raw == leaf.public_key().raw => return true,
        Ok(_) => out.invalid(chain, "leaf certificate was not issued to the requested public key"),
    }
    false
}

/// Whether the times of the certificate are right, and those of the status are the same.
#[allow(
    clippy::disallowed_methods,
    reason = "certificates are valid by the wall clock, and rules are given no other"
)]
fn has_valid_lifetime(out: &mut ErrorList, status: &FieldRef, leaf: &X509Certificate, most: i64) -> bool {
    let (begin, end, chain) =
        (status.get("notBefore"), status.get("notAfter"), status.get("certificateChain"));
    let refresh = status.get("beginRefreshAt");
    let validity = leaf.validity();
    let (from, to) = (validity.not_before.timestamp(), validity.not_after.timestamp());
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs().cast_signed());
    let lifetime = to - from;
    let before = out.len();
    if begin.seconds() != Some(from) {
        out.invalid(&begin, "must be set to the NotBefore time encoded in the leaf certificate");
    } else if (from - now).abs() >= 5 * MINUTE {
        out.invalid(&begin, "must be set to within 5 minutes of kube-apiserver's current time");
    } else if end.seconds() != Some(to) {
        out.invalid(&end, "must be set to the NotAfter time encoded in the leaf certificate");
    } else if lifetime < HOUR {
        let shown = lifetime.saturating_mul(NANOSECONDS);
        out.invalid_value(&chain, shown, "leaf certificate lifetime must be >= 1 hour");
    } else if lifetime > most {
        let why = format!("leaf certificate lifetime must be <= spec.maxExpirationSeconds ({most})");
        out.invalid_value(&chain, lifetime.saturating_mul(NANOSECONDS), why);
    } else if refresh.seconds().is_none_or(|refresh| refresh < from + 10 * MINUTE) {
        out.invalid(&refresh, "must be at least 10 minutes after status.notBefore");
    } else if refresh.seconds().is_none_or(|refresh| refresh > to - 10 * MINUTE) {
        out.invalid(&refresh, "must be at least 10 minutes before status.notAfter");
    }
    out.len() == before
}
