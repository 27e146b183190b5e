//! JSONPath filters: `[?(...)]`.
//!
//! # Invariants
//! - Values of different types are not comparable; integers and floats are different types.
//!
//! Source: k8s.io/client-go `util/jsonpath/jsonpath.go` (`evalFilter`), `third_party/forked/golang/template`.

use std::borrow::Cow;
use std::cmp::Ordering;

use keelson_schema::Value;

use super::{EvalError, Match, Step, parts, walk};

/// The items of lists for which `left` is there, or compares with `right` as the operator says.
pub(super) fn eval_filter<'v>(
    lists: Vec<Match<'v>>,
    left: &[Step],
    right: Option<&(String, Vec<Step>)>,
) -> Result<Vec<Match<'v>>, EvalError> {
    let mut found = Vec::new();
    for list in lists {
        if !matches!(&*list, Value::List(_)) {
            return Err(EvalError);
        }
        for item in parts(list) {
            if passes(&item, left, right)? {
                found.push(item);
            }
        }
    }
    Ok(found)
}

fn passes(item: &Value, left: &[Step], right: Option<&(String, Vec<Step>)>) -> Result<bool, EvalError> {
    let find = |steps: &[Step]| walk(vec![Cow::Borrowed(item)], steps);
    let Some((operator, right)) = right else {
        return Ok(find(left).is_ok_and(|found| !found.is_empty()));
    };
    let [one] = &find(left)?[..] else { return alone(&find(left)?) };
    let [other] = &find(right)?[..] else { return alone(&find(right)?) };
    let order = compared(one, other)?;
    Ok(match (&**operator, order) {
        ("==", order) => order.is_eq(),
        ("!=", order) => order.is_ne(),
        // Booleans have no order.
        ("<" | "<=" | ">" | ">=", _) if matches!(&**one, Value::Bool(_)) => return Err(EvalError),
        ("<", order) => order.is_lt(),
        ("<=", order) => order.is_le(),
        (">", order) => order.is_gt(),
        (">=", order) => order.is_ge(),
        _ => return Err(EvalError),
    })
}

/// Where there is nothing to compare the item does not pass; several values cannot be compared.
fn alone(found: &[Match]) -> Result<bool, EvalError> {
    if found.is_empty() { Ok(false) } else { Err(EvalError) }
}

fn compared(one: &Value, other: &Value) -> Result<Ordering, EvalError> {
    match (one, other) {
        (Value::Bool(one), Value::Bool(other)) => Ok(one.cmp(other)),
        (Value::Int(one), Value::Int(other)) => Ok(one.cmp(other)),
        (Value::Float(one), Value::Float(other)) => one.partial_cmp(other).ok_or(EvalError),
        (Value::String(one), Value::String(other)) => Ok(one.cmp(other)),
        _ => Err(EvalError),
    }
}
