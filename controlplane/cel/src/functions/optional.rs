//! Optional values. `or` and `orValue` short-circuit, and so are in the evaluator.
//!
//! # Invariants
//! - `optional.none()` is not null.
//!
//! Source: cel-go, cel/library.go, common/types/optional.go.

use super::Run;
use crate::value::{Value, ValueResult, error, no_overload};

pub(super) fn run(id: &str) -> Option<Run> {
    let run: Run = match id {
        "optional_none" => |_| Ok(Value::Optional(None)),
        "optional_of" => |values| Ok(Value::some(values[0].clone())),
        "optional_ofNonZeroValue" => |values| {
            Ok(if is_zero(&values[0]) { Value::Optional(None) } else { Value::some(values[0].clone()) })
        },
        "optional_hasValue" => |values| match &values[0] {
            Value::Optional(value) => Ok(Value::Bool(value.is_some())),
            _ => no_overload(),
        },
        "optional_value" => |values| match &values[0] {
            Value::Optional(Some(value)) => Ok((**value).clone()),
            _ => error("optional.none() dereference"),
        },
        "optional_unwrap" | "optional_unwrapOpt" => unwrapped,
        _ => return None,
    };
    Some(run)
}

fn unwrapped<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    let Value::List(list) = &values[0] else { return no_overload() };
    let mut out = Vec::new();
    for one in list.iter() {
        match one {
            Value::Optional(value) => out.extend(value.map(|value| (*value).clone())),
            other => return error(format!("value {} is not optional", other.to_message_string())),
        }
    }
    Ok(Value::list(out))
}

fn is_zero(value: &Value<'_>) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(value) => !value,
        Value::Int(number) | Value::Duration(number) => *number == 0,
        Value::Uint(number) => *number == 0,
        Value::Double(number) => *number == 0.0,
        Value::Timestamp(moment) => moment.is_zero(),
        Value::String(text) => text.is_empty(),
        Value::Bytes(bytes) => bytes.is_empty(),
        Value::List(crate::value::List::Owned(list)) => list.is_empty(),
        Value::Map(crate::map::Map::Owned(_)) => matches!(value, Value::Map(map) if map.is_empty()),
        Value::Object(object) => object.1.is_empty(),
        _ => false,
    }
}
