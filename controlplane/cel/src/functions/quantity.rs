//! The quantity library.
//!
//! # Invariants
//! - Exact down to a billionth.
//! - Whether a quantity counts as an integer depends on how it was written, as upstream.
//!
//! Source: k8s.io/apimachinery, pkg/api/resource; k8s.io/apiserver, pkg/cel/library/quantity.go.

use std::cmp::Ordering;
use std::fmt::{self, Display, Formatter};

use keelson_schema::special::quantity::{Format, canonical, int64_amount};

use super::Run;
use crate::value::{EvalError, Value, ValueResult, error, no_overload};

const ONE: i128 = 1_000_000_000;

/// A resource quantity.
#[derive(Clone, Copy, Debug)]
pub struct Quantity {
    billionths: i128,
    /// A number and its exponent of ten, as long as 64 bits hold it.
    small: Option<(i64, i32)>,
    format: Format,
}

/// `number` times ten to the `exponent`, saturating.
fn scaled(number: i128, exponent: i32) -> i128 {
    let factor = 10i128.saturating_pow(exponent.unsigned_abs());
    if exponent < 0 { number / factor } else { number.saturating_mul(factor) }
}

impl Quantity {
    fn parse(text: &str) -> Result<Quantity, String> {
        let (format, small) = int64_amount(text).map_err(|error| error.to_string())?;
        if let Some((number, exponent)) = small {
            return Ok(Quantity {
                billionths: scaled(number.into(), exponent.saturating_add(9)),
                small,
                format,
            });
        }
        let text = canonical(text).map_err(|error| error.to_string())?;
        let digits = text.find(|one: char| one.is_ascii_alphabetic()).unwrap_or(text.len());
        let (number, suffix) = text.split_at(digits);
        let number: i128 =
            number.parse().unwrap_or(if number.starts_with('-') { i128::MIN } else { i128::MAX });
        let billionths = match "KMGTPE".find(suffix.trim_end_matches('i')).filter(|_| suffix.ends_with('i')) {
            Some(power) => number.saturating_mul(ONE << (10 * (power + 1))),
            None => {
                let exponent: i32 = match suffix {
                    "n" => -9,
                    "u" => -6,
                    "m" => -3,
                    "" => 0,
                    "k" => 3,
                    "M" => 6,
                    "G" => 9,
                    "T" => 12,
                    "P" => 15,
                    "E" => 18,
                    suffix => suffix[1..].parse().unwrap_or_default(),
                };
                scaled(number, exponent.saturating_add(9))
            }
        };
        Ok(Quantity { billionths, small: None, format })
    }

    fn of(number: i64) -> Quantity {
        Quantity { billionths: i128::from(number) * ONE, small: Some((number, 0)), format: Format::Exponent }
    }

    pub(crate) fn compare(&self, other: &Quantity) -> Ordering {
        self.billionths.cmp(&other.billionths)
    }

    fn plus(&self, other: &Quantity) -> Quantity {
        let small = self.small.zip(other.small).and_then(|(one, other)| sum(one, other));
        let format = if self.billionths == 0 { other.format } else { self.format };
        Quantity { billionths: self.billionths.saturating_add(other.billionths), small, format }
    }

    fn negated(&self) -> Quantity {
        let small = self.small.and_then(|(number, exponent)| Some((number.checked_neg()?, exponent)));
        Quantity { billionths: self.billionths.saturating_neg(), small, ..*self }
    }

    /// The integer; none if it was written as a fraction, or is too large.
    fn whole(&self) -> Option<i64> {
        let (number, exponent) = self.small.filter(|(_, exponent)| *exponent >= 0)?;
        number.checked_mul(10i64.checked_pow(exponent.unsigned_abs())?)
    }

    fn approximately(&self) -> f64 {
        let (number, exponent) = match self.small {
            Some((number, exponent)) => (number as f64, exponent),
            None if self.billionths % ONE == 0 => ((self.billionths / ONE) as f64, 0),
            None => (self.billionths as f64, -9),
        };
        // Parsing gives the correctly rounded power.
        number * format!("1e{exponent}").parse::<f64>().unwrap_or(1.0)
    }
}

/// The sum of numbers with exponents; none if 64 bits do not hold it.
fn sum(one: (i64, i32), other: (i64, i32)) -> Option<(i64, i32)> {
    match (one, other) {
        (one, (0, _)) => Some(one),
        ((0, _), other) => Some(other),
        _ => {
            let exponent = one.1.min(other.1);
            let lowered = |(number, held): (i64, i32)| {
                number.checked_mul(10i64.checked_pow(held.checked_sub(exponent)?.unsigned_abs())?)
            };
            Some((lowered(one)?.checked_add(lowered(other)?)?, exponent))
        }
    }
}

impl Display for Quantity {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let (whole, is_whole) = (self.billionths / ONE, self.billionths % ONE == 0);
        let text = match self.format {
            Format::Exponent => format!("{}e-9", self.billionths),
            Format::Binary if is_whole && whole.abs() >= 1024 && whole % 1024 == 0 => {
                format!("{}Ki", whole / 1024)
            }
            Format::Binary if is_whole && whole.abs() >= 1024 => return write!(out, "{whole}"),
            _ => format!("{}n", self.billionths),
        };
        out.write_str(&canonical(&text).map_err(|_| fmt::Error)?)
    }
}

pub(super) fn run(id: &str) -> Option<Run> {
    let run: Run = match id {
        "string_to_quantity" => |values| {
            let Value::String(text) = &values[0] else { return no_overload() };
            Quantity::parse(text).map_or_else(error, |quantity| Ok(Value::Quantity(quantity.into())))
        },
        "is_quantity_string" => |values| match &values[0] {
            Value::String(text) => Ok(Value::Bool(canonical(text).is_ok())),
            _ => no_overload(),
        },
        "quantity_sign" => |values| Ok(Value::Int(one(&values[0])?.billionths.signum() as i64)),
        "quantity_is_greater_than" => {
            |values| Ok(Value::Bool(one(&values[0])?.compare(one(&values[1])?).is_gt()))
        }
        "quantity_is_less_than" => {
            |values| Ok(Value::Bool(one(&values[0])?.compare(one(&values[1])?).is_lt()))
        }
        "quantity_compare_to" => |values| Ok(Value::Int(one(&values[0])?.compare(one(&values[1])?) as i64)),
        "quantity_get_float" => |values| Ok(Value::Double(one(&values[0])?.approximately())),
        "quantity_is_integer" => |values| Ok(Value::Bool(one(&values[0])?.whole().is_some())),
        "quantity_get_int" => |values| match one(&values[0])?.whole() {
            Some(number) => Ok(Value::Int(number)),
            None => error("cannot convert value to integer"),
        },
        "quantity_add" | "quantity_add_int" => |values| added(values, |other| other),
        "quantity_sub" | "quantity_sub_int" => |values| added(values, |other| other.negated()),
        _ => return None,
    };
    Some(run)
}

fn one<'v>(value: &'v Value<'_>) -> Result<&'v Quantity, EvalError> {
    match value {
        Value::Quantity(quantity) => Ok(quantity),
        _ => no_overload(),
    }
}

fn added<'a>(values: &[Value<'a>], change: fn(Quantity) -> Quantity) -> ValueResult<'a> {
    let other = match &values[1] {
        Value::Int(number) => Quantity::of(*number),
        other => *one(other)?,
    };
    Ok(Value::Quantity(one(&values[0])?.plus(&change(other)).into()))
}
