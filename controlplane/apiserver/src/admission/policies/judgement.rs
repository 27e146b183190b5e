//! The evaluation of one ValidatingAdmissionPolicy.
//!
//! # Invariants
//! - An evaluation error rejects the request only if the policy fails closed.
//! - Message expressions are always evaluated, since they share the cost budget.
//!
//! Source: k8s.io/apiserver `admission/plugin/policy/validating/validator.go`.

use keelson_cel::Value;

use super::configured::{Policy, Validation};
use crate::admission::expressions::{BUDGET, Ended, Inputs, Run, Stop};

const MESSAGE_BYTES_MOST: usize = 5 << 10;

/// A failed validation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Denial {
    pub(super) message: String,
    /// The status reason; empty for the default.
    pub(super) reason: String,
}

#[derive(Debug, Default)]
pub(super) struct Judged {
    /// With the position of the rule.
    pub(super) denials: Vec<(usize, Denial)>,
    /// Audit annotations by key, or their evaluation errors.
    pub(super) annotations: Vec<(String, Result<String, String>)>,
}

impl Judged {
    /// The result when the policy as a whole cannot be evaluated.
    fn failed(policy: &Policy, message: String) -> Judged {
        let denial = Denial { message, reason: String::new() };
        Judged {
            denials: if policy.must_pass { vec![(0, denial)] } else { Vec::new() },
            annotations: Vec::new(),
        }
    }
}

/// Validates an object; [`Stop::NeedsAuthorization`] if an authorization decision is missing.
pub(super) fn judge(policy: &Policy, inputs: &Inputs<'_>) -> Ended<Judged> {
    match policy.conditions.hold(inputs, &policy.variables)? {
        Ok(true) => {}
        Ok(false) => return Ok(Judged::default()),
        Err(why) => return Ok(Judged::failed(policy, why)),
    }
    let mut run = Run::new(inputs, &policy.variables, true, BUDGET);
    let mut results = Vec::with_capacity(policy.validations.len());
    for validation in &policy.validations {
        match run.evaluate(&validation.rule) {
            Ok(result) => results.push(result),
            Err(Stop::Asks) => return Err(Stop::Asks),
            Err(stop) => return Ok(Judged::failed(policy, stop.text().to_owned())),
        }
    }
    let (messages, spent) = messages(policy, inputs, run.left())?;
    let mut judged = Judged::default();
    for (at, (validation, result)) in policy.validations.iter().zip(results).enumerate() {
        let error = |message| policy.must_pass.then_some(Denial { message, reason: String::new() });
        let denial = match result {
            Err(why) => error(why),
            Ok(_) if spent => error(format!("failed messageExpression: {}", Stop::Spent.text())),
            Ok(Value::Bool(true)) => None,
            Ok(_) => {
                let message = messages.get(at).cloned().flatten().unwrap_or_else(|| fallback(validation));
                Some(Denial { message, reason: validation.reason.clone() })
            }
        };
        judged.denials.extend(denial.map(|denial| (at, denial)));
    }
    annotations(policy, inputs, judged)
}

/// The results of the message expressions, and whether they exhausted the budget.
fn messages(policy: &Policy, inputs: &Inputs<'_>, budget: u64) -> Ended<(Vec<Option<String>>, bool)> {
    let mut run = Run::new(inputs, &policy.variables, false, budget);
    let mut messages = Vec::with_capacity(policy.validations.len());
    for validation in &policy.validations {
        let Some(telling) = &validation.telling else {
            messages.push(None);
            continue;
        };
        let told = match run.evaluate(telling) {
            Ok(Ok(Value::String(text))) => Some(text.trim().to_owned()),
            Ok(_) => None,
            Err(Stop::Asks) => return Err(Stop::Asks),
            Err(Stop::Spent) => return Ok((Vec::new(), true)),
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

fn annotations(policy: &Policy, inputs: &Inputs<'_>, mut judged: Judged) -> Ended<Judged> {
    let mut run = Run::new(inputs, &policy.variables, false, BUDGET);
    for (key, expression) in &policy.annotations {
        let value = match run.evaluate(expression) {
            Ok(Ok(Value::String(text))) if text.trim().is_empty() => continue,
            Ok(Ok(Value::String(text))) => Ok(text.trim().to_owned()),
            Ok(Ok(_)) => continue,
            Ok(Err(_)) if !policy.must_pass => continue,
            Ok(Err(why)) => Err(why),
            Err(Stop::Asks) => return Err(Stop::Asks),
            Err(stop) => return Ok(Judged::failed(policy, stop.text().to_owned())),
        };
        judged.annotations.push((key.clone(), value));
    }
    Ok(judged)
}
