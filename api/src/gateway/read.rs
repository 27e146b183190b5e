//! A message from JSON, with the tolerance and the refusals of Go's protobuf library.
//!
//! # Invariants
//! - Unknown fields are skipped, and so are unknown names of enums.
//! - A field may be there once, in either spelling, and one field of a group.
//! - Null is as good as absent.
//!
//! Source: protobuf-go `encoding/protojson` with `DiscardUnknown`, which etcd's gateway uses; its words after `proto:` are not
//! kept, since they differ between its own builds.

use base64::Engine;
use base64::alphabet;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Value};

use super::json::{Json, first};

const PADDED: GeneralPurposeConfig = GeneralPurposeConfig::new()
    .with_decode_allow_trailing_bits(true)
    .with_decode_padding_mode(DecodePaddingMode::RequireCanonical);
const BARE: GeneralPurposeConfig = PADDED.with_decode_padding_mode(DecodePaddingMode::RequireNone);

/// The message of a value.
///
/// # Errors
/// What does not fit where, in words of our own.
pub(super) fn message(kind: MessageDescriptor, json: Json<'_>) -> Result<DynamicMessage, String> {
    let Json::Object(fields) = json else {
        return Err(format!("unexpected {} where a message begins", name_of(&json)));
    };
    let mut message = DynamicMessage::new(kind.clone());
    let mut seen = Vec::new();
    let mut groups = Vec::new();
    for (name, json) in fields {
        let name = name.ok_or("a field name is no text")?;
        let found = kind.get_field_by_json_name(&name).or_else(|| kind.get_field_by_name(&name));
        let Some(field) = found else {
            readable(&json)?;
            continue;
        };
        if seen.contains(&field.number()) {
            return Err(format!("duplicate field {name:?}"));
        }
        seen.push(field.number());
        if json == Json::Null {
            continue;
        }
        if let Some(group) = field.containing_oneof() {
            if groups.contains(&group.name().to_owned()) {
                return Err(format!("oneof {} is already set, at field {name:?}", group.full_name()));
            }
            groups.push(group.name().to_owned());
        }
        if let Some(value) = value(&field, json)? {
            message.set_field(&field, value);
        }
    }
    Ok(message)
}

/// Strings of skipped values have to be texts nevertheless.
fn readable(json: &Json<'_>) -> Result<(), String> {
    match json {
        Json::Broken => Err("a string is no text".to_owned()),
        Json::List(items) => items.iter().try_for_each(readable),
        Json::Object(fields) => fields.iter().try_for_each(|(name, json)| match name {
            Some(_) => readable(json),
            None => Err("a field name is no text".to_owned()),
        }),
        Json::Null | Json::Bool(_) | Json::Number(_) | Json::Text(_) => Ok(()),
    }
}

fn value(field: &FieldDescriptor, json: Json<'_>) -> Result<Option<Value>, String> {
    if !field.is_list() {
        return scalar(field, json);
    }
    let Json::List(items) = json else {
        return Err(format!("unexpected {} for the list {}", name_of(&json), field.name()));
    };
    let values = items.into_iter().filter_map(|item| scalar(field, item).transpose());
    values.collect::<Result<Vec<_>, _>>().map(|values| Some(Value::List(values)))
}

/// `None` for what is skipped.
fn scalar(field: &FieldDescriptor, json: Json<'_>) -> Result<Option<Value>, String> {
    let misfit = |json: &Json<'_>| format!("unexpected {} for the field {}", name_of(json), field.name());
    let whole = |json: &Json<'_>| integer(json).ok_or_else(|| misfit(json));
    let value = match (field.kind(), &json) {
        (Kind::Message(kind), _) => return message(kind, json).map(|message| Some(Value::Message(message))),
        (Kind::Bool, Json::Bool(flag)) => Some(Value::Bool(*flag)),
        (Kind::String, Json::Text(text)) => Some(Value::String(text.clone())),
        (Kind::Bytes, Json::Text(text)) => bytes(text).map(|bytes| Value::Bytes(bytes.into())),
        (Kind::Int64 | Kind::Sint64 | Kind::Sfixed64, json) => whole(json)?.try_into().ok().map(Value::I64),
        (Kind::Int32 | Kind::Sint32 | Kind::Sfixed32, json) => whole(json)?.try_into().ok().map(Value::I32),
        // Go reads these with a function that takes no sign at all, not even before a zero.
        (Kind::Uint64 | Kind::Fixed64, json) if !is_signed(json) => {
            whole(json)?.try_into().ok().map(Value::U64)
        }
        (Kind::Uint32 | Kind::Fixed32, json) if !is_signed(json) => {
            whole(json)?.try_into().ok().map(Value::U32)
        }
        (Kind::Enum(kind), Json::Text(name)) => match kind.get_value_by_name(name) {
            Some(value) => Some(Value::EnumNumber(value.number())),
            None => return Ok(None),
        },
        (Kind::Enum(_), Json::Number(_)) => whole(&json)?.try_into().ok().map(Value::EnumNumber),
        _ => None,
    };
    value.map(Some).ok_or_else(|| misfit(&json))
}

fn is_signed(json: &Json<'_>) -> bool {
    matches!(json, Json::Number(text) if text.starts_with('-'))
        || matches!(json, Json::Text(text) if text.starts_with('-'))
}

/// A whole number, written as a number or as a string that holds one and nothing else.
fn integer(json: &Json<'_>) -> Option<i128> {
    match json {
        Json::Number(text) => whole(text),
        Json::Text(text) => match first(text.as_bytes()) {
            Ok((Json::Number(number), _)) if number.len() == text.len() => whole(number),
            _ => None,
        },
        _ => None,
    }
}

/// The value of a JSON number without a remainder, however it is written. Anything beyond 64 bits is no number here.
fn whole(text: &str) -> Option<i128> {
    let (negative, text) = text.strip_prefix('-').map_or((false, text), |rest| (true, rest));
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let exponent: i64 = exponent.parse().ok()?;
    let (before, after) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = format!("{before}{after}");
    let digits = digits.trim_start_matches('0');
    let kept = digits.trim_end_matches('0');
    if kept.is_empty() {
        return Some(0);
    }
    let zeros = exponent.checked_sub(after.len() as i64)?.checked_add((digits.len() - kept.len()) as i64)?;
    // 20 digits hold every number of 64 bits.
    let zeros = usize::try_from(zeros).ok().filter(|zeros| zeros + kept.len() <= 20)?;
    let number: i128 = format!("{kept}{}", "0".repeat(zeros)).parse().ok()?;
    Some(if negative { -number } else { number })
}

/// Base64 in either alphabet, padded to a multiple of four or not at all; line ends in it count for nothing.
fn bytes(text: &str) -> Option<Vec<u8>> {
    let alphabet = if text.contains(['-', '_']) { alphabet::URL_SAFE } else { alphabet::STANDARD };
    let config = if text.len().is_multiple_of(4) { PADDED } else { BARE };
    let text: String = text.chars().filter(|letter| !matches!(letter, '\r' | '\n')).collect();
    GeneralPurpose::new(&alphabet, config).decode(text).ok()
}

fn name_of(json: &Json<'_>) -> &'static str {
    match json {
        Json::Null => "null",
        Json::Bool(_) => "boolean",
        Json::Number(_) => "number",
        Json::Text(_) | Json::Broken => "string",
        Json::List(_) => "list",
        Json::Object(_) => "object",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As protobuf-go reads them.
    #[test]
    fn numbers_are_whole_however_they_are_written() {
        for (text, number) in [
            ("5", Some(5)),
            ("-0", Some(0)),
            ("1.0", Some(1)),
            ("1e2", Some(100)),
            ("100e-2", Some(1)),
            ("0.5e1", Some(5)),
            ("1.5", None),
            ("1e-2", None),
            ("1e400", None),
            ("0e400", Some(0)),
            ("9223372036854775808", Some(1 << 63)),
        ] {
            assert_eq!(whole(text), number, "{text}");
        }
        for (text, number) in
            [("5", Some(5)), ("5.0", Some(5)), (" 5", None), ("05", None), ("+5", None), ("", None)]
        {
            assert_eq!(integer(&Json::Text(text.to_owned())), number, "{text}");
        }
    }

    #[test]
    fn base64_is_taken_in_both_alphabets_with_and_without_padding() {
        for (text, read) in [
            ("YQ==", Some(&b"a"[..])),
            ("YQ", Some(b"a")),
            ("YR==", Some(b"a")),
            ("_-8=", Some(b"\xff\xef")),
            ("/+8", Some(b"\xff\xef")),
            ("YQ=", None),
            ("Y Q==", None),
            ("YQ==YQ==", None),
            ("_+8=", None),
            ("", Some(b"")),
        ] {
            assert_eq!(bytes(text).as_deref(), read, "{text}");
        }
    }
}
