//! Functions of lists.
//!
//! # Invariants
//! - Elements that cannot be compared are an error, not a guess.
//!
//! Source: k8s.io/apiserver, pkg/cel/library/lists.go; cel-go, ext/lists.go.

use std::cmp::Ordering;

use super::{Run, check_size, operators};
use crate::value::{EvalError, List, Value, ValueResult, error, no_overload};

const RANGE_MAX: i64 = 1_000_000;

pub(super) fn run(id: &str) -> Option<Run> {
    let run: Run = match id {
        "list_slice" => slice,
        "lists_range" => range,
        "list_reverse" => |values| Ok(Value::list(elements(&values[0])?.into_iter().rev().collect())),
        "list_distinct" => distinct,
        "list_first" => |values| Ok(Value::Optional(list(&values[0])?.get(0).map(Into::into))),
        "list_last" => |values| {
            let list = list(&values[0])?;
            Ok(Value::Optional(list.len().checked_sub(1).and_then(|at| list.get(at)).map(Into::into)))
        },
        "list_a_index_of_int" => |values| position(values, false),
        "list_a_last_index_of_int" => |values| position(values, true),
        "list_includes_dyn_dyn" => |values| match &values[0] {
            Value::List(list) => Ok(Value::Bool(list.iter().any(|one| one.equals(&values[1]) == Ok(true)))),
            other => Ok(Value::Bool(other.equals(&values[1]) == Ok(true))),
        },
        id if id.ends_with("_is_sorted_bool") => is_sorted,
        id if id.starts_with("list_") && id.contains("_max_") => {
            |values| extreme(values, "max", Ordering::Less)
        }
        id if id.starts_with("list_") && id.contains("_min_") => {
            |values| extreme(values, "min", Ordering::Greater)
        }
        "list_int_sum_int" => |values| sum(values, Value::Int(0)),
        "list_uint_sum_uint" => |values| sum(values, Value::Uint(0)),
        "list_double_sum_double" => |values| sum(values, Value::Double(0.0)),
        "list_duration_sum_duration" => |values| sum(values, Value::Duration(0)),
        _ => return None,
    };
    Some(run)
}

fn list<'v, 'a>(value: &'v Value<'a>) -> Result<&'v List<'a>, EvalError> {
    match value {
        Value::List(list) => Ok(list),
        _ => no_overload(),
    }
}

fn elements<'a>(value: &Value<'a>) -> Result<Vec<Value<'a>>, EvalError> {
    Ok(list(value)?.iter().collect())
}

pub(super) fn flatten<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    let Value::List(list) = &values[0] else {
        let depth = values.get(1).map(|depth| depth.kind().to_string()).unwrap_or_default();
        return error(format!("no such overload: {}.flatten({depth})", values[0].kind()));
    };
    let depth = match values.get(1) {
        None => 1,
        Some(Value::Int(depth)) => *depth,
        Some(_) => return no_overload(),
    };
    if depth < 0 {
        return error("level must be non-negative");
    }
    let mut out = Vec::new();
    flat(list, depth, &mut out)?;
    Ok(Value::list(out))
}

fn flat<'a>(list: &List<'a>, depth: i64, out: &mut Vec<Value<'a>>) -> Result<(), EvalError> {
    for one in list.iter() {
        match one {
            Value::List(inner) if depth > 0 => flat(&inner, depth - 1, out)?,
            other => out.push(other),
        }
    }
    check_size(out.len() * size_of::<Value<'_>>())
}

fn slice<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    let (Value::List(list), Value::Int(start), Value::Int(end)) = (&values[0], &values[1], &values[2]) else {
        return no_overload();
    };
    if *start < 0 || *end < 0 {
        return error(format!("cannot slice({start}, {end}), negative indexes not supported"));
    }
    if start > end {
        return error(format!(
            "cannot slice({start}, {end}), start index must be less than or equal to end index"
        ));
    }
    if (list.len() as i64) < *end {
        return error(format!("cannot slice({start}, {end}), list is length {}", list.len()));
    }
    Ok(Value::list((*start as usize..*end as usize).filter_map(|at| list.get(at)).collect()))
}

fn range<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    match values[0] {
        Value::Int(count) if count < 0 => {
            error(format!("lists.range: size must be non-negative, got {count}"))
        }
        Value::Int(count) if count > RANGE_MAX => {
            error(format!("lists.range: size {count} exceeds maximum allowed ({RANGE_MAX})"))
        }
        Value::Int(count) => {
            check_size(count as usize * size_of::<Value<'_>>())?;
            Ok(Value::list((0..count).map(Value::Int).collect()))
        }
        _ => no_overload(),
    }
}

fn distinct<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    let mut kept: Vec<Value<'a>> = Vec::new();
    for one in list(&values[0])?.iter() {
        if !kept.iter().any(|held| one.equals(held) == Ok(true)) {
            kept.push(one);
        }
    }
    Ok(Value::list(kept))
}

fn position<'a>(values: &[Value<'a>], last: bool) -> ValueResult<'a> {
    let elements = elements(&values[0])?;
    let is = |one: &Value<'a>| one.equals(&values[1]) == Ok(true);
    let at = if last { elements.iter().rposition(is) } else { elements.iter().position(is) };
    Ok(Value::Int(at.map_or(-1, |at| at as i64)))
}

fn is_sorted<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    let elements = elements(&values[0])?;
    if elements.iter().any(|one| operators::operator("_<_").is_some_and(|(_, orders)| !orders(one))) {
        return no_overload();
    }
    // Incomparable elements count as sorted.
    let falls = |pair: &[Value<'a>]| operators::compare(&pair[0], &pair[1]) == Ok(Ordering::Greater);
    Ok(Value::Bool(!elements.windows(2).any(falls)))
}

fn extreme<'a>(values: &[Value<'a>], name: &str, replaces: Ordering) -> ValueResult<'a> {
    let mut found: Option<Value<'a>> = None;
    for one in list(&values[0])?.iter() {
        if operators::operator("_<_").is_some_and(|(_, orders)| !orders(&one)) {
            return no_overload();
        }
        if found.as_ref().is_none_or(|held| operators::compare(held, &one) == Ok(replaces)) {
            found = Some(one);
        }
    }
    found.map_or_else(|| error(format!("{name} called on empty list")), Ok)
}

fn sum<'a>(values: &[Value<'a>], start: Value<'a>) -> ValueResult<'a> {
    let (add, _) = operators::operator("_+_").expect("there is an operator for sums");
    list(&values[0])?.iter().try_fold(start, |sum, one| add(&[sum, one]))
}

pub(super) fn sort<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    sort_by_keys(&[values[0].clone(), values[0].clone()])
}

pub(super) fn sort_by_keys<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    let (elements, keys) = (elements(&values[0])?, elements(&values[1])?);
    if elements.len() != keys.len() {
        return error(format!(
            "@sortByAssociatedKeys() expected a list of the same size as the associated keys list, but got {} and {} \
             elements respectively",
            elements.len(),
            keys.len()
        ));
    }
    let Some(first) = keys.first() else { return Ok(values[0].clone()) };
    if operators::operator("_<_").is_some_and(|(_, orders)| !orders(first)) {
        return error("list elements must be comparable");
    }
    if keys.iter().any(|key| key.kind() != first.kind()) {
        return error("list elements must have the same type");
    }
    let mut pairs: Vec<(Value<'a>, Value<'a>)> = keys.into_iter().zip(elements).collect();
    // NaN comes last, which makes the order total.
    let unordered = |key: &Value<'a>| operators::compare(key, key).is_err();
    pairs.sort_by(|(one, _), (other, _)| {
        operators::compare(one, other).unwrap_or_else(|_| unordered(one).cmp(&unordered(other)))
    });
    Ok(Value::list(pairs.into_iter().map(|(_, element)| element).collect()))
}
