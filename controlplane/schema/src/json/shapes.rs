//! Decodes the shapes that are not structs: lists, maps, bytes, numbers and the special types.
//!
//! # Invariants
//! - A list keeps nil apart from empty.
//! - An error of a special type ends the decoding at once, as an error of UnmarshalJSON does in Go.
//!
//! Source: sigs.k8s.io/json; apimachinery's UnmarshalJSON methods.

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use bytes::Bytes;

use super::decode::{Decoder, PathElement, UnmarshalError};
use crate::special::time::{Instant, Precision};
use crate::special::{Special, duration, quantity, time};
use crate::table::{Shape, ShapeId, Table};
use crate::{Object, Text, Value};

/// Go's decoder: padding is wanted, bits that the padding leaves over are ignored.
pub(crate) const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::RequireCanonical)
        .with_decode_allow_trailing_bits(true),
);

impl Table {
    /// The zero value of a shape where the tree has to hold one: behind a pointer, in a list or a map.
    pub(crate) fn zero(&self, id: ShapeId) -> Value {
        match self.shape(id) {
            Shape::Bool => Value::Bool(false),
            Shape::Int32 | Shape::Int64 | Shape::Uint8 | Shape::Uint32 => Value::Int(0),
            Shape::Uint64 => Value::Uint(0),
            Shape::Float64 => Value::Float(0.0),
            Shape::String => Value::String(Text::default()),
            Shape::Struct(_) => Value::Object(Object::new()),
            Shape::Special(Special::Duration) => Value::String(Text::fixed("0s")),
            Shape::Special(Special::Quantity) => Value::String(Text::fixed("0")),
            Shape::Special(Special::IntOrString) => Value::Int(0),
            Shape::Special(Special::SchemaOrBool) => Value::Bool(false),
            _ => Value::Null,
        }
    }
}

impl<'a> Decoder<'a> {
    /// Consumes the opening bracket of a list or a map. Otherwise skips the value and returns false; anything but null is
    /// recorded as a type error.
    fn begin_collection(&mut self, id: ShapeId, bracket: u8) -> Result<bool, UnmarshalError> {
        match self.scan.peek() {
            found if found == bracket => {
                self.scan.at += 1;
                self.enter()?;
                return Ok(true);
            }
            b'n' => self.scan.skip(),
            _ => drop(self.mismatch(id, false)?),
        }
        Ok(false)
    }

    pub(super) fn list(
        &mut self,
        id: ShapeId,
        inner: ShapeId,
        old: Option<Value>,
    ) -> Result<Option<Value>, UnmarshalError> {
        if !self.begin_collection(id, b'[')? {
            return Ok(None);
        }
        let table = self.schema.table;
        let mut items = match old {
            Some(Value::List(items)) => items,
            _ => Vec::new(),
        };
        let mut at = 0;
        while self.scan.element() {
            self.path.push(PathElement::Index(at));
            let old = items.get_mut(at).map(std::mem::take).filter(|old| *old != Value::Null);
            let value = self.value(inner, old)?.unwrap_or_else(|| table.zero(inner));
            self.path.pop();
            match items.get_mut(at) {
                Some(item) => *item = value,
                None => items.push(value),
            }
            at += 1;
        }
        items.truncate(at);
        self.depth -= 1;
        Ok(Some(Value::List(items)))
    }

    pub(super) fn map(
        &mut self,
        id: ShapeId,
        inner: ShapeId,
        old: Option<Value>,
    ) -> Result<Option<Value>, UnmarshalError> {
        if !self.begin_collection(id, b'{')? {
            return Ok(None);
        }
        let table = self.schema.table;
        let mut map = match old {
            Some(Value::Object(map)) => map,
            _ => Object::new(),
        };
        let first = map.is_empty();
        let mut seen = hashbrown::HashSet::new();
        while let Some(key) = self.scan.key() {
            let name = match &key {
                std::borrow::Cow::Borrowed(text) => Text::lossy(self.shared.slice_ref(text.as_bytes())),
                std::borrow::Cow::Owned(text) => Text::from(text.as_str()),
            };
            if self.strict && !seen.insert(name.clone()) {
                self.strict_error("duplicate", &name);
            }
            self.path.push(PathElement::Key(key));
            let value = self.value(inner, None)?.unwrap_or_else(|| table.zero(inner));
            self.path.pop();
            map.entries.push((name, value));
        }
        // A duplicated map is sorted at the end, since yet another duplicate may follow.
        if first {
            map.sort_map();
        } else {
            self.unsorted = true;
        }
        self.depth -= 1;
        Ok(Some(Value::Object(map)))
    }

    pub(super) fn bytes(&mut self, id: ShapeId) -> Result<Option<Value>, UnmarshalError> {
        match self.scan.peek() {
            b'n' => {
                self.scan.skip();
                Ok(None)
            }
            b'"' => {
                let text = self.string();
                match base64(&text) {
                    Ok(bytes) => Ok(Some(Value::Bytes(bytes))),
                    Err(error) => {
                        self.save(UnmarshalError::Other(error));
                        Ok(None)
                    }
                }
            }
            b'[' => {
                // Go reads a list of numbers into a byte slice too.
                let byte = self.schema.table.uint8;
                let list = self.list(id, byte, None)?;
                let Some(Value::List(items)) = list else { return Ok(None) };
                let number = |item: &Value| item.as_i64().unwrap_or_default() as u8;
                Ok(Some(Value::Bytes(items.iter().map(number).collect())))
            }
            _ => self.mismatch(id, false),
        }
    }

    pub(super) fn number(&mut self, id: ShapeId, shape: Shape) -> Result<Option<Value>, UnmarshalError> {
        let at = self.scan.at;
        let digits = self.scan.literal();
        let text = std::str::from_utf8(digits).unwrap_or_default();
        let value = match shape {
            Shape::Float64 => {
                let number = text.parse::<f64>().ok().filter(|number| number.is_finite());
                number.map(Value::Float)
            }
            Shape::Uint64 => text.parse::<u64>().ok().map(Value::Uint),
            _ => {
                let allowed = match shape {
                    Shape::Int32 => i64::from(i32::MIN)..=i64::from(i32::MAX),
                    Shape::Uint8 => 0..=255,
                    Shape::Uint32 => 0..=i64::from(u32::MAX),
                    _ => i64::MIN..=i64::MAX,
                };
                let unsigned = matches!(shape, Shape::Uint8 | Shape::Uint32) && text.starts_with('-');
                let number = text.parse::<i64>().ok().filter(|number| !unsigned && allowed.contains(number));
                number.map(Value::Int)
            }
        };
        match value {
            None => {
                self.scan.at = at;
                self.mismatch(id, true)
            }
            Some(Value::Int(0) | Value::Uint(0)) => Ok(None),
            Some(Value::Float(number)) if number == 0.0 && number.is_sign_positive() => Ok(None),
            value => Ok(value),
        }
    }

    /// Decodes a type that has an UnmarshalJSON of its own.
    pub(super) fn special(
        &mut self,
        id: ShapeId,
        special: Special,
        old: Option<Value>,
    ) -> Result<Option<Value>, UnmarshalError> {
        let byte = self.scan.peek();
        match special {
            Special::Time | Special::MicroTime => {
                if byte == b'n' {
                    self.scan.skip();
                    return Ok(None);
                }
                let text = self.plain_string()?;
                let precision = if special == Special::Time { Precision::Second } else { Precision::Micro };
                let instant = time::parse(&text, precision).map_err(UnmarshalError::Other)?;
                Ok((instant != Instant::ZERO)
                    .then(|| Value::String(canonical(text, &time::format(instant, precision)))))
            }
            Special::Duration => {
                let text = if byte == b'n' { Text::default() } else { self.plain_string()? };
                if byte == b'n' {
                    self.scan.skip();
                }
                let nanoseconds = duration::parse(&text).map_err(UnmarshalError::Other)?;
                Ok((nanoseconds != 0).then(|| Value::String(canonical(text, &duration::format(nanoseconds)))))
            }
            Special::Quantity => {
                if byte == b'n' {
                    self.scan.skip();
                    return Ok(None);
                }
                self.quantity()
            }
            Special::IntOrString => match byte {
                b'"' => Ok(Some(Value::String(self.string()))),
                b'n' => {
                    self.scan.skip();
                    Ok(old.filter(|old| matches!(old, Value::Int(_))))
                }
                b'-' | b'0'..=b'9' => {
                    let word = self.scan.describe_value(true);
                    let digits = self.scan.literal();
                    let number =
                        std::str::from_utf8(digits).ok().and_then(|digits| digits.parse::<i32>().ok());
                    let number = number.ok_or_else(|| type_error(word, "int32"))?;
                    Ok((number != 0).then_some(Value::Int(i64::from(number))))
                }
                _ => Err(type_error(self.scan.describe_value(false), "int32")),
            },
            Special::FieldsV1 | Special::RawExtension | Special::Json => {
                let (from, to) = self.scan.raw();
                if byte == b'n' {
                    return Ok(old);
                }
                Ok(Some(Value::Raw(self.shared.slice(from..to))))
            }
            Special::SchemaOrArray | Special::SchemaOrBool | Special::SchemaOrStrings => {
                self.schema_or(id, special)
            }
        }
    }

    /// A string, or the error of Go's own decoder.
    fn plain_string(&mut self) -> Result<Text, UnmarshalError> {
        match self.scan.peek() {
            b'"' => Ok(self.string()),
            _ => Err(type_error(self.scan.describe_value(false), "string")),
        }
    }

    fn quantity(&mut self) -> Result<Option<Value>, UnmarshalError> {
        let (from, to) = self.scan.raw();
        let whole = &self.shared[from..to];
        // The escapes of a quoted quantity are not undone: none of them could belong to one.
        let inside = whole.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\""));
        let text = Text::lossy(self.shared.slice_ref(inside.unwrap_or(whole)));
        let trimmed = text.trim();
        let found = quantity::canonical(trimmed).map_err(|error| UnmarshalError::Other(error.to_string()))?;
        Ok((found != "0").then(|| {
            let kept = found == text.as_str();
            Value::String(if kept { text.clone() } else { Text::from(&*found) })
        }))
    }

    /// A `JSONSchemaPropsOr…` union, decoded on its own and without strict checks.
    fn schema_or(&mut self, id: ShapeId, special: Special) -> Result<Option<Value>, UnmarshalError> {
        let (one, many) = self.schema.table.json_schema_shapes(id);
        let names = self.schema.table.strings;
        let value = match (self.scan.peek(), special) {
            (b'{', _) => self.nested(one)?,
            (b'[', Special::SchemaOrArray) => self.nested(many)?,
            (b'[', Special::SchemaOrStrings) => self.nested(names)?,
            (b't', Special::SchemaOrBool) => {
                self.scan.skip();
                return Ok(Some(Value::Bool(true)));
            }
            (byte, Special::SchemaOrBool) if byte != b'f' => {
                return Err(UnmarshalError::Other("boolean or JSON schema expected".to_owned()));
            }
            _ => {
                self.scan.skip();
                return Ok(None);
            }
        };
        let empty = Value::Object(Object::new());
        Ok(match value {
            // An empty list is the zero value of these types.
            Some(Value::List(items)) if items.is_empty() => None,
            None => Some(empty),
            value => value,
        })
    }

    fn nested(&mut self, id: ShapeId) -> Result<Option<Value>, UnmarshalError> {
        let mut inner = Decoder::new(self.schema, self.shared, false);
        inner.scan.at = self.scan.at;
        inner.depth = self.depth + 1;
        let value = inner.value(id, None).map_err(|error| inner.in_context(error))?;
        self.scan.at = inner.scan.at;
        self.unsorted |= inner.unsorted;
        match inner.saved_error {
            Some(error) => Err(error),
            None => Ok(value),
        }
    }
}

/// The text itself if it is canonical already.
fn canonical(text: Text, wanted: &str) -> Text {
    if text == wanted { text } else { Text::from(wanted) }
}

fn type_error(value: String, go_type: &str) -> UnmarshalError {
    UnmarshalError::Type {
        value,
        go_type: go_type.to_owned(),
        structure: String::new(),
        field: String::new(),
    }
}

/// Decodes base64 as Go does: line ends inside are ignored, and the error names the offset of the first bad byte.
fn base64(text: &str) -> Result<Bytes, String> {
    let kept: Vec<u8> = text.bytes().filter(|byte| !matches!(byte, b'\r' | b'\n')).collect();
    BASE64
        .decode(&kept)
        .map(Bytes::from)
        .map_err(|_| format!("illegal base64 data at input byte {}", base64_error_offset(text, b"+/")))
}

/// The offset at which Go's base64 decoder fails; `last` are the last two characters of the alphabet.
/// Source: Go, encoding/base64, `decodeQuantum`.
pub fn base64_error_offset(text: &str, last: &[u8; 2]) -> usize {
    let bytes = text.as_bytes();
    let is_digit = |byte: u8| byte.is_ascii_alphanumeric() || last.contains(&byte);
    let mut at = 0;
    loop {
        let mut digits = 0;
        while digits < 4 {
            let Some(&byte) = bytes.get(at) else {
                return if digits == 0 { at } else { at - digits };
            };
            at += 1;
            match byte {
                b'\r' | b'\n' => {}
                _ if is_digit(byte) => digits += 1,
                b'=' if digits >= 2 => {
                    let skip = |mut at: usize| {
                        while matches!(bytes.get(at), Some(b'\r' | b'\n')) {
                            at += 1;
                        }
                        at
                    };
                    if digits == 2 {
                        at = skip(at);
                        match bytes.get(at) {
                            None => return bytes.len(),
                            Some(b'=') => at += 1,
                            Some(_) => return at - 1,
                        }
                    }
                    return skip(at);
                }
                _ => return at - 1,
            }
        }
    }
}
