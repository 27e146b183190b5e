//! The messages of the small types with custom marshalling: times, durations, quantities, int-or-string.
//!
//! # Invariants
//! - A zero time is an empty message.
//!
//! Source: apimachinery, time_proto.go, micro_time_proto.go, quantity_proto.go, intstr/generated.pb.go.

use bytes::Bytes;

use super::reverse::ReverseBuffer;
use super::wire::{ProtoError, WireReader};
use crate::special::time::{self, Instant, Precision};
use crate::special::{Special, duration, quantity};
use crate::{Text, Value};

/// Writes the message of a value.
pub(super) fn write(special: Special, value: Option<&Value>, out: &mut ReverseBuffer) {
    let text = value.and_then(Value::as_str);
    match special {
        Special::Time | Special::MicroTime => {
            let precision = if special == Special::Time { Precision::Second } else { Precision::Micro };
            let instant =
                text.and_then(|text| time::parse_canonical(text, precision)).unwrap_or(Instant::ZERO);
            if instant != Instant::ZERO {
                let nanos = if precision == Precision::Micro { instant.nanos / 1000 * 1000 } else { 0 };
                out.number(2, u64::from(nanos));
                out.number(1, instant.seconds as u64);
            }
        }
        Special::Duration => {
            let nanoseconds = text.and_then(|text| duration::parse(text).ok()).unwrap_or_default();
            out.number(1, nanoseconds as u64);
        }
        Special::Quantity => out.field(1, text.unwrap_or("0").as_bytes()),
        Special::IntOrString => {
            out.field(3, text.unwrap_or_default().as_bytes());
            out.number(2, value.and_then(Value::as_i64).unwrap_or_default() as u64);
            out.number(1, u64::from(text.is_some()));
        }
        _ => {}
    }
}

/// Reads the message of a type; none is Go's zero value.
pub(super) fn read(special: Special, shared: &Bytes, data: &[u8]) -> Result<Option<Value>, ProtoError> {
    match special {
        Special::Time | Special::MicroTime => {
            let precision = if special == Special::Time { Precision::Second } else { Precision::Micro };
            let instant = read_time(data, precision)?;
            Ok((instant != Instant::ZERO)
                .then(|| Value::String(Text::from(time::format(instant, precision)))))
        }
        Special::Duration => {
            let nanoseconds = read_duration(data)?;
            Ok((nanoseconds != 0).then(|| Value::String(Text::from(duration::format(nanoseconds)))))
        }
        Special::Quantity => {
            let mut found = None;
            let mut wire = WireReader::new(data);
            while !wire.is_done() {
                let tag = wire.tag("Quantity")?;
                if tag.number != 1 {
                    wire.skip(tag.wire)?;
                    continue;
                }
                if tag.wire != 2 {
                    return Err(ProtoError::WrongWireType { wire: tag.wire, field: "String_".to_owned() });
                }
                found = Some(wire.bytes()?);
            }
            let Some(bytes) = found else { return Ok(None) };
            let text = Text::lossy(shared.slice_ref(bytes));
            let canonical =
                quantity::canonical(&text).map_err(|error| ProtoError::Value(error.to_string()))?;
            if canonical == "0" {
                return Ok(None);
            }
            let kept = canonical == text.as_str();
            Ok(Some(Value::String(if kept { text.clone() } else { Text::from(&*canonical) })))
        }
        Special::IntOrString => {
            let (number, text) = read_int_or_string(data)?;
            Ok(match text {
                Some(text) => Some(Value::String(Text::lossy(shared.slice_ref(text)))),
                None => (number != 0).then_some(Value::Int(i64::from(number))),
            })
        }
        _ => Ok(None),
    }
}

/// The time of a message; an empty one is the zero time.
pub(crate) fn read_time(data: &[u8], precision: Precision) -> Result<Instant, ProtoError> {
    if data.is_empty() {
        return Ok(Instant::ZERO);
    }
    let mut found = [0, 0];
    numbers("Timestamp", ["Seconds", "Nanos"], data, |at, value| found[at] = value as i64)?;
    let nanos = if precision == Precision::Micro { i64::from(found[1] as i32) / 1000 * 1000 } else { 0 };
    let seconds = found[0].wrapping_add(nanos.div_euclid(1_000_000_000));
    Ok(Instant { seconds, nanos: nanos.rem_euclid(1_000_000_000) as u32 })
}

/// The nanoseconds of a duration.
pub(crate) fn read_duration(data: &[u8]) -> Result<i64, ProtoError> {
    let mut nanoseconds = 0;
    numbers("Duration", ["Duration"], data, |_, value| nanoseconds = value as i64)?;
    Ok(nanoseconds)
}

const IMPOSSIBLE: &str =
    "json: error calling MarshalJSON for type intstr.IntOrString: impossible IntOrString.Type";

/// The integer, and the string if the type is String.
pub(crate) fn read_int_or_string(data: &[u8]) -> Result<(i32, Option<&[u8]>), ProtoError> {
    let (mut is_text, mut number, mut text): (_, _, &[u8]) = (false, 0, &[]);
    let mut wire = WireReader::new(data);
    while !wire.is_done() {
        let tag = wire.tag("IntOrString")?;
        let wrong = |field: &str| Err(ProtoError::WrongWireType { wire: tag.wire, field: field.to_owned() });
        match (tag.number, tag.wire) {
            (1, 0) => {
                is_text = match wire.varint()? {
                    0 => false,
                    1 => true,
                    // Upstream takes it, and fails each time it writes it as JSON.
                    _ => return Err(ProtoError::Value(IMPOSSIBLE.to_owned())),
                }
            }
            (2, 0) => number = wire.varint()? as i32,
            (3, 2) => text = wire.bytes()?,
            (1, _) => return wrong("Type"),
            (2, _) => return wrong("IntVal"),
            (3, _) => return wrong("StrVal"),
            _ => wire.skip(tag.wire)?,
        }
    }
    Ok((number, is_text.then_some(text)))
}

/// Reads a message of varints; `fields` are the Go names by number.
fn numbers<const N: usize>(
    message: &'static str,
    fields: [&str; N],
    data: &[u8],
    mut found: impl FnMut(usize, u64),
) -> Result<(), ProtoError> {
    let mut wire = WireReader::new(data);
    while !wire.is_done() {
        let tag = wire.tag(message)?;
        match fields.get(tag.number as usize - 1) {
            None => wire.skip(tag.wire)?,
            Some(_) if tag.wire == 0 => found(tag.number as usize - 1, wire.varint()?),
            Some(field) => {
                return Err(ProtoError::WrongWireType { wire: tag.wire, field: (*field).to_owned() });
            }
        }
    }
    Ok(())
}
