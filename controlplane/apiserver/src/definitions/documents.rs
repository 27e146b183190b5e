//! The OpenAPI documents of custom resources: the v3 index and documents, and their part of the v2 document.
//!
//! # Invariants
//! - A document reflects the CRDs at the time of the request.
//! - The index builds no document, since an ETag is a hash of the CRDs' revisions.
//! - Without CRDs nothing is built.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/controller/openapi`, `pkg/controller/openapiv3`.

use std::collections::BTreeMap;
use std::sync::Arc;

use keelson_kinds::validate::is_structural;
use keelson_openapi::{Defined, Document, Form, Publisher, custom};
use keelson_schema::{Object, Value, json};
use sha2::{Digest, Sha256};

use super::definition::versions;
use super::{Definition, Definitions, KIND};
use crate::Refusal;
use crate::catalog::Version;
use crate::kept;
use crate::openapi;
use crate::store::Kept;

/// A document's name (`apis/example.com/v1`) and ETag.
pub(crate) type Named = (String, String);

impl Definitions {
    /// The entries of the v3 index.
    pub(crate) async fn documents(&self) -> Result<Vec<Named>, Refusal> {
        Ok(tags(&self.established().await?))
    }

    /// A document by its name.
    pub(crate) async fn document(&self, wanted: &str, form: Form) -> Result<Option<Document>, Refusal> {
        let all = self.established().await?;
        let Some((_, tag)) = tags(&all).into_iter().find(|(name, _)| name == wanted) else { return Ok(None) };
        let defined = self.defined(&all, |name| name == wanted);
        Ok(Some(custom(self.schema, &defined, form, &tag)))
    }

    /// `own` publishes the built-in resources.
    pub(crate) async fn whole(&self, own: &Publisher, form: Form) -> Result<Document, Refusal> {
        let all = self.established().await?;
        if all.is_empty() {
            return Ok(own.v2(form));
        }
        let state: String = tags(&all).into_iter().map(|(name, tag)| name + &tag).collect();
        Ok(own.v2_with(form, &state, || self.defined(&all, |_| true)))
    }

    /// The established CRDs, stored and parsed.
    async fn established(&self) -> Result<Vec<(Kept, Arc<Definition>)>, Refusal> {
        let read = |kept| {
            let definition = self.reading(&kept).filter(|definition| definition.is_established)?;
            Some((kept, definition))
        };
        Ok(self.kept().await?.into_iter().filter_map(read).collect())
    }

    /// The CRD versions in the documents that `wanted` selects.
    fn defined(&self, all: &[(Kept, Arc<Definition>)], wanted: impl Fn(&str) -> bool) -> Vec<Defined> {
        let mut found = Vec::new();
        for (kept, definition) in all {
            let is_wanted = |version: &&Version| wanted(&name(definition, version));
            let mut served = definition.versions.iter().filter(is_wanted).peekable();
            if served.peek().is_none() {
                continue;
            }
            if let Ok(object) = kept::open(self.schema, kept, KIND) {
                found.extend(served.filter_map(|version| self.said(&object, definition, version)));
            }
        }
        found
    }

    fn said(&self, object: &Object, definition: &Definition, version: &Version) -> Option<Defined> {
        let said = versions(object).find(|said| said.str("name") == Some(version.name))?;
        let whole = version.resources.first()?;
        let selectable = said.list("selectableFields").iter().filter_map(Value::as_object);
        Some(Defined {
            group: definition.group,
            version: version.name,
            kind: whole.kind.kind,
            list_kind: whole.custom.as_ref().map_or("", |custom| custom.list_kind()),
            resources: version
                .resources
                .iter()
                .filter_map(|served| openapi::resource(served, false))
                .collect(),
            schema: self.schema_of(said),
            keeps_unknown: object.at(&["spec", "preserveUnknownFields"]) == Some(&Value::Bool(true)),
            selectable: selectable.filter_map(|field| field.str("jsonPath")).map(str::to_owned).collect(),
        })
    }

    fn schema_of(&self, version: &Object) -> Option<serde_json::Value> {
        let said = version.object("schema")?.get("openAPIV3Schema").filter(|said| is_structural(said))?;
        let said = said.as_object()?;
        let id = self.schema.table().named("apiextensions.v1", "JSONSchemaProps")?;
        let mut text = Vec::new();
        json::write_object(self.schema, id, said, &mut text);
        serde_json::from_slice(&text).ok()
    }
}

fn name(definition: &Definition, version: &Version) -> String {
    format!("apis/{}/{}", definition.group, version.name)
}

/// The documents of CRDs, each with a hash of the revisions that it is made from.
fn tags(all: &[(Kept, Arc<Definition>)]) -> Vec<Named> {
    let mut tags: BTreeMap<String, Sha256> = BTreeMap::new();
    for (kept, definition) in all {
        for version in &definition.versions {
            let tag = tags.entry(name(definition, version)).or_default();
            tag.update(&kept.key);
            tag.update(kept.revision.to_be_bytes());
        }
    }
    let tag = |hash: Sha256| hash.finalize().iter().map(|byte| format!("{byte:02X}")).collect();
    tags.into_iter().map(|(name, hash)| (name, tag(hash))).collect()
}
