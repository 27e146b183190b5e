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
use keelson_openapi::{Document, DocumentFormat, PublishedCrd, Publisher, custom};
use keelson_schema::{Object, Value, json};
use sha2::{Digest, Sha256};

use super::definition::versions;
use super::{Crd, CrdRegistry, KIND};
use crate::StatusError;
use crate::catalog::Version;
use crate::openapi;
use crate::storage_codec;
use crate::store::StoredObject;

/// A document's name (`apis/example.com/v1`) and ETag.
pub(crate) type NameAndEtag = (String, String);

impl CrdRegistry {
    /// The entries of the v3 index.
    pub(crate) async fn documents(&self) -> Result<Vec<NameAndEtag>, StatusError> {
        Ok(etags(&self.established().await?))
    }

    /// A document by its name.
    pub(crate) async fn document(
        &self,
        wanted: &str,
        form: DocumentFormat,
    ) -> Result<Option<Document>, StatusError> {
        let all = self.established().await?;
        let Some((_, tag)) = etags(&all).into_iter().find(|(name, _)| name == wanted) else {
            return Ok(None);
        };
        let defined = self.describe(&all, |name| name == wanted);
        Ok(Some(custom(self.schema, &defined, form, &tag)))
    }

    /// `own` publishes the built-in resources.
    pub(crate) async fn v2_document(
        &self,
        own: &Publisher,
        form: DocumentFormat,
    ) -> Result<Document, StatusError> {
        let all = self.established().await?;
        if all.is_empty() {
            return Ok(own.v2(form));
        }
        let state: String = etags(&all).into_iter().map(|(name, tag)| name + &tag).collect();
        Ok(own.v2_with_crds(form, &state, || self.describe(&all, |_| true)))
    }

    /// The established CRDs, stored and parsed.
    async fn established(&self) -> Result<Vec<(StoredObject, Arc<Crd>)>, StatusError> {
        let read = |stored| {
            let crd = self.parse(&stored).filter(|crd| crd.is_established)?;
            Some((stored, crd))
        };
        Ok(self.list_stored().await?.into_iter().filter_map(read).collect())
    }

    /// The CRD versions in the documents that `wanted` selects.
    fn describe(&self, all: &[(StoredObject, Arc<Crd>)], wanted: impl Fn(&str) -> bool) -> Vec<PublishedCrd> {
        let mut found = Vec::new();
        for (stored, crd) in all {
            let is_wanted = |version: &&Version| wanted(&name(crd, version));
            let mut served = crd.versions.iter().filter(is_wanted).peekable();
            if served.peek().is_none() {
                continue;
            }
            if let Ok(object) = storage_codec::decode(self.schema, stored, KIND) {
                found.extend(served.filter_map(|version| self.describe_version(&object, crd, version)));
            }
        }
        found
    }

    fn describe_version(&self, object: &Object, crd: &Crd, version: &Version) -> Option<PublishedCrd> {
        let said = versions(object).find(|said| said.str("name") == Some(version.name))?;
        let whole = version.resources.first()?;
        let selectable = said.list("selectableFields").iter().filter_map(Value::as_object);
        Some(PublishedCrd {
            group: crd.group,
            version: version.name,
            kind: whole.kind.kind,
            list_kind: whole.custom.as_ref().map_or("", |custom| custom.list_kind()),
            resources: version
                .resources
                .iter()
                .filter_map(|served| openapi::resource(served, false))
                .collect(),
            schema: self.schema_of(said),
            preserve_unknown_fields: object.at(&["spec", "preserveUnknownFields"])
                == Some(&Value::Bool(true)),
            selectable_fields: selectable
                .filter_map(|field| field.str("jsonPath"))
                .map(str::to_owned)
                .collect(),
        })
    }

    fn schema_of(&self, version: &Object) -> Option<serde_json::Value> {
        let said = version.object("schema")?.get("openAPIV3Schema").filter(|said| is_structural(said))?;
        let said = said.as_object()?;
        let id = self.schema.table().type_by_name("apiextensions.v1", "JSONSchemaProps")?;
        let mut text = Vec::new();
        json::write_object(self.schema, id, said, &mut text);
        serde_json::from_slice(&text).ok()
    }
}

fn name(crd: &Crd, version: &Version) -> String {
    format!("apis/{}/{}", crd.group, version.name)
}

/// The documents of CRDs, each with a hash of the revisions that it is made from.
fn etags(all: &[(StoredObject, Arc<Crd>)]) -> Vec<NameAndEtag> {
    let mut tags: BTreeMap<String, Sha256> = BTreeMap::new();
    for (stored, crd) in all {
        for version in &crd.versions {
            let tag = tags.entry(name(crd, version)).or_default();
            tag.update(&stored.key);
            tag.update(stored.revision.to_be_bytes());
        }
    }
    let tag = |hash: Sha256| hash.finalize().iter().map(|byte| format!("{byte:02X}")).collect();
    tags.into_iter().map(|(name, hash)| (name, tag(hash))).collect()
}
