//! The OpenAPI documents of custom resources: the v3 index and documents, and their part of the v2 document.
//!
//! # Invariants
//! - A document reflects the CRDs at the time of the request.
//! - The index builds no document, since an ETag is a hash of the CRDs' revisions.
//! - Without CRDs nothing is built.
//! - A v3 document reads the CRDs of its group, and the v2 document those that have changed.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/controller/openapi`, `pkg/controller/openapiv3`.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use keelson_kinds::validate::is_structural;
use keelson_openapi::{Document, DocumentFormat, PublishedCrd, Publisher, V2Fragment, custom};
use keelson_schema::{Object, Value, json};
use sha2::{Digest, Sha256};
use tokio::task::yield_now;

use super::definition::versions;
use super::listing::Crds;
use super::{Crd, CrdRegistry, KIND};
use crate::StatusError;
use crate::catalog::Version;
use crate::openapi;
use crate::rest::from_store_error;
use crate::storage_codec;
use crate::store::At;

/// A document's name (`apis/example.com/v1`) and ETag.
pub(crate) type NameAndEtag = (String, String);

impl CrdRegistry {
    /// The entries of the v3 index.
    pub(crate) async fn documents(&self) -> Result<Vec<NameAndEtag>, StatusError> {
        let all = self.list().await?;
        Ok(etags(established(&all)))
    }

    /// A document by its name.
    pub(crate) async fn document(
        &self,
        wanted: &str,
        form: DocumentFormat,
    ) -> Result<Option<Document>, StatusError> {
        let Some((group, version)) = wanted.strip_prefix("apis/").and_then(|rest| rest.split_once('/'))
        else {
            return Ok(None);
        };
        let all = self.list().await?;
        let members: Vec<_> = established(&all)
            .filter(|(_, crd)| crd.group == group && crd.version(version).is_some())
            .collect();
        let Some((_, tag)) = etags(members.iter().copied()).into_iter().find(|(name, _)| name == wanted)
        else {
            return Ok(None);
        };
        let mut defined = Vec::new();
        for (key, crd) in members {
            if let Some((crd, object)) = self.read(key, crd).await? {
                defined.extend(crd.version(version).and_then(|it| self.describe_version(&object, &crd, it)));
            }
        }
        Ok(Some(custom(self.schema, &defined, form, &tag)))
    }

    /// `own` publishes the built-in resources.
    pub(crate) async fn v2_document(
        &self,
        own: &Publisher,
        form: DocumentFormat,
    ) -> Result<Document, StatusError> {
        let all = self.list().await?;
        let members: Vec<_> = established(&all).collect();
        if members.is_empty() {
            return Ok(own.v2(form));
        }
        let state: String =
            etags(members.iter().copied()).into_iter().map(|(name, tag)| name + &tag).collect();
        let mut fragments = Vec::with_capacity(members.len());
        for (key, crd) in members {
            fragments.extend(self.v2_fragment(key, crd, form).await?);
        }
        Ok(own.v2_with_crds(form, &state, &fragments))
    }

    /// A CRD's share of the v2 document; none if it has just been deleted.
    async fn v2_fragment(
        &self,
        key: &[u8],
        listed: &Crd,
        form: DocumentFormat,
    ) -> Result<Option<V2Fragment>, StatusError> {
        let slot = usize::from(form == DocumentFormat::Protobuf);
        if let Some(built) = listed.v2_fragments[slot].get() {
            return Ok(Some(built.clone()));
        }
        // The first request builds all of them, and shares its thread with others.
        yield_now().await;
        let Some((crd, object)) = self.read(key, listed).await? else { return Ok(None) };
        let build = || {
            let describe = |version| self.describe_version(&object, &crd, version);
            let defined: Vec<_> = crd.versions.iter().filter_map(describe).collect();
            V2Fragment::new(self.schema, &defined, form)
        };
        Ok(Some(crd.v2_fragments[slot].get_or_init(build).clone()))
    }

    /// A listed CRD with its schemas, which the parsed form lacks; newer if it has changed since.
    async fn read(&self, key: &[u8], listed: &Crd) -> Result<Option<(Arc<Crd>, Object)>, StatusError> {
        let key = String::from_utf8_lossy(key);
        let found = self.store.read(&key, At::NotOlderThan(listed.revision)).await;
        let Some(stored) = found.map_err(|error| from_store_error(&error))?.found else { return Ok(None) };
        Ok(self.parse(&stored).zip(storage_codec::decode(self.schema, &stored, KIND).ok()))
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

fn established(all: &Crds) -> impl Iterator<Item = (&Bytes, &Arc<Crd>)> {
    all.iter().filter(|(_, crd)| crd.is_established)
}

/// The documents of CRDs, each with a hash of the revisions that it is made from.
fn etags<'a>(all: impl Iterator<Item = (&'a Bytes, &'a Arc<Crd>)>) -> Vec<NameAndEtag> {
    let mut tags: BTreeMap<String, Sha256> = BTreeMap::new();
    for (key, crd) in all {
        for version in &crd.versions {
            let tag = tags.entry(name(crd, version)).or_default();
            tag.update(key);
            tag.update(crd.revision.to_be_bytes());
        }
    }
    let tag = |hash: Sha256| hash.finalize().iter().map(|byte| format!("{byte:02X}")).collect();
    tags.into_iter().map(|(name, hash)| (name, tag(hash))).collect()
}
