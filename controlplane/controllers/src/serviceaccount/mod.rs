//! Tokens of service accounts that stand in Secrets.
//!
//! Owns [`Tokens`], which writes them, and [`LegacyTokenCleaner`], which ends those that nobody uses.
//!
//! Source: k8s.io/kubernetes `pkg/controller/serviceaccount`.

mod legacy_token_cleaner;
mod tokens;

pub(crate) use legacy_token_cleaner::LegacyTokenCleaner;
pub(crate) use tokens::Tokens;

/// The type of such Secrets.
const TYPE: &str = "kubernetes.io/service-account-token";
