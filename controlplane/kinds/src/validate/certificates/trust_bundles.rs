//! Validation of ClusterTrustBundle.
//!
//! Source: k8s.io/kubernetes `pkg/apis/certificates/validation` (`ValidateClusterTrustBundle`).

use x509_parser::parse_x509_certificate;

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::super::metadata::{self, subdomain_name};
use super::super::signers;
use super::{blocks, bytes};

const BYTES_MAX: usize = 1 << 20;

pub(super) fn created(out: &mut ErrorList, object: &FieldRef) {
    names(out, object);
    let spec = object.get("spec");
    bundle(out, &spec.get("trustBundle"));
}

pub(super) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    let (spec, old_spec) = (object.get("spec"), old.get("spec"));
    names(out, object);
    if spec.get("trustBundle").str() != old_spec.get("trustBundle").str() {
        bundle(out, &spec.get("trustBundle"));
    }
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    out.immutable(&spec.get("signerName"), &old_spec.get("signerName"), "string");
}

/// The bundle of a signer has a name that begins with the signer's.
fn names(out: &mut ErrorList, object: &FieldRef) {
    let spec = object.get("spec");
    let signer = spec.get("signerName");
    let form = |name: &str, prefix: bool| {
        if signer.is_empty() && name.contains(':') {
            return vec!["ClusterTrustBundle without signer name must not have \":\" in its name".to_owned()];
        }
        let begin = if signer.is_empty() { String::new() } else { signer.str().replace('/', ":") + ":" };
        match name.strip_prefix(&begin) {
            Some(rest) => subdomain_name(rest, prefix),
            None => {
                let signer = signer.str();
                vec![format!("ClusterTrustBundle for signerName {signer} must be named with prefix {begin}")]
            }
        }
    };
    metadata::created(out, &object.get("metadata"), false, form);
    if !signer.is_empty() {
        signers::name(out, &signer);
    }
}

fn bundle(out: &mut ErrorList, bundle: &FieldRef) {
    if bundle.len() > BYTES_MAX {
        return out.too_long(bundle, BYTES_MAX);
    }
    let mut reject = |why: String| out.invalid_str(bundle, "<value omitted>", why);
    let blocks: Vec<_> = blocks(bytes(bundle)).collect();
    let errors: Vec<_> = blocks
        .iter()
        .enumerate()
        .filter_map(|(at, block)| {
            let authority = || parse_x509_certificate(&block.contents).map(|(_, found)| found.is_ca());
            let why = match block.label.as_str() {
                "CERTIFICATE" => match authority() {
                    Ok(true) => return None,
                    Ok(false) => "does not have the CA bit set".to_owned(),
                    Err(_) => "does not parse as X.509".to_owned(),
                },
                label => format!("has bad block type: {label}"),
            };
            Some(format!("entry {at} {why}"))
        })
        .collect();
    if !errors.is_empty() {
        return errors.into_iter().for_each(reject);
    }
    if blocks.is_empty() {
        reject("at least one trust anchor must be provided".to_owned());
    }
    for (at, block) in blocks.iter().enumerate() {
        let twins: Vec<_> =
            (0..blocks.len()).filter(|other| blocks[*other].contents == block.contents).collect();
        if twins.len() > 1 && twins[0] == at {
            let twins: Vec<_> = twins.iter().map(ToString::to_string).collect();
            reject(format!("duplicate trust anchor (indices [{}])", twins.join(" ")));
        }
    }
}
