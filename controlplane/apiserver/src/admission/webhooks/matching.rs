//! The decision whether to call a webhook.
//!
//! Source: k8s.io/apiserver `admission/plugin/webhook/generic/webhook.go` (`ShouldCallHook`).

use super::source::{Hook, Phase};
use crate::StatusError;
use crate::admission::AdmissionAttributes;
use crate::admission::expressions::Inputs;
use crate::admission::matching::{MatchCache, Pair};
use crate::admission::versioned::VersionedAttributes;
use crate::catalog::ServedResource;

impl Phase {
    /// The error for objects that cannot be converted to a webhook's version. No failure policy applies to it.
    pub(super) fn conversion_error(self, why: &str) -> StatusError {
        let error = StatusError::internal(why);
        // Upstream wraps it twice.
        if self == Phase::Mutating { StatusError::internal(&error.message) } else { error }
    }
}

/// The resource that the webhook matched; `None` to skip it. If a match condition fails to evaluate, a webhook that fails closed
/// rejects the request, and any other is skipped.
pub(super) async fn should_call<'a>(
    attributes: &AdmissionAttributes<'a>,
    hook: &Hook,
    pair: Pair<'_>,
    known: &MatchCache<'a>,
) -> Result<Option<&'a ServedResource>, StatusError> {
    let Some(served) = hook.matcher.matches(attributes, pair, known).await?? else { return Ok(None) };
    if hook.conditions.is_empty() {
        return Ok(Some(served));
    }
    let seen = VersionedAttributes::new(attributes, served, pair, None, &known.conversions).await;
    let seen = seen.map_err(|why| hook.phase.conversion_error(&why))?;
    let conditions = |inputs: &Inputs<'_>| hook.conditions.matches(inputs, &[]);
    match known.authorizer.complete(attributes, &seen.objects(None), conditions).await? {
        Err(why) if hook.fails_closed => Err(attributes.forbidden(pair.0, &why)),
        held => Ok(Some(served).filter(|_| held == Ok(true))),
    }
}
