//! The decision whether to call a webhook.
//!
//! Source: k8s.io/apiserver `admission/plugin/webhook/generic/webhook.go` (`ShouldCallHook`).

use super::configured::Hook;
use crate::Refusal;
use crate::admission::Attempt;
use crate::admission::expressions::Inputs;
use crate::admission::matching::{Known, Pair};
use crate::admission::seen::Seen;
use crate::catalog::Served;

/// The resource that the webhook matched; `None` to skip it. If a match condition fails to evaluate, a webhook that fails closed
/// rejects the request, and any other is skipped.
pub(super) async fn wanted<'a>(
    attempt: &Attempt<'a>,
    hook: &Hook,
    pair: Pair<'_>,
    known: &Known<'a>,
) -> Result<Option<&'a Served>, Refusal> {
    let Some(served) = hook.matched.matches(attempt, pair, known).await?? else { return Ok(None) };
    if hook.conditions.is_empty() {
        return Ok(Some(served));
    }
    let seen = Seen::new(attempt, served, pair, None);
    let conditions = |inputs: &Inputs<'_>| hook.conditions.hold(inputs, &[]);
    match known.answers.complete(attempt, &seen.objects(None), conditions).await? {
        Err(why) if hook.must_answer => Err(attempt.forbidden(pair.0, &why)),
        held => Ok(Some(served).filter(|_| held == Ok(true))),
    }
}
