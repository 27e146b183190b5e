//! Tokens with which nodes join.
//!
//! Owns [`BootstrapSigner`], which lets them trust what the cluster says of itself, and [`TokenCleaner`].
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

/// When a token ends: never, or at a time; one whose end cannot be read has ended.
fn end(secret: &Value) -> Option<Timestamp> {
    let end = data::text(&secret["data"]["expiration"]);
    (!end.is_empty()).then(|| Timestamp::parse(&end).unwrap_or(Timestamp::from_seconds(0)))
}

/// Whether an object has such a token, by its name.
fn is_token(resource: &Resource, object: &Metadata) -> bool {
    resource.is("", "secrets")
        && *object.namespace == *"kube-system"
        && object.name.starts_with("bootstrap-token-")
}
