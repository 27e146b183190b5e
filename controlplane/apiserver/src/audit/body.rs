//! Decodes response bodies for audit events.
//!
//! # Invariants
//! - A response in any encoding is logged as JSON.
//! - An undecodable body is omitted.

use bytes::Bytes;
use keelson_schema::codec::{self, Format};
use keelson_schema::{Object, Schema, Value, json, proto};

/// The fields of a Status that are logged; all are short.
const OF_STATUS: [&str; 5] = ["status", "message", "reason", "details", "code"];
/// The prefix of a JSON object, compact or indented, that contains its `kind`.
const HEAD_BYTES: usize = 64;

fn format(media_type: &str) -> Option<Format> {
    let name = media_type.split(';').next().unwrap_or_default().trim();
    [Format::Json, Format::Yaml, Format::Protobuf].into_iter().find(|format| format.media_type() == name)
}

fn has_early(body: &[u8], word: &[u8]) -> bool {
    body[..body.len().min(HEAD_BYTES)].windows(word.len()).any(|found| found == word)
}

/// The body as a Status, if it is one.
pub(super) fn status(schema: Schema, media_type: &str, body: &Bytes) -> Option<Object> {
    let format = format(media_type)?;
    let is_one = match format {
        Format::Json => has_early(body, b"\"Status\""),
        Format::Protobuf => proto::parse_envelope(body).is_ok_and(|envelope| *envelope.kind == *"Status"),
        Format::Yaml => body.split(|byte| *byte == b'\n').any(|line| line == b"kind: Status"),
    };
    if !is_one {
        return None;
    }
    let decoded = codec::decode(schema, format, body, None, false).ok()?;
    if decoded.meta.kind != "Status" {
        return None;
    }
    let mut status = Object::new();
    for name in OF_STATUS {
        if let Some(value) = decoded.object.get(name) {
            status.set(name, value.clone());
        }
    }
    Some(status)
}

/// A body as JSON.
pub(super) fn as_json(
    schema: Schema,
    media_type: &str,
    body: &Bytes,
    with_managed_fields: bool,
) -> Option<Bytes> {
    let format = format(media_type)?;
    if format == Format::Json && with_managed_fields {
        // Documents such as the version or OpenAPI are not API objects.
        return has_early(body, b"\"kind\"").then(|| body.clone());
    }
    let mut decoded = codec::decode(schema, format, body, None, false).ok()?;
    if !with_managed_fields {
        strip_managed_fields(&mut decoded.object);
        for item in decoded.object.get_mut("items").and_then(items).into_iter().flatten() {
            item.as_object_mut().into_iter().for_each(strip_managed_fields);
        }
    }
    let mut text = Vec::new();
    json::write_object(schema, decoded.id, &decoded.object, &mut text);
    Some(text.into())
}

fn items(value: &mut Value) -> Option<&mut Vec<Value>> {
    if let Value::List(items) = value { Some(items) } else { None }
}

pub(super) fn strip_managed_fields(object: &mut Object) {
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.remove("managedFields");
    }
}
