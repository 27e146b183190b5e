//! Transcodes the types with custom marshalling from protobuf to JSON.
//!
//! # Invariants
//! - The output equals that of the slow path.

use super::walk::{NeedsSlowPath, Walk, WalkResult};
use crate::json::{compact, write_int, write_string};
use crate::proto::{WireReader, read_duration, read_int_or_string, read_time};
use crate::special::time::{self, Instant, Precision};
use crate::special::{Special, duration, quantity};

impl Walk<'_, '_> {
    pub(super) fn special(&mut self, special: Special, data: &[u8]) -> WalkResult {
        match special {
            Special::Time | Special::MicroTime => {
                let precision = if special == Special::Time { Precision::Second } else { Precision::Micro };
                let instant = read_time(data, precision)?;
                if instant == Instant::ZERO {
                    self.out.extend_from_slice(b"null");
                } else {
                    self.out.push(b'"');
                    time::write(instant, precision, self.out);
                    self.out.push(b'"');
                }
            }
            Special::Duration => write_string(&duration::format(read_duration(data)?), self.out),
            Special::Quantity => {
                let text = std::str::from_utf8(first_field(data)?)?;
                write_string(&quantity::canonical(text)?, self.out);
            }
            Special::IntOrString => match read_int_or_string(data)? {
                (_, Some(text)) => self.text(text),
                (number, None) => write_int(i64::from(number), self.out),
            },
            Special::FieldsV1 | Special::RawExtension | Special::Json => match data {
                [] => self.out.extend_from_slice(b"null"),
                data => match first_field(data)? {
                    [] => self.out.extend_from_slice(b"null"),
                    raw => compact(raw, self.out),
                },
            },
            Special::SchemaOrArray | Special::SchemaOrBool | Special::SchemaOrStrings => {
                return Err(NeedsSlowPath);
            }
        }
        Ok(())
    }
}

/// The bytes of a message that has one field.
fn first_field(data: &[u8]) -> Result<&[u8], NeedsSlowPath> {
    let mut wire = WireReader::new(data);
    let tag = wire.tag("")?;
    if tag.number != 1 || tag.wire != 2 {
        return Err(NeedsSlowPath);
    }
    let found = wire.bytes()?;
    if wire.is_done() { Ok(found) } else { Err(NeedsSlowPath) }
}
