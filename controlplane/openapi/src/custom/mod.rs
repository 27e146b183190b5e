//! The documents of what users define: the routes of any other resource, and the schemas that users wrote.
//!
//! Owns [`Defined`], what they say; [`v2`], what a document of all kinds has more because of it; and [`custom`], the documents of
//! version 3.
//!
//! # Invariants
//! - A definition says in its document what it says in its schema, as far as the version of OpenAPI, and the clients that read
//!   it, have words for it.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/controller/openapi/builder`.

mod routes;
mod schema;

use keelson_schema::Schema;
use serde_json::{Value, json};

use crate::definitions::Dialect;
use crate::document::{Paths, Sink, define};
use crate::gnostic::{self, Encoder};
use crate::packed::{self, Text};
use crate::publisher::{Document, Form, Resource};

/// What a definition says of one of its versions.
#[derive(Clone, Debug)]
pub struct Defined {
    /// The group.
    pub group: &'static str,
    /// The version.
    pub version: &'static str,
    /// Kind of the objects.
    pub kind: &'static str,
    /// Kind of their lists.
    pub list_kind: &'static str,
    /// The resource, and what stands below its objects.
    pub resources: Vec<Resource>,
    /// `openAPIV3Schema`; none if there is none, or one that is not structural.
    pub schema: Option<Value>,
    /// `preserveUnknownFields`, which old definitions have.
    pub keeps_unknown: bool,
    /// `selectableFields`
    pub selectable: Vec<String>,
}

impl Defined {
    /// The name of a kind: `com.example.v1.Thing`.
    fn model(&self, kind: &str) -> String {
        let group: Vec<&str> = self.group.rsplit('.').collect();
        format!("{}.{}.{kind}", group.join("."), self.version)
    }
}

/// Writes what the document of version 2 has more. Parameters and types that custom resources share with others are there.
pub(crate) fn v2(schema: Schema, defined: &[Defined], out: &mut dyn Sink) {
    let mut paths = Paths::new(schema, Dialect::V2);
    out.open("paths");
    defined.iter().for_each(|defined| paths.write_all(&routes::of(&paths.installer, defined), out));
    out.close();
    out.open("definitions");
    defined.iter().for_each(|defined| schema::write(defined, Dialect::V2, out));
    out.close();
}

/// The document of version 3 for a version of a group. `tag` stands for what is defined.
pub fn custom(schema: Schema, defined: &[Defined], form: Form, tag: &str) -> Document {
    let whole = match form {
        Form::Json => {
            let mut text = Text::new();
            v3(schema, defined, &mut text);
            packed::join(text.finish().0.iter())
        }
        Form::Protobuf => {
            let mut encoder = Encoder::new(&gnostic::v3::DOCUMENT);
            v3(schema, defined, &mut encoder);
            packed::join([packed::part(&encoder.bytes)].iter())
        }
    };
    Document::new(tag, whole)
}

fn v3(schema: Schema, defined: &[Defined], out: &mut dyn Sink) {
    out.member("openapi", &json!("3.0.0"));
    out.member("info", &json!({ "title": "Kubernetes CRD Swagger", "version": "v0.1.0" }));
    let mut paths = Paths::new(schema, Dialect::V3);
    out.open("paths");
    defined.iter().for_each(|defined| paths.write_all(&routes::of(&paths.installer, defined), out));
    out.close();
    out.open("components");
    out.open("schemas");
    for kind in ["ObjectMeta", "ListMeta"] {
        schema.table().named("meta.v1", kind).map(|id| paths.models.add(id));
    }
    let versions: Vec<_> = defined.first().map(|first| (first.group, first.version)).into_iter().collect();
    define(schema, Dialect::V3, &versions, paths.models, out);
    defined.iter().for_each(|defined| schema::write(defined, Dialect::V3, out));
    out.close();
    out.close();
}
