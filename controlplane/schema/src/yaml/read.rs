//! Reads YAML as JSON.
//!
//! Differences from upstream: nesting ends at 500 levels, not 10,000; aliases may repeat 4 MiB of text; a second byte order
//! mark is skipped; of keys that become the same string, such as `1` and `"1"`, always the same one wins.
//!
//! # Invariants
//! - Only the first document is read; the others are counted.
//! - The work is bounded by the size of the text, aliases included.
//!
//! Source: sigs.k8s.io/yaml, `YAMLToJSON` and `YAMLToJSONStrict`.

use std::borrow::Cow;

use bytes::Bytes;

use super::decode::{Scalar, Yaml, decode};
use super::encoding::Source;
use super::node::Document;
use super::scanner::KEY_LENGTH_MAX;
use super::{documents, fallback, parser};
use crate::Value;
use crate::go::float;
use crate::json::{decode_untyped, encode_any, write_float, write_int, write_string};

/// A YAML text as JSON.
#[derive(Debug, Default)]
pub struct Converted {
    /// The first document.
    pub json: Vec<u8>,
    /// The strict decoding error for duplicate keys, among them those that override a merged key.
    pub duplicates: Option<String>,
    /// The line of that error for the first key that one mapping has twice, merged keys aside.
    pub written_twice: Option<String>,
    /// The number of documents after the first, without those that have no content.
    pub documents_left_out: usize,
}

/// Converts the first document of a YAML text to JSON.
///
/// # Errors
/// Invalid YAML, with upstream's message.
pub fn to_json(data: &[u8]) -> Result<Converted, String> {
    let shortcut = if data.first() == Some(&b'{') && is_common_subset(data) { as_json(data) } else { None };
    shortcut.map_or_else(|| as_yaml(&Source::new(data)), Ok)
}

/// Converts a kubeconfig or a configuration file: as [`to_json`], but all of JSON is read as JSON, and a text that
/// upstream rejects is read as YAML 1.2 if it is valid as that.
///
/// # Errors
/// Invalid YAML, with upstream's message.
pub fn file_to_json(data: &[u8]) -> Result<Converted, String> {
    if let Some(converted) = as_json(data) {
        return Ok(converted);
    }
    let as_yaml_1_2 = || {
        let text = std::str::from_utf8(data).ok()?;
        let (document, end) = fallback::first_document(text)?;
        convert(&document, text, end).ok()
    };
    as_yaml(&Source::new(data)).or_else(|error| as_yaml_1_2().ok_or(error))
}

/// Reads a JSON object without duplicate keys. Server-side apply clients send JSON, and its decoder is faster.
fn as_json(data: &[u8]) -> Option<Converted> {
    if !data.trim_ascii_start().starts_with(b"{") {
        return None;
    }
    let decoded = decode_untyped(&Bytes::copy_from_slice(data), true).ok()?;
    let value = Value::Object(decoded.object);
    (decoded.strict.is_empty() && fits(&value))
        .then(|| Converted { json: encode_any(&value), ..Converted::default() })
}

/// Whether a text, if it is JSON, has only characters, escapes and keys that YAML reads as JSON does.
fn is_common_subset(data: &[u8]) -> bool {
    // The start of the latest string, if it is in this line.
    let (mut opened, mut in_string) = (None, false);
    let mut bytes = data.iter().enumerate();
    while let Some((at, byte)) = bytes.next() {
        match byte {
            b'\n' => opened = None,
            b'"' if in_string => in_string = false,
            b'"' => (opened, in_string) = (Some(at), true),
            b'\\' if matches!(data[at + 1..], [b'/', ..] | [b'u', b'd' | b'D', ..]) => return false,
            b'\\' => _ = bytes.next(),
            b':' if !in_string && opened.is_none_or(|key| at - key > KEY_LENGTH_MAX) => return false,
            b' '..=b'~' => {}
            _ => return false,
        }
    }
    true
}

/// Whether all numbers are such that YAML reads them as JSON does.
fn fits(value: &Value) -> bool {
    match value {
        // Beyond 63 bits YAML has integers where JSON has floats.
        Value::Float(number) => number.abs() < 9e18,
        Value::List(items) => items.iter().all(fits),
        Value::Object(map) => map.iter().all(|(_, value)| fits(value)),
        _ => true,
    }
}

fn as_yaml(source: &Source<'_>) -> Result<Converted, String> {
    let (document, end) = parser::first_document(source)?;
    convert(&document, &source.text, end)
}

/// Converts a document that ends at an offset of its text.
fn convert(document: &Document<'_>, text: &str, end: usize) -> Result<Converted, String> {
    let (value, duplicates) = decode(document)?;
    let mut writer = Writer { json: Vec::with_capacity(end), unsupported: None };
    writer.value(&value)?;
    if let Some(number) = writer.unsupported {
        return Err(format!("json: unsupported value: {}", float(number)));
    }
    let all = duplicates.all;
    Ok(Converted {
        json: writer.json,
        duplicates: (!all.is_empty()).then(|| format!("yaml: unmarshal errors:\n  {}", all.join("\n  "))),
        written_twice: duplicates.written_twice,
        documents_left_out: documents::count_from(text, end),
    })
}

struct Writer {
    json: Vec<u8>,
    /// The first number that JSON lacks. Upstream reports it only if all keys are supported.
    unsupported: Option<f64>,
}

impl Writer {
    fn value(&mut self, value: &Yaml<'_>) -> Result<(), String> {
        match value {
            Yaml::Scalar(scalar) => self.scalar(scalar),
            Yaml::List(items) => {
                self.json.push(b'[');
                for (at, item) in items.iter().enumerate() {
                    self.json.extend((at > 0).then_some(b','));
                    self.value(item)?;
                }
                self.json.push(b']');
            }
            Yaml::Map(entries) => {
                self.json.push(b'{');
                for (at, (name, value)) in named(entries)?.iter().enumerate() {
                    self.json.extend((at > 0).then_some(b','));
                    write_string(name, &mut self.json);
                    self.json.push(b':');
                    self.value(value)?;
                }
                self.json.push(b'}');
            }
        }
        Ok(())
    }

    fn scalar(&mut self, scalar: &Scalar<'_>) {
        match scalar {
            Scalar::Null => self.json.extend_from_slice(b"null"),
            Scalar::String(text) => write_string(text, &mut self.json),
            Scalar::Int(number) => write_int(*number, &mut self.json),
            Scalar::Uint(number) => self.json.extend_from_slice(number.to_string().as_bytes()),
            Scalar::Bool(value) => self.json.extend_from_slice(if *value { b"true" } else { b"false" }),
            Scalar::Float(bits) => match f64::from_bits(*bits) {
                number if number.is_finite() => write_float(number, &mut self.json),
                number => _ = self.unsupported.get_or_insert(number),
            },
        }
    }
}

/// The entries of a mapping by their names in JSON, sorted, each name once.
fn named<'a>(entries: &'a [(Scalar<'a>, Yaml<'a>)]) -> Result<Vec<(Cow<'a, str>, &'a Yaml<'a>)>, String> {
    let mut named = Vec::with_capacity(entries.len());
    // Strings come first, so this order lets another type win over a string.
    for (key, value) in entries.iter().rev() {
        named.push((name(key, value)?, value));
    }
    named.sort_by(|one, other| one.0.cmp(&other.0));
    named.dedup_by(|later, earlier| later.0 == earlier.0);
    Ok(named)
}

/// The string that JSON has for a key.
fn name<'a>(key: &'a Scalar<'_>, value: &Yaml<'_>) -> Result<Cow<'a, str>, String> {
    let (go_type, shown) = match key {
        Scalar::String(text) => return Ok(Cow::Borrowed(text)),
        Scalar::Int(_) | Scalar::Bool(_) => return Ok(Cow::Owned(key.to_string())),
        Scalar::Float(bits) => return Ok(Cow::Owned(float_name(f64::from_bits(*bits) as f32))),
        Scalar::Uint(_) => ("uint64", key.to_string()),
        Scalar::Null => ("%!s(<nil>)", "<nil>".to_owned()),
    };
    let value =
        if matches!(value, Yaml::Scalar(Scalar::Null)) { "<nil>".to_owned() } else { value.to_string() };
    Err(format!("unsupported map key of type: {go_type}, key: {shown}, value: {value}"))
}

/// A float key has the digits of 32 bits.
fn float_name(number: f32) -> String {
    match number {
        f32::INFINITY => ".inf".to_owned(),
        f32::NEG_INFINITY => "-.inf".to_owned(),
        _ if number.is_nan() => ".nan".to_owned(),
        _ => {
            let digits = format!("{number:e}");
            digits.parse::<f64>().map_or(digits, float)
        }
    }
}

#[cfg(test)]
#[path = "read_test.rs"]
mod tests;
