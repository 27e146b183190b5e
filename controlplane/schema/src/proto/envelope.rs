//! The protobuf envelope: a four-byte prefix, then a `runtime.Unknown` with TypeMeta, the message and two content fields.
//!
//! # Invariants
//! - [`wrap_envelope`] and [`parse_envelope`] round-trip.
//!
//! Source: apimachinery, pkg/runtime/types_proto.go and pkg/runtime/serializer/protobuf.

use bytes::Bytes;

use super::reverse::ReverseBuffer;
use super::wire::{ProtoError, WireReader};
use super::{decode_message, encode_message};
use crate::table::{Schema, TypeId};
use crate::{Object, Text, Value};

/// The first bytes of every enveloped message.
pub const PREFIX: &[u8; 4] = b"k8s\0";

/// A parsed envelope.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Envelope {
    /// `apps/v1`.
    pub api_version: Text,
    /// `Deployment`.
    pub kind: Text,
    /// The message.
    pub raw: Bytes,
    /// The message's content encoding; empty in practice.
    pub content_encoding: Text,
    /// The message's content type; empty for protobuf.
    pub content_type: Text,
}

/// Parses an envelope.
///
/// # Errors
/// Go's error.
pub fn parse_envelope(data: &Bytes) -> Result<Envelope, ProtoError> {
    if data.is_empty() {
        return Err(ProtoError::Empty);
    }
    let body = data.strip_prefix(PREFIX).ok_or(ProtoError::NoPrefix)?;
    if body.is_empty() {
        return Err(ProtoError::EmptyBody);
    }
    let mut envelope = Envelope::default();
    let text = |bytes: &[u8]| Text::lossy(data.slice_ref(bytes));
    fields("Unknown", ["TypeMeta", "Raw", "ContentEncoding", "ContentType"], body, |at, bytes| {
        match at {
            0 => fields("TypeMeta", ["APIVersion", "Kind"], bytes, |at, bytes| {
                match at {
                    0 => envelope.api_version = text(bytes),
                    _ => envelope.kind = text(bytes),
                }
                Ok(())
            })?,
            1 => envelope.raw = data.slice_ref(bytes),
            2 => envelope.content_encoding = text(bytes),
            _ => envelope.content_type = text(bytes),
        }
        Ok(())
    })?;
    Ok(envelope)
}

/// Reads a message of strings and bytes; `names` are the Go names by number.
fn fields<'a, const N: usize>(
    message: &'static str,
    names: [&str; N],
    data: &'a [u8],
    mut found: impl FnMut(usize, &'a [u8]) -> Result<(), ProtoError>,
) -> Result<(), ProtoError> {
    let mut wire = WireReader::new(data);
    while !wire.is_done() {
        let tag = wire.tag(message)?;
        match names.get(tag.number as usize - 1) {
            None => wire.skip(tag.wire)?,
            Some(_) if tag.wire == 2 => found(tag.number as usize - 1, wire.bytes()?)?,
            Some(name) => {
                return Err(ProtoError::WrongWireType { wire: tag.wire, field: (*name).to_owned() });
            }
        }
    }
    Ok(())
}

/// Puts an envelope around a message.
pub fn wrap_envelope(api_version: &str, kind: &str, raw: &[u8]) -> Vec<u8> {
    [&head(api_version, kind, raw.len()), raw, TAIL].concat()
}

/// The envelope's bytes before a message of this length.
pub(crate) fn head(api_version: &str, kind: &str, length: usize) -> Vec<u8> {
    let mut out = ReverseBuffer::new();
    out.varint(length as u64);
    out.tag(2, 2);
    let from = out.len();
    out.field(2, kind.as_bytes());
    out.field(1, api_version.as_bytes());
    out.close(1, from);
    out.bytes(PREFIX);
    out.finish()
}

/// The envelope's bytes after the message: content encoding and type, both empty.
pub(crate) const TAIL: &[u8] = &[3 << 3 | 2, 0, 4 << 3 | 2, 0];

/// The message of a watch event around an encoded object; it has no envelope itself.
pub fn watch_event(verb: &str, object: &[u8]) -> Vec<u8> {
    let mut out = ReverseBuffer::new();
    let from = out.len();
    out.field(1, object);
    out.close(2, from);
    out.field(1, verb.as_bytes());
    out.finish()
}

/// Encodes an object of type `id` in an envelope with the object's `kind` and `apiVersion`.
pub fn encode(schema: Schema, id: TypeId, object: &Object) -> Vec<u8> {
    wrap_envelope(object.api_version(), object.kind(), &encode_message(schema, id, object))
}

/// Decodes an envelope's message as an object of type `id`, and sets its `kind` and `apiVersion`.
///
/// # Errors
/// Go's error.
pub fn decode(schema: Schema, id: TypeId, envelope: &Envelope) -> Result<Object, ProtoError> {
    let mut object = decode_message(schema, id, &envelope.raw)?;
    if schema.table.type_of(id).is_kind {
        let meta = [("kind", &envelope.kind), ("apiVersion", &envelope.api_version)];
        let type_meta = meta.into_iter().filter(|(_, text)| !text.is_empty());
        let type_meta: Vec<_> =
            type_meta.map(|(name, text)| (Text::fixed(name), Value::String(text.clone()))).collect();
        object.entries.splice(0..0, type_meta);
    }
    Ok(object)
}
