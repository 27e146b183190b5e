//! Evaluates the CEL rules of one value and builds their errors.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/schema/cel/validation.go` (`validateExpressions`,
//! `evalMessageExpression`).

use std::sync::Arc;

use keelson_cel::{CelActivation, EvalError, PER_CALL_COST_LIMIT, Program, Value as Cel};
use keelson_kinds::field::{ErrorType, FieldError};
use keelson_schema::Value;

use super::rule::{CompiledRule, Rule};
use super::{CelValidator, OldValue, OutOfBudget, Schemas};
use crate::node::SchemaType;
use crate::validation::format_value;
use crate::validation::path::Path;

/// Limit on the result of a `messageExpression`.
const MESSAGE_BYTES_MAX: usize = 5 << 10;
const OUT_OF_BUDGET: &str =
    "validation failed due to running out of cost budget, no further validation rules will be run";

/// The variables `self` and `oldSelf`.
struct SelfBindings<'a> {
    new: Cel<'a>,
    old: Option<Cel<'a>>,
}

impl<'a> CelActivation<'a> for SelfBindings<'a> {
    fn value(&self, name: &str) -> Option<Cel<'a>> {
        match name {
            "self" => Some(self.new.clone()),
            "oldSelf" => self.old.clone(),
            _ => None,
        }
    }
}

impl CelValidator<'_> {
    pub(super) fn rules<'a>(
        &mut self,
        path: &mut Path,
        place: Schemas<'a>,
        value: &'a Value,
        before: OldValue<'a>,
    ) -> Result<(), OutOfBudget> {
        if place.with_rules.rules.is_empty() {
            return Ok(());
        }
        let kind = format_value(&Value::from(place.structural.kind.name()));
        let invalid = |path: String, why: String| FieldError::of(ErrorType::Invalid, path, &kind, why);
        if self.budget == 0 {
            self.errors.push(invalid(path.render(), OUT_OF_BUDGET.to_owned()));
            return Err(OutOfBudget);
        }
        let Some(declared) = place.declared.cel_type() else {
            let why =
                "rule compiler initialization error: failed to convert to declType for CEL validation rules";
            self.errors.push(invalid(path.render(), why.to_owned()));
            return Ok(());
        };
        let bindings = SelfBindings {
            new: place.declared.value(value),
            old: before.old.map(|old| place.declared.value(old)),
        };
        for rule in &place.with_rules.rules {
            match rule.compiled(place.structural, &declared, &self.schema.environment) {
                Err(why) => self.errors.push(invalid(path.render(), format!("rule compile error: {why}"))),
                Ok(None) => {}
                // A transition rule is skipped without an old value, unless `optionalOldSelf` is set.
                Ok(Some(ready))
                    if ready.uses_old_self && bindings.old.is_none() && !rule.optional_old_self => {}
                Ok(Some(ready)) => self.rule(path, rule, ready, place, value, before, &bindings, &invalid)?,
            }
        }
        Ok(())
    }

    #[expect(clippy::too_many_arguments, reason = "a rule, its value, and the context for its errors")]
    fn rule<'a>(
        &mut self,
        path: &mut Path,
        rule: &Rule,
        ready: &CompiledRule,
        place: Schemas<'a>,
        value: &'a Value,
        before: OldValue<'a>,
        bindings: &SelfBindings<'a>,
        invalid: &dyn Fn(String, String) -> FieldError,
    ) -> Result<(), OutOfBudget> {
        let optional = rule.optional_old_self.then(|| SelfBindings {
            new: bindings.new.clone(),
            old: Some(Cel::Optional(bindings.old.clone().map(Arc::new))),
        });
        let evaluation = ready.program.run(optional.as_ref().unwrap_or(bindings), PER_CALL_COST_LIMIT);
        let Some(left) = self.budget.checked_sub(evaluation.cost) else {
            self.errors.push(invalid(path.render(), OUT_OF_BUDGET.to_owned()));
            return Err(OutOfBudget);
        };
        self.budget = left;
        let label = rule.label();
        let why = match evaluation.outcome {
            Ok(Cel::Bool(true)) => return Ok(()),
            Ok(_) => None,
            Err(EvalError::Cancelled) => {
                let why = format!(
                    "'{}': no further validation rules will be run due to call cost exceeds limit for rule: {label}",
                    EvalError::Cancelled
                );
                self.errors.push(invalid(path.render(), why));
                return Err(OutOfBudget);
            }
            Err(why) if why.to_string().starts_with("no such overload") => Some(format!(
                "'{why}': call arguments did not match a supported operator, function or macro signature for rule: {label}"
            )),
            Err(why) => Some(format!("{why} evaluating rule: {label}")),
        };
        if let Some(why) = why {
            self.errors.push(invalid(path.render(), why));
            return Ok(());
        }
        let error_path =
            if ready.field_path.is_empty() { path.render() } else { path.of_field(&ready.field_path) };
        let is_ratcheted = !ready.uses_old_self && self.is_unchanged(value, before);
        let (error, done) = match ready
            .message
            .as_ref()
            .map_or(Ok(None), |message| self.message(message, rule, bindings))
        {
            Ok(message) => {
                let detail = message.unwrap_or_else(|| rule.detail());
                let is_shown = !matches!(place.structural.kind, SchemaType::Object | SchemaType::Array);
                (
                    rule_error(rule.error_type, error_path, is_shown.then(|| format_value(value)), detail),
                    Ok(()),
                )
            }
            Err(why) => (invalid(error_path, why), Err(OutOfBudget)),
        };
        if is_ratcheted {
            self.ratcheted.push(error)
        } else {
            self.errors.push(error)
        }
        done
    }

    fn is_unchanged(&mut self, value: &Value, before: OldValue) -> bool {
        match (before.correlated, before.ancestor) {
            (Some(correlated), _) => self.equality.is_unchanged(value, correlated),
            (None, Some((around, correlated))) => self.equality.is_unchanged(around, correlated),
            (None, None) => false,
        }
    }

    /// Evaluates `messageExpression`; none if the result is not a usable message.
    ///
    /// # Errors
    /// A cost limit is exceeded.
    fn message(
        &mut self,
        message: &Program,
        rule: &Rule,
        bindings: &SelfBindings,
    ) -> Result<Option<String>, String> {
        let evaluation = message.run(bindings, PER_CALL_COST_LIMIT);
        let Some(left) = self.budget.checked_sub(evaluation.cost) else {
            let why = "messageExpression evaluation failed due to running out of cost budget";
            return Err(format!("{why}, no further validation rules will be run"));
        };
        match evaluation.outcome {
            Err(EvalError::Cancelled) => {
                let why = "no further validation rules will be run due to call cost exceeds limit for messageExpression";
                Err(format!("{why}: {}", rule.message_expression()))
            }
            outcome => {
                self.budget = left;
                let text = outcome.ok().and_then(|value| value.as_str().map(|text| text.trim().to_owned()));
                Ok(text.filter(|text| {
                    !text.is_empty() && text.len() <= MESSAGE_BYTES_MAX && !text.contains('\n')
                }))
            }
        }
    }
}

/// The error for a failed rule. Only `Invalid` and `Duplicate` show the value; `Duplicate` has no detail.
fn rule_error(error_type: ErrorType, path: String, shown: Option<String>, detail: String) -> FieldError {
    match (error_type, shown) {
        (ErrorType::Duplicate, Some(shown)) => FieldError::of(error_type, path, shown, ""),
        (ErrorType::Duplicate, None) => FieldError::new(error_type, path, ""),
        (ErrorType::Invalid, Some(shown)) => FieldError::of(error_type, path, shown, detail),
        _ => FieldError::new(error_type, path, detail),
    }
}
