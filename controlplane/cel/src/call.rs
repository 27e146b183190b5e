//! Run-time overload dispatch, for calls that the checker could not resolve.
//!
//! # Invariants
//! - A function never sees values that its overload does not declare.
//!
//! Source: cel-go, common/decls/decls.go.

use crate::environment::Overload;
use crate::functions::operators;
use crate::map::Map;
use crate::types::Type;
use crate::value::{Value, ValueResult, error, no_overload};

pub(crate) use crate::functions::{Run, run};

/// Calls the first overload that accepts the values; `name` is for the error if there is none.
pub(crate) fn dispatch<'a>(
    name: &str,
    overloads: &[&'static Overload],
    values: &[Value<'a>],
) -> ValueResult<'a> {
    if let Some((run, takes)) = operators::operator(name) {
        return match &values[0] {
            first if takes(first) => run(values),
            // These have methods of their own, which do not know the function either.
            Value::String(_) | Value::Duration(_) | Value::Timestamp(_) => no_overload(),
            _ => error(format!("no such overload: {name}")),
        };
    }
    let found =
        overloads.iter().find_map(|overload| overload.run.filter(|_| admits(&overload.arguments, values)));
    match found {
        Some(run) => run(values),
        None => {
            let names: Vec<String> = values.iter().map(|value| value.kind().name().to_owned()).collect();
            error(format!("no such overload: {name}({})", names.join(", ")))
        }
    }
}

fn admits(declared: &[Type], values: &[Value<'_>]) -> bool {
    declared.len() == values.len() && declared.iter().zip(values).all(|(of, value)| is_of(value, of))
}

/// Of a list or a map only the first entry is looked at, as upstream does it.
fn is_of(value: &Value<'_>, of: &Type) -> bool {
    if !of.is_dyn() && !of.is_open() && of.name() != value.kind().name() {
        return false;
    }
    match (of, value) {
        (Type::List(inner), Value::List(list)) => list.get(0).is_none_or(|first| is_of(&first, inner)),
        (Type::Map(pair), Value::Map(map)) => match map.first() {
            Some((key, value)) => is_of(&key, &pair.0) && is_of(&value, &pair.1),
            None => true,
        },
        (Type::Map(_), Value::Object(_)) => false,
        _ => true,
    }
}

impl<'a> Map<'a> {
    fn first(&self) -> Option<(Value<'a>, Value<'a>)> {
        self.entries().into_iter().next()
    }
}
