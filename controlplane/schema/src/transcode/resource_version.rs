//! Puts the resource version into a stored object: the store keeps it beside the object, not in it.
//!
//! # Invariants
//! - Everything but the resource version and the lengths around it stays as it is, byte for byte.
//! - The stored bytes are copied once.

use bytes::Bytes;

use crate::proto::{self, PREFIX, ProtoError, WireReader};
use crate::table::{Schema, TypeId};

/// The number of `resourceVersion` in ObjectMeta.
const RESOURCE_VERSION: u32 = 6;
/// The number of the metadata in `PartialObjectMetadata`, and in all kinds but few.
pub(super) const METADATA: u32 = 1;
/// The number of the message in the envelope.
const RAW: u32 = 2;

/// A part of a message. Its length precedes it on the wire, so it is computed first.
pub(super) trait Encode {
    fn length(&self) -> usize;
    fn write(&self, out: &mut Vec<u8>);
}

impl Encode for &str {
    fn length(&self) -> usize {
        self.len()
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.as_bytes());
    }
}

/// A stored message with one field replaced or inserted.
pub(super) struct Spliced<'a, V> {
    before: &'a [u8],
    number: u32,
    value: V,
    after: &'a [u8],
}

impl<V: Encode> Encode for Spliced<'_, V> {
    fn length(&self) -> usize {
        self.before.len() + field_length(self.number, self.value.length()) + self.after.len()
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.before);
        write_field(self.number, &self.value, out);
        out.extend_from_slice(self.after);
    }
}

/// Replaces a field; `value` maps the old value, empty if absent, to the new one.
fn splice<'a, V>(
    message: &'a [u8],
    number: u32,
    value: impl FnOnce(&'a [u8]) -> Result<V, ProtoError>,
) -> Result<Spliced<'a, V>, ProtoError> {
    let mut wire = WireReader::new(message);
    let (mut before, mut after, mut old): (usize, usize, &[u8]) = (message.len(), message.len(), &[]);
    while !wire.is_done() {
        let begin = wire.at;
        let tag = wire.tag("Unknown")?;
        if tag.number == number && tag.wire == 2 {
            old = wire.bytes()?;
            (before, after) = (begin, wire.at);
            break;
        }
        if tag.number > number {
            (before, after) = (begin, begin);
            break;
        }
        wire.skip(tag.wire)?;
    }
    Ok(Spliced { before: &message[..before], number, value: value(old)?, after: &message[after..] })
}

/// An object's message with its resource version; unchanged if the kind has no metadata in protobuf.
pub(super) enum Versioned<'a> {
    Unchanged(&'a [u8]),
    Changed(Spliced<'a, Spliced<'a, &'a str>>),
}

impl Encode for Versioned<'_> {
    fn length(&self) -> usize {
        match self {
            Versioned::Unchanged(message) => message.len(),
            Versioned::Changed(changed) => changed.length(),
        }
    }

    fn write(&self, out: &mut Vec<u8>) {
        match self {
            Versioned::Unchanged(message) => out.extend_from_slice(message),
            Versioned::Changed(changed) => changed.write(out),
        }
    }
}

impl<'a> Versioned<'a> {
    /// The message of an object of type `id`, without an envelope.
    ///
    /// # Errors
    /// The message is malformed.
    pub(super) fn new(
        schema: Schema,
        id: TypeId,
        message: &'a [u8],
        resource_version: &'a str,
    ) -> Result<Versioned<'a>, ProtoError> {
        match number_of_metadata(schema, id) {
            0 => Ok(Versioned::Unchanged(message)),
            number => Versioned::at(message, number, resource_version),
        }
    }

    /// The same, given the field number of `metadata`.
    ///
    /// # Errors
    /// The message is malformed.
    pub(super) fn at(
        message: &'a [u8],
        number: u32,
        resource_version: &'a str,
    ) -> Result<Versioned<'a>, ProtoError> {
        let version = |metadata| splice(metadata, RESOURCE_VERSION, |_| Ok(resource_version));
        splice(message, number, version).map(Versioned::Changed)
    }
}

/// A stored object of type `id`, envelope included, with this resource version.
///
/// # Errors
/// The stored bytes are corrupt.
pub fn with_resource_version(
    schema: Schema,
    id: TypeId,
    stored: &[u8],
    resource_version: &str,
) -> Result<Vec<u8>, ProtoError> {
    let body = stored.strip_prefix(PREFIX).ok_or(ProtoError::NoPrefix)?;
    let body = splice(body, RAW, |message| Versioned::new(schema, id, message, resource_version))?;
    let mut out = Vec::with_capacity(PREFIX.len() + body.length());
    out.extend_from_slice(PREFIX);
    body.write(&mut out);
    Ok(out)
}

/// The metadata alone of a stored object of type `id`, as an enveloped `PartialObjectMetadata`.
///
/// # Errors
/// The stored bytes are corrupt.
pub fn metadata_to_protobuf(
    schema: Schema,
    id: TypeId,
    stored: &Bytes,
    resource_version: &str,
) -> Result<Vec<u8>, ProtoError> {
    let message = metadata(schema, id, &proto::parse_envelope(stored)?.raw)?;
    let mut out = Vec::with_capacity(message.len() + 32);
    Versioned::at(&message, METADATA, resource_version)?.write(&mut out);
    Ok(proto::wrap_envelope("meta.k8s.io/v1", "PartialObjectMetadata", &out))
}

/// The message of a `PartialObjectMetadata` with the metadata of an object.
pub(super) fn metadata(schema: Schema, id: TypeId, message: &[u8]) -> Result<Vec<u8>, ProtoError> {
    let number = number_of_metadata(schema, id);
    let mut found = Vec::new();
    let mut wire = WireReader::new(message);
    while !wire.is_done() {
        let tag = wire.tag(schema.table.type_of(id).name)?;
        if tag.number == number && tag.wire == 2 {
            let value = wire.bytes()?;
            found.reserve(value.len() + 8);
            varint(u64::from(METADATA) << 3 | 2, &mut found);
            varint(value.len() as u64, &mut found);
            found.extend_from_slice(value);
        } else {
            wire.skip(tag.wire)?;
        }
    }
    Ok(found)
}

/// The number of a kind's metadata; 0 if it has none in protobuf.
fn number_of_metadata(schema: Schema, id: TypeId) -> u32 {
    schema.members(id).find(|(field, _)| field.name == "metadata").map_or(0, |(field, _)| field.number)
}

/// Writes a field of bytes.
pub(super) fn write_field(number: u32, value: &impl Encode, out: &mut Vec<u8>) {
    let length = value.length();
    out.reserve(field_length(number, length));
    varint(u64::from(number) << 3 | 2, out);
    varint(length as u64, out);
    value.write(out);
}

/// The encoded size of a length-delimited field, with tag and length.
fn field_length(number: u32, length: usize) -> usize {
    varint_length(u64::from(number) << 3) + varint_length(length as u64) + length
}

fn varint_length(value: u64) -> usize {
    ((64 - (value | 1).leading_zeros()).div_ceil(7)) as usize
}

pub(super) fn varint(mut value: u64, out: &mut Vec<u8>) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}
