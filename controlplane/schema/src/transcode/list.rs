//! Builds list responses in JSON and protobuf from stored objects, item by item.
//!
//! # Invariants
//! - The bytes are those of the encoded list with all items in it.

use bytes::Bytes;

use super::resource_version::{METADATA, Versioned, metadata, varint, write_field};
use super::{Projection, to_json};
use crate::proto::{self, ProtoError};
use crate::table::{Schema, TypeId};
use crate::{Object, Text, Value, json};

/// The field number of `items` in every list.
const ITEMS: u32 = 2;

/// A list's metadata.
#[derive(Clone, Debug, Default)]
pub struct ListMeta {
    /// The revision the list shows.
    pub resource_version: String,
    /// Where the next page begins; empty on the last.
    pub continue_token: String,
    /// How many items follow on later pages, if that is known.
    pub remaining: Option<i64>,
}

impl ListMeta {
    pub(super) fn object(&self) -> Object {
        let mut meta = Object::new();
        if !self.resource_version.is_empty() {
            meta.set(Text::fixed("resourceVersion"), Value::from(self.resource_version.as_str()));
        }
        if !self.continue_token.is_empty() {
            meta.set(Text::fixed("continue"), Value::from(self.continue_token.as_str()));
        }
        if let Some(remaining) = self.remaining {
            meta.set(Text::fixed("remainingItemCount"), Value::Int(remaining));
        }
        meta
    }
}

/// A list in JSON: `kind`, `apiVersion`, `metadata`, `items`.
pub struct JsonList {
    schema: Schema,
    /// The bytes after the items.
    tail: Vec<u8>,
    projection: Projection,
    out: Vec<u8>,
    is_empty: bool,
}

impl JsonList {
    /// Begins a list. `kind` is that of the list: `PodList`, `PartialObjectMetadataList`.
    pub fn new(
        schema: Schema,
        api_version: &str,
        kind: &str,
        meta: &ListMeta,
        projection: Projection,
    ) -> JsonList {
        let mut out = b"{\"kind\":".to_vec();
        json::write_string(kind, &mut out);
        out.extend_from_slice(b",\"apiVersion\":");
        json::write_string(api_version, &mut out);
        out.extend_from_slice(b",\"metadata\":");
        match schema.table().type_by_name("meta.v1", "ListMeta") {
            Some(id) => json::write_object(schema, id, &meta.object(), &mut out),
            None => out.extend_from_slice(b"{}"),
        }
        out.extend_from_slice(b",\"items\":[");
        JsonList { schema, tail: b"]}\n".to_vec(), projection, out, is_empty: true }
    }

    /// Begins a list of custom resources, which has its fields in the order of their names.
    pub fn for_custom_resources(schema: Schema, api_version: &str, kind: &str, meta: &ListMeta) -> JsonList {
        let mut out = b"{\"apiVersion\":".to_vec();
        json::write_string(api_version, &mut out);
        out.extend_from_slice(b",\"items\":[");
        let mut tail = b"],\"kind\":".to_vec();
        json::write_string(kind, &mut tail);
        tail.extend_from_slice(b",\"metadata\":");
        let mut metadata = meta.object();
        // To Go this is a map, so the empty token is not omitted.
        metadata.set(Text::fixed("continue"), Value::from(meta.continue_token.as_str()));
        json::write_any(&Value::Object(metadata), &mut tail);
        tail.extend_from_slice(b"}\n");
        JsonList { schema, tail, projection: Projection::Object, out, is_empty: true }
    }

    /// Adds a stored object of type `id`.
    ///
    /// # Errors
    /// The stored bytes are corrupt; the list is unchanged.
    pub fn push(&mut self, id: TypeId, stored: &Bytes, resource_version: &str) -> Result<(), ProtoError> {
        let before = self.out.len();
        if !self.is_empty {
            self.out.push(b',');
        }
        let pushed = to_json(self.schema, id, stored, resource_version, self.projection, &mut self.out);
        match pushed {
            Ok(()) => self.is_empty = false,
            Err(_) => self.out.truncate(before),
        }
        pushed
    }

    /// Adds an object of type `id` as it is.
    pub fn push_object(&mut self, id: TypeId, object: &Object) {
        if !self.is_empty {
            self.out.push(b',');
        }
        self.is_empty = false;
        json::write_object(self.schema, id, object, &mut self.out);
    }

    /// Drops the list's header, to continue after items that were written elsewhere.
    pub fn skip_header(&mut self) {
        self.out.clear();
        self.is_empty = false;
    }

    /// The pending output. A large list is sent in chunks, and this buffer can be reused for each.
    pub fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.out
    }

    /// The remaining output, with the API server's trailing newline.
    pub fn finish(mut self) -> Vec<u8> {
        self.out.append(&mut self.tail);
        self.out
    }
}

/// A list in protobuf. It begins with its length, so a streamed list is written twice, first to measure it.
pub struct ProtobufList {
    schema: Schema,
    api_version: String,
    kind: String,
    projection: Projection,
    out: Vec<u8>,
    has_begun: bool,
}

impl ProtobufList {
    /// Begins a list.
    pub fn new(
        schema: Schema,
        api_version: &str,
        kind: &str,
        meta: &ListMeta,
        projection: Projection,
    ) -> ProtobufList {
        let mut out = Vec::new();
        if let Some(id) = schema.table().type_by_name("meta.v1", "ListMeta") {
            let meta = proto::encode_message(schema, id, &meta.object());
            varint(1 << 3 | 2, &mut out);
            varint(meta.len() as u64, &mut out);
            out.extend_from_slice(&meta);
        }
        let (api_version, kind) = (api_version.to_owned(), kind.to_owned());
        ProtobufList { schema, api_version, kind, projection, out, has_begun: false }
    }

    /// Prepends the envelope's header, before any item is added. `length` is the total that passed through
    /// [`Self::buffer`] when the same list was measured.
    pub fn begin(&mut self, length: usize) {
        self.out.splice(0..0, proto::head(&self.api_version, &self.kind, length));
        self.has_begun = true;
    }

    /// The pending output.
    pub fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.out
    }

    /// Adds a stored object of type `id`.
    ///
    /// # Errors
    /// The stored bytes are corrupt; the list is unchanged.
    pub fn push(&mut self, id: TypeId, stored: &Bytes, resource_version: &str) -> Result<(), ProtoError> {
        let message = proto::parse_envelope(stored)?.raw;
        let held_metadata;
        let item = if self.projection.is_metadata() {
            held_metadata = metadata(self.schema, id, &message)?;
            Versioned::at(&held_metadata, METADATA, resource_version)?
        } else {
            Versioned::new(self.schema, id, &message, resource_version)?
        };
        write_field(ITEMS, &item, &mut self.out);
        Ok(())
    }

    /// Adds an object of type `id` as it is.
    pub fn push_object(&mut self, id: TypeId, object: &Object) {
        let item = proto::encode_message(self.schema, id, object);
        varint(u64::from(ITEMS) << 3 | 2, &mut self.out);
        varint(item.len() as u64, &mut self.out);
        self.out.extend_from_slice(&item);
    }

    /// The list in its envelope, or what is left of it.
    pub fn finish(mut self) -> Vec<u8> {
        if !self.has_begun {
            return proto::wrap_envelope(&self.api_version, &self.kind, &self.out);
        }
        self.out.extend_from_slice(proto::TAIL);
        self.out
    }
}
