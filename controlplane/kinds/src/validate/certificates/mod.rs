//! Validation of `certificates.k8s.io`.
//!
//! Source: k8s.io/kubernetes `pkg/apis/certificates/validation`.

mod csr;
mod email;
mod key_pair;
mod keys;
mod pod_request_status;
mod pod_requests;
mod trust_bundles;

pub(super) use key_pair::key_pair_error;
pub use keys::is_signed;
pub use pod_request_status::pod_certificate_status_changed;
use x509_parser::pem::Pem;

use super::error_list::ErrorList;
use super::field_ref::FieldRef;
use super::rules::Rules;
use crate::field::{ErrorType, FieldError};

pub(super) fn rules(kind: &str) -> Rules {
    match kind {
        "CertificateSigningRequest" => Rules {
            approved: Some(csr::approved),
            ..Rules::new(csr::created, csr::updated).status(csr::status_updated)
        },
        "ClusterTrustBundle" => Rules::new(trust_bundles::created, trust_bundles::updated),
        "PodCertificateRequest" => {
            Rules::new(pod_requests::created, pod_requests::updated).status(pod_request_status::updated)
        }
        _ => Rules::default(),
    }
}

/// The bytes of a field.
pub(super) fn bytes<'v>(at: &FieldRef<'_, 'v>) -> &'v [u8] {
    match at.value {
        Some(keelson_schema::Value::Bytes(bytes)) => bytes,
        Some(keelson_schema::Value::String(text)) => text.as_bytes(),
        _ => &[],
    }
}

/// The PEM blocks of a text; data between them is ignored.
fn blocks(text: &[u8]) -> impl Iterator<Item = Pem> {
    Pem::iter_from_buffer(text).map_while(Result::ok)
}

fn invalid_without_value(out: &mut ErrorList, at: &FieldRef, why: &str) {
    out.push(FieldError::new(ErrorType::Invalid, at.path.to_string(), why));
}
