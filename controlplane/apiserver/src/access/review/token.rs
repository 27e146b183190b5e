//! `TokenReview`, for services that accept the cluster's tokens.
//!
//! # Invariants
//! - The token is authenticated as in a real request, for the requested audiences.
//!
//! Source: k8s.io/kubernetes `pkg/registry/authentication/tokenreview`.

use keelson_schema::{Object, Text, Value};

use super::{ReviewContext, listed, texts, user};
use crate::StatusError;
use crate::metadata;

/// The error for a token that no authenticator recognizes.
const UNKNOWN: &str = "invalid bearer token";

pub(super) async fn create(context: &ReviewContext<'_>, mut review: Object) -> Result<Object, StatusError> {
    let spec = review.object("spec").cloned().unwrap_or_default();
    let token = spec.str("token").unwrap_or_default();
    if token.is_empty() {
        return Err(StatusError::bad_request("token is required for TokenReview in authentication"));
    }
    let tokens = &context.server.access.authenticator;
    let wanted = listed(&spec, "audiences");
    let wanted = if wanted.is_empty() { &tokens.settings.audiences } else { &wanted };
    // The token ends at the first space.
    let token = token.trim().split(' ').next().unwrap_or_default();
    let checked = tokens.authenticate_token(context.server, token, wanted).await;
    review.remove("status");
    let status = review.child("status");
    match checked {
        Ok(Some(shown)) => {
            status.set(Text::fixed("authenticated"), Value::Bool(true));
            status.set(Text::fixed("user"), Value::Object(user(&shown.user)));
            status.set(Text::fixed("audiences"), texts(&shown.audiences));
        }
        Ok(None) => metadata::set(status, "error", UNKNOWN),
        Err(why) => metadata::set(status, "error", &format!("[{UNKNOWN}, {why}]")),
    }
    Ok(review)
}
