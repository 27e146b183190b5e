//! Builds the documents on demand and caches them compressed.
//!
//! # Invariants
//! - A document is written into a compressor, never held as text.
//! - A document's ETag is the hash of its JSON in both formats, as upstream, whose hash is longer.
//!
//! Cost: all cached documents together take less than a megabyte.
//!
//! Source: kube-openapi `pkg/handler`, `pkg/handler3`.

use std::fmt;
use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use flate2::read::GzDecoder;
use keelson_schema::Schema;
use keelson_schema::table::TypeId;
use parking_lot::Mutex;
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};

use crate::custom::{self, Defined};
use crate::document::{self, Part, Sink};
use crate::gnostic::{self, Encoder};
use crate::merge;
use crate::packed::{self, Text, Whole};

/// A resource or subresource that is served.
#[derive(Clone, Debug)]
pub struct Resource {
    /// `pods`, `pods/status`.
    pub name: &'static str,
    /// Group, version and kind of its objects.
    pub kind: [&'static str; 3],
    /// The type of its objects.
    pub id: TypeId,
    /// Whether its objects live in a namespace.
    pub namespaced: bool,
    /// Its verbs, comma-separated.
    pub verbs: &'static str,
    /// Whether a delete is documented as returning the object rather than a Status.
    pub is_returned: bool,
}

/// A version of a group.
#[derive(Clone, Debug)]
pub struct Version {
    /// The group, empty for the core one.
    pub group: &'static str,
    /// Its name.
    pub name: &'static str,
    /// Its resources and subresources.
    pub resources: Vec<Resource>,
}

/// A group.
#[derive(Clone, Debug)]
pub struct Group {
    /// Its name, empty for the core one.
    pub name: &'static str,
    /// Its versions.
    pub versions: Vec<Version>,
}

/// A document's encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Form {
    /// JSON
    Json,
    /// gnostic's protobuf
    Protobuf,
}

/// A document.
#[derive(Clone, Debug)]
pub struct Document {
    /// The hash of its JSON.
    pub tag: Arc<str>,
    /// Its bytes, compressed by gzip.
    pub packed: Bytes,
    /// The uncompressed size in bytes.
    pub length: usize,
}

impl Document {
    pub(crate) fn new(tag: &str, whole: Whole) -> Document {
        Document { tag: tag.into(), packed: whole.packed, length: whole.length }
    }

    /// The bytes for a client that does not accept gzip.
    pub fn unpacked(&self) -> Bytes {
        let mut out = Vec::with_capacity(self.length);
        let read = GzDecoder::new(&*self.packed).read_to_end(&mut out);
        debug_assert_eq!(read.ok(), Some(self.length), "we compressed it");
        out.into()
    }
}

pub struct Publisher {
    pub(crate) schema: Schema,
    /// The server version: `v1.37.0`.
    pub(crate) version: String,
    pub(crate) groups: Vec<Group>,
    /// Locked while a document is built, so that concurrent requests wait for one build.
    kept: Mutex<Vec<Held>>,
    /// The v2 documents with the current CRDs.
    grown: Mutex<Vec<(Form, Document)>>,
    /// The same, merged with the current aggregated APIs.
    merged: Mutex<Vec<(Form, Document)>>,
}

#[derive(Clone)]
struct Held {
    /// Empty for the document of version 2.
    name: String,
    form: Form,
    tag: Arc<str>,
    whole: Whole,
}

impl Held {
    fn document(&self) -> Document {
        Document { tag: Arc::clone(&self.tag), packed: self.whole.packed.clone(), length: self.whole.length }
    }
}

impl Publisher {
    /// A publisher for the served groups.
    pub fn new(schema: Schema, version: String, groups: Vec<Group>) -> Publisher {
        Publisher {
            schema,
            version,
            groups,
            kept: Mutex::default(),
            grown: Mutex::default(),
            merged: Mutex::default(),
        }
    }

    /// The v3 discovery document: each document's URL, with its hash.
    pub fn index(&self) -> Bytes {
        let mut paths = Map::new();
        for part in self.parts() {
            let name = part.name();
            if let Some(document) = self.v3(&name, Form::Json) {
                let address = format!("/openapi/v3/{name}?hash={}", document.tag);
                paths.insert(name, json!({ "serverRelativeURL": address }));
            }
        }
        json!({ "paths": paths }).to_string().into()
    }

    /// A document of version 3 by its name: `api/v1`, `apis/apps/v1`, `version`.
    pub fn v3(&self, name: &str, form: Form) -> Option<Document> {
        let part = self.parts().find(|part| part.name() == name)?;
        let held = self.held(name, form, &|out| document::v3(self, part, out), &gnostic::v3::DOCUMENT);
        Some(held.document())
    }

    /// The document of version 2.
    pub fn v2(&self, form: Form) -> Document {
        self.held_v2(form).document()
    }

    /// The v2 document with CRDs. `state` changes whenever they do; only then is `crds` called.
    pub fn v2_with(&self, form: Form, state: &str, defined: impl FnOnce() -> Vec<Defined>) -> Document {
        let held = self.held_v2(form);
        let tag = packed::tag(Sha256::new().chain_update(&*held.tag).chain_update(state));
        let mut grown = self.grown.lock();
        if let Some(found) = known(&mut grown, form, &tag) {
            return found;
        }
        let more = match form {
            Form::Json => {
                let mut text = Text::added();
                custom::v2(self.schema, &defined(), &mut text);
                text.finish().0
            }
            Form::Protobuf => {
                let mut encoder = Encoder::new(&gnostic::v2::DOCUMENT);
                custom::v2(self.schema, &defined(), &mut encoder);
                vec![packed::part(&encoder.bytes)]
            }
        };
        let made = Document::new(&tag, packed::with(&held.whole.parts, &more));
        grown.push((form, made.clone()));
        made
    }

    /// The v2 document `own`, in JSON, merged with those of aggregated API servers. `state` changes whenever they do; only
    /// then is `others` called. The whole document is in memory while it is built.
    pub fn v2_merged(
        &self,
        form: Form,
        own: &Document,
        state: &str,
        others: impl FnOnce() -> Vec<Arc<Value>>,
    ) -> Document {
        let tag = merged_tag(own, state);
        let mut merged = self.merged.lock();
        if let Some(found) = known(&mut merged, form, &tag) {
            return found;
        }
        let mut document: Value = serde_json::from_slice(&own.unpacked()).unwrap_or_default();
        others().iter().for_each(|other| merge::merge(&mut document, other));
        let parts = match form {
            Form::Json => {
                let mut text = Text::new();
                merge::write(&document, &mut text);
                text.finish().0
            }
            Form::Protobuf => {
                let mut encoder = Encoder::new(&gnostic::v2::DOCUMENT);
                merge::write(&document, &mut encoder);
                vec![packed::part(&encoder.bytes)]
            }
        };
        let made = Document::new(&tag, packed::join(parts.iter()));
        merged.push((form, made.clone()));
        made
    }

    /// The merged document, if it is cached for these inputs.
    pub fn v2_merged_before(&self, form: Form, own: &Document, state: &str) -> Option<Document> {
        known(&mut self.merged.lock(), form, &merged_tag(own, state))
    }

    fn held_v2(&self, form: Form) -> Held {
        self.held("", form, &|out| document::v2(self, out), &gnostic::v2::DOCUMENT)
    }

    /// The web services, each of which has a v3 document.
    pub(crate) fn parts(&self) -> impl Iterator<Item = Part<'_>> {
        let named = self.groups.iter().filter(|group| !group.name.is_empty()).map(Part::Group);
        let versions = self.groups.iter().flat_map(|group| &group.versions).map(Part::Version);
        [Part::Core, Part::Groups, Part::Program].into_iter().chain(named).chain(versions)
    }

    fn held(
        &self,
        name: &str,
        form: Form,
        write: &dyn Fn(&mut dyn Sink),
        outline: &'static gnostic::Message,
    ) -> Held {
        let mut kept = self.kept.lock();
        let known =
            |kept: &[Held], form| kept.iter().find(|held| held.name == name && held.form == form).cloned();
        if let Some(found) = known(&kept, form) {
            return found;
        }
        let json = known(&kept, Form::Json).unwrap_or_else(|| {
            let mut text = Text::new();
            write(&mut text);
            let (parts, tag) = text.finish();
            let whole = packed::join(parts.iter());
            let made = Held { name: name.to_owned(), form: Form::Json, tag: tag.into(), whole };
            kept.push(made.clone());
            made
        });
        if form == Form::Json {
            return json;
        }
        let mut encoder = Encoder::new(outline);
        write(&mut encoder);
        let whole = packed::join([packed::part(&encoder.bytes)].iter());
        let made = Held { form, whole, ..json };
        kept.push(made.clone());
        made
    }
}

fn merged_tag(own: &Document, state: &str) -> String {
    packed::tag(Sha256::new().chain_update(&*own.tag).chain_update(state))
}

/// The cached document with this format and ETag. Evicts those with another ETag.
fn known(made: &mut Vec<(Form, Document)>, form: Form, tag: &str) -> Option<Document> {
    made.retain(|(_, found)| &*found.tag == tag);
    made.iter().find(|(known, _)| *known == form).map(|(_, found)| found.clone())
}

impl fmt::Debug for Publisher {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Publisher").field("version", &self.version).finish_non_exhaustive()
    }
}
