//! A value of the file together with its path, and the checks of its type.
//!
//! # Invariants
//! - `null` is the same as an absent field, as in Go.
//! - Every error has the path of its field.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::time::Duration;

use keelson_schema::go::duration;
use serde_json::Value;

use super::ConfigurationError;

pub(super) type Result<T> = std::result::Result<T, ConfigurationError>;

/// The largest value of upstream's 32-bit fields. It also bounds times in seconds, so that sums of them cannot overflow.
pub(super) const INTEGER_MAX: i64 = i32::MAX as i64;

/// A value, which may be absent, and its place.
#[derive(Clone)]
pub(super) struct Field<'a> {
    pub(super) path: String,
    value: &'a Value,
}

impl<'a> Field<'a> {
    pub(super) fn root(value: &'a Value) -> Field<'a> {
        Field { path: String::new(), value }
    }

    pub(super) fn is_set(&self) -> bool {
        !self.value.is_null()
    }

    /// A field of this object, without a check of the others.
    pub(super) fn get(&self, name: &str) -> Field<'a> {
        let dot = if self.path.is_empty() { "" } else { "." };
        Field { path: format!("{}{dot}{name}", self.path), value: &self.value[name] }
    }

    /// The fields of an object that has no others.
    pub(super) fn fields<const N: usize>(&self, names: [&str; N]) -> Result<[Field<'a>; N]> {
        self.allow_only(&names)?;
        Ok(names.map(|name| self.get(name)))
    }

    /// Checks that this is absent, or an object with no other fields.
    pub(super) fn allow_only(&self, names: &[&str]) -> Result<()> {
        let allowed = || names.join(", ");
        match self.value {
            Value::Null => Ok(()),
            Value::Object(object) => match object.keys().find(|key| !names.contains(&key.as_str())) {
                Some(key) => Err(self.get(key).error("unknown field", format!("use one of {}", allowed()))),
                None => Ok(()),
            },
            _ => Err(self.invalid(format!("an object with some of the fields {}", allowed()))),
        }
    }

    /// The items of a list; none if it is absent.
    pub(super) fn items(&self) -> Result<Vec<Field<'a>>> {
        let item = |(at, value)| Field { path: format!("{}[{at}]", self.path), value };
        match self.value {
            Value::Null => Ok(Vec::new()),
            Value::Array(items) => Ok(items.iter().enumerate().map(item).collect()),
            _ => Err(self.invalid("a list")),
        }
    }

    /// A string; empty if it is absent.
    pub(super) fn text(&self) -> Result<&'a str> {
        match self.value {
            Value::Null => Ok(""),
            Value::String(text) => Ok(text),
            _ => Err(self.invalid("a string; quote it if it looks like a number or a boolean")),
        }
    }

    /// A string, or a default for an absent or empty one.
    pub(super) fn text_or(&self, default: &'a str) -> Result<&'a str> {
        self.text().map(|text| if text.is_empty() { default } else { text })
    }

    /// One of some words. An empty default makes the field required.
    pub(super) fn choice(&self, words: &[&str], default: &'a str) -> Result<&'a str> {
        let word = self.text_or(default).ok().filter(|word| words.contains(word));
        word.ok_or_else(|| self.invalid(format!("one of {}", words.join(", "))))
    }

    /// A string in which `check` finds no fault.
    pub(super) fn name(&self, check: fn(&str) -> Vec<String>) -> Result<&'a str> {
        let text = self.text()?;
        let faults = check(text);
        if faults.is_empty() {
            Ok(text)
        } else {
            Err(self.invalid(format!("a valid name: {}", faults.join("; "))))
        }
    }

    pub(super) fn switch(&self, default: bool) -> Result<bool> {
        match self.value {
            Value::Null => Ok(default),
            Value::Bool(value) => Ok(*value),
            _ => Err(self.invalid("true or false")),
        }
    }

    /// A whole number. A default outside the range makes the field required.
    pub(super) fn integer(&self, range: RangeInclusive<i64>, default: i64) -> Result<i64> {
        let number = if self.is_set() { self.value.as_i64() } else { Some(default) };
        let expected = || format!("a whole number from {} to {}", range.start(), range.end());
        number.filter(|number| range.contains(number)).ok_or_else(|| self.invalid(expected()))
    }

    /// A whole number from zero.
    pub(super) fn count(&self, max: i64, default: usize) -> Result<usize> {
        self.integer(0..=max, default as i64).map(|count| count as usize)
    }

    /// A whole number of seconds.
    pub(super) fn seconds(&self, min: u64, default: Duration) -> Result<Duration> {
        let seconds = self.integer(min as i64..=INTEGER_MAX, default.as_secs() as i64)?;
        Ok(Duration::from_secs(seconds.unsigned_abs()))
    }

    /// Checks that this is absent or a number.
    pub(super) fn check_number(&self) -> Result<()> {
        if self.is_set() && !self.value.is_number() { Err(self.invalid("a number")) } else { Ok(()) }
    }

    /// A Go duration that is not negative.
    pub(super) fn duration(&self) -> Result<Option<Duration>> {
        if !self.is_set() {
            return Ok(None);
        }
        let parsed = self.value.as_str().and_then(duration::parse_unsigned);
        parsed.map(Some).ok_or_else(|| self.invalid("a duration such as 15s"))
    }

    /// The error for a value that is missing, or is not the expected one.
    pub(super) fn invalid(&self, expected: impl Display) -> ConfigurationError {
        let problem = match self.value {
            Value::Null => "required value".to_owned(),
            Value::Array(_) => "invalid value: a list".to_owned(),
            Value::Object(_) => "invalid value: an object".to_owned(),
            value => format!("invalid value {value}"),
        };
        self.error(problem, format!("give {expected}"))
    }

    /// The error for a value that an earlier item has too.
    pub(super) fn duplicate(&self) -> ConfigurationError {
        self.error(format!("duplicate value {}", self.value), "give each only once")
    }

    pub(super) fn error(&self, problem: impl Into<String>, remedy: impl Into<String>) -> ConfigurationError {
        ConfigurationError { path: self.path.clone(), problem: problem.into(), remedy: remedy.into() }
    }
}
