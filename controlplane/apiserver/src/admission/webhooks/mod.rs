//! `MutatingAdmissionWebhook` and `ValidatingAdmissionWebhook`.
//!
//! # Invariants
//! - Mutating webhooks are called in sequence, each with the previous one's result; validating webhooks in parallel.
//! - A webhook's response or failure affects only the request that it was called for.
//! - Webhook configurations are exempt from webhooks, so that a broken one can always be deleted.
//!
//! Source: k8s.io/apiserver `admission/plugin/webhook`.

mod call;
mod configured;
mod matching;
mod response;
mod review;

use async_trait::async_trait;
use futures::future::join_all;
use keelson_schema::Object;
use serde_json::json;

use super::matching::{Known, Pair};
use super::rounds::Users;
use super::{Attempt, Companions, Plugin};
use crate::Refusal;
use crate::catalog::Served;
use crate::kept;
use call::{Failure, Said};
use configured::{Configured, Hook, Side};

#[derive(Debug)]
pub(super) struct Mutating(Configured);

#[derive(Debug)]
pub(super) struct Validating(Configured);

impl Default for Mutating {
    fn default() -> Mutating {
        Mutating(Configured::new(Side::Mutating))
    }
}

impl Default for Validating {
    fn default() -> Validating {
        Validating(Configured::new(Side::Validating))
    }
}

/// Whether webhooks apply: not to admission configuration, nor to the authentication and authorization APIs.
fn may_see(attempt: &Attempt<'_>) -> bool {
    let configures = [
        "ValidatingWebhookConfiguration",
        "MutatingWebhookConfiguration",
        "ValidatingAdmissionPolicy",
        "ValidatingAdmissionPolicyBinding",
        "MutatingAdmissionPolicy",
        "MutatingAdmissionPolicyBinding",
    ];
    match attempt.served.resource.group {
        "admissionregistration.k8s.io" => !configures.contains(&attempt.served.kind.kind),
        "authentication.k8s.io" | "authorization.k8s.io" => false,
        _ => true,
    }
}

#[async_trait]
impl Plugin for Mutating {
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        may_see(attempt)
    }

    async fn admit(
        &self,
        attempt: &Attempt<'_>,
        mut object: Option<&mut Object>,
        old: Option<&Object>,
        along: &mut Companions,
    ) -> Result<(), Refusal> {
        let hooks = self.0.read(attempt).await?;
        if hooks.is_empty() {
            return Ok(());
        }
        let round = attempt.rounds.begin(Users::Webhooks, object.as_deref());
        let mut known = Known::default();
        for (index, hook) in hooks.iter().flat_map(|hooks| hooks.iter()).enumerate() {
            let pair = (object.as_deref(), old);
            let Some(served) = matching::wanted(attempt, hook, pair, &known).await? else { continue };
            if !attempt.rounds.is_due(Users::Webhooks, &hook.id) {
                continue;
            }
            let at = format!("round_{round}_index_{index}");
            let made = ask(attempt, hook, served, pair, along, &at).await?;
            // The call may have taken long, so cached lookups may be stale.
            known = Known::default();
            let told = json!({ "configuration": hook.configuration, "webhook": hook.name, "mutated": made.is_some() });
            attempt.annotate(&format!("mutation.webhook.admission.k8s.io/{at}"), told.to_string());
            if let (Some(made), Some(object)) = (made, object.as_deref_mut()) {
                *object = kept::turned(attempt.schema(), &made, attempt.served.kind);
                attempt.rounds.changed(Users::Webhooks);
            }
            if hook.comes_again {
                attempt.rounds.asked(Users::Webhooks, &hook.id);
            }
        }
        attempt.rounds.end(Users::Webhooks, object.as_deref());
        Ok(())
    }
}

/// Calls a mutating webhook; returns the patched object, or `None` if it is unchanged.
async fn ask(
    attempt: &Attempt<'_>,
    hook: &Hook,
    served: &Served,
    pair: Pair<'_>,
    along: &mut Companions,
    at: &str,
) -> Result<Option<Object>, Refusal> {
    let said = call::call(attempt, hook, served, pair).await;
    let Some(Said { patch, object, .. }) = settled(attempt, hook, said, along, || {
        format!("failed-open.mutation.webhook.admission.k8s.io/{at}")
    })?
    else {
        return Ok(None);
    };
    let Some(patch) = patch else { return Ok(None) };
    let made = patch.apply(attempt, hook, served, object.as_deref())?;
    let told = json!({ "configuration": hook.configuration, "webhook": hook.name, "patch": patch.value(), "patchType": "JSONPatch" });
    attempt.annotate(&format!("patch.webhook.admission.k8s.io/{at}"), told.to_string());
    Ok(made)
}

/// Collects a call's warnings and applies the failure policy; `None` if the webhook failed open.
fn settled<'o>(
    attempt: &Attempt<'_>,
    hook: &Hook,
    said: Result<Said<'o>, Failure>,
    along: &mut Companions,
    failed_open: impl FnOnce() -> String,
) -> Result<Option<Said<'o>>, Refusal> {
    match said {
        Ok(said) => {
            along.warnings.extend(said.warnings.iter().cloned());
            Ok(Some(said))
        }
        Err(Failure::Refused(mut refusal, warnings)) => {
            along.warnings.extend(warnings);
            along.tell(&mut refusal.warnings);
            Err(*refusal)
        }
        Err(Failure::Unanswered(why)) if !hook.must_answer => {
            tracing::warn!(webhook = hook.name, why, "failed calling webhook, failing open");
            attempt.annotate(&failed_open(), hook.name.clone());
            Ok(None)
        }
        Err(Failure::Unanswered(why)) => {
            let name = keelson_schema::go::quoted(&hook.name);
            Err(Refusal::internal(&format!("failed calling webhook {name}: {why}")))
        }
    }
}

#[async_trait]
impl Plugin for Validating {
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        may_see(attempt)
    }

    async fn validate(
        &self,
        attempt: &Attempt<'_>,
        object: Option<&Object>,
        old: Option<&Object>,
        along: &mut Companions,
    ) -> Result<(), Refusal> {
        let hooks = self.0.read(attempt).await?;
        let (known, mut asked) = (Known::default(), Vec::new());
        for hook in hooks.iter().flat_map(|hooks| hooks.iter()) {
            if let Some(served) = matching::wanted(attempt, hook, (object, old), &known).await? {
                asked.push((hook, served));
            }
        }
        let all = asked.iter().map(|(hook, served)| call::call(attempt, hook, served, (object, old)));
        let all = join_all(all).await;
        let mut refused = None;
        for (index, ((hook, _), said)) in asked.iter().zip(all).enumerate() {
            let key = || format!("failed-open.validating.webhook.admission.k8s.io/round_0_index_{index}");
            if let Err(refusal) = settled(attempt, hook, said, along, key) {
                refused.get_or_insert(refusal);
            }
        }
        let Some(mut refusal) = refused else { return Ok(()) };
        along.tell(&mut refusal.warnings);
        Err(refusal)
    }
}
