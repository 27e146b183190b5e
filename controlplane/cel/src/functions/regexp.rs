//! Regular expressions as Go reads them.
//!
//! # Invariants
//! - Time is linear in the text.
//! - A pattern takes bounded memory.
//! - `\d`, `\w` and `\s` are ASCII.
//!
//! Source: Go, regexp/syntax; k8s.io/apiserver, pkg/cel/library/regex.go.

use regex::{Regex, RegexBuilder};

use super::Run;
use crate::value::{Value, ValueResult, error, no_overload};

/// The memory of a compiled pattern at most.
const COMPILED_BYTES_MAX: usize = 1 << 20;

/// A pattern, ready to match.
///
/// # Errors
/// Go's text.
pub fn pattern(text: &str) -> Result<Regex, String> {
    let translated = translated(text)?;
    RegexBuilder::new(&translated)
        .size_limit(COMPILED_BYTES_MAX)
        .nest_limit(100)
        .build()
        .map_err(|error| format!("error parsing regexp: {}", go_error_message(text, &error)))
}

/// Go's error message, as far as it can be derived from the `regex` crate's.
fn go_error_message(text: &str, error: &regex::Error) -> String {
    let regex::Error::Syntax(shown) = error else { return "expression too large".to_owned() };
    // The last lines of the report mark the position and name the error.
    let location = shown
        .lines()
        .find(|line| line.trim_start().starts_with('^'))
        .map_or(0, |line| line.len() - line.trim_start().len());
    let rest: String = text.chars().skip(location.saturating_sub(4)).collect();
    let one = |count: usize| rest.chars().take(count).collect::<String>();
    let reason = shown.lines().last().unwrap_or_default();
    let has = |part: &str| reason.contains(part);
    match () {
        () if has("unclosed group") => format!("missing closing ): `{text}`"),
        () if has("unopened group") => format!("unexpected ): `{text}`"),
        () if has("repetition operator missing") => {
            format!("missing argument to repetition operator: `{}`", one(1))
        }
        () if has("unclosed character class") => format!("missing closing ]: `{rest}`"),
        () if has("invalid character class range") => format!("invalid character class range: `{}`", one(3)),
        () if has("unrecognized escape") => format!("invalid escape sequence: `{}`", one(2)),
        () if has("incomplete escape") => "trailing backslash at end of expression: ``".to_owned(),
        () if has("look-around") => format!("invalid or unsupported Perl syntax: `{}`", one(3)),
        () if has("repetition quantifier") => format!("invalid repeat count: `{rest}`"),
        () => format!("invalid or unsupported Perl syntax: `{rest}`"),
    }
}

/// Translates a pattern for the `regex` crate, which has Unicode classes and set operators.
fn translated(text: &str) -> Result<String, String> {
    let mut out = String::with_capacity(text.len() + 16);
    let mut characters = text.chars().peekable();
    let (mut in_class, mut at_start) = (false, false);
    while let Some(character) = characters.next() {
        let starts = std::mem::take(&mut at_start);
        match character {
            '\\' => {
                let escaped = characters.next();
                let class = match escaped {
                    Some('d') => "[0-9]",
                    Some('D') => "[^0-9]",
                    Some('w') => "[0-9A-Za-z_]",
                    Some('W') => "[^0-9A-Za-z_]",
                    Some('s') => "[\\t\\n\\f\\r ]",
                    Some('S') => "[^\\t\\n\\f\\r ]",
                    Some('b') if !in_class => "(?-u:\\b)",
                    Some('Q') => {
                        let rest: String = characters.by_ref().collect();
                        let (quoted, after) = rest.split_once("\\E").unwrap_or((&rest, ""));
                        return Ok(out + &regex::escape(quoted) + &translated(after)?);
                    }
                    other => {
                        out.push('\\');
                        out.extend(other);
                        continue;
                    }
                };
                out.push_str(class);
            }
            '[' if !in_class => {
                (in_class, at_start) = (true, true);
                out.push('[');
                if characters.next_if_eq(&'^').is_some() {
                    out.push('^');
                }
            }
            ']' if in_class && starts => out.push_str("\\]"),
            ']' => {
                in_class = false;
                out.push(']');
            }
            '[' if characters.peek() == Some(&':') => {
                // `[:alpha:]`
                let name: String = characters.by_ref().take_while(|one| *one != ']').collect();
                out.push('[');
                out.push_str(&name);
                out.push(']');
            }
            '[' | '&' | '~' if in_class => {
                out.push('\\');
                out.push(character);
            }
            other => out.push(other),
        }
    }
    Ok(out)
}

pub(super) fn matches<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    let (Value::String(text), Value::String(pattern)) = (&values[0], &values[1]) else {
        return no_overload();
    };
    match self::pattern(pattern) {
        Ok(pattern) => Ok(Value::Bool(pattern.is_match(text))),
        Err(text) => error(text),
    }
}

/// Calls a function with a compiled pattern.
pub(crate) fn apply<'a>(function: &str, pattern: &Regex, values: &[Value<'a>]) -> ValueResult<'a> {
    let Value::String(text) = &values[0] else { return no_overload() };
    match (function, values.get(2)) {
        ("matches", _) => Ok(Value::Bool(pattern.is_match(text))),
        ("find", _) => Ok(Value::string(pattern.find(text).map_or("", |found| found.as_str()))),
        (_, None) => all(pattern, text, usize::MAX),
        (_, Some(Value::Int(limit))) => all(pattern, text, usize::try_from(*limit).unwrap_or(usize::MAX)),
        _ => no_overload(),
    }
}

fn all<'a>(pattern: &Regex, text: &str, limit: usize) -> ValueResult<'a> {
    super::check_size(text.len().saturating_mul(size_of::<Value<'_>>()))?;
    Ok(Value::list(pattern.find_iter(text).take(limit).map(|one| Value::string(one.as_str())).collect()))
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
    match pattern(values[1].as_str().unwrap_or_default()) {
        Ok(pattern) => apply(function, &pattern, values),
        Err(text) => error(format!("Illegal regex: {text}")),
    }
}
