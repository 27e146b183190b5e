//! The evaluation of one ValidatingAdmissionPolicy.
//!
//! # Invariants
//! - An evaluation error rejects the request only if the policy fails closed.
//! - Message expressions are always evaluated, since they share the cost budget.
//!
//! Source: k8s.io/apiserver `admission/plugin/policy/validating/validator.go`.

use keelson_cel::Value;

use super::source::{Policy, Validation};
use crate::admission::expressions::{BUDGET, BudgetedEvaluator, Inputs, Stop, Stoppable};

const MESSAGE_BYTES_MOST: usize = 5 << 10;

/// A failed validation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Denial {
    pub(super) message: String,
    /// The status reason; empty for the default.
    pub(super) reason: String,
}

#[derive(Debug, Default)]
pub(super) struct ValidateResult {
    /// With the position of the rule.
    pub(super) denials: Vec<(usize, Denial)>,
    /// Audit annotations by key, or their evaluation errors.
    pub(super) annotations: Vec<(String, Result<String, String>)>,
}

impl ValidateResult {
    /// The result when the policy as a whole cannot be evaluated.
    fn failed(policy: &Policy, message: String) -> ValidateResult {
        let denial = Denial { message, reason: String::new() };
        ValidateResult {
            denials: if policy.fails_closed { vec![(0, denial)] } else { Vec::new() },
            annotations: Vec::new(),
        }
    }
}

/// Validates an object; [`Stop::NeedsAuthorization`] if an authorization decision is missing.
pub(super) fn validate(policy: &Policy, inputs: &Inputs<'_>) -> Stoppable<ValidateResult> {
    match policy.conditions.matches(inputs, &policy.variables)? {
        Ok(true) => {}
        Ok(false) => return Ok(ValidateResult::default()),
        Err(why) => return Ok(ValidateResult::failed(policy, why)),
    }
    let mut run = BudgetedEvaluator::new(inputs, &policy.variables, true, BUDGET);
    let mut results = Vec::with_capacity(policy.validations.len());
    for validation in &policy.validations {
        match run.evaluate(&validation.rule) {
            Ok(result) => results.push(result),
            Err(Stop::NeedsAuthorization) => return Err(Stop::NeedsAuthorization),
            Err(stop) => return Ok(ValidateResult::failed(policy, stop.text().to_owned())),
        }
    }
    let (messages, spent) = messages(policy, inputs, run.left())?;
    let mut outcome = ValidateResult::default();
    for (at, (validation, result)) in policy.validations.iter().zip(results).enumerate() {
        let error = |message| policy.fails_closed.then_some(Denial { message, reason: String::new() });
        let denial = match result {
            Err(why) => error(why),
            Ok(_) if spent => error(format!("failed messageExpression: {}", Stop::OutOfBudget.text())),
            Ok(Value::Bool(true)) => None,
            Ok(_) => {
                let message = messages.get(at).cloned().flatten().unwrap_or_else(|| fallback(validation));
                Some(Denial { message, reason: validation.reason.clone() })
            }
        };
        outcome.denials.extend(denial.map(|denial| (at, denial)));
    }
    annotations(policy, inputs, outcome)
}

/// The results of the message expressions, and whether they exhausted the budget.
fn messages(policy: &Policy, inputs: &Inputs<'_>, budget: u64) -> Stoppable<(Vec<Option<String>>, bool)> {
    let mut run = BudgetedEvaluator::new(inputs, &policy.variables, false, budget);
    let mut messages = Vec::with_capacity(policy.validations.len());
    for validation in &policy.validations {
        let Some(telling) = &validation.message_expression else {
            messages.push(None);
            continue;
        };
        let told = match run.evaluate(telling) {
            Ok(Ok(Value::String(text))) => Some(text.trim().to_owned()),
            Ok(_) => None,
            Err(Stop::NeedsAuthorization) => return Err(Stop::NeedsAuthorization),
            Err(Stop::OutOfBudget) => return Ok((Vec::new(), true)),
        };
        let is_usable =
            |text: &String| !text.is_empty() && text.len() <= MESSAGE_BYTES_MOST && !text.contains('\n');
        messages.push(told.filter(is_usable));
    }
    Ok((messages, false))
}

fn fallback(validation: &Validation) -> String {
    match validation.message.as_str() {
        "" => format!("failed expression: {}", validation.rule.text.trim()),
        message => message.to_owned(),
    }
}

fn annotations(
    policy: &Policy,
    inputs: &Inputs<'_>,
    mut outcome: ValidateResult,
) -> Stoppable<ValidateResult> {
    let mut run = BudgetedEvaluator::new(inputs, &policy.variables, false, BUDGET);
    for (key, expression) in &policy.annotations {
        let value = match run.evaluate(expression) {
            Ok(Ok(Value::String(text))) if text.trim().is_empty() => continue,
            Ok(Ok(Value::String(text))) => Ok(text.trim().to_owned()),
            Ok(Ok(_)) => continue,
            Ok(Err(_)) if !policy.fails_closed => continue,
            Ok(Err(why)) => Err(why),
            Err(Stop::NeedsAuthorization) => return Err(Stop::NeedsAuthorization),
            Err(stop) => return Ok(ValidateResult::failed(policy, stop.text().to_owned())),
        };
        outcome.annotations.push((key.clone(), value));
    }
    Ok(outcome)
}
