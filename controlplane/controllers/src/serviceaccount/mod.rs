//! Controllers for service account token Secrets.
//!
//! Source: k8s.io/kubernetes `pkg/controller/serviceaccount`.

mod legacy_token_cleaner;
mod tokens;

pub(crate) use legacy_token_cleaner::LegacyTokenCleaner;
pub(crate) use tokens::TokensController;

/// The type of such Secrets.
const TYPE: &str = "kubernetes.io/service-account-token";
