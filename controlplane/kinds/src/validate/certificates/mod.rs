//! Validation of `certificates.k8s.io`.
//!
//! Source: k8s.io/kubernetes `pkg/apis/certificates/validation`.

mod bundles;
mod issued;
mod keys;
mod mail;
mod pairs;
mod pods;
mod signing;

pub use issued::is_answered;
pub use keys::is_signed;
pub(super) use pairs::key_pair_error;
use x509_parser::pem::Pem;

use super::faults::Faults;
use super::place::Place;
use super::rules::Rules;
use crate::field::{Fault, FieldError};

pub(super) fn rules(kind: &str) -> Rules {
    match kind {
        "CertificateSigningRequest" => Rules {
            approved: Some(signing::approved),
            ..Rules::new(signing::created, signing::updated).status(signing::status_updated)
        },
        "ClusterTrustBundle" => Rules::new(bundles::created, bundles::updated),
        "PodCertificateRequest" => Rules::new(pods::created, pods::updated).status(issued::updated),
        _ => Rules::default(),
    }
}

/// The bytes of a field.
pub(super) fn bytes<'v>(at: &Place<'_, 'v>) -> &'v [u8] {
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

fn unshown(out: &mut Faults, at: &Place, why: &str) {
    out.push(FieldError::new(Fault::Invalid, at.path.to_string(), why));
}
