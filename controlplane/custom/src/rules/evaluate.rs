//! Evaluates the CEL rules of one value and builds their errors.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/schema/cel/validation.go` (`validateExpressions`,
//! `evalMessageExpression`).

use std::sync::Arc;

use keelson_cel::{COST_MOST, Failure, Program, Scope, Value as Cel};
use keelson_kinds::field::{Fault, FieldError};
use keelson_schema::Value;

use super::rule::{Ready, Rule};
use super::{Before, Judge, Place, Spent};
use crate::check::path::Path;
use crate::check::shown;
use crate::node::Kind;

/// Limit on the result of a `messageExpression`.
const MESSAGE_BYTES_MOST: usize = 5 << 10;
const TOO_DEAR: &str =
    "validation failed due to running out of cost budget, no further validation rules will be run";

/// The variables `self` and `oldSelf`.
struct Selves<'a> {
    new: Cel<'a>,
    old: Option<Cel<'a>>,
}

impl<'a> Scope<'a> for Selves<'a> {
    fn value(&self, name: &str) -> Option<Cel<'a>> {
        match name {
            "self" => Some(self.new.clone()),
            "oldSelf" => self.old.clone(),
            _ => None,
        }
    }
}

impl Judge<'_> {
    pub(super) fn rules<'a>(
        &mut self,
        path: &mut Path,
        place: Place<'a>,
        value: &'a Value,
        before: Before<'a>,
    ) -> Result<(), Spent> {
        if place.says.rules.is_empty() {
            return Ok(());
        }
        let kind = shown(&Value::from(place.is.kind.name()));
        let invalid = |path: String, why: String| FieldError::of(Fault::Invalid, path, &kind, why);
        if self.left == 0 {
            self.errors.push(invalid(path.told(), TOO_DEAR.to_owned()));
            return Err(Spent);
        }
        let Some(declared) = place.seen.kind() else {
            let why =
                "rule compiler initialization error: failed to convert to declType for CEL validation rules";
            self.errors.push(invalid(path.told(), why.to_owned()));
            return Ok(());
        };
        let selves =
            Selves { new: place.seen.value(value), old: before.old.map(|old| place.seen.value(old)) };
        for rule in &place.says.rules {
            match rule.ready(place.is, &declared, &self.sight.environment) {
                Err(why) => self.errors.push(invalid(path.told(), format!("rule compile error: {why}"))),
                Ok(None) => {}
                // A transition rule is skipped without an old value, unless `optionalOldSelf` is set.
                Ok(Some(ready)) if ready.names_old && selves.old.is_none() && !rule.optional => {}
                Ok(Some(ready)) => self.rule(path, rule, ready, place, value, before, &selves, &invalid)?,
            }
        }
        Ok(())
    }

    #[expect(clippy::too_many_arguments, reason = "a rule, its value, and the context for its errors")]
    fn rule<'a>(
        &mut self,
        path: &mut Path,
        rule: &Rule,
        ready: &Ready,
        place: Place<'a>,
        value: &'a Value,
        before: Before<'a>,
        selves: &Selves<'a>,
        invalid: &dyn Fn(String, String) -> FieldError,
    ) -> Result<(), Spent> {
        let optional = rule.optional.then(|| Selves {
            new: selves.new.clone(),
            old: Some(Cel::Optional(selves.old.clone().map(Arc::new))),
        });
        let evaluation = ready.program.run(optional.as_ref().unwrap_or(selves), COST_MOST);
        let Some(left) = self.left.checked_sub(evaluation.cost) else {
            self.errors.push(invalid(path.told(), TOO_DEAR.to_owned()));
            return Err(Spent);
        };
        self.left = left;
        let told = rule.told();
        let why = match evaluation.outcome {
            Ok(Cel::Bool(true)) => return Ok(()),
            Ok(_) => None,
            Err(Failure::Cancelled) => {
                let why = format!(
                    "'{}': no further validation rules will be run due to call cost exceeds limit for rule: {told}",
                    Failure::Cancelled
                );
                self.errors.push(invalid(path.told(), why));
                return Err(Spent);
            }
            Err(why) if why.to_string().starts_with("no such overload") => Some(format!(
                "'{why}': call arguments did not match a supported operator, function or macro signature for rule: {told}"
            )),
            Err(why) => Some(format!("{why} evaluating rule: {told}")),
        };
        if let Some(why) = why {
            self.errors.push(invalid(path.told(), why));
            return Ok(());
        }
        let place_told = if ready.at.is_empty() { path.told() } else { path.of_field(&ready.at) };
        let is_forgiven = !ready.names_old && self.is_unchanged(value, before);
        let (error, done) =
            match ready.message.as_ref().map_or(Ok(None), |message| self.message(message, rule, selves)) {
                Ok(message) => {
                    let detail = message.unwrap_or_else(|| rule.detail());
                    let is_shown = !matches!(place.is.kind, Kind::Object | Kind::Array);
                    (broken(rule.fault, place_told, is_shown.then(|| shown(value)), detail), Ok(()))
                }
                Err(why) => (invalid(place_told, why), Err(Spent)),
            };
        if is_forgiven {
            self.forgiven.push(error)
        } else {
            self.errors.push(error)
        }
        done
    }

    fn is_unchanged(&mut self, value: &Value, before: Before) -> bool {
        match (before.now, before.around) {
            (Some(past), _) => self.same.holds(value, past),
            (None, Some((around, past))) => self.same.holds(around, past),
            (None, None) => false,
        }
    }

    /// Evaluates `messageExpression`; none if the result is not a usable message.
    ///
    /// # Errors
    /// A cost limit is exceeded.
    fn message(&mut self, message: &Program, rule: &Rule, selves: &Selves) -> Result<Option<String>, String> {
        let evaluation = message.run(selves, COST_MOST);
        let Some(left) = self.left.checked_sub(evaluation.cost) else {
            let why = "messageExpression evaluation failed due to running out of cost budget";
            return Err(format!("{why}, no further validation rules will be run"));
        };
        match evaluation.outcome {
            Err(Failure::Cancelled) => {
                let why = "no further validation rules will be run due to call cost exceeds limit for messageExpression";
                Err(format!("{why}: {}", rule.telling()))
            }
            outcome => {
                self.left = left;
                let text = outcome.ok().and_then(|value| value.as_str().map(|text| text.trim().to_owned()));
                Ok(text.filter(|text| {
                    !text.is_empty() && text.len() <= MESSAGE_BYTES_MOST && !text.contains('\n')
                }))
            }
        }
    }
}

/// The error for a failed rule. Only `Invalid` and `Duplicate` show the value; `Duplicate` has no detail.
fn broken(fault: Fault, path: String, shown: Option<String>, detail: String) -> FieldError {
    match (fault, shown) {
        (Fault::Duplicate, Some(shown)) => FieldError::of(fault, path, shown, ""),
        (Fault::Duplicate, None) => FieldError::new(fault, path, ""),
        (Fault::Invalid, Some(shown)) => FieldError::of(fault, path, shown, detail),
        _ => FieldError::new(fault, path, detail),
    }
}
