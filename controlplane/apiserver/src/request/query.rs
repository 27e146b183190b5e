//! The parameters of a query.
//!
//! # Invariants
//! - Values are read as upstream's converters of parameters do.
//!
//! Source: k8s.io/apimachinery `runtime` (conversion of strings).

use keelson_schema::go::quoted;

/// Names and values, decoded, in the order of the query.
#[derive(Clone, Copy, Debug, Default)]
pub struct Query<'a>(pub &'a [(String, String)]);

impl<'a> Query<'a> {
    /// The first value of a parameter.
    pub fn first(&self, name: &str) -> Option<&'a str> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// All values of a parameter.
    pub fn all(&self, name: &str) -> Vec<String> {
        self.0.iter().filter(|(known, _)| known == name).map(|(_, value)| value.clone()).collect()
    }

    /// A boolean: everything but `0` and `false` is true.
    pub fn flag(&self, name: &str) -> Option<bool> {
        self.first(name).map(|value| !(value == "0" || value.eq_ignore_ascii_case("false")))
    }

    /// A number.
    ///
    /// # Errors
    /// Not a 64-bit integer; the message is Go's.
    pub fn number(&self, name: &str) -> Result<Option<i64>, String> {
        let Some(text) = self.first(name) else { return Ok(None) };
        let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
        match text.parse() {
            Ok(number) => Ok(Some(number)),
            Err(_) if !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit()) => {
                Err(format!("strconv.ParseInt: parsing {}: value out of range", quoted(text)))
            }
            Err(_) => Err(format!("strconv.ParseInt: parsing {}: invalid syntax", quoted(text))),
        }
    }
}

/// Parses an unsigned integer; 0 for the empty string.
///
/// # Errors
/// Not a 64-bit integer; the message is Go's.
pub fn unsigned(text: &str) -> Result<u64, String> {
    if text.is_empty() {
        return Ok(0);
    }
    let digits = text.bytes().all(|byte| byte.is_ascii_digit());
    let why = if digits { "value out of range" } else { "invalid syntax" };
    let parsed = if digits { text.parse().ok() } else { None };
    parsed.ok_or_else(|| format!("strconv.ParseUint: parsing {}: {why}", quoted(text)))
}
