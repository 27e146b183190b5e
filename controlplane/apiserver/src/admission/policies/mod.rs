//! `ValidatingAdmissionPolicy`: CEL expressions that requests must satisfy.
//!
//! # Invariants
//! - Policies and bindings are exempt from policies, so that a broken one can always be deleted.
//! - Policies, bindings and parameters reflect the store at the time of the request.
//!
//! Source: k8s.io/apiserver `admission/plugin/policy`.

mod invocations;
mod mutating;
mod parameters;
mod source;
mod validator;

use std::collections::BTreeMap;

use async_trait::async_trait;
use keelson_schema::{Object, json};

use self::invocations::{Invocation, invocations};
pub(super) use self::mutating::Mutating;
use self::source::{Action, Binding, Policy, PolicySource};
use self::validator::{Denial, ValidateResult};
use super::expressions::Inputs;
use super::matching::{MatchCache, Pair};
use super::versioned::VersionedAttributes;
use super::{AdmissionAttributes, Plugin, TxnExtras};
use crate::StatusError;
use crate::status_error::StatusCause;

const AUDITED_FAILURES_MAX: usize = 50;
const VALUE_BYTES_MOST: usize = 10 << 10;

#[derive(Debug)]
pub(super) struct Validating {
    configured: PolicySource,
}

impl Default for Validating {
    fn default() -> Validating {
        let configured = PolicySource::new(
            "validating",
            ["ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"],
        );
        Validating { configured }
    }
}

/// Whether policies apply: not to policies and bindings, nor to the authentication and authorization APIs.
fn may_see(attributes: &AdmissionAttributes<'_>) -> bool {
    let resource = attributes.resource();
    match resource.group {
        "admissionregistration.k8s.io" => !resource.name.contains("admissionpolic"),
        "authentication.k8s.io" | "authorization.k8s.io" => false,
        _ => true,
    }
}

/// A denial, with the policy and binding that caused it.
struct Denied {
    by: String,
    denial: Denial,
}

/// The combined results of all policies.
#[derive(Default)]
struct Outcomes {
    denied: Vec<Denied>,
    /// For the audit annotation.
    failures: Vec<String>,
    annotations: BTreeMap<String, Vec<String>>,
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
        let (known, mut sum) = (MatchCache::default(), Outcomes::default());
        for found in invocations(attributes, &self.configured, (object, old), &known).await? {
            match found {
                Ok(invocation) => {
                    let judged = evaluate(attributes, &invocation, (object, old), &known).await?;
                    apply_actions(&invocation.policy, &invocation.binding, judged, &mut sum, extras);
                }
                Err(config_error) if config_error.policy.fails_closed => {
                    let by = match &config_error.binding {
                        Some(binding) => named(&config_error.policy, binding),
                        None => format!("'{}'", config_error.policy.name),
                    };
                    sum.denied.push(Denied {
                        by,
                        denial: Denial { message: config_error.why, reason: String::new() },
                    });
                }
                Err(_) => {}
            }
        }
        for (key, values) in &sum.annotations {
            attributes.annotate(key, values.join(", "));
        }
        if !sum.failures.is_empty() {
            sum.failures.truncate(AUDITED_FAILURES_MAX);
            let told = format!("[{}]", sum.failures.join(","));
            attributes.annotate("validation.policy.admission.k8s.io/validation_failure", told);
        }
        match sum.denied.into_iter().next() {
            Some(refused) => Err(denial_error(attributes, object.or(old), &refused)),
            None => Ok(()),
        }
    }
}

fn denial_error(
    attributes: &AdmissionAttributes<'_>,
    object: Option<&Object>,
    refused: &Denied,
) -> StatusError {
    let Denied { by, denial } = refused;
    let message = format!("ValidatingAdmissionPolicy {by} denied request: {}", denial.message);
    let mut refusal = attributes.forbidden(object, &message);
    (refusal.code, refusal.reason) = match denial.reason.as_str() {
        "Forbidden" => (403, "Forbidden"),
        "Unauthorized" => (401, "Unauthorized"),
        "RequestEntityTooLarge" => (413, "RequestEntityTooLarge"),
        _ => (422, "Invalid"),
    };
    refusal.details.get_or_insert_default().causes.push(StatusCause { message, ..StatusCause::default() });
    refusal
}

fn named(policy: &Policy, binding: &Binding) -> String {
    format!("'{}' with binding '{}'", policy.name, binding.name)
}

/// Evaluates a policy with one of its parameters.
async fn evaluate<'a>(
    attributes: &AdmissionAttributes<'a>,
    invocation: &Invocation<'a>,
    pair: Pair<'_>,
    known: &MatchCache<'a>,
) -> Result<ValidateResult, StatusError> {
    let namespace = known.namespace_object(attributes).await?;
    let seen =
        VersionedAttributes::new(attributes, invocation.served, pair, namespace, &known.conversions).await;
    let seen = seen.map_err(|why| StatusError::internal(&why))?;
    let objects = seen.objects(invocation.parameters.as_ref());
    let judge = |inputs: &Inputs<'_>| validator::validate(&invocation.policy, inputs);
    known.authorizer.complete(attributes, &objects, judge).await
}

/// Applies a binding's validation actions to a result.
fn apply_actions(
    policy: &Policy,
    binding: &Binding,
    judged: ValidateResult,
    sum: &mut Outcomes,
    extras: &mut TxnExtras,
) {
    let by = || named(policy, binding);
    for (index, denial) in judged.denials {
        for action in &binding.actions {
            match action {
                Action::Deny => sum.denied.push(Denied { by: by(), denial: denial.clone() }),
                Action::Audit => {
                    sum.failures.push(failure_annotation(policy, binding, index, &denial.message))
                }
                Action::Warn => extras.warnings.push(format!(
                    "Validation failed for ValidatingAdmissionPolicy {}: {}",
                    by(),
                    denial.message
                )),
            }
        }
    }
    for (key, value) in judged.annotations {
        match value {
            Ok(mut value) => {
                let end =
                    (0..=VALUE_BYTES_MOST.min(value.len())).rev().find(|&at| value.is_char_boundary(at));
                value.truncate(end.unwrap_or_default());
                let values = sum.annotations.entry(format!("{}/{key}", policy.name)).or_default();
                if !values.contains(&value) {
                    values.push(value);
                }
            }
            Err(message) => {
                let denial = Denial { message, reason: String::new() };
                sum.denied.push(Denied { by: by(), denial });
            }
        }
    }
}

/// One entry of the `validation_failure` audit annotation.
fn failure_annotation(policy: &Policy, binding: &Binding, index: usize, message: &str) -> String {
    let text = |text: &str| {
        let mut out = Vec::new();
        json::write_string(text, &mut out);
        String::from_utf8_lossy(&out).into_owned()
    };
    let actions: Vec<&str> = binding.actions.iter().map(|action| action.quoted()).collect();
    format!(
        "{{\"message\":{},\"policy\":{},\"binding\":{},\"expressionIndex\":{index},\"validationActions\":[{}]}}",
        text(message),
        text(&policy.name),
        text(&binding.name),
        actions.join(",")
    )
}
