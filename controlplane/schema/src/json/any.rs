//! Untyped JSON, as in custom resources, patches and table cells.
//!
//! # Invariants
//! - Integers that fit 64 bits stay integers, other numbers are floats.
//! - Entries of objects are sorted by key, as Go prints its maps.
//!
//! Source: sigs.k8s.io/json, `UnmarshalCaseSensitivePreserveInts`.

use bytes::Bytes;

use super::decode::{Decoder, PathElement, UnmarshalError};
use super::{Decoded, compact, syntax, write_bytes, write_float, write_int, write_string};
use crate::table::Schema;
use crate::{Object, Text, Value};

/// Decodes any JSON.
///
/// # Errors
/// The text of Go's error.
pub fn decode_any(data: &Bytes) -> Result<Value, String> {
    syntax::check(data)?;
    let mut decoder = Decoder::new(Schema::current(), data, false);
    let value = decoder.any().map_err(|error| error.to_string())?;
    match decoder.saved_error {
        Some(error) => Err(error.to_string()),
        None => Ok(value.unwrap_or_default()),
    }
}

/// Decodes any JSON, with the strict errors of its text: duplicate fields, since none is unknown.
///
/// # Errors
/// The text of Go's error.
pub fn decode_any_strict(data: &Bytes) -> Result<(Value, Vec<String>), String> {
    syntax::check(data)?;
    let mut decoder = Decoder::new(Schema::current(), data, true);
    let value = decoder.any().map_err(|error| error.to_string())?;
    match decoder.saved_error.take() {
        Some(error) => Err(error.to_string()),
        None => Ok((value.unwrap_or_default(), decoder.take_strict())),
    }
}

/// Decodes an object without a type, with the strict errors of its text: duplicate fields, since none is unknown.
///
/// # Errors
/// The text of Go's error.
pub fn decode_untyped(data: &Bytes, strict: bool) -> Result<Decoded, String> {
    syntax::check(data)?;
    let mut decoder = Decoder::new(Schema::current(), data, strict);
    if !matches!(decoder.scan.peek(), b'{' | b'n') {
        let value = decoder.scan.describe_value(false);
        return Err(format!(
            "json: cannot unmarshal {value} into Go value of type map[string]interface {{}}"
        ));
    }
    let value = decoder.any().map_err(|error| error.to_string())?;
    if let Some(error) = decoder.saved_error.take() {
        return Err(error.to_string());
    }
    let object = match value {
        Some(Value::Object(object)) => object,
        _ => Object::new(),
    };
    Ok(Decoded { object, strict: decoder.take_strict() })
}

/// The JSON of a value without a type.
pub fn encode_any(value: &Value) -> Vec<u8> {
    let mut out = Vec::with_capacity(256);
    write_any(value, &mut out);
    out
}

/// Writes a value without a type.
pub(crate) fn write_any(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Null => out.extend_from_slice(b"null"),
        Value::Bool(true) => out.extend_from_slice(b"true"),
        Value::Bool(false) => out.extend_from_slice(b"false"),
        Value::Int(number) => write_int(*number, out),
        Value::Uint(number) => out.extend_from_slice(number.to_string().as_bytes()),
        Value::Float(number) => write_float(*number, out),
        Value::String(text) => write_string(text, out),
        Value::Bytes(bytes) => write_bytes(bytes, out),
        Value::Raw(raw) => compact(raw, out),
        Value::List(items) => {
            out.push(b'[');
            for (at, item) in items.iter().enumerate() {
                if at > 0 {
                    out.push(b',');
                }
                write_any(item, out);
            }
            out.push(b']');
        }
        Value::Object(map) => {
            let mut entries: Vec<&(Text, Value)> = map.entries.iter().collect();
            entries.sort_by_key(|entry| &entry.0);
            out.push(b'{');
            for (at, (name, value)) in entries.into_iter().enumerate() {
                if at > 0 {
                    out.push(b',');
                }
                write_string(name, out);
                out.push(b':');
                write_any(value, out);
            }
            out.push(b'}');
        }
    }
}

impl Decoder<'_> {
    pub(super) fn any(&mut self) -> Result<Option<Value>, UnmarshalError> {
        let value = match self.scan.peek() {
            b'{' => {
                self.scan.at += 1;
                self.enter()?;
                let map = self.any_object()?;
                self.depth -= 1;
                Value::Object(map)
            }
            b'[' => {
                self.scan.at += 1;
                self.enter()?;
                let mut items = Vec::new();
                while self.scan.element() {
                    self.path.push(PathElement::Index(items.len()));
                    items.push(self.any()?.unwrap_or_default());
                    self.path.pop();
                }
                self.depth -= 1;
                Value::List(items)
            }
            b'"' => Value::String(self.string()),
            byte @ (b't' | b'f') => {
                self.scan.skip();
                Value::Bool(byte == b't')
            }
            b'n' => {
                self.scan.skip();
                return Ok(None);
            }
            _ => {
                let digits = std::str::from_utf8(self.scan.literal()).unwrap_or_default();
                match (digits.parse::<i64>(), digits.parse::<f64>()) {
                    (Ok(number), _) => Value::Int(number),
                    (_, Ok(number)) if number.is_finite() => Value::Float(number),
                    _ => {
                        let value = format!("number {digits}");
                        let go_type = "float64".to_owned();
                        self.save(UnmarshalError::Type {
                            value,
                            go_type,
                            structure: String::new(),
                            field: String::new(),
                        });
                        return Ok(None);
                    }
                }
            }
        };
        Ok(Some(value))
    }

    fn any_object(&mut self) -> Result<Object, UnmarshalError> {
        let mut map = Object::new();
        let mut seen = hashbrown::HashSet::new();
        while let Some(key) = self.scan.key() {
            let name = Text::from(&*key);
            if self.strict && !seen.insert(name.clone()) {
                self.strict_error("duplicate", &name);
            }
            self.path.push(PathElement::Key(key));
            let value = self.any()?.unwrap_or_default();
            self.path.pop();
            map.entries.push((name, value));
        }
        map.sort_map();
        Ok(map)
    }
}
