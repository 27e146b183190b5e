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
use keelson_schema::transcode::{self, Shown};
use keelson_schema::{Object, Schema, Text, Value, json, proto};
use memchr::memmem;

use super::partial_metadata;
use super::table::Tables;
use crate::Refusal;
use crate::answer::Wanted;
use crate::catalog::Kind;
use crate::kept;
use crate::marks::Marks;
use crate::request::media::Shape;
use crate::rest::Call;
use crate::store::Kept;

/// Encodes stored objects in a request's version and negotiated format.
pub(in crate::rest) struct View {
    pub(in crate::rest) schema: Schema,
    pub(in crate::rest) kind: Kind,
    /// The type of the objects.
    pub(in crate::rest) id: TypeId,
    /// The stored kind, and the `apiVersion` in its envelope.
    stored: Kind,
    stored_version: String,
    pub(in crate::rest) stored_id: TypeId,
    pub(in crate::rest) wanted: Wanted,
    marks: Arc<Marks>,
    /// Set if each object is sent as a table of its own.
    pub(in crate::rest) tables: Option<Tables>,
}

impl Call<'_> {
    pub(in crate::rest) fn view(&self, wanted: &Wanted) -> View {
        let (schema, stored) = (self.schema, self.stored.kind);
        View {
            schema,
            kind: self.whole.kind,
            id: self.id,
            stored,
            stored_version: stored.api_version(),
            stored_id: schema.kind(stored.group, stored.version, stored.kind).unwrap_or(self.id),
            wanted: wanted.clone(),
            marks: self.server.marks.clone(),
            tables: None,
        }
    }
}

impl View {
    /// The decoded and defaulted object. An error names its key.
    pub(in crate::rest) fn object(&self, kept: &Kept) -> Result<Object, Refusal> {
        kept::open(self.schema, kept, self.kind)
    }

    /// Writes an object with this resource version: JSON without a line end, or protobuf in its envelope.
    ///
    /// # Errors
    /// As for [`View::object`].
    pub(in crate::rest) fn write(&self, kept: &Kept, version: u64, out: &mut Vec<u8>) -> Result<(), Refusal> {
        if let Some(shown) = self.straight(kept)
            && self.transcode(kept, &version.to_string(), shown, out)
        {
            return Ok(());
        }
        let mut object = self.object(kept)?;
        self.prove(kept, &mut object);
        object.child("metadata").set("resourceVersion", Value::from(version.to_string().as_str()));
        self.write_object(&object, out);
        Ok(())
    }

    /// Whether the stored bytes can be served without decoding them, and as what.
    pub(in crate::rest) fn straight(&self, kept: &Kept) -> Option<Shown> {
        let shown = match &self.wanted.accepted.shape {
            None => Shown::Whole,
            Some((Shape::PartialObjectMetadata | Shape::PartialObjectMetadataList, version))
                if version == "v1" =>
            {
                Shown::Metadata
            }
            Some(_) => return None,
        };
        let envelope = proto::open(&kept.value).ok()?;
        let is_known = *envelope.kind == *self.stored.kind && *envelope.api_version == *self.stored_version;
        let is_whole = shown == Shown::Whole;
        let is_shown = |name: &&str| memmem::find(&kept.value, name.as_bytes()).is_some();
        let fits = is_known
            && if is_whole {
                self.stored == self.kind && self.marks.has(kept)
            } else {
                !convert::annotated(self.kind.kind).iter().any(is_shown)
            };
        (fits && self.wanted.accepted.format != Format::Yaml).then_some(shown)
    }

    /// False if the bytes cannot be transcoded and have to be decoded.
    fn transcode(&self, kept: &Kept, version: &str, shown: Shown, out: &mut Vec<u8>) -> bool {
        let (schema, id, from) = (self.schema, self.stored_id, out.len());
        let written = match (self.wanted.accepted.format, shown) {
            (Format::Json, _) => transcode::to_json(schema, id, &kept.value, version, shown, out),
            (_, Shown::Whole) => transcode::with_resource_version(schema, id, &kept.value, version)
                .map(|object| out.extend_from_slice(&object)),
            _ => transcode::metadata_to_protobuf(schema, id, &kept.value, version)
                .map(|object| out.extend_from_slice(&object)),
        };
        if written.is_err() {
            out.truncate(from);
        }
        written.is_ok()
    }

    /// Records a value as canonical if its object encodes to the stored bytes.
    pub(in crate::rest) fn prove(&self, kept: &Kept, object: &mut Object) {
        if self.stored != self.kind || !kept.value.starts_with(proto::PREFIX) {
            return;
        }
        let version = object.child("metadata").remove("resourceVersion");
        // Nested objects carry their kind only in JSON, so equal protobuf bytes do not suffice.
        let is_complete = || {
            let stored = codec::decode(self.schema, Format::Protobuf, &kept.value, None, false);
            stored.is_ok_and(|mut stored| {
                kept::dress(&mut stored.object, self.kind);
                stored.object == *object
            })
        };
        if codec::encode(self.schema, Format::Protobuf, self.id, object) == kept.value && is_complete() {
            self.marks.add(kept);
        }
        if let Some(version) = version {
            object.child("metadata").set("resourceVersion", version);
        }
    }

    /// Writes an object: JSON without a line end, or protobuf in its envelope.
    pub(in crate::rest) fn write_object(&self, object: &Object, out: &mut Vec<u8>) {
        match (self.wanted.shape(), &self.tables) {
            (_, Some(tables)) => {
                let (id, table) = tables.of_one(object);
                self.encode(id, &table, out);
            }
            (Some(Shape::PartialObjectMetadata), None) => {
                let (id, partial) = partial_metadata::object(self.schema, &self.wanted, object);
                self.encode(id, &partial, out);
            }
            _ => self.encode(self.id, object, out),
        }
    }

    /// Writes an object of any type.
    pub(in crate::rest) fn encode(&self, id: TypeId, object: &Object, out: &mut Vec<u8>) {
        match self.wanted.accepted.format {
            Format::Json => json::write_object(self.schema, id, object, out),
            format => out.extend_from_slice(&codec::encode(self.schema, format, id, object)),
        }
    }
}

/// Everything besides the change that determines the bytes of a watch event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Form {
    verb: &'static str,
    id: TypeId,
    format: Format,
    shape: Option<(Shape, String)>,
}

impl View {
    /// None if events differ from watch to watch and cannot be shared.
    pub(in crate::rest) fn form(&self, verb: &'static str) -> Option<Form> {
        let accepted = &self.wanted.accepted;
        let is_shared = matches!(accepted.shape, None | Some((Shape::PartialObjectMetadata, _)));
        let shape = accepted.shape.clone();
        is_shared.then_some(Form { verb, id: self.id, format: accepted.format, shape })
    }

    /// Frames an encoded object as a watch event: a line of JSON, or a length-prefixed message.
    pub(in crate::rest) fn event(&self, verb: &str, write: impl FnOnce(&mut Vec<u8>)) -> Bytes {
        if self.wanted.accepted.format == Format::Protobuf {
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
        kept::dress(&mut object, self.kind);
        if !self.schema.table().type_of(self.id).is_open {
            convert::blank(self.kind.kind, &mut object);
        }
        let metadata = object.child("metadata");
        metadata.set("resourceVersion", Value::from(revision.to_string().as_str()));
        if ends_initial {
            metadata
                .child("annotations")
                .set(Text::fixed(crate::rest::watch::INITIAL_END), Value::from("true"));
        }
        object
    }
}
