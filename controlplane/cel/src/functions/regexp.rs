//! The functions with a regular expression: `matches`, `find` and `findAll`.
//!
//! # Invariants
//! - A constant pattern is compiled once, with the program; any other for each call.
//!
//! Source: cel-go, common/types/string.go; k8s.io/apiserver, pkg/cel/library/regex.go.

use keelson_regexp::Regexp;

use super::Run;
use crate::value::{Value, ValueResult, error, no_overload};

pub(super) fn matches<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    let (Value::String(text), Value::String(pattern)) = (&values[0], &values[1]) else {
        return no_overload();
    };
    match Regexp::new(pattern) {
        Ok(pattern) => Ok(Value::Bool(pattern.is_match(text))),
        Err(why) => error(why.to_string()),
    }
}

/// Calls a function with a compiled pattern.
pub(crate) fn apply<'a>(function: &str, pattern: &Regexp, values: &[Value<'a>]) -> ValueResult<'a> {
    let Value::String(text) = &values[0] else { return no_overload() };
    match (function, values.get(2)) {
        ("matches", _) => Ok(Value::Bool(pattern.is_match(text))),
        ("find", _) => Ok(Value::string(pattern.find(text).map_or("", |found| &text[found]))),
        (_, None) => all(pattern, text, usize::MAX),
        (_, Some(Value::Int(limit))) => all(pattern, text, usize::try_from(*limit).unwrap_or(usize::MAX)),
        _ => no_overload(),
    }
}

fn all<'a>(pattern: &Regexp, text: &str, limit: usize) -> ValueResult<'a> {
    let mut matches = Vec::new();
    for found in pattern.find_all(text).take(limit) {
        matches.push(Value::string(&text[found]));
        super::check_size(matches.len() * size_of::<Value<'_>>())?;
    }
    Ok(Value::list(matches))
}

pub(super) fn run(id: &str) -> Option<Run> {
    let run: Run = match id {
        "string_find_string" => |values| found("find", values),
        "string_find_all_string" | "string_find_all_string_int" => |values| found("findAll", values),
        _ => return None,
    };
    Some(run)
}

fn found<'a>(function: &str, values: &[Value<'a>]) -> ValueResult<'a> {
    match Regexp::new(values[1].as_str().unwrap_or_default()) {
        Ok(pattern) => apply(function, &pattern, values),
        Err(why) => error(format!("Illegal regex: {why}")),
    }
}
