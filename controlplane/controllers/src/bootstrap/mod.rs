//! Controllers for bootstrap tokens, with which nodes join.
//!
//! Source: k8s.io/kubernetes `pkg/controller/bootstrap`.

mod signer;
mod token_cleaner;

pub(crate) use signer::BootstrapSigner;
pub(crate) use token_cleaner::TokenCleaner;

use keelson_client::views::Metadata;
use keelson_client::{Resource, Timestamp};
use serde_json::Value;

use crate::data;

const SECRETS: &str = "/api/v1/namespaces/kube-system/secrets";
const TYPE: &str = "bootstrap.kubernetes.io/token";

/// A token's expiration, if it has one; a malformed one counts as expired.
fn expiration(secret: &Value) -> Option<Timestamp> {
    let end = data::text(&secret["data"]["expiration"]);
    (!end.is_empty()).then(|| Timestamp::parse(&end).unwrap_or(Timestamp::from_seconds(0)))
}

/// Whether an object is a bootstrap token Secret, by its name.
fn is_token(resource: &Resource, object: &Metadata) -> bool {
    resource.is("", "secrets")
        && *object.namespace == *"kube-system"
        && object.name.starts_with("bootstrap-token-")
}
