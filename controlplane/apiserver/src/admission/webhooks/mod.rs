//! `MutatingAdmissionWebhook` and `ValidatingAdmissionWebhook`.
//!
//! # Invariants
//! - Mutating webhooks are called in sequence, each with the previous one's result; validating webhooks in parallel.
//! - A webhook's response or failure affects only the request that it was called for.
//! - Webhook configurations are exempt from webhooks, so that a broken one can always be deleted.
//!
//! Source: k8s.io/apiserver `admission/plugin/webhook`.

mod call;
mod matching;
mod response;
mod review;
mod source;

use async_trait::async_trait;
use futures::future::join_all;
use keelson_schema::Object;
use serde_json::json;

use super::matching::MatchCache;
use super::reinvocation::Mutators;
use super::versioned::{VersionedPair, to_request_version};
use super::{AdmissionAttributes, Plugin, TxnExtras};
use crate::StatusError;
use crate::catalog::ServedResource;
use call::{Admitted, Failure};
use source::{Hook, HookSource, Phase};

#[derive(Debug)]
pub(super) struct Mutating(HookSource);

#[derive(Debug)]
pub(super) struct Validating(HookSource);

impl Default for Mutating {
    fn default() -> Mutating {
        Mutating(HookSource::new(Phase::Mutating))
    }
}

impl Default for Validating {
    fn default() -> Validating {
        Validating(HookSource::new(Phase::Validating))
    }
}

/// Whether webhooks apply: not to admission configuration, nor to the authentication and authorization APIs.
fn may_see(attributes: &AdmissionAttributes<'_>) -> bool {
    let configures = [
        "ValidatingWebhookConfiguration",
        "MutatingWebhookConfiguration",
        "ValidatingAdmissionPolicy",
        "ValidatingAdmissionPolicyBinding",
        "MutatingAdmissionPolicy",
        "MutatingAdmissionPolicyBinding",
    ];
    match attributes.served.resource.group {
        "admissionregistration.k8s.io" => !configures.contains(&attributes.served.kind.kind),
        "authentication.k8s.io" | "authorization.k8s.io" => false,
        _ => true,
    }
}

#[async_trait]
impl Plugin for Mutating {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        may_see(attributes)
    }

    async fn admit(
        &self,
        attributes: &AdmissionAttributes<'_>,
        mut object: Option<&mut Object>,
        old: Option<&Object>,
        extras: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        let hooks = self.0.read(attributes).await?;
        if hooks.is_empty() {
            return Ok(());
        }
        let round = attributes.reinvocation.begin(Mutators::Webhooks, object.as_deref());
        let mut known = MatchCache::default();
        for (index, hook) in hooks.iter().flat_map(|hooks| hooks.iter()).enumerate() {
            let pair = (object.as_deref(), old);
            let Some(served) = matching::should_call(attributes, hook, pair, &known).await? else { continue };
            if !attributes.reinvocation.is_due(Mutators::Webhooks, &hook.id) {
                continue;
            }
            let at = format!("round_{round}_index_{index}");
            let pair = known.conversions.pair(attributes, served, pair).await;
            let pair = pair.map_err(|why| hook.phase.conversion_error(&why))?;
            let made = call_mutating(attributes, hook, served, pair, extras, &at).await?;
            // The call may have taken long, so cached lookups may be stale.
            known = MatchCache::default();
            let annotation = json!({ "configuration": hook.configuration, "webhook": hook.name, "mutated": made.is_some() });
            attributes.annotate(&format!("mutation.webhook.admission.k8s.io/{at}"), annotation.to_string());
            if let (Some(made), Some(object)) = (made, object.as_deref_mut()) {
                *object =
                    to_request_version(attributes, served, made).await.map_err(StatusError::unclassified)?;
                attributes.reinvocation.changed(Mutators::Webhooks);
            }
            if hook.reinvoke_if_needed {
                attributes.reinvocation.add_reinvocable(Mutators::Webhooks, &hook.id);
            }
        }
        attributes.reinvocation.end(Mutators::Webhooks, object.as_deref());
        Ok(())
    }
}

/// Calls a mutating webhook; returns the patched object, or `None` if it is unchanged.
async fn call_mutating(
    attributes: &AdmissionAttributes<'_>,
    hook: &Hook,
    served: &ServedResource,
    pair: VersionedPair<'_>,
    extras: &mut TxnExtras,
    at: &str,
) -> Result<Option<Object>, StatusError> {
    let result = call::call(attributes, hook, served, pair).await;
    let Some(Admitted { patch, object, .. }) =
        apply_failure_policy(attributes, hook, result, extras, || {
            format!("failed-open.mutation.webhook.admission.k8s.io/{at}")
        })?
    else {
        return Ok(None);
    };
    let Some(patch) = patch else { return Ok(None) };
    let made = patch.apply(attributes, hook, served, object.as_deref())?;
    let annotation = json!({ "configuration": hook.configuration, "webhook": hook.name, "patch": patch.value(), "patchType": "JSONPatch" });
    attributes.annotate(&format!("patch.webhook.admission.k8s.io/{at}"), annotation.to_string());
    Ok(made)
}

/// Collects a call's warnings and applies the failure policy; `None` if the webhook failed open.
fn apply_failure_policy<'o>(
    attributes: &AdmissionAttributes<'_>,
    hook: &Hook,
    result: Result<Admitted<'o>, Failure>,
    extras: &mut TxnExtras,
    failed_open: impl FnOnce() -> String,
) -> Result<Option<Admitted<'o>>, StatusError> {
    match result {
        Ok(result) => {
            extras.warnings.extend(result.warnings.iter().cloned());
            Ok(Some(result))
        }
        Err(Failure::Rejected(mut refusal, warnings)) => {
            extras.warnings.extend(warnings);
            extras.drain_warnings(&mut refusal.warnings);
            Err(*refusal)
        }
        Err(Failure::CallFailed(why)) if !hook.fails_closed => {
            tracing::warn!(webhook = hook.name, why, "failed calling webhook, failing open");
            attributes.annotate(&failed_open(), hook.name.clone());
            Ok(None)
        }
        Err(Failure::CallFailed(why)) => {
            let name = keelson_schema::go::quoted(&hook.name);
            Err(StatusError::internal(&format!("failed calling webhook {name}: {why}")))
        }
    }
}

#[async_trait]
impl Plugin for Validating {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        may_see(attributes)
    }

    async fn validate(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: Option<&Object>,
        old: Option<&Object>,
        extras: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        let hooks = self.0.read(attributes).await?;
        let (known, mut asked, mut calls) = (MatchCache::default(), Vec::new(), Vec::new());
        for hook in hooks.iter().flat_map(|hooks| hooks.iter()) {
            if let Some(served) = matching::should_call(attributes, hook, (object, old), &known).await? {
                let pair = known.conversions.pair(attributes, served, (object, old)).await;
                let pair = pair.map_err(|why| hook.phase.conversion_error(&why))?;
                calls.push(call::call(attributes, hook, served, pair));
                asked.push(hook);
            }
        }
        let all = join_all(calls).await;
        let mut refused = None;
        for (index, (hook, result)) in asked.iter().zip(all).enumerate() {
            let key = || format!("failed-open.validating.webhook.admission.k8s.io/round_0_index_{index}");
            if let Err(refusal) = apply_failure_policy(attributes, hook, result, extras, key) {
                refused.get_or_insert(refusal);
            }
        }
        let Some(mut refusal) = refused else { return Ok(()) };
        extras.drain_warnings(&mut refusal.warnings);
        Err(refusal)
    }
}
