//! Encoding of stored objects for responses, without decoding them where possible.
//!
//! # Invariants
//! - Passing stored bytes through gives exactly the bytes that decoding, defaulting and encoding would give.
//! - A value is passed through only after that was verified once (`CanonicalCache`). Partial metadata has no defaults and needs
//!   no verification.

use std::sync::Arc;

use bytes::Bytes;
use keelson_kinds::convert;
use keelson_schema::codec::{self, Format};
use keelson_schema::table::TypeId;
use keelson_schema::transcode::{self, Projection};
use keelson_schema::{Object, Schema, Text, Value, json, proto};
use memchr::memmem;

use super::partial_metadata;
use super::table::TableConverter;
use crate::StatusError;
use crate::canonical_cache::CanonicalCache;
use crate::catalog::Kind;
use crate::request::negotiation::Shape;
use crate::response::Negotiated;
use crate::rest::Call;
use crate::storage_codec;
use crate::store::StoredObject;

/// Encodes stored objects in a request's version and negotiated format.
pub(in crate::rest) struct Encoder {
    pub(in crate::rest) schema: Schema,
    pub(in crate::rest) kind: Kind,
    /// The type of the objects.
    pub(in crate::rest) id: TypeId,
    /// The stored kind, and the `apiVersion` in its envelope.
    stored: Kind,
    stored_version: String,
    pub(in crate::rest) stored_id: TypeId,
    pub(in crate::rest) negotiated: Negotiated,
    canonical: Arc<CanonicalCache>,
    /// Set if each object is sent as a table of its own.
    pub(in crate::rest) tables: Option<TableConverter>,
}

impl Call<'_> {
    pub(in crate::rest) fn encoder(&self, negotiated: &Negotiated) -> Encoder {
        let (schema, stored) = (self.schema, self.stored.kind);
        Encoder {
            schema,
            kind: self.parent.kind,
            id: self.id,
            stored,
            stored_version: stored.api_version(),
            stored_id: schema.kind(stored.group, stored.version, stored.kind).unwrap_or(self.id),
            negotiated: negotiated.clone(),
            canonical: self.server.canonical.clone(),
            tables: None,
        }
    }
}

impl Encoder {
    /// The decoded and defaulted object. An error names its key.
    pub(in crate::rest) fn object(&self, stored: &StoredObject) -> Result<Object, StatusError> {
        storage_codec::decode(self.schema, stored, self.kind)
    }

    /// Writes an object with this resource version: JSON without a line end, or protobuf in its envelope.
    ///
    /// # Errors
    /// As for [`Encoder::object`].
    pub(in crate::rest) fn write(
        &self,
        stored: &StoredObject,
        version: u64,
        out: &mut Vec<u8>,
    ) -> Result<(), StatusError> {
        if let Some(shown) = self.passthrough(stored)
            && self.transcode(stored, &version.to_string(), shown, out)
        {
            return Ok(());
        }
        let mut object = self.object(stored)?;
        self.record_if_canonical(stored, &mut object);
        object.child("metadata").set("resourceVersion", Value::from(version.to_string().as_str()));
        self.write_object(&object, out);
        Ok(())
    }

    /// Whether the stored bytes can be served without decoding them, and as what.
    pub(in crate::rest) fn passthrough(&self, stored: &StoredObject) -> Option<Projection> {
        let shown = match &self.negotiated.accepted.shape {
            None => Projection::Object,
            Some((Shape::PartialObjectMetadata | Shape::PartialObjectMetadataList, version))
                if version == "v1" =>
            {
                Projection::Metadata
            }
            Some(_) => return None,
        };
        let envelope = proto::parse_envelope(&stored.value).ok()?;
        let is_known = *envelope.kind == *self.stored.kind && *envelope.api_version == *self.stored_version;
        let is_whole = shown == Projection::Object;
        let is_shown = |name: &&str| memmem::find(&stored.value, name.as_bytes()).is_some();
        let fits = is_known
            && if is_whole {
                self.stored == self.kind && self.canonical.contains(stored)
            } else {
                !convert::round_trip_annotations(self.kind.kind).iter().any(is_shown)
            };
        (fits && self.negotiated.accepted.format != Format::Yaml).then_some(shown)
    }

    /// False if the bytes cannot be transcoded and have to be decoded.
    fn transcode(&self, stored: &StoredObject, version: &str, shown: Projection, out: &mut Vec<u8>) -> bool {
        let (schema, id, from) = (self.schema, self.stored_id, out.len());
        let written = match (self.negotiated.accepted.format, shown) {
            (Format::Json, _) => transcode::to_json(schema, id, &stored.value, version, shown, out),
            (_, Projection::Object) => transcode::with_resource_version(schema, id, &stored.value, version)
                .map(|object| out.extend_from_slice(&object)),
            _ => transcode::metadata_to_protobuf(schema, id, &stored.value, version)
                .map(|object| out.extend_from_slice(&object)),
        };
        if written.is_err() {
            out.truncate(from);
        }
        written.is_ok()
    }

    /// Records a value as canonical if its object encodes to the stored bytes.
    pub(in crate::rest) fn record_if_canonical(&self, kept: &StoredObject, object: &mut Object) {
        if self.stored != self.kind || !kept.value.starts_with(proto::PREFIX) {
            return;
        }
        let version = object.child("metadata").remove("resourceVersion");
        // Nested objects carry their kind only in JSON, so equal protobuf bytes do not suffice.
        let is_complete = || {
            let stored = codec::decode(self.schema, Format::Protobuf, &kept.value, None, false);
            stored.is_ok_and(|mut stored| {
                storage_codec::set_type_meta(&mut stored.object, self.kind);
                stored.object == *object
            })
        };
        if codec::encode(self.schema, Format::Protobuf, self.id, object) == kept.value && is_complete() {
            self.canonical.insert(kept);
        }
        if let Some(version) = version {
            object.child("metadata").set("resourceVersion", version);
        }
    }

    /// Writes an object: JSON without a line end, or protobuf in its envelope.
    pub(in crate::rest) fn write_object(&self, object: &Object, out: &mut Vec<u8>) {
        match (self.negotiated.shape(), &self.tables) {
            (_, Some(tables)) => {
                let (id, table) = tables.convert_object(object);
                self.encode(id, &table, out);
            }
            (Some(Shape::PartialObjectMetadata), None) => {
                let (id, partial) = partial_metadata::object(self.schema, &self.negotiated, object);
                self.encode(id, &partial, out);
            }
            _ => self.encode(self.id, object, out),
        }
    }

    /// Writes an object of any type.
    pub(in crate::rest) fn encode(&self, id: TypeId, object: &Object, out: &mut Vec<u8>) {
        match self.negotiated.accepted.format {
            Format::Json => json::write_object(self.schema, id, object, out),
            format => out.extend_from_slice(&codec::encode(self.schema, format, id, object)),
        }
    }
}

/// Everything besides the change that determines the bytes of a watch event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EventEncoding {
    verb: &'static str,
    id: TypeId,
    format: Format,
    shape: Option<(Shape, String)>,
}

impl Encoder {
    /// None if events differ from watch to watch and cannot be shared.
    pub(in crate::rest) fn event_encoding(&self, verb: &'static str) -> Option<EventEncoding> {
        let accepted = &self.negotiated.accepted;
        let is_shared = matches!(accepted.shape, None | Some((Shape::PartialObjectMetadata, _)));
        let shape = accepted.shape.clone();
        is_shared.then_some(EventEncoding { verb, id: self.id, format: accepted.format, shape })
    }

    /// Frames an encoded object as a watch event: a line of JSON, or a length-prefixed message.
    pub(in crate::rest) fn event(&self, verb: &str, write: impl FnOnce(&mut Vec<u8>)) -> Bytes {
        if self.negotiated.accepted.format == Format::Protobuf {
            let mut object = Vec::new();
            write(&mut object);
            let message = proto::watch_event(verb, &object);
            let length = u32::try_from(message.len()).expect("an object is smaller than 4 GiB");
            return [&length.to_be_bytes()[..], &message].concat().into();
        }
        let mut line = format!("{{\"type\":\"{verb}\",\"object\":").into_bytes();
        write(&mut line);
        line.extend_from_slice(b"}\n");
        line.into()
    }

    /// The object of a bookmark: a revision and nothing else.
    pub(in crate::rest) fn bookmark(&self, revision: u64, ends_initial: bool) -> Object {
        let mut object = Object::new();
        storage_codec::set_type_meta(&mut object, self.kind);
        if !self.schema.table().type_of(self.id).is_open {
            convert::blank(self.kind.kind, &mut object);
        }
        let metadata = object.child("metadata");
        metadata.set("resourceVersion", Value::from(revision.to_string().as_str()));
        if ends_initial {
            metadata
                .child("annotations")
                .set(Text::fixed(crate::rest::watch::INITIAL_EVENTS_END), Value::from("true"));
        }
        object
    }
}
