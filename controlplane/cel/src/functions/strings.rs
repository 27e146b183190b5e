//! The string functions.
//!
//! # Invariants
//! - Positions count characters, not bytes.
//!
//! Source: cel-go, ext/strings.go, common/types/string.go.

use keelson_schema::Text;

use super::{Run, check_size};
use crate::value::{EvalError, Value, ValueResult, error, no_overload};

pub(super) fn run(id: &str) -> Option<Run> {
    let run: Run = match id {
        "string_char_at_int" => char_at,
        "string_index_of_string" | "string_index_of_string_int" => index_of,
        "string_last_index_of_string" | "string_last_index_of_string_int" => last_index_of,
        "string_lower_ascii" => |values| changed(values, |text| text.to_ascii_lowercase()),
        "string_upper_ascii" => |values| changed(values, |text| text.to_ascii_uppercase()),
        "string_trim" => |values| changed(values, |text| text.trim().to_owned()),
        "strings_quote" => |values| changed(values, quoted),
        "string_jsonpatch_escapeKey_string" => {
            |values| changed(values, |text| text.replace('~', "~0").replace('/', "~1"))
        }
        "string_replace_string_string" | "string_replace_string_string_int" => replace,
        "string_split_string" | "string_split_string_int" => split,
        "string_substring_int" | "string_substring_int_int" => substring,
        "list_join" | "list_join_string" => join,
        _ => return None,
    };
    Some(run)
}

pub(super) fn contains<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    string_predicate(values, |text, part| text.contains(part))
}

pub(super) fn starts_with<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    string_predicate(values, |text, part| text.starts_with(part))
}

pub(super) fn ends_with<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    string_predicate(values, |text, part| text.ends_with(part))
}

fn string_predicate<'a>(values: &[Value<'a>], is: fn(&str, &str) -> bool) -> ValueResult<'a> {
    match (&values[0], &values[1]) {
        (Value::String(text), Value::String(part)) => Ok(Value::Bool(is(text, part))),
        _ => no_overload(),
    }
}

fn changed<'a>(values: &[Value<'a>], change: fn(&str) -> String) -> ValueResult<'a> {
    values[0].as_str().map_or_else(no_overload, |text| Ok(Value::string(change(text))))
}

fn text<'v>(values: &'v [Value<'_>], at: usize) -> Result<&'v str, EvalError> {
    values[at].as_str().map_or_else(no_overload, Ok)
}

fn number(values: &[Value<'_>], at: usize) -> Result<Option<i64>, EvalError> {
    match values.get(at) {
        None => Ok(None),
        Some(Value::Int(number)) => Ok(Some(*number)),
        Some(_) => no_overload(),
    }
}

fn out_of_range<T>(at: i64) -> Result<T, EvalError> {
    error(format!("index out of range: {at}"))
}

fn char_at<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    let (text, at) = (text(values, 0)?, number(values, 1)?.unwrap_or_default());
    let Ok(position) = usize::try_from(at) else { return out_of_range(at) };
    match text.chars().nth(position) {
        Some(character) => Ok(Value::string(character.to_string())),
        None if position == text.chars().count() => Ok(Value::String(Text::default())),
        None => out_of_range(at),
    }
}

fn index_of<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    let (text, part, from) = (text(values, 0)?, text(values, 1)?, number(values, 2)?.unwrap_or_default());
    let Ok(start) = usize::try_from(from) else { return out_of_range(from) };
    let length = text.chars().count();
    if part.is_empty() {
        return Ok(Value::Int(start.min(length) as i64));
    }
    let from = text.char_indices().nth(start).map(|(at, _)| at);
    let found = from.and_then(|from| Some(text[..from + text[from..].find(part)?].chars().count()));
    Ok(Value::Int(found.map_or(-1, |at| at as i64)))
}

fn last_index_of<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    let (text, part, from) = (text(values, 0)?, text(values, 1)?, number(values, 2)?);
    let length = text.chars().count();
    if let Some(from) = from.filter(|from| *from < 0) {
        return out_of_range(from);
    }
    let start = from.map_or(length, |from| from as usize);
    if part.is_empty() {
        return Ok(Value::Int(start.min(length) as i64));
    }
    if from.is_some() && start >= length {
        return Ok(Value::Int(-1));
    }
    // The part may begin at `start` at the latest.
    let end = text.char_indices().nth(start).map_or(text.len(), |(at, _)| (at + part.len()).min(text.len()));
    let end = (0..=end).rev().find(|&at| text.is_char_boundary(at)).unwrap_or_default();
    let found = text[..end].rfind(part).map(|at| text[..at].chars().count()).filter(|&at| at <= start);
    Ok(Value::Int(found.map_or(-1, |at| at as i64)))
}

fn replace<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    let (text, old, new) = (text(values, 0)?, text(values, 1)?, text(values, 2)?);
    let limit = number(values, 3)?.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX);
    let locations = if old.is_empty() { text.chars().count() + 1 } else { text.len() / old.len() };
    check_size(text.len().saturating_add(locations.min(limit).saturating_mul(new.len())))?;
    Ok(Value::string(text.replacen(old, new, limit)))
}

fn split<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    let (text, separator) = (text(values, 0)?, text(values, 1)?);
    let limit = number(values, 2)?.map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX));
    check_size(text.len().min(limit).saturating_mul(size_of::<Value<'_>>()))?;
    if limit == 0 {
        return Ok(Value::list(Vec::new()));
    }
    let parts: Vec<Value<'a>> = if separator.is_empty() {
        let mut starts: Vec<usize> = text.char_indices().map(|(at, _)| at).take(limit).collect();
        starts.push(text.len());
        starts.windows(2).map(|pair| &text[pair[0]..pair[1]]).map(Value::string).collect()
    } else {
        text.splitn(limit, separator).map(Value::string).collect()
    };
    Ok(Value::list(parts))
}

fn substring<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    let (text, start, end) = (text(values, 0)?, number(values, 1)?.unwrap_or_default(), number(values, 2)?);
    let length = text.chars().count() as i64;
    if let Some(end) = end.filter(|end| start > *end) {
        return error(format!("invalid substring range. start: {start}, end: {end}"));
    }
    let end = end.unwrap_or(length);
    for at in [start, end] {
        if !(0..=length).contains(&at) {
            return out_of_range(at);
        }
    }
    Ok(Value::string(text.chars().skip(start as usize).take((end - start) as usize).collect::<String>()))
}

fn join<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    let Value::List(list) = &values[0] else { return no_overload() };
    let separator = values.get(1).map_or(Ok(""), |one| one.as_str().map_or_else(no_overload, Ok))?;
    let mut out = String::new();
    for (at, part) in list.iter().enumerate() {
        let Value::String(part) = part else {
            return error(format!("join: invalid input: {}", part.to_message_string()));
        };
        check_size(out.len() + separator.len() + part.len())?;
        if at > 0 {
            out.push_str(separator);
        }
        out.push_str(&part);
    }
    Ok(Value::string(out))
}

/// In quotes, with escapes for what would end or break the line.
fn quoted(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    out.push('"');
    for character in text.chars() {
        let escaped = match character {
            '\u{7}' => "\\a",
            '\u{8}' => "\\b",
            '\u{c}' => "\\f",
            '\n' => "\\n",
            '\r' => "\\r",
            '\t' => "\\t",
            '\u{b}' => "\\v",
            '\\' => "\\\\",
            '"' => "\\\"",
            other => {
                out.push(other);
                continue;
            }
        };
        out.push_str(escaped);
    }
    out.push('"');
    out
}
