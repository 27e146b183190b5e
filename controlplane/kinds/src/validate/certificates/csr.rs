//! Validation of CertificateSigningRequest, with its status and approval.
//!
//! # Invariants
//! - Only `approval` approves or denies, only `status` sets the certificate, and neither can be undone.
//!
//! Source: k8s.io/kubernetes `pkg/apis/certificates/validation` (`validateCertificateSigningRequestUpdate`).

use std::collections::BTreeSet;

use keelson_schema::Value;
use x509_parser::parse_x509_certificate;

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::super::{internal, metadata, signers};
use super::{blocks, bytes, keys};

const SECONDS_MIN: i64 = 600;
const LEGACY: &str = "kubernetes.io/legacy-unknown";
const DECISIONS: [&str; 2] = ["Approved", "Denied"];
/// Conditions that are true or not there.
const FINAL: [&str; 3] = ["Approved", "Denied", "Failed"];
const USAGES: [&str; 23] = [
    "any",
    "cert sign",
    "client auth",
    "code signing",
    "content commitment",
    "crl sign",
    "data encipherment",
    "decipher only",
    "digital signature",
    "email protection",
    "encipher only",
    "ipsec end system",
    "ipsec tunnel",
    "ipsec user",
    "key agreement",
    "key encipherment",
    "microsoft sgc",
    "netscape sgc",
    "ocsp signing",
    "s/mime",
    "server auth",
    "signing",
    "timestamping",
];

/// Checks that an update relaxes because of the old request.
#[derive(Clone, Copy, Default)]
struct CsrOptions {
    both_decisions: bool,
    legacy_signer: bool,
    duplicate_conditions: bool,
    nameless_conditions: bool,
    certificate: bool,
    duplicate_usages: bool,
    unknown_usages: bool,
}

/// The subresource of an update, which decides the fields that may change.
#[derive(Clone, Copy, PartialEq)]
enum Subresource {
    None,
    Approval,
    Status,
}

pub(super) fn created(out: &mut ErrorList, object: &FieldRef) {
    validate_common(out, object, CsrOptions::default());
    decided(out, object);
}

pub(super) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    update(out, object, old, Subresource::None);
}

pub(super) fn approved(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    update(out, object, old, Subresource::Approval);
}

pub(super) fn status_updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    update(out, object, old, Subresource::Status);
}

fn has_duplicates<'v>(texts: impl Iterator<Item = &'v str>) -> bool {
    let mut given = BTreeSet::new();
    !texts.into_iter().all(|text| given.insert(text))
}

fn options_for_update(object: &FieldRef, old: &FieldRef) -> CsrOptions {
    let (spec, status, new_status) = (old.get("spec"), old.get("status"), object.get("status"));
    let (usages, conditions) = (spec.get("usages"), status.get("conditions"));
    let kinds = || conditions.items().map(|condition| condition.get("type").str());
    let certificate = status.get("certificate");
    CsrOptions {
        both_decisions: DECISIONS.iter().all(|name| kinds().any(|kind| kind == *name)),
        legacy_signer: spec.get("signerName").str() == LEGACY,
        duplicate_conditions: has_duplicates(kinds()),
        nameless_conditions: kinds().any(str::is_empty),
        certificate: bytes(&certificate) == bytes(&new_status.get("certificate"))
            || certificate_error(bytes(&certificate)).is_some(),
        duplicate_usages: has_duplicates(usages.strings()),
        unknown_usages: usages.strings().any(|usage| !USAGES.contains(&usage)),
    }
}

fn validate_common(out: &mut ErrorList, object: &FieldRef, options: CsrOptions) {
    metadata::created(out, &object.get("metadata"), false, |_, _| Vec::new());
    let (spec, status) = (object.get("spec"), object.get("status"));
    let (request, usages, signer) = (spec.get("request"), spec.get("usages"), spec.get("signerName"));
    if let Some(why) = request_error(bytes(&request)) {
        out.invalid_as(&request, "json", why);
    }
    out.require(&usages);
    if !options.unknown_usages {
        usages.items().for_each(|usage| out.one_of(&usage, &USAGES));
    }
    let mut given = BTreeSet::new();
    for usage in usages.items().filter(|usage| !given.insert(usage.str()) && !options.duplicate_usages) {
        out.duplicate(&usage, usage.str());
    }
    if signer.str() == LEGACY && !options.legacy_signer {
        out.invalid(&signer, "the legacy signerName is not allowed via this API version");
    } else {
        signers::name(out, &signer);
    }
    let seconds = spec.get("expirationSeconds");
    if seconds.is_set() && seconds.number() < SECONDS_MIN {
        let why = format!("may not specify a duration less than {SECONDS_MIN} seconds (10 minutes)");
        out.invalid_value(&seconds, seconds.number(), why);
    }
    conditions(out, &status.get("conditions"), options);
    let certificate = status.get("certificate");
    let error = certificate_error(bytes(&certificate)).filter(|_| !options.certificate);
    error.into_iter().for_each(|why| out.invalid_str(&certificate, "<certificate data>", why));
}

fn request_error(text: &[u8]) -> Option<String> {
    let Some(block) = blocks(text).next().filter(|block| block.label == "CERTIFICATE REQUEST") else {
        return Some("PEM block type must be CERTIFICATE REQUEST".to_owned());
    };
    let Some(request) = keys::request(&block.contents) else {
        return Some("x509: malformed certificate request".to_owned());
    };
    (!keys::is_signed(&request)).then(|| "x509: the signature cannot be verified".to_owned())
}

fn certificate_error(text: &[u8]) -> Option<String> {
    if text.is_empty() {
        return None;
    }
    let mut count = 0;
    for block in blocks(text) {
        count += 1;
        if block.label != "CERTIFICATE" {
            return Some(format!("only CERTIFICATE PEM blocks are allowed, found \"{}\"", block.label));
        }
        if parse_x509_certificate(&block.contents).is_err() {
            return Some("x509: malformed certificate".to_owned());
        }
    }
    (count == 0).then(|| "must contain at least one CERTIFICATE PEM block".to_owned())
}

fn conditions(out: &mut ErrorList, conditions: &FieldRef, options: CsrOptions) {
    let mut given = BTreeSet::new();
    for condition in conditions.items() {
        let (kind, status) = (condition.get("type"), condition.get("status"));
        if !options.nameless_conditions {
            out.require(&kind);
        }
        let known: &[&str] =
            if FINAL.contains(&kind.str()) { &["True"] } else { &["False", "True", "Unknown"] };
        out.require_one_of(&status, known);
        if !given.insert(kind.str()) && !options.duplicate_conditions {
            out.duplicate(&kind, kind.str());
        }
    }
}

/// A declarative rule, which comes last: a request is not both approved and denied.
fn decided(out: &mut ErrorList, object: &FieldRef) {
    let status = object.get("status");
    let conditions = status.get("conditions");
    if DECISIONS.iter().all(|name| !of_kind(object, name).is_empty()) {
        let [one, other] = DECISIONS.map(|name| format!("conditions[{{\"type\": \"{name}\"}}]"));
        let why = format!("must specify at most one of: `{one}`, `{other}`");
        out.invalid_str(&conditions, &format!("{{{one}, {other}}}"), why);
    }
}

fn of_kind(object: &FieldRef, kind: &str) -> Vec<Value> {
    let status = object.get("status");
    let conditions = status.get("conditions");
    let found = conditions.items().filter(|condition| condition.get("type").str() == kind);
    found.filter_map(|condition| condition.value.cloned()).collect()
}

fn update(out: &mut ErrorList, object: &FieldRef, old: &FieldRef, subresource: Subresource) {
    let options = options_for_update(object, old);
    validate_common(out, object, options);
    let (status, old_status) = (object.get("status"), old.get("status"));
    let conditions = status.get("conditions");
    let counts = |kind: &str| (of_kind(object, kind), of_kind(old, kind));
    for kind in FINAL {
        let (new, held) = counts(kind);
        if new.len() < held.len() {
            out.forbidden(&conditions, &format!("updates may not remove a condition of type \"{kind}\""));
        }
    }
    for kind in DECISIONS.iter().filter(|_| subresource != Subresource::Approval) {
        let (new, held) = counts(kind);
        if new.len() > held.len() {
            out.forbidden(&conditions, &format!("updates may not add a condition of type \"{kind}\""));
        } else if new.len() == held.len() && new != held {
            let shape = "[]certificates.CertificateSigningRequestCondition";
            let changes = internal::changes(shape, Some(&Value::List(held)), Some(&Value::List(new)));
            out.forbidden(
                &conditions,
                &format!("updates may not modify a condition of type \"{kind}\"\n{changes}"),
            );
        }
    }
    let (certificate, held) = (status.get("certificate"), old_status.get("certificate"));
    if bytes(&certificate) != bytes(&held) {
        if subresource != Subresource::Status {
            out.forbidden(&certificate, "updates may not set certificate content");
        } else if !held.is_empty() {
            out.forbidden(&certificate, "updates may not modify existing certificate content");
        }
    }
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    if !options.both_decisions {
        decided(out, object);
    }
}
