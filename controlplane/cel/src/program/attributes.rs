//! Resolves attributes: field selection, map keys and list indices.
//!
//! # Invariants
//! - After an optional qualifier all further ones are optional.
//!
//! Source: cel-go, interpreter/attributes.go.

use super::evaluate::{Evaluator, Frame};
use super::{Attribute, Qualifier, Root, Step};
use crate::map::Map;
use crate::value::{EvalError, List, Value, ValueResult, error, no_overload};

impl<'a> Evaluator<'_, 'a> {
    pub(super) fn path(&self, path: &Attribute, frame: Option<&Frame<'_, 'a>>) -> ValueResult<'a> {
        let found = self.resolve(path, frame);
        // A conditional costs only its parts; everything else costs one more, except a presence test.
        match (&path.root, path.test_only) {
            (Root::Conditional(_), true) => self.refund(),
            (Root::Conditional(_), false) | (_, true) => {}
            _ => self.charge(1)?,
        }
        match found? {
            Value::Optional(held) if path.test_only => Ok(Value::Bool(held.is_some())),
            Value::Error(why) => error(&*why),
            found => Ok(found),
        }
    }

    /// The value, without charging for the attribute itself.
    pub(super) fn resolve(&self, path: &Attribute, frame: Option<&Frame<'_, 'a>>) -> ValueResult<'a> {
        let mut value = match &path.root {
            Root::Input(name) => match self.scope.value(name) {
                Some(value) => value,
                None => return error(format!("no such attribute(s): {name}")),
            },
            Root::Local(outside, which) => self.local(*outside, *which, frame)?,
            Root::Step(step) => self.evaluate(step, frame)?,
            Root::Conditional(steps) => {
                let [condition, one, other] = &**steps;
                match self.evaluate(condition, frame)? {
                    Value::Bool(true) => self.uncharged(one, frame)?,
                    Value::Bool(false) => self.uncharged(other, frame)?,
                    _ => return no_overload(),
                }
            }
        };
        if let Value::Error(why) = value {
            return error(&*why);
        }
        let mut optional = false;
        if let Value::Optional(held) = value {
            match held {
                Some(held) => (value, optional) = ((*held).clone(), true),
                None => return Ok(Value::Optional(None)),
            }
        }
        for (at, key) in path.qualifiers.iter().enumerate() {
            optional |= key.optional;
            let tests = path.test_only && at + 1 == path.qualifiers.len();
            let found = self.key(key, frame).and_then(|key| self.find(&value, &key, optional || tests));
            if tests {
                self.charge(1)?;
                return Ok(Value::Bool(found?.is_some()));
            }
            if !optional || matches!(found, Ok(Some(_))) {
                self.charge(1)?;
            }
            match found? {
                Some(found) => value = found,
                None => return Ok(Value::Optional(None)),
            }
        }
        Ok(if optional { Value::some(value) } else { value })
    }

    /// Evaluates a nested step, whose own cost the enclosing attribute covers.
    fn uncharged(&self, step: &Step, frame: Option<&Frame<'_, 'a>>) -> ValueResult<'a> {
        match step {
            Step::Attribute(path) => self.resolve(path, frame),
            other => self.evaluate(other, frame),
        }
    }

    fn key(&self, key: &Qualifier, frame: Option<&Frame<'_, 'a>>) -> ValueResult<'a> {
        let key = self.uncharged(&key.step, frame)?;
        check_key(&key).map_err(EvalError::Error)?;
        Ok(key)
    }

    /// The value at a key; none only if that is allowed.
    fn find(
        &self,
        value: &Value<'a>,
        key: &Value<'a>,
        optional: bool,
    ) -> Result<Option<Value<'a>>, EvalError> {
        let missing = |message: &str| {
            if optional { Ok(None) } else { error(format!("{message}: {}", key.to_message_string())) }
        };
        let found = match value {
            Value::Map(Map::Lazy(_)) => match key {
                Value::String(name) => self.scope.variable(name).transpose()?,
                _ => return no_overload(),
            },
            Value::Map(map) => map.get(key)?,
            Value::List(list) => {
                let at = index(key)?;
                let found = usize::try_from(at).ok().and_then(|at| list.get(at));
                if found.is_some() && matches!(list, List::Tree(_)) && !matches!(key, Value::Int(_)) {
                    return error(format!("unsupported index type: {}", key.go_type()));
                }
                if let Some(Value::Error(why)) = found {
                    return error(&*why);
                }
                return found.map_or_else(|| missing("index out of bounds"), |found| Ok(Some(found)));
            }
            Value::Object(object) => {
                let name = key.as_str().unwrap_or_default();
                object.1.iter().find(|(known, _)| known == name).map(|(_, value)| value.clone())
            }
            _ => None,
        };
        if let Some(Value::Error(why)) = found {
            return error(&*why);
        }
        found.map_or_else(|| missing("no such key"), |found| Ok(Some(found)))
    }
}

/// Whether a value can be a key or an index.
pub(super) fn check_key(key: &Value<'_>) -> Result<(), String> {
    match key {
        Value::Bool(_) | Value::Int(_) | Value::Uint(_) | Value::Double(_) | Value::String(_) => Ok(()),
        other => Err(format!("invalid qualifier type: {}", other.go_type())),
    }
}

fn index(key: &Value<'_>) -> Result<i64, EvalError> {
    let message = || error(format!("unsupported index value {} in list", key.to_message_string()));
    match key {
        Value::Int(at) => Ok(*at),
        Value::Uint(at) => i64::try_from(*at).or_else(|_| message()),
        Value::Double(at) if at.fract() == 0.0 && at.abs() < i64::MAX as f64 => Ok(*at as i64),
        Value::Double(_) => message(),
        other => error(format!("unsupported index type '{}' in list", other.kind().name())),
    }
}
