//! `ValidatingAdmissionPolicy`: CEL expressions that requests must satisfy.
//!
//! # Invariants
//! - Policies and bindings are exempt from policies, so that a broken one can always be deleted.
//! - Policies, bindings and parameters reflect the store at the time of the request.
//!
//! Source: k8s.io/apiserver `admission/plugin/policy`.

mod configured;
mod invocations;
mod judgement;
mod mutating;
mod parameters;

use std::collections::BTreeMap;

use async_trait::async_trait;
use keelson_schema::{Object, json};

use self::configured::{Action, Binding, Configured, Policy};
use self::invocations::{Invocation, invocations};
use self::judgement::{Denial, Judged};
pub(super) use self::mutating::Mutating;
use super::expressions::Inputs;
use super::matching::{Known, Pair};
use super::seen::Seen;
use super::{Attempt, Companions, Plugin};
use crate::Refusal;
use crate::refusal::Cause;

const FAILURES_TOLD_MOST: usize = 50;
const VALUE_BYTES_MOST: usize = 10 << 10;

#[derive(Debug)]
pub(super) struct Validating {
    configured: Configured,
}

impl Default for Validating {
    fn default() -> Validating {
        let configured =
            Configured::new("validating", ["ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"]);
        Validating { configured }
    }
}

/// Whether policies apply: not to policies and bindings, nor to the authentication and authorization APIs.
fn may_see(attempt: &Attempt<'_>) -> bool {
    let resource = attempt.resource();
    match resource.group {
        "admissionregistration.k8s.io" => !resource.name.contains("admissionpolic"),
        "authentication.k8s.io" | "authorization.k8s.io" => false,
        _ => true,
    }
}

/// A denial, with the policy and binding that caused it.
struct Refused {
    by: String,
    denial: Denial,
}

/// The combined results of all policies.
#[derive(Default)]
struct Sum {
    refused: Vec<Refused>,
    /// For the audit annotation.
    failures: Vec<String>,
    annotations: BTreeMap<String, Vec<String>>,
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
        let (known, mut sum) = (Known::default(), Sum::default());
        for found in invocations(attempt, &self.configured, (object, old), &known).await? {
            match found {
                Ok(invocation) => {
                    let judged = judged(attempt, &invocation, (object, old), &known).await?;
                    settle(&invocation.policy, &invocation.binding, judged, &mut sum, along);
                }
                Err(misfit) if misfit.policy.must_pass => {
                    let by = match &misfit.binding {
                        Some(binding) => named(&misfit.policy, binding),
                        None => format!("'{}'", misfit.policy.name),
                    };
                    sum.refused
                        .push(Refused { by, denial: Denial { message: misfit.why, reason: String::new() } });
                }
                Err(_) => {}
            }
        }
        for (key, values) in &sum.annotations {
            attempt.annotate(key, values.join(", "));
        }
        if !sum.failures.is_empty() {
            sum.failures.truncate(FAILURES_TOLD_MOST);
            let told = format!("[{}]", sum.failures.join(","));
            attempt.annotate("validation.policy.admission.k8s.io/validation_failure", told);
        }
        match sum.refused.into_iter().next() {
            Some(refused) => Err(refusal(attempt, object.or(old), &refused)),
            None => Ok(()),
        }
    }
}

fn refusal(attempt: &Attempt<'_>, object: Option<&Object>, refused: &Refused) -> Refusal {
    let Refused { by, denial } = refused;
    let message = format!("ValidatingAdmissionPolicy {by} denied request: {}", denial.message);
    let mut refusal = attempt.forbidden(object, &message);
    (refusal.code, refusal.reason) = match denial.reason.as_str() {
        "Forbidden" => (403, "Forbidden"),
        "Unauthorized" => (401, "Unauthorized"),
        "RequestEntityTooLarge" => (413, "RequestEntityTooLarge"),
        _ => (422, "Invalid"),
    };
    refusal.details.get_or_insert_default().causes.push(Cause { message, ..Cause::default() });
    refusal
}

fn named(policy: &Policy, binding: &Binding) -> String {
    format!("'{}' with binding '{}'", policy.name, binding.name)
}

/// Evaluates a policy with one of its parameters.
async fn judged<'a>(
    attempt: &Attempt<'a>,
    invocation: &Invocation<'a>,
    pair: Pair<'_>,
    known: &Known<'a>,
) -> Result<Judged, Refusal> {
    let seen = Seen::new(attempt, invocation.served, pair, known.home(attempt).await?);
    let objects = seen.objects(invocation.parameters.as_ref());
    let judge = |inputs: &Inputs<'_>| judgement::judge(&invocation.policy, inputs);
    known.answers.complete(attempt, &objects, judge).await
}

/// Applies a binding's validation actions to a result.
fn settle(policy: &Policy, binding: &Binding, judged: Judged, sum: &mut Sum, along: &mut Companions) {
    let by = || named(policy, binding);
    for (index, denial) in judged.denials {
        for action in &binding.actions {
            match action {
                Action::Deny => sum.refused.push(Refused { by: by(), denial: denial.clone() }),
                Action::Audit => sum.failures.push(told(policy, binding, index, &denial.message)),
                Action::Warn => along.warnings.push(format!(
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
                sum.refused.push(Refused { by: by(), denial });
            }
        }
    }
}

/// One entry of the `validation_failure` audit annotation.
fn told(policy: &Policy, binding: &Binding, index: usize, message: &str) -> String {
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
