//! Operators, and the functions with one implementation for all overloads.
//!
//! # Invariants
//! - An overflow is an error.
//!
//! Source: cel-go, common/types: int.go, uint.go, double.go, compare.go, overflow.go; common/stdlib/standard.go.

use std::cmp::Ordering;

use super::{Run, check_size, lists, regexp, strings};
use crate::decl_type;
use crate::value::{EvalError, List, Value, ValueResult, error, no_overload};

/// An implementation, and a test of the first arguments that it supports.
pub(crate) type Operator = (Run, fn(&Value<'_>) -> bool);

pub(crate) fn operator(name: &str) -> Option<Operator> {
    use Value::*;
    let adds: fn(&Value<'_>) -> bool = |one| {
        matches!(
            one,
            Int(_) | Uint(_) | Double(_) | String(_) | Bytes(_) | Duration(_) | Timestamp(_) | List(_)
        )
    };
    let orders: fn(&Value<'_>) -> bool = |one| {
        matches!(
            one,
            Bool(_) | Int(_) | Uint(_) | Double(_) | String(_) | Bytes(_) | Duration(_) | Timestamp(_)
        )
    };
    let numbers: fn(&Value<'_>) -> bool = |one| matches!(one, Int(_) | Uint(_) | Double(_));
    let any: fn(&Value<'_>) -> bool = |_| true;
    Some(match name {
        "_+_" => (add, adds),
        "_-_" => (subtract, |one| matches!(one, Int(_) | Uint(_) | Double(_) | Duration(_) | Timestamp(_))),
        "_*_" => (multiply, numbers),
        "_/_" => (divide, numbers),
        "_%_" => (modulo, |one| matches!(one, Int(_) | Uint(_))),
        "-_" => (negate, |one| matches!(one, Bool(_) | Int(_) | Double(_) | Duration(_))),
        "!_" => (not, any),
        "_<_" => (|values| ordered(values, Ordering::is_lt), orders),
        "_<=_" => (|values| ordered(values, Ordering::is_le), orders),
        "_>_" => (|values| ordered(values, Ordering::is_gt), orders),
        "_>=_" => (|values| ordered(values, Ordering::is_ge), orders),
        "@in" | "in" | "_in_" => (contains, any),
        "size" => (size, |one| match one {
            Map(map) => !matches!(map, crate::map::Map::Named(_)),
            one => matches!(one, String(_) | Bytes(_) | List(_) | Ip(_) | Cidr(..)),
        }),
        "type" => (|values| Ok(Type(values[0].kind())), any),
        "dyn" => (|values| Ok(values[0].clone()), any),
        "matches" => (regexp::matches, |one| matches!(one, String(_))),
        "contains" => (strings::contains, any),
        "startsWith" => (strings::starts_with, any),
        "endsWith" => (strings::ends_with, any),
        "flatten" => (lists::flatten, any),
        "sort" => (lists::sort, |one| matches!(one, List(_))),
        "@sortByAssociatedKeys" => (lists::sort_by_keys, |one| matches!(one, List(_))),
        _ => return None,
    })
}

fn int<'a>(number: Option<i64>) -> ValueResult<'a> {
    number.map(Value::Int).ok_or_else(|| EvalError::Error("integer overflow".to_owned()))
}

fn uint<'a>(number: Option<u64>) -> ValueResult<'a> {
    number.map(Value::Uint).ok_or_else(|| EvalError::Error("unsigned integer overflow".to_owned()))
}

fn duration<'a>(nanos: Option<i64>) -> ValueResult<'a> {
    // Upstream checks durations as the integers they are.
    nanos.map(Value::Duration).ok_or_else(|| EvalError::Error("integer overflow".to_owned()))
}

fn add<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    match (&values[0], &values[1]) {
        (Value::Int(one), Value::Int(other)) => int(one.checked_add(*other)),
        (Value::Uint(one), Value::Uint(other)) => uint(one.checked_add(*other)),
        (Value::Double(one), Value::Double(other)) => Ok(Value::Double(one + other)),
        (Value::String(one), Value::String(other)) => {
            check_size(one.len() + other.len())?;
            Ok(Value::string([one.as_str(), other.as_str()].concat()))
        }
        (Value::Bytes(one), Value::Bytes(other)) => {
            check_size(one.len() + other.len())?;
            Ok(Value::Bytes([&one[..], &other[..]].concat().into()))
        }
        (Value::Duration(one), Value::Duration(other)) => duration(one.checked_add(*other)),
        (Value::Duration(nanos), Value::Timestamp(moment))
        | (Value::Timestamp(moment), Value::Duration(nanos)) => moment.plus(i128::from(*nanos)),
        (Value::List(one), Value::List(other)) => {
            check_size((one.len() + other.len()) * size_of::<Value<'_>>())?;
            if let Some(identity) = one.identity() {
                let joined = decl_type::concat_lists(identity, one, other)?;
                return Ok(Value::List(List::Joined(joined.into(), identity)));
            }
            Ok(match (one.is_empty(), other.is_empty()) {
                (true, _) => values[1].clone(),
                (_, true) => values[0].clone(),
                _ => Value::list(one.iter().chain(other.iter()).collect()),
            })
        }
        _ => no_overload(),
    }
}

/// Appends to a list, in place if it is not shared: comprehensions accumulate this way.
pub(crate) fn append<'a>(result: Value<'a>, more: Value<'a>) -> ValueResult<'a> {
    match (result, more) {
        (Value::List(List::Owned(mut held)), Value::List(more)) => {
            check_size((held.len() + more.len()) * size_of::<Value<'_>>())?;
            std::sync::Arc::make_mut(&mut held).extend(more.iter());
            Ok(Value::List(List::Owned(held)))
        }
        (result, more) => add(&[result, more]),
    }
}

fn subtract<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    match (&values[0], &values[1]) {
        (Value::Int(one), Value::Int(other)) => int(one.checked_sub(*other)),
        (Value::Uint(one), Value::Uint(other)) => uint(one.checked_sub(*other)),
        (Value::Double(one), Value::Double(other)) => Ok(Value::Double(one - other)),
        (Value::Duration(one), Value::Duration(other)) => duration(one.checked_sub(*other)),
        (Value::Timestamp(one), Value::Duration(nanos)) => one.plus(-i128::from(*nanos)),
        (Value::Timestamp(one), Value::Timestamp(other)) => duration(one.since(other)),
        _ => no_overload(),
    }
}

fn multiply<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    match (&values[0], &values[1]) {
        (Value::Int(one), Value::Int(other)) => int(one.checked_mul(*other)),
        (Value::Uint(one), Value::Uint(other)) => uint(one.checked_mul(*other)),
        (Value::Double(one), Value::Double(other)) => Ok(Value::Double(one * other)),
        _ => no_overload(),
    }
}

fn divide<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    match (&values[0], &values[1]) {
        (Value::Int(_), Value::Int(0)) | (Value::Uint(_), Value::Uint(0)) => error("division by zero"),
        (Value::Int(one), Value::Int(other)) => int(one.checked_div(*other)),
        (Value::Uint(one), Value::Uint(other)) => Ok(Value::Uint(one / other)),
        (Value::Double(one), Value::Double(other)) => Ok(Value::Double(one / other)),
        _ => no_overload(),
    }
}

fn modulo<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    match (&values[0], &values[1]) {
        (Value::Int(_), Value::Int(0)) | (Value::Uint(_), Value::Uint(0)) => error("modulus by zero"),
        (Value::Int(one), Value::Int(other)) => int(one.checked_rem(*other)),
        (Value::Uint(one), Value::Uint(other)) => Ok(Value::Uint(one % other)),
        _ => no_overload(),
    }
}

fn negate<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    match &values[0] {
        Value::Int(number) => int(number.checked_neg()),
        Value::Double(number) => Ok(Value::Double(-number)),
        Value::Duration(nanos) => duration(nanos.checked_neg()),
        _ => no_overload(),
    }
}

fn not<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    values[0].as_bool().map_or_else(no_overload, |value| Ok(Value::Bool(!value)))
}

fn contains<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    let wanted = &values[0];
    match &values[1] {
        Value::List(list) => {
            let strict = matches!(list, List::Tree(_));
            // The operand order matters for types whose equality can fail.
            let equal = |one: Value<'a>| {
                if strict { one.equals(wanted) == Ok(true) } else { wanted.equals(&one) == Ok(true) }
            };
            Ok(Value::Bool(list.iter().any(equal)))
        }
        Value::Map(map) if map.name().is_none() => Ok(Value::Bool(map.has(wanted)?)),
        _ => no_overload(),
    }
}

/// The size of a value, if it has one.
pub(crate) fn size_of_value(value: &Value<'_>) -> Option<usize> {
    Some(match value {
        Value::String(text) => text.chars().count(),
        Value::Bytes(bytes) => bytes.len(),
        Value::List(list) => list.len(),
        Value::Map(map) => map.len(),
        Value::Ip(address) => {
            if address.is_ipv4() {
                4
            } else {
                16
            }
        }
        Value::Cidr(_, bits) => usize::from(*bits).div_ceil(8),
        _ => return None,
    })
}

fn size<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    size_of_value(&values[0]).map_or_else(no_overload, |size| Ok(Value::Int(size as i64)))
}

fn ordered<'a>(values: &[Value<'a>], is: fn(Ordering) -> bool) -> ValueResult<'a> {
    compare(&values[0], &values[1]).map(|order| Value::Bool(is(order)))
}

/// Which of two values comes first.
pub(crate) fn compare(one: &Value<'_>, other: &Value<'_>) -> Result<Ordering, EvalError> {
    match (one, other) {
        (
            Value::Int(_) | Value::Uint(_) | Value::Double(_),
            Value::Int(_) | Value::Uint(_) | Value::Double(_),
        ) => number_order(one, other)
            .ok_or_else(|| EvalError::Error("NaN values cannot be ordered".to_owned())),
        (Value::Double(number), _) if number.is_nan() => error("NaN values cannot be ordered"),
        (Value::Bool(one), Value::Bool(other)) => Ok(one.cmp(other)),
        (Value::String(one), Value::String(other)) => Ok(one.as_str().cmp(other.as_str())),
        (Value::Bytes(one), Value::Bytes(other)) => Ok(one.cmp(other)),
        (Value::Duration(one), Value::Duration(other)) => Ok(one.cmp(other)),
        (Value::Timestamp(one), Value::Timestamp(other)) => Ok(one.instant().cmp(&other.instant())),
        _ => no_overload(),
    }
}

/// The order of numbers of any types; none if one is no number, or NaN.
pub(crate) fn number_order(one: &Value<'_>, other: &Value<'_>) -> Option<Ordering> {
    let whole = |value: &Value<'_>| match value {
        Value::Int(number) => Some(i128::from(*number)),
        Value::Uint(number) => Some(i128::from(*number)),
        _ => None,
    };
    let float = |value: &Value<'_>| match value {
        Value::Double(number) => Some(*number),
        Value::Int(number) => Some(*number as f64),
        Value::Uint(number) => Some(*number as f64),
        _ => None,
    };
    match (whole(one), whole(other)) {
        (Some(one), Some(other)) => Some(one.cmp(&other)),
        _ => float(one)?.partial_cmp(&float(other)?),
    }
}
