//! Validation of numbers: type range, `minimum`, `maximum` and `multipleOf`.
//!
//! # Invariants
//! - As upstream, a bound is truncated before it is compared with an integer.
//!
//! Source: k8s.io/kube-openapi `pkg/validation/validate/values.go`, `validator.go`.

use std::cmp::Ordering;

use keelson_schema::Value;
use keelson_schema::go::float;

use super::findings::{Findings, Found};
use crate::forms::Form;
use crate::node::{Bound, Conditions, Kind, Node};

/// The largest integer that every JSON parser represents exactly.
const WHOLE_MOST: f64 = 9_007_199_254_740_991.0;
const DIFFERENCE_MOST: f64 = 1e-9;

/// A number as Go has it.
#[derive(Clone, Copy)]
enum Number {
    Int(i64),
    Float(f64),
}

impl Number {
    fn float(self) -> f64 {
        match self {
            Number::Int(number) => number as f64,
            Number::Float(number) => number,
        }
    }

    /// As errors show it.
    fn shown(self) -> String {
        match self {
            Number::Int(number) => number.to_string(),
            Number::Float(number) => float(number),
        }
    }

    /// All digits, without an exponent.
    fn digits(self) -> String {
        match self {
            Number::Int(number) => number.to_string(),
            Number::Float(number) => number.to_string(),
        }
    }
}

/// Whether a float is an integer, within a relative tolerance.
pub(super) fn is_whole(number: f64) -> bool {
    if !(-WHOLE_MOST..=WHOLE_MOST).contains(&number) {
        return false;
    }
    let whole = number.round();
    number == whole || (whole != 0.0 && (number - whole).abs() < DIFFERENCE_MOST * whole.abs())
}

/// Truncates as the CPU does: a value out of range becomes `i64::MIN`.
pub(crate) fn truncated(number: f64) -> i64 {
    const END: f64 = 9_223_372_036_854_775_808.0;
    if (-END..END).contains(&number) { number as i64 } else { i64::MIN }
}

/// The error for a number outside the range of the schema's type and format; `what` names the number's role.
fn outside(node: &Node, value: Number, what: &str, path: &str) -> Option<Found> {
    let format = node.conditions.as_ref().and_then(|conditions| conditions.format.as_ref());
    let digits = value.digits();
    let fits = match (node.kind, format.map(|format| format.form)) {
        _ if node.int_or_string => true,
        (Kind::Integer, Some(Form::Int32)) => digits.parse::<i32>().is_ok(),
        (Kind::Integer, _) => digits.parse::<i64>().is_ok(),
        (Kind::Number, Some(Form::Float)) => digits.parse::<f32>().is_ok_and(f32::is_finite),
        _ => true,
    };
    let form = match format {
        Some(format) => format!("with format {}", &*format.name),
        None => "(default format)".to_owned(),
    };
    let told = || format!("{what} value must be of type {} {form} in {path}", node.kind.name());
    (!fits).then(|| Found::whole(told()))
}

/// Validates a number.
pub(super) fn check(node: &Node, conditions: &Conditions, value: &Value, path: &str) -> Findings {
    let mut found = Findings::default();
    let value = match value {
        Value::Int(number) => Number::Int(*number),
        Value::Float(number) => Number::Float(*number),
        _ => return found,
    };
    outside(node, value, "Checked", path).into_iter().for_each(|error| found.add(error));
    // Where the limit does not fit the type, both are compared as floats.
    let mut add = |limit: f64, what: &str, judge: &dyn Fn(Number) -> Option<Found>| {
        let misfit = outside(node, Number::Float(limit), what, path);
        let compared = if misfit.is_some() { Number::Float(value.float()) } else { value };
        misfit.into_iter().chain(judge(compared)).for_each(|error| found.add(error));
    };
    if let Some(factor) = conditions.multiple_of {
        add(factor, "MultipleOf", &|value| multiple(value, factor, path));
    }
    if let Some(bound) = conditions.minimum {
        add(bound.number, "Minimum boundary", &|value| beyond(value, bound, Ordering::Less, path));
    }
    if let Some(bound) = conditions.maximum {
        add(bound.number, "Maximum boundary", &|value| beyond(value, bound, Ordering::Greater, path));
    }
    found.matches += 1;
    found
}

fn multiple(value: Number, factor: f64, path: &str) -> Option<Found> {
    let (factor, fits) = match value {
        Number::Int(value) => {
            let factor = truncated(factor);
            (Number::Int(factor), factor > 0 && value % factor == 0)
        }
        Number::Float(value) => {
            let parts = if factor < 1.0 { 1.0 / factor * value } else { value / factor };
            (Number::Float(factor), is_whole(parts))
        }
    };
    if factor.float() <= 0.0 {
        return Some(Found::unusable_factor(path, factor.shown()));
    }
    (!fits)
        .then(|| Found::invalid(path, value.shown(), &format!("should be a multiple of {}", factor.shown())))
}

/// The error for a number on the `wrong` side of a bound.
fn beyond(value: Number, bound: Bound, wrong: Ordering, path: &str) -> Option<Found> {
    let (order, limit) = match value {
        Number::Int(value) => {
            let limit = truncated(bound.number);
            (value.cmp(&limit), Number::Int(limit))
        }
        Number::Float(value) => (value.partial_cmp(&bound.number)?, Number::Float(bound.number)),
    };
    let side = if wrong == Ordering::Less { "greater" } else { "less" };
    let or_equal = if bound.exclusive { "" } else { " or equal to" };
    let rule = || format!("should be {side} than{or_equal} {}", limit.shown());
    (order == wrong || bound.exclusive && order.is_eq()).then(|| Found::invalid(path, value.shown(), &rule()))
}
