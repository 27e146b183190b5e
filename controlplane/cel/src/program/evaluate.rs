//! Runs the steps of a program.
//!
//! # Invariants
//! - Errors propagate as values, so that `||` and `&&` can absorb them.
//! - Exceeding the cost limit, or a pending authorization check, ends the evaluation at once.
//!
//! Source: cel-go, interpreter/interpretable.go.

use std::cell::{Cell, RefCell};

use super::{Attribute, Call, CelActivation, Fold, Local, Root, Step, cost};
use crate::call;
use crate::functions::{operators, regexp, sets};
use crate::map::Map;
use crate::value::{EvalError, Value, ValueResult, error, no_overload};

pub(super) struct Evaluator<'r, 'a> {
    pub(super) scope: &'r dyn CelActivation<'a>,
    spent: Cell<u64>,
    limit: u64,
}

/// The variables of a comprehension.
pub(super) struct Frame<'f, 'a> {
    outer: Option<&'f Frame<'f, 'a>>,
    /// The accumulator's initializer; evaluated lazily, since `cel.bind` may never need it.
    start: &'f Step,
    result: RefCell<Option<ValueResult<'a>>>,
    first: RefCell<Value<'a>>,
    second: RefCell<Value<'a>>,
}

impl EvalError {
    /// Whether it aborts the whole evaluation.
    fn is_final(&self) -> bool {
        !matches!(self, EvalError::Error(_))
    }
}

impl<'r, 'a> Evaluator<'r, 'a> {
    pub(super) fn new(scope: &'r dyn CelActivation<'a>, limit: u64) -> Evaluator<'r, 'a> {
        Evaluator { scope, spent: Cell::new(0), limit }
    }

    pub(super) fn spent(&self) -> u64 {
        self.spent.get()
    }

    pub(super) fn charge(&self, cost: u64) -> Result<(), EvalError> {
        self.spent.set(self.spent.get().saturating_add(cost));
        if self.spent.get() > self.limit { Err(EvalError::Cancelled) } else { Ok(()) }
    }

    pub(super) fn refund(&self) {
        self.spent.set(self.spent.get().saturating_sub(1));
    }

    pub(super) fn evaluate(&self, step: &Step, frame: Option<&Frame<'_, 'a>>) -> ValueResult<'a> {
        match step {
            Step::Constant(value) => Ok(value.clone()),
            Step::Attribute(path) => self.path(path, frame),
            Step::Logic { stops_at, terms } => self.logic(*stops_at, terms, frame),
            Step::Equal { expected, terms } => self.equal(*expected, terms, frame),
            Step::OptionalOr { unwraps, terms } => self.otherwise(*unwraps, terms, frame),
            Step::Call(call) => self.call(call, frame),
            Step::Member(member) => {
                let wanted = self.evaluate(&member.0, frame)?;
                let Value::List(list) = &member.1 else { return no_overload() };
                Ok(Value::Bool(list.iter().any(|one| wanted.equals(&one) == Ok(true))))
            }
            Step::List(elements) => self.charge_construction(cost::LIST, self.list(elements, frame)),
            Step::Map(entries) => self.charge_construction(cost::MAP, self.map(entries, frame)),
            Step::Object(object) => {
                self.charge_construction(cost::OBJECT, self.object(&object.0, &object.1, frame))
            }
            Step::Fold(parts) => self.fold(parts, frame),
        }
    }

    fn logic(&self, stops_at: bool, terms: &[Step; 2], frame: Option<&Frame<'_, 'a>>) -> ValueResult<'a> {
        let mut failed = None;
        for term in terms {
            let failure = match self.evaluate(term, frame) {
                Ok(Value::Bool(value)) if value == stops_at => return Ok(Value::Bool(stops_at)),
                Ok(Value::Bool(_)) => continue,
                Ok(_) => EvalError::Error("no such overload".to_owned()),
                Err(failure) if failure.is_final() => return Err(failure),
                Err(failure) => failure,
            };
            failed.get_or_insert(failure);
        }
        failed.map_or(Ok(Value::Bool(!stops_at)), Err)
    }

    fn equal(&self, expected: bool, terms: &[Step; 2], frame: Option<&Frame<'_, 'a>>) -> ValueResult<'a> {
        let (name, id) = if expected { ("_==_", "equals") } else { ("_!=_", "not_equals") };
        let (one, other) =
            (self.evaluate_recoverable(&terms[0], frame)?, self.evaluate_recoverable(&terms[1], frame)?);
        let shown = [one.clone().unwrap_or(Value::Null), other.clone().unwrap_or(Value::Null)];
        self.charge(cost::of_call(name, Some(id), &shown, None))?;
        let equal = one?.equals(&other?);
        if expected { equal.map(Value::Bool) } else { Ok(Value::Bool(equal != Ok(true))) }
    }

    /// The outer error aborts the evaluation; the inner one can be absorbed.
    fn evaluate_recoverable(
        &self,
        step: &Step,
        frame: Option<&Frame<'_, 'a>>,
    ) -> Result<ValueResult<'a>, EvalError> {
        match self.evaluate(step, frame) {
            Err(failure) if failure.is_final() => Err(failure),
            outcome => Ok(outcome),
        }
    }

    fn otherwise(&self, unwraps: bool, terms: &[Step; 2], frame: Option<&Frame<'_, 'a>>) -> ValueResult<'a> {
        match self.evaluate(&terms[0], frame)? {
            Value::Optional(Some(value)) if unwraps => Ok((*value).clone()),
            Value::Optional(None) => self.evaluate(&terms[1], frame),
            value @ Value::Optional(_) => Ok(value),
            _ => no_overload(),
        }
    }

    fn call(&self, call: &Call, frame: Option<&Frame<'_, 'a>>) -> ValueResult<'a> {
        if let Some(outcome) = self.try_accumulate(call, frame) {
            return outcome;
        }
        let mut values = Vec::with_capacity(call.arguments.len());
        let mut failed = None;
        // With three arguments or a choice among overloads, upstream stops at the first error, and counts nothing then.
        let chooses = call.overload.is_none() && operators::operator(&call.name).is_none();
        let stops = call.arguments.len() > 2 || call.pattern.is_some() || chooses;
        for (at, argument) in call.arguments.iter().enumerate() {
            match self.evaluate_recoverable(argument, frame)? {
                Ok(value) => values.push(value),
                Err(failure) if stops && at + 1 < call.arguments.len() => return Err(failure),
                Err(failure) => {
                    failed.get_or_insert(failure);
                    values.push(Value::Null);
                }
            }
        }
        let outcome = match failed {
            Some(_) if call.non_strict => Ok(Value::Bool(true)),
            Some(failure) => Err(failure),
            None if call.non_strict => Ok(Value::Bool(values[0].as_bool().unwrap_or(true))),
            None => match &call.pattern {
                Some(pattern) => regexp::apply(&call.name, pattern, &values),
                None => call::dispatch(&call.name, &call.overloads, &values),
            },
        };
        if outcome.as_ref().is_err_and(EvalError::is_final) {
            return outcome;
        }
        self.charge(cost::of_call(&call.name, call.overload, &values, outcome.as_ref().ok()))?;
        outcome
    }

    /// Appends to a comprehension's accumulator in place, since it is not shared.
    fn try_accumulate(&self, call: &Call, frame: Option<&Frame<'_, 'a>>) -> Option<ValueResult<'a>> {
        let (frame, Step::Attribute(path)) = (frame?, call.arguments.first()?) else { return None };
        let is_result = matches!(**path, Attribute { root: Root::Local(0, Local::Result), qualifiers: ref then, .. } if then.is_empty());
        let adds_list = &*call.name == "_+_" && call.overload == Some("add_list");
        if !is_result || !adds_list && &*call.name != "cel.@mapInsert" {
            return None;
        }
        Some(self.accumulate(call, frame, adds_list))
    }

    fn accumulate(&self, call: &Call, frame: &Frame<'_, 'a>, adds_list: bool) -> ValueResult<'a> {
        self.local(0, Local::Result, Some(frame))?;
        self.charge(1)?;
        let more: Result<Vec<Value<'a>>, EvalError> =
            call.arguments[1..].iter().map(|step| self.evaluate(step, Some(frame))).collect();
        if more.is_ok() || adds_list {
            self.charge(1)?;
        }
        let more = more?;
        let Some(held) = frame.result.take() else { return no_overload() };
        match more.as_slice() {
            [list] if adds_list => operators::append(held?, list.clone()),
            more => sets::insert(held?, more),
        }
    }

    /// A literal is charged even if an element fails.
    fn charge_construction(&self, cost: u64, outcome: ValueResult<'a>) -> ValueResult<'a> {
        match outcome {
            Err(failure) if failure.is_final() => Err(failure),
            outcome => self.charge(cost).and(outcome),
        }
    }

    fn list(&self, elements: &[(Step, bool)], frame: Option<&Frame<'_, 'a>>) -> ValueResult<'a> {
        let mut values = Vec::with_capacity(elements.len());
        for (step, optional) in elements {
            match (self.evaluate(step, frame)?, optional) {
                (value, false) => values.push(value),
                (Value::Optional(value), true) => values.extend(value.map(|value| (*value).clone())),
                (other, true) => {
                    let text = "cannot initialize optional list element from non-optional value";
                    return error(format!("{text} {}", other.to_message_string()));
                }
            }
        }
        Ok(Value::list(values))
    }

    fn map(&self, entries: &[(Step, Step, bool)], frame: Option<&Frame<'_, 'a>>) -> ValueResult<'a> {
        let mut made = crate::map::Entries::default();
        for (key, value, optional) in entries {
            let key = self.evaluate(key, frame)?;
            match (self.evaluate(value, frame)?, optional) {
                (value, false) => made.set(key, value),
                (Value::Optional(Some(value)), true) => made.set(key, (*value).clone()),
                (Value::Optional(None), true) => made.remove(&key),
                (other, true) => return not_optional(&key.to_message_string(), &other),
            }
        }
        Ok(Value::Map(crate::map::Map::Owned(made.into())))
    }

    fn object(
        &self,
        name: &keelson_schema::Text,
        fields: &[(keelson_schema::Text, Step, bool)],
        frame: Option<&Frame<'_, 'a>>,
    ) -> ValueResult<'a> {
        let mut made: Vec<(keelson_schema::Text, Value<'a>)> = Vec::with_capacity(fields.len());
        for (field, value, optional) in fields {
            made.retain(|(known, _)| known != field);
            match (self.evaluate(value, frame)?, optional) {
                (value, false) => made.push((field.clone(), value)),
                (Value::Optional(value), true) => {
                    made.extend(value.map(|value| (field.clone(), (*value).clone())))
                }
                (other, true) => return not_optional(field, &other),
            }
        }
        Ok(Value::Object(std::sync::Arc::new((name.clone(), made))))
    }

    pub(super) fn local(
        &self,
        outside: usize,
        which: Local,
        frame: Option<&Frame<'_, 'a>>,
    ) -> ValueResult<'a> {
        let mut frame = frame;
        for _ in 0..outside {
            frame = frame.and_then(|frame| frame.outer);
        }
        let Some(frame) = frame else { return no_overload() };
        match which {
            Local::First => Ok(frame.first.borrow().clone()),
            Local::Second => Ok(frame.second.borrow().clone()),
            Local::Result => {
                if frame.result.borrow().is_none() {
                    let start = self.evaluate_recoverable(frame.start, frame.outer)?;
                    frame.result.replace(Some(start));
                }
                frame.result.borrow().clone().unwrap_or_else(no_overload)
            }
        }
    }

    fn fold(&self, parts: &Fold, outer: Option<&Frame<'_, 'a>>) -> ValueResult<'a> {
        let range = self.evaluate(&parts.range, outer)?;
        let frame = Frame {
            outer,
            start: &parts.start,
            result: RefCell::new(None),
            first: RefCell::new(Value::Null),
            second: RefCell::new(Value::Null),
        };
        match (range, parts.has_second) {
            (Value::List(list), two) => {
                for (at, element) in list.iter().enumerate() {
                    let pair = if two { (Value::Int(at as i64), element) } else { (element, Value::Null) };
                    if !self.iterate(parts, &frame, pair)? {
                        break;
                    }
                }
            }
            // Upstream uses the values as keys here too, and the lookup fails.
            (Value::Map(map @ Map::Named(_)), true) => {
                if let Some(first) = map.keys().first() {
                    return error(format!("no such key: {}", first.to_message_string()));
                }
            }
            (Value::Map(map), true) => {
                for pair in map.entries() {
                    if !self.iterate(parts, &frame, pair)? {
                        break;
                    }
                }
            }
            (Value::Map(map), false) => {
                for key in map.keys() {
                    if !self.iterate(parts, &frame, (key, Value::Null))? {
                        break;
                    }
                }
            }
            (other, true) => {
                return error(format!("unsupported comprehension range type: {}", other.go_type()));
            }
            (other, false) => return error(format!("got '{}', expected iterable type", other.go_type())),
        }
        self.evaluate(&parts.result, Some(&frame))
    }

    /// One iteration; false if the comprehension is finished.
    fn iterate(
        &self,
        parts: &Fold,
        frame: &Frame<'_, 'a>,
        pair: (Value<'a>, Value<'a>),
    ) -> Result<bool, EvalError> {
        frame.first.replace(pair.0);
        frame.second.replace(pair.1);
        if let Ok(Value::Bool(false)) = self.evaluate_recoverable(&parts.condition, Some(frame))? {
            return Ok(false);
        }
        let next = self.evaluate_recoverable(&parts.step, Some(frame))?;
        frame.result.replace(Some(next));
        Ok(true)
    }
}

fn not_optional<'a>(name: &str, value: &Value<'_>) -> ValueResult<'a> {
    error(format!(
        "cannot initialize optional entry '{name}' from non-optional value {}",
        value.to_message_string()
    ))
}
