//! Transcodes stored protobuf into responses without building a tree.
//!
//! Covers objects, their metadata alone, and lists; the resource version is inserted on the way.
//!
//! # Invariants
//! - The response is byte for byte that of the slow path, which decodes to a tree and encodes it.
//! - Protobuf in a form that our encoder never writes takes the slow path.

mod list;
mod resource_version;
mod special;
mod view;
mod walk;

use bytes::Bytes;

pub use list::{JsonList, ListMeta, ProtobufList};
pub use resource_version::{metadata_to_protobuf, with_resource_version};
pub use view::{MessageView, NeedsFullDecode};

use crate::proto::{self, ProtoError};
use crate::table::{Schema, TypeId};
use crate::{Object, Text, Value, json};
use walk::{TopLevel, Walk};

/// The representation of a stored object in a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Projection {
    /// The whole object, as a GET returns it.
    Object,
    /// A list item, without `kind` and `apiVersion`.
    Item,
    /// Its metadata, as a `PartialObjectMetadata`.
    Metadata,
    /// Its metadata as an item of a `PartialObjectMetadataList`, with `kind` and `apiVersion`.
    MetadataItem,
}

impl Projection {
    pub(crate) fn is_metadata(self) -> bool {
        matches!(self, Projection::Metadata | Projection::MetadataItem)
    }
}

/// Writes the JSON of a stored object of type `id`, without a trailing newline.
///
/// # Errors
/// The stored bytes are corrupt.
pub fn to_json(
    schema: Schema,
    id: TypeId,
    stored: &Bytes,
    resource_version: &str,
    shown: Projection,
    out: &mut Vec<u8>,
) -> Result<(), ProtoError> {
    let envelope = proto::parse_envelope(stored)?;
    let (kind, api_version) = match shown {
        Projection::Object => (envelope.kind.as_str(), envelope.api_version.as_str()),
        Projection::Item => ("", ""),
        Projection::Metadata | Projection::MetadataItem => ("PartialObjectMetadata", "meta.k8s.io/v1"),
    };
    let metadata_only = shown.is_metadata();
    let top = TopLevel { kind, api_version, resource_version, metadata_only };
    let from = out.len();
    if (Walk { schema, data: &envelope.raw, out, depth: 0, slots: Vec::new() }).top(id, &top).is_ok() {
        return Ok(());
    }
    out.truncate(from);
    let mut object = proto::decode_message(schema, id, &envelope.raw)?;
    slow_path(schema, id, &mut object, &top, out);
    Ok(())
}

/// Writes the JSON from a decoded tree.
fn slow_path(schema: Schema, id: TypeId, object: &mut Object, top: &TopLevel<'_>, out: &mut Vec<u8>) {
    if !top.resource_version.is_empty() {
        object.child("metadata").set(Text::fixed("resourceVersion"), Value::from(top.resource_version));
    }
    let mut shown = id;
    if top.metadata_only {
        let metadata = object.remove("metadata").unwrap_or_default();
        *object = Object::new();
        object.set(Text::fixed("metadata"), metadata);
        shown = schema.kind("meta.k8s.io", "v1", "PartialObjectMetadata").unwrap_or(id);
    }
    for (name, text) in [("kind", top.kind), ("apiVersion", top.api_version)] {
        if !text.is_empty() {
            object.set(Text::fixed(name), Value::from(text));
        }
    }
    json::write_object(schema, shown, object, out);
}

#[cfg(test)]
mod tests;
