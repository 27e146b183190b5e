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

use crate::custom::V2Fragment;
use crate::document::{self, Sink, WebService};
use crate::gnostic::{self, Encoder};
use crate::gzip::{self, Gzipped, JsonWriter};
use crate::merge;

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
    pub returns_deleted_object: bool,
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
pub enum DocumentFormat {
    /// JSON
    Json,
    /// gnostic's protobuf
    Protobuf,
}

/// A document.
#[derive(Clone, Debug)]
pub struct Document {
    /// The hash of its JSON.
    pub etag: Arc<str>,
    /// Its bytes, compressed by gzip.
    pub gzipped: Bytes,
    /// The uncompressed size in bytes.
    pub length: usize,
}

impl Document {
    pub(crate) fn new(tag: &str, whole: Gzipped) -> Document {
        Document { etag: tag.into(), gzipped: whole.compressed, length: whole.length }
    }

    /// The bytes for a client that does not accept gzip.
    pub fn decompressed(&self) -> Bytes {
        let mut out = Vec::with_capacity(self.length);
        let read = GzDecoder::new(&*self.gzipped).read_to_end(&mut out);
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
    cache: Mutex<Vec<CachedDocument>>,
    /// The v2 documents with the current CRDs.
    with_crds: Mutex<Vec<(DocumentFormat, Document)>>,
    /// The same, merged with the current aggregated APIs.
    merged: Mutex<Vec<(DocumentFormat, Document)>>,
}

#[derive(Clone)]
struct CachedDocument {
    /// Empty for the document of version 2.
    name: String,
    format: DocumentFormat,
    etag: Arc<str>,
    whole: Gzipped,
}

impl CachedDocument {
    fn document(&self) -> Document {
        Document {
            etag: Arc::clone(&self.etag),
            gzipped: self.whole.compressed.clone(),
            length: self.whole.length,
        }
    }
}

impl Publisher {
    /// A publisher for the served groups.
    pub fn new(schema: Schema, version: String, groups: Vec<Group>) -> Publisher {
        Publisher {
            schema,
            version,
            groups,
            cache: Mutex::default(),
            with_crds: Mutex::default(),
            merged: Mutex::default(),
        }
    }

    /// The v3 discovery document: each document's URL, with its hash.
    pub fn index(&self) -> Bytes {
        let mut paths = Map::new();
        for part in self.web_services() {
            let name = part.name();
            if let Some(document) = self.v3(&name, DocumentFormat::Json) {
                let address = format!("/openapi/v3/{name}?hash={}", document.etag);
                paths.insert(name, json!({ "serverRelativeURL": address }));
            }
        }
        json!({ "paths": paths }).to_string().into()
    }

    /// A document of version 3 by its name: `api/v1`, `apis/apps/v1`, `version`.
    pub fn v3(&self, name: &str, format: DocumentFormat) -> Option<Document> {
        let part = self.web_services().find(|part| part.name() == name)?;
        let cached =
            self.get_or_build(name, format, &|out| document::v3(self, part, out), &gnostic::v3::DOCUMENT);
        Some(cached.document())
    }

    /// The document of version 2.
    pub fn v2(&self, format: DocumentFormat) -> Document {
        self.get_or_build_v2(format).document()
    }

    /// The v2 document with CRDs, whose fragments have the same format. `state` changes whenever they do.
    pub fn v2_with_crds(&self, format: DocumentFormat, state: &str, crds: &[V2Fragment]) -> Document {
        let cached = self.get_or_build_v2(format);
        let tag = gzip::etag(Sha256::new().chain_update(&*cached.etag).chain_update(state));
        let mut grown = self.with_crds.lock();
        if let Some(found) = known(&mut grown, format, &tag) {
            return found;
        }
        let more = crds.iter().flat_map(|fragment| fragment.0.iter());
        let made = Document::new(&tag, gzip::splice(&cached.whole.parts, &more));
        grown.push((format, made.clone()));
        made
    }

    /// The v2 document `own`, in JSON, merged with those of aggregated API servers. `state` changes whenever they do; only
    /// then is `others` called. The whole document is in memory while it is built.
    pub fn v2_merged(
        &self,
        format: DocumentFormat,
        own: &Document,
        state: &str,
        others: impl FnOnce() -> Vec<Arc<Value>>,
    ) -> Document {
        let tag = merged_tag(own, state);
        let mut merged = self.merged.lock();
        if let Some(found) = known(&mut merged, format, &tag) {
            return found;
        }
        let mut document: Value = serde_json::from_slice(&own.decompressed()).unwrap_or_default();
        others().iter().for_each(|other| merge::merge(&mut document, other));
        let parts = match format {
            DocumentFormat::Json => {
                let mut text = JsonWriter::new();
                merge::write(&document, &mut text);
                text.finish().0
            }
            DocumentFormat::Protobuf => {
                let mut encoder = Encoder::new(&gnostic::v2::DOCUMENT);
                merge::write(&document, &mut encoder);
                vec![gzip::part(&encoder.bytes)]
            }
        };
        let made = Document::new(&tag, gzip::join(parts.iter()));
        merged.push((format, made.clone()));
        made
    }

    /// The merged document, if it is cached for these inputs.
    pub fn v2_merged_cached(&self, format: DocumentFormat, own: &Document, state: &str) -> Option<Document> {
        known(&mut self.merged.lock(), format, &merged_tag(own, state))
    }

    fn get_or_build_v2(&self, format: DocumentFormat) -> CachedDocument {
        self.get_or_build("", format, &|out| document::v2(self, out), &gnostic::v2::DOCUMENT)
    }

    /// The web services, each of which has a v3 document.
    pub(crate) fn web_services(&self) -> impl Iterator<Item = WebService<'_>> {
        let named = self.groups.iter().filter(|group| !group.name.is_empty()).map(WebService::Group);
        let versions = self.groups.iter().flat_map(|group| &group.versions).map(WebService::Version);
        [WebService::Core, WebService::Groups, WebService::ServerVersion]
            .into_iter()
            .chain(named)
            .chain(versions)
    }

    fn get_or_build(
        &self,
        name: &str,
        format: DocumentFormat,
        write: &dyn Fn(&mut dyn Sink),
        outline: &'static gnostic::Message,
    ) -> CachedDocument {
        let mut cache = self.cache.lock();
        let known = |cache: &[CachedDocument], format| {
            cache.iter().find(|cached| cached.name == name && cached.format == format).cloned()
        };
        if let Some(found) = known(&cache, format) {
            return found;
        }
        let json = known(&cache, DocumentFormat::Json).unwrap_or_else(|| {
            let mut text = JsonWriter::new();
            write(&mut text);
            let (parts, tag) = text.finish();
            let whole = gzip::join(parts.iter());
            let made = CachedDocument {
                name: name.to_owned(),
                format: DocumentFormat::Json,
                etag: tag.into(),
                whole,
            };
            cache.push(made.clone());
            made
        });
        if format == DocumentFormat::Json {
            return json;
        }
        let mut encoder = Encoder::new(outline);
        write(&mut encoder);
        let whole = gzip::join([gzip::part(&encoder.bytes)].iter());
        let made = CachedDocument { format, whole, ..json };
        cache.push(made.clone());
        made
    }
}

fn merged_tag(own: &Document, state: &str) -> String {
    gzip::etag(Sha256::new().chain_update(&*own.etag).chain_update(state))
}

/// The cached document with this format and ETag. Evicts those with another ETag.
fn known(made: &mut Vec<(DocumentFormat, Document)>, format: DocumentFormat, tag: &str) -> Option<Document> {
    made.retain(|(_, found)| &*found.etag == tag);
    made.iter().find(|(known, _)| *known == format).map(|(_, found)| found.clone())
}

impl fmt::Debug for Publisher {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Publisher").field("version", &self.version).finish_non_exhaustive()
    }
}
