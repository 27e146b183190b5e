//! The semver library.
//!
//! # Invariants
//! - The order is that of semver.org.
//! - Build metadata is ignored in comparisons.
//!
//! Source: github.com/blang/semver/v4; k8s.io/apiserver, pkg/cel/library/semverlib.go.

use std::cmp::Ordering;
use std::fmt::{self, Display, Formatter};

use keelson_schema::go::quoted;

use super::Run;
use crate::value::{EvalError, Value, ValueResult, error, no_overload};

/// A version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    numbers: [u64; 3],
    pre_release: Vec<PreRelease>,
    build: Vec<String>,
}

/// A pre-release identifier. Numeric ones sort first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum PreRelease {
    Number(u64),
    Word(String),
}

impl Version {
    /// Reads a version.
    pub(crate) fn parse(text: &str) -> Result<Version, String> {
        if text.is_empty() {
            return Err("Version string empty".to_owned());
        }
        let [major, minor, rest] = text.splitn(3, '.').collect::<Vec<_>>()[..] else {
            return Err("No Major.Minor.Patch elements found".to_owned());
        };
        let (major, minor) = (number(major, "major", "Major")?, number(minor, "minor", "Minor")?);
        let (rest, build) = cut(rest, '+');
        let (patch, pre_release) = cut(rest, '-');
        let patch = number(patch, "patch", "Patch")?;
        let pre_release = pre_release.map_or(Ok(Vec::new()), |text| text.split('.').map(part).collect())?;
        let build = build.map_or(Ok(Vec::new()), |text| text.split('.').map(meta).collect())?;
        Ok(Version { numbers: [major, minor, patch], pre_release, build })
    }

    /// Reads a version that may lack numbers, or begin with a `v` or with zeros.
    pub(crate) fn parse_loosely(text: &str) -> Result<Version, String> {
        let text = text.strip_prefix('v').unwrap_or(text);
        let mut parts: Vec<String> = text.splitn(3, '.').map(without_zeros).collect();
        if parts.len() < 3 && parts.last().is_some_and(|last| last.contains(['+', '-'])) {
            return Err("short version cannot contain PreRelease/Build meta data".to_owned());
        }
        parts.resize(3, "0".to_owned());
        Version::parse(&parts.join("."))
    }

    pub(crate) fn compare(&self, other: &Version) -> Ordering {
        let releases = self.pre_release.is_empty().cmp(&other.pre_release.is_empty());
        self.numbers.cmp(&other.numbers).then(releases).then_with(|| self.pre_release.cmp(&other.pre_release))
    }
}

impl Display for Version {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let [major, minor, patch] = self.numbers;
        write!(out, "{major}.{minor}.{patch}")?;
        for (at, part) in self.pre_release.iter().enumerate() {
            out.write_str(if at == 0 { "-" } else { "." })?;
            match part {
                PreRelease::Number(number) => write!(out, "{number}")?,
                PreRelease::Word(word) => out.write_str(word)?,
            }
        }
        for (at, part) in self.build.iter().enumerate() {
            write!(out, "{}{part}", if at == 0 { '+' } else { '.' })?;
        }
        Ok(())
    }
}

fn cut(text: &str, at: char) -> (&str, Option<&str>) {
    text.split_once(at).map_or((text, None), |(text, rest)| (text, Some(rest)))
}

fn without_zeros(part: &str) -> String {
    if part.len() < 2 {
        return part.to_owned();
    }
    let rest = part.trim_start_matches('0');
    let lacks_digit = !rest.starts_with(|first: char| first.is_ascii_digit());
    format!("{}{rest}", if lacks_digit { "0" } else { "" })
}

fn is_numeric(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

fn is_word(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

fn read(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| {
        let why = if text.is_empty() { "invalid syntax" } else { "value out of range" };
        format!("strconv.ParseUint: parsing {}: {why}", quoted(text))
    })
}

fn number(text: &str, name: &str, title: &str) -> Result<u64, String> {
    if !is_numeric(text) {
        return Err(format!("Invalid character(s) found in {name} number {}", quoted(text)));
    }
    if text.len() > 1 && text.starts_with('0') {
        return Err(format!("{title} number must not contain leading zeroes {}", quoted(text)));
    }
    read(text)
}

fn part(text: &str) -> Result<PreRelease, String> {
    if text.is_empty() {
        return Err("Prerelease is empty".to_owned());
    }
    if !is_numeric(text) {
        return match is_word(text) {
            true => Ok(PreRelease::Word(text.to_owned())),
            false => Err(format!("Invalid character(s) found in prerelease {}", quoted(text))),
        };
    }
    if text.len() > 1 && text.starts_with('0') {
        return Err(format!("Numeric PreRelease version must not contain leading zeroes {}", quoted(text)));
    }
    read(text).map(PreRelease::Number)
}

fn meta(text: &str) -> Result<String, String> {
    match text {
        "" => Err("Build meta data is empty".to_owned()),
        text if !is_word(text) => {
            Err(format!("Invalid character(s) found in build meta data {}", quoted(text)))
        }
        text => Ok(text.to_owned()),
    }
}

pub(super) fn run(id: &str) -> Option<Run> {
    let run: Run = match id {
        "string_to_semver" | "string_bool_to_semver" => |values| match parsed(values)? {
            Ok(version) => Ok(Value::Semver(version.into())),
            Err(text) => error(text),
        },
        "is_semver_string" | "is_semver_string_bool" => |values| Ok(Value::Bool(parsed(values)?.is_ok())),
        "semver_is_greater_than" => |values| Ok(Value::Bool(compared(values)?.is_gt())),
        "semver_is_less_than" => |values| Ok(Value::Bool(compared(values)?.is_lt())),
        "semver_compare_to" => |values| Ok(Value::Int(compared(values)? as i64)),
        "semver_major" => |values| at(values, 0),
        "semver_minor" => |values| at(values, 1),
        "semver_patch" => |values| at(values, 2),
        _ => return None,
    };
    Some(run)
}

fn parsed(values: &[Value<'_>]) -> Result<Result<Version, String>, EvalError> {
    match values {
        [Value::String(text)] | [Value::String(text), Value::Bool(false)] => Ok(Version::parse(text)),
        [Value::String(text), Value::Bool(true)] => Ok(Version::parse_loosely(text)),
        _ => no_overload(),
    }
}

fn compared(values: &[Value<'_>]) -> Result<Ordering, EvalError> {
    match values {
        [Value::Semver(one), Value::Semver(other)] => Ok(one.compare(other)),
        _ => no_overload(),
    }
}

fn at<'a>(values: &[Value<'a>], at: usize) -> ValueResult<'a> {
    match values {
        [Value::Semver(version)] => Ok(Value::Int(version.numbers[at] as i64)),
        _ => no_overload(),
    }
}
