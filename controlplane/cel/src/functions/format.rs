//! `string.format`.
//!
//! # Invariants
//! - The checker and the evaluator share one parser of format strings.
//!
//! Source: cel-go, ext/formatting.go.

use keelson_schema::go::quoted;

use super::{Run, check_size, convert};
use crate::map::Map;
use crate::value::{EvalError, Value, ValueResult, error, no_overload};

/// A formatting clause: `%s`, `%d`, ...
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Clause {
    Text,
    Decimal,
    Fixed(usize),
    Scientific(usize),
    Binary,
    Hexadecimal { upper: bool },
    Octal,
}

impl Clause {
    /// The message for an argument of the wrong type.
    pub(crate) fn type_error(self, of: &str) -> String {
        let rule = match self {
            Clause::Text => {
                "string clause can only be used on strings, bools, bytes, ints, doubles, maps, lists, types, \
                 durations, and timestamps"
            }
            Clause::Decimal => "decimal clause can only be used on integers",
            Clause::Fixed(_) => "fixed-point clause can only be used on doubles",
            Clause::Scientific(_) => "scientific clause can only be used on doubles",
            Clause::Binary => "only integers and bools can be formatted as binary",
            Clause::Hexadecimal { .. } => "only integers, byte buffers, and strings can be formatted as hex",
            Clause::Octal => "octal clause can only be used on integers",
        };
        format!("{rule}, was given {of}")
    }
}

const DIGITS: usize = 6;
/// More decimal places than a double can have.
const DIGITS_MAX: usize = 2_000;

/// Expands a format string; `write` formats each clause, given its argument's index.
pub(crate) fn fill<E: From<String>>(
    template: &str,
    count: usize,
    counts_first: bool,
    mut write: impl FnMut(usize, Clause) -> Result<String, E>,
) -> Result<String, E> {
    let (mut out, mut rest, mut used) = (String::new(), template, 0);
    while let Some((before, after)) = rest.split_once('%') {
        out.push_str(before);
        if let Some(after) = after.strip_prefix('%') {
            out.push('%');
            rest = after;
            continue;
        }
        let beyond = || format!("index {used} out of range");
        if counts_first && used >= count {
            return Err(beyond().into());
        }
        if after.is_empty() {
            return Err("unexpected end of string".to_owned().into());
        }
        if used >= count {
            return Err(beyond().into());
        }
        let (clause, after) =
            clause(after).map_err(|why| format!("could not parse formatting clause: {why}"))?;
        out.push_str(&write(used, clause)?);
        used += 1;
        rest = after;
    }
    out.push_str(rest);
    Ok(out)
}

fn clause(text: &str) -> Result<(Clause, &str), String> {
    let (mut digits, mut rest) = (DIGITS, text);
    if let Some(after) = text.strip_prefix('.') {
        let wrap_error = |why: String| format!("error while parsing precision: {why}");
        let end = after.find(|one: char| !one.is_ascii_digit());
        let end = end.ok_or_else(|| wrap_error("could not find end of precision specifier".to_owned()))?;
        digits = after[..end].parse().map_err(|_| {
            let why = if end == 0 { "invalid syntax" } else { "value out of range" };
            let number = quoted(&after[..end]);
            wrap_error(format!(
                "error while converting precision to integer: strconv.Atoi: parsing {number}: {why}"
            ))
        })?;
        rest = &after[end..];
    }
    let mut letters = rest.chars();
    let clause = match letters.next().unwrap_or_default() {
        's' => Clause::Text,
        'd' => Clause::Decimal,
        'f' => Clause::Fixed(digits),
        'e' => Clause::Scientific(digits),
        'b' => Clause::Binary,
        letter @ ('x' | 'X') => Clause::Hexadecimal { upper: letter == 'X' },
        'o' => Clause::Octal,
        // Upstream looks at the first byte only.
        other => {
            let mut bytes = [0; 4];
            let first = char::from(other.encode_utf8(&mut bytes).as_bytes()[0]);
            return Err(format!("unrecognized formatting clause \"{first}\""));
        }
    };
    Ok((clause, letters.as_str()))
}

pub(super) fn run(id: &str) -> Option<Run> {
    let run: Run = match id {
        "string_format" => formatted,
        _ => return None,
    };
    Some(run)
}

fn formatted<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    let [Value::String(template), Value::List(list)] = values else { return no_overload() };
    let mut bytes = template.len();
    let filled: String = fill(template, list.len(), true, |at, clause| {
        let value = list.get(at).unwrap_or(Value::Null);
        let text = format_clause(&value, clause).map_err(|failure| match failure {
            EvalError::Error(why) => EvalError::Error(format!("error during formatting: {why}")),
            failure => failure,
        })?;
        bytes = bytes.saturating_add(text.len());
        check_size(bytes).map(|()| text)
    })?;
    Ok(Value::string(filled))
}

fn format_clause(value: &Value<'_>, clause: Clause) -> Result<String, EvalError> {
    let type_error = || error(clause.type_error(value.kind().name()));
    let radix = |number: i128, digits: fn(u128) -> String| {
        format!("{}{}", if number < 0 { "-" } else { "" }, digits(number.unsigned_abs()))
    };
    let whole = match value {
        Value::Int(number) => Some(i128::from(*number)),
        Value::Uint(number) => Some(i128::from(*number)),
        _ => None,
    };
    let upper = |text: String, upper: bool| if upper { text.to_uppercase() } else { text };
    Ok(match (clause, whole, value) {
        (Clause::Text, _, value) => format_value(value, false)?,
        (Clause::Decimal, Some(number), _) => number.to_string(),
        (Clause::Binary, Some(number), _) => radix(number, |digits| format!("{digits:b}")),
        (Clause::Binary, _, Value::Bool(value)) => u8::from(*value).to_string(),
        (Clause::Octal, Some(number), _) => radix(number, |digits| format!("{digits:o}")),
        (Clause::Hexadecimal { upper: is }, Some(number), _) => {
            upper(radix(number, |digits| format!("{digits:x}")), is)
        }
        (Clause::Hexadecimal { upper: is }, _, Value::String(text)) => {
            upper(hexadecimal(text.as_bytes()), is)
        }
        (Clause::Hexadecimal { upper: is }, _, Value::Bytes(bytes)) => upper(hexadecimal(bytes), is),
        (Clause::Fixed(digits), _, value) => match float(value) {
            Some(number) => fixed(number, digits.min(DIGITS_MAX)),
            None => return type_error(),
        },
        (Clause::Scientific(digits), _, value) => match float(value) {
            Some(number) => scientific(number, digits.min(DIGITS_MAX)),
            None => return type_error(),
        },
        _ => return type_error(),
    })
}

fn hexadecimal(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn float(value: &Value<'_>) -> Option<f64> {
    match value {
        Value::Double(number) => Some(*number),
        Value::String(text) => match &**text {
            "NaN" => Some(f64::NAN),
            "Infinity" => Some(f64::INFINITY),
            "-Infinity" => Some(f64::NEG_INFINITY),
            _ => None,
        },
        _ => None,
    }
}

fn special(number: f64) -> Option<&'static str> {
    match number {
        number if number.is_nan() => Some("NaN"),
        f64::INFINITY => Some("∞"),
        f64::NEG_INFINITY => Some("-∞"),
        _ => None,
    }
}

/// Numbers are written as in the United States: with commas between thousands.
fn fixed(number: f64, digits: usize) -> String {
    if let Some(text) = special(number) {
        return text.to_owned();
    }
    let text = format!("{:.digits$}", number.abs());
    let (whole, fraction) = text.split_at(text.find('.').unwrap_or(text.len()));
    let mut out = if number.is_sign_negative() { "-".to_owned() } else { String::new() };
    for (at, digit) in whole.chars().enumerate() {
        if at > 0 && (whole.len() - at) % 3 == 0 {
            out.push(',');
        }
        out.push(digit);
    }
    out + fraction
}

fn scientific(number: f64, digits: usize) -> String {
    const RAISED: [char; 10] = ['⁰', '¹', '²', '³', '⁴', '⁵', '⁶', '⁷', '⁸', '⁹'];
    if let Some(text) = special(number) {
        return text.to_owned();
    }
    let text = format!("{number:.digits$e}");
    let (mantissa, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    let mut out = format!("{mantissa}×10");
    let raised = |digit: char| digit.to_digit(10).map_or('⁻', |digit| RAISED[digit as usize]);
    let number = exponent.trim_start_matches('-');
    out.extend(exponent.starts_with('-').then_some('⁻'));
    out.extend((number.len() < 2).then_some('⁰'));
    out.extend(number.chars().map(raised));
    out
}

/// Joins with commas, checking the size on the way: a list can share one value many times, so only the output shows
/// how large it gets.
fn joined(parts: impl Iterator<Item = Result<String, EvalError>>) -> Result<String, EvalError> {
    let mut out = String::new();
    for (at, part) in parts.enumerate() {
        out.push_str(if at > 0 { ", " } else { "" });
        out.push_str(&part?);
        check_size(out.len())?;
    }
    Ok(out)
}

/// A value as text; within lists and maps as an expression would write it.
fn format_value(value: &Value<'_>, inside: bool) -> Result<String, EvalError> {
    Ok(match value {
        Value::List(list) => format!("[{}]", joined(list.iter().map(|one| format_value(&one, true)))?),
        Value::Map(map) if map.name().is_none() => format!("{{{}}}", entries(map)?),
        Value::Double(number) if inside => match special(*number) {
            Some("NaN") => "\"NaN\"".to_owned(),
            Some("∞") => "\"+Inf\"".to_owned(),
            Some(_) => "\"-Inf\"".to_owned(),
            None => format!("{number:.DIGITS$}"),
        },
        Value::String(text) if inside => quoted(text),
        Value::Bytes(_) if inside => format!("b{}", quoted(&text(value)?)),
        Value::Timestamp(_) if inside => format!("timestamp({})", quoted(&text(value)?)),
        Value::Duration(_) if inside => format!("duration({})", quoted(&text(value)?)),
        Value::Null
        | Value::Bool(_)
        | Value::Int(_)
        | Value::Uint(_)
        | Value::Double(_)
        | Value::String(_)
        | Value::Bytes(_)
        | Value::Timestamp(_)
        | Value::Duration(_)
        | Value::Type(_) => text(value)?,
        _ if inside => return error(format!("no formatting function for {}", value.kind().name())),
        other => return error(Clause::Text.type_error(other.kind().name())),
    })
}

fn text(value: &Value<'_>) -> Result<String, EvalError> {
    convert::to_text(value).map_or_else(
        || error("could not convert argument \"invalid UTF-8 in bytes, cannot convert to string\" to string"),
        |text| Ok(text.to_string()),
    )
}

fn entries(map: &Map<'_>) -> Result<String, EvalError> {
    let mut entries = Vec::new();
    for (key, value) in map.entries() {
        let key = match &key {
            Value::String(text) => quoted(text),
            Value::Bool(_) | Value::Int(_) | Value::Uint(_) => text(&key)?,
            other => {
                return error(format!("no formatting function for map key of type {}", other.kind().name()));
            }
        };
        entries.push((key, value));
    }
    entries.sort_by(|one, other| one.0.cmp(&other.0));
    joined(entries.into_iter().map(|(key, value)| Ok(format!("{key}:{}", format_value(&value, true)?))))
}
