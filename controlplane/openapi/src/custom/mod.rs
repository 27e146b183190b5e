//! OpenAPI for CRDs: their additions to the v2 document, and their v3 documents.
//!
//! # Invariants
//! - A CRD's schema is published as far as the OpenAPI version and its clients can express it.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/controller/openapi/builder`.

mod routes;
mod schema;

use std::sync::Arc;

use keelson_schema::Schema;
use serde_json::{Value, json};

use crate::definitions::OpenApiVersion;
use crate::document::{Paths, Sink, define};
use crate::gnostic::{self, Encoder};
use crate::gzip::{self, Chunk, JsonWriter};
use crate::publisher::{Document, DocumentFormat, Resource};

/// One served version of a CRD.
#[derive(Clone, Debug)]
pub struct PublishedCrd {
    /// The group.
    pub group: &'static str,
    /// The version.
    pub version: &'static str,
    /// Kind of the objects.
    pub kind: &'static str,
    /// Kind of their lists.
    pub list_kind: &'static str,
    /// The resource and its subresources.
    pub resources: Vec<Resource>,
    /// `openAPIV3Schema`; none if there is none, or one that is not structural.
    pub schema: Option<Value>,
    /// The legacy `spec.preserveUnknownFields`.
    pub preserve_unknown_fields: bool,
    /// `selectableFields`
    pub selectable_fields: Vec<String>,
}

impl PublishedCrd {
    /// The name of a kind: `com.example.v1.Thing`.
    fn model(&self, kind: &str) -> String {
        let group: Vec<&str> = self.group.rsplit('.').collect();
        format!("{}.{}.{kind}", group.join("."), self.version)
    }
}

/// One CRD's additions to the v2 document, compressed. Cheap to clone.
#[derive(Clone, Debug)]
pub struct V2Fragment(pub(crate) Arc<[Chunk]>);

impl V2Fragment {
    /// Builds the paths and definitions of a CRD's served versions.
    pub fn new(schema: Schema, defined: &[PublishedCrd], format: DocumentFormat) -> V2Fragment {
        match format {
            DocumentFormat::Json => {
                let mut text = JsonWriter::added();
                v2(schema, defined, &mut text);
                V2Fragment(text.finish().0.into())
            }
            DocumentFormat::Protobuf => {
                let mut encoder = Encoder::new(&gnostic::v2::DOCUMENT);
                v2(schema, defined, &mut encoder);
                V2Fragment([gzip::part(&encoder.bytes)].into())
            }
        }
    }
}

/// Writes the CRDs' additions to the v2 document, which already has the shared parameters and types.
fn v2(schema: Schema, defined: &[PublishedCrd], out: &mut dyn Sink) {
    let mut paths = Paths::new(schema, OpenApiVersion::V2);
    out.open("paths");
    defined.iter().for_each(|defined| paths.write_all(&routes::of(&paths.installer, defined), out));
    out.close();
    out.open("definitions");
    defined.iter().for_each(|defined| schema::write(defined, OpenApiVersion::V2, out));
    out.close();
}

/// The v3 document of a CRD group and version. `tag` is its ETag.
pub fn custom(schema: Schema, defined: &[PublishedCrd], format: DocumentFormat, tag: &str) -> Document {
    let whole = match format {
        DocumentFormat::Json => {
            let mut text = JsonWriter::new();
            v3(schema, defined, &mut text);
            gzip::join(text.finish().0.iter())
        }
        DocumentFormat::Protobuf => {
            let mut encoder = Encoder::new(&gnostic::v3::DOCUMENT);
            v3(schema, defined, &mut encoder);
            gzip::join([gzip::part(&encoder.bytes)].iter())
        }
    };
    Document::new(tag, whole)
}

fn v3(schema: Schema, defined: &[PublishedCrd], out: &mut dyn Sink) {
    out.member("openapi", &json!("3.0.0"));
    out.member("info", &json!({ "title": "Kubernetes CRD Swagger", "version": "v0.1.0" }));
    let mut paths = Paths::new(schema, OpenApiVersion::V3);
    out.open("paths");
    defined.iter().for_each(|defined| paths.write_all(&routes::of(&paths.installer, defined), out));
    out.close();
    out.open("components");
    out.open("schemas");
    for kind in ["ObjectMeta", "ListMeta"] {
        schema.table().type_by_name("meta.v1", kind).map(|id| paths.models.add(id));
    }
    let versions: Vec<_> = defined.first().map(|first| (first.group, first.version)).into_iter().collect();
    define(schema, OpenApiVersion::V3, &versions, paths.models, out);
    defined.iter().for_each(|defined| schema::write(defined, OpenApiVersion::V3, out));
    out.close();
    out.close();
}
