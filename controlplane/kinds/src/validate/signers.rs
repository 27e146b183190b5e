//! Validation of signer names, ClusterTrustBundle names and user annotations for signers.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation/names.go`.

use keelson_schema::go::quoted;

use super::error_list::ErrorList;
use super::field_ref::FieldRef;
use super::metadata;
use crate::names;

const DOMAIN_BYTES_MAX: usize = 253;
/// A domain, a slash, a namespace, a dot, a name.
const BYTES_MAX: usize = DOMAIN_BYTES_MAX + 1 + 63 + 1 + 253;

/// Whether a signer is one of Kubernetes itself.
pub(crate) fn is_kubernetes(signer: &str) -> bool {
    let domain = signer.split_once('/').map_or(signer, |(domain, _)| domain);
    domain == "kubernetes.io" || domain.ends_with(".kubernetes.io")
}

/// The name of a signer: a domain and a path.
pub(crate) fn name(out: &mut ErrorList, signer: &FieldRef) {
    if !out.require(signer) {
        return;
    }
    let [domain, path] = signer.str().split('/').collect::<Vec<_>>()[..] else {
        let why = "must be a fully qualified domain and path of the form 'example.com/signer-name'";
        return out.invalid(signer, why);
    };
    if domain.len() > DOMAIN_BYTES_MAX {
        out.too_long(signer, DOMAIN_BYTES_MAX);
    }
    parts(out, signer, domain, names::dns_label);
    if !domain.contains('.') {
        let why = "should be a domain with at least two segments separated by dots";
        out.invalid_str(signer, domain, why);
    }
    parts(out, signer, path, names::dns_subdomain);
    if signer.len() > BYTES_MAX {
        out.too_long(signer, BYTES_MAX);
    }
}

/// Only the first invalid label is reported.
fn parts(out: &mut ErrorList, signer: &FieldRef, text: &str, form: fn(&str) -> Vec<String>) {
    let wrong = text.split('.').map(|part| (part, form(part))).find(|(_, why)| !why.is_empty());
    for (part, why) in wrong.into_iter().flat_map(|(part, why)| why.into_iter().map(move |why| (part, why))) {
        out.invalid_str(signer, text, format!("validating label {}: {why}", quoted(part)));
    }
}

/// User annotations for a signer: keys must be domain-prefixed.
pub(crate) fn annotations(out: &mut ErrorList, annotations: &FieldRef) {
    let mut bytes = 0;
    for (key, value) in annotations.entries() {
        bytes += key.len() + value.len();
        let key = key.to_lowercase();
        let before = out.len();
        if key.is_empty() {
            out.required(annotations, "");
            continue;
        }
        out.format_of(annotations, &key, names::label_key);
        if out.len() == before && !key.contains('/') {
            let why = "must be a domain-prefixed key (such as \"acme.io/foo\")";
            out.invalid_str(annotations, &key, why);
        }
    }
    if bytes > metadata::ANNOTATIONS_BYTES_MAX {
        out.too_long(annotations, metadata::ANNOTATIONS_BYTES_MAX);
    }
}

/// Validates a bundle's name, which may have a signer prefix.
pub(crate) fn bundle_name(name: &str) -> Vec<String> {
    match name.rsplit_once(':') {
        None => names::dns_subdomain(name),
        // Upstream takes an empty signer for none.
        Some(("", _)) => {
            vec!["ClusterTrustBundle without signer name must not have \":\" in its name".to_owned()]
        }
        Some((_, rest)) => names::dns_subdomain(rest),
    }
}
