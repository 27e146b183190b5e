//! Validation of numbers: type range, `minimum`, `maximum` and `multipleOf`.
//!
//! # Invariants
//! - As upstream, a bound is truncated before it is compared with an integer.
//!
//! Source: k8s.io/kube-openapi `pkg/validation/validate/values.go`, `validator.go`.

use std::cmp::Ordering;

use keelson_schema::Value;
use keelson_schema::go::float;

use super::result::{SchemaError, SchemaResult};
use crate::formats::KnownFormat;
use crate::node::{Bound, Node, SchemaType, ValueValidation};

/// The largest integer that every JSON parser represents exactly.
const JSON_INTEGER_MAX: f64 = 9_007_199_254_740_991.0;
const EPSILON: f64 = 1e-9;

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
pub(super) fn is_integer(number: f64) -> bool {
    if !(-JSON_INTEGER_MAX..=JSON_INTEGER_MAX).contains(&number) {
        return false;
    }
    let whole = number.round();
    number == whole || (whole != 0.0 && (number - whole).abs() < EPSILON * whole.abs())
}

/// Truncates as the CPU does: a value out of range becomes `i64::MIN`.
pub(crate) fn truncated(number: f64) -> i64 {
    const END: f64 = 9_223_372_036_854_775_808.0;
    if (-END..END).contains(&number) { number as i64 } else { i64::MIN }
}

/// The error for a number outside the range of the schema's type and format; `what` names the number's role.
fn check_type_range(node: &Node, value: Number, what: &str, path: &str) -> Option<SchemaError> {
    let format = node.value_validation.as_ref().and_then(|conditions| conditions.format.as_ref());
    let digits = value.digits();
    let fits = match (node.kind, format.map(|format| format.known)) {
        _ if node.int_or_string => true,
        (SchemaType::Integer, Some(KnownFormat::Int32)) => digits.parse::<i32>().is_ok(),
        (SchemaType::Integer, _) => digits.parse::<i64>().is_ok(),
        (SchemaType::Number, Some(KnownFormat::Float)) => digits.parse::<f32>().is_ok_and(f32::is_finite),
        _ => true,
    };
    let form = match format {
        Some(format) => format!("with format {}", &*format.name),
        None => "(default format)".to_owned(),
    };
    let message = || format!("{what} value must be of type {} {form} in {path}", node.kind.name());
    (!fits).then(|| SchemaError::without_path(message()))
}

/// Validates a number.
pub(super) fn check(node: &Node, conditions: &ValueValidation, value: &Value, path: &str) -> SchemaResult {
    let mut found = SchemaResult::default();
    let value = match value {
        Value::Int(number) => Number::Int(*number),
        Value::Float(number) => Number::Float(*number),
        _ => return found,
    };
    check_type_range(node, value, "Checked", path).into_iter().for_each(|error| found.add(error));
    // Where the limit does not fit the type, both are compared as floats.
    let mut add = |limit: f64, what: &str, validate: &dyn Fn(Number) -> Option<SchemaError>| {
        let misfit = check_type_range(node, Number::Float(limit), what, path);
        let compared = if misfit.is_some() { Number::Float(value.float()) } else { value };
        misfit.into_iter().chain(validate(compared)).for_each(|error| found.add(error));
    };
    if let Some(factor) = conditions.multiple_of {
        add(factor, "MultipleOf", &|value| check_multiple_of(value, factor, path));
    }
    if let Some(bound) = conditions.minimum {
        add(bound.number, "Minimum boundary", &|value| check_bound(value, bound, Ordering::Less, path));
    }
    if let Some(bound) = conditions.maximum {
        add(bound.number, "Maximum boundary", &|value| check_bound(value, bound, Ordering::Greater, path));
    }
    found.matches += 1;
    found
}

fn check_multiple_of(value: Number, factor: f64, path: &str) -> Option<SchemaError> {
    let (factor, fits) = match value {
        Number::Int(value) => {
            let factor = truncated(factor);
            (Number::Int(factor), factor > 0 && value % factor == 0)
        }
        Number::Float(value) => {
            let parts = if factor < 1.0 { 1.0 / factor * value } else { value / factor };
            (Number::Float(factor), is_integer(parts))
        }
    };
    if factor.float() <= 0.0 {
        return Some(SchemaError::invalid_multiple_of(path, factor.shown()));
    }
    (!fits).then(|| {
        SchemaError::invalid(path, value.shown(), &format!("should be a multiple of {}", factor.shown()))
    })
}

/// The error for a number on the `wrong` side of a bound.
fn check_bound(value: Number, bound: Bound, wrong: Ordering, path: &str) -> Option<SchemaError> {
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
    (order == wrong || bound.exclusive && order.is_eq())
        .then(|| SchemaError::invalid(path, value.shown(), &rule()))
}
