//! CustomResourceDefinitions (CRDs): finds the custom resources to serve, for requests and for discovery.
//!
//! | file | content |
//! |---|---|
//! | `definition.rs` | one parsed CRD: versions, resources, names |
//! | `listing.rs` | all CRDs, for discovery |
//! | `serving_info.rs` | schema, subresources and columns of one version |
//! | `conversion_webhook.rs` | the client of conversion webhooks |
//! | `converter.rs` | batching and retries of conversions |
//! | `versioned_store.rs` | the store, converting to and from one version |
//! | `openapi_documents.rs` | OpenAPI documents |
//! | `interner.rs` | `'static` copies of names |
//! | `metrics.rs` | metrics |
//! | `controller/` | conditions, accepted names, the finalizer |
//!
//! # Invariants
//! - A response follows from the CRD as stored when the request arrives, so every server serves a resource as soon as one has
//!   established it, and none serves it after its deletion.
//! - Only the parsed form of a CRD is cached, for as long as its key has the same revision.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/customresource_handler.go`.

pub mod controller;
mod conversion_webhook;
mod converter;
mod definition;
mod interner;
mod listing;
mod metrics;
mod openapi_documents;
mod serving_info;
mod versioned_store;

pub(crate) use converter::CrdConverter;
pub(crate) use definition::{Crd, is_condition_true};
pub(crate) use interner::intern;
pub(crate) use metrics::CrdMetrics;
pub use serving_info::ServingInfo;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use keelson_schema::Schema;
use parking_lot::Mutex;

use crate::StatusError;
use crate::catalog::{Group, Kind, Version};
use crate::request::RequestInfo;
use crate::rest::from_store_error;
use crate::storage_codec::{self, ParseCache};
use crate::store::{At, Store, StoredObject};
use controller::RunningController;
use listing::Listing;

pub(crate) const KEY_PREFIX: &str = "/registry/apiextensions.k8s.io/customresourcedefinitions/";
/// Maximum number of cached parsed CRDs.
const PARSED_MAX: usize = 20_000;
/// Maximum number of cached kind-to-resource mappings: admission policies have few parameter kinds.
const KINDS_MAX: usize = 50;

const KIND: Kind = Kind { group: "apiextensions.k8s.io", version: "v1", kind: "CustomResourceDefinition" };

pub(crate) struct CrdRegistry {
    schema: Schema,
    store: Arc<dyn Store>,
    parsed: ParseCache<Arc<Crd>>,
    /// Group, kind and resource of recent lookups, newest first.
    kinds: Mutex<Vec<(&'static str, &'static str, &'static str)>>,
    listing: Mutex<Listing>,
    controller: RunningController,
}

impl CrdRegistry {
    pub(crate) fn new(schema: Schema, store: Arc<dyn Store>) -> CrdRegistry {
        CrdRegistry {
            schema,
            store,
            parsed: ParseCache::new(PARSED_MAX),
            kinds: Mutex::default(),
            listing: Mutex::default(),
            controller: RunningController::default(),
        }
    }

    /// The CRD whose resource a request is for, if it is served in the version and the scope of the request.
    pub(crate) async fn find(&self, info: &RequestInfo) -> Result<Option<Arc<Crd>>, StatusError> {
        if info.group.is_empty() {
            return Ok(None);
        }
        let key = format!("{KEY_PREFIX}{}.{}", info.resource, info.group);
        let found = self.store.read(&key, At::Newest).await.map_err(|error| from_store_error(&error))?;
        let Some(crd) = found.found.and_then(|stored| self.parse(&stored)) else { return Ok(None) };
        Ok(crd.serves(info).then_some(crd))
    }

    /// The established CRD of a kind. Keys do not contain the kind, so all CRDs are scanned; the result is tried first next time.
    pub(crate) async fn find_by_kind(
        &self,
        group: &str,
        kind: &str,
    ) -> Result<Option<Arc<Crd>>, StatusError> {
        let is_it = |crd: &Arc<Crd>| {
            let has = |version: &Version| version.resources.iter().any(|served| served.kind.kind == kind);
            crd.is_established && crd.group == group && crd.versions.iter().any(has)
        };
        let known = self.kinds.lock().iter().find(|known| (known.0, known.1) == (group, kind)).copied();
        if let Some((group, _, plural)) = known {
            let key = format!("{KEY_PREFIX}{plural}.{group}");
            let found =
                self.store.read(&key, At::Newest).await.map_err(|error| from_store_error(&error))?.found;
            if let Some(found) = found.and_then(|stored| self.parse(&stored)).filter(is_it) {
                return Ok(Some(found));
            }
        }
        let found = self.all().await?.into_iter().find(is_it);
        let mut kinds = self.kinds.lock();
        kinds.retain(|known| (known.0, known.1) != (group, kind));
        let whole = found.as_ref().and_then(|found| found.versions.first()?.resources.first());
        if let Some(whole) = whole {
            kinds.truncate(KINDS_MAX - 1);
            kinds.insert(0, (whole.kind.group, whole.kind.kind, whole.resource.name));
        }
        Ok(found)
    }

    /// All CRDs that are served, in the order of their names.
    pub(crate) async fn all(&self) -> Result<Vec<Arc<Crd>>, StatusError> {
        Ok(self.list().await?.values().cloned().collect())
    }

    /// The groups of CRDs, for discovery: all, or only one.
    pub(crate) async fn groups(&self, only: Option<&str>) -> Result<Vec<Group>, StatusError> {
        let all = self.list().await?;
        Ok(groups(all.values().filter(|crd| only.is_none_or(|only| crd.group == only))))
    }

    /// The last parsed CRD of a request's resource, without reading the store.
    pub(crate) fn cached(&self, info: &RequestInfo) -> Option<Arc<Crd>> {
        self.parsed.last(format!("{KEY_PREFIX}{}.{}", info.resource, info.group).as_bytes())
    }

    /// None for an undecodable CRD; a get of the CRD itself reports the error.
    pub(crate) fn parse(&self, stored: &StoredObject) -> Option<Arc<Crd>> {
        let read = || {
            storage_codec::decode(self.schema, stored, KIND)
                .map(|object| Arc::new(Crd::read(self.schema, &object)))
        };
        self.parsed.get(stored, read).ok()
    }
}

/// The group in the name of a CRD, which is `PLURAL.GROUP`.
fn group_of(name: &str) -> &str {
    name.split_once('.').map_or("", |(_, group)| group)
}

/// The groups of established CRDs: groups by name, versions as clients prefer them.
fn groups<'a>(all: impl Iterator<Item = &'a Arc<Crd>>) -> Vec<Group> {
    let mut found: BTreeMap<&'static str, Vec<Version>> = BTreeMap::new();
    for crd in all.filter(|crd| crd.is_established) {
        for version in &crd.versions {
            let versions = found.entry(crd.group).or_default();
            match versions.iter_mut().find(|known| known.name == version.name) {
                Some(known) => known.resources.extend(version.resources.iter().cloned()),
                None => versions.push(version.clone()),
            }
        }
    }
    let group = |(name, mut versions): (_, Vec<Version>)| {
        versions.sort_by_key(|version| Reverse(version_priority(version.name)));
        Group { name, versions }
    };
    found.into_iter().map(group).collect()
}

/// Orders versions as upstream does: stable ones are newer than beta ones, these than alpha ones, and any of them than names that
/// are no versions, of which the first in the alphabet is the newest.
pub(crate) fn version_priority(version: &str) -> (u8, u32, u32, Reverse<&str>) {
    let known = || {
        let rest = version.strip_prefix('v')?;
        let (kind, major, minor) = match (rest.split_once("alpha"), rest.split_once("beta")) {
            (Some((major, minor)), _) => (1, major, minor),
            (_, Some((major, minor))) => (2, major, minor),
            _ => (3, rest, "0"),
        };
        let number = |text: &str| {
            let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
            is_number.then(|| text.parse::<u32>().ok()).flatten()
        };
        Some((kind, number(major)?, number(minor)?, Reverse("")))
    };
    known().unwrap_or((0, 0, 0, Reverse(version)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_have_upstreams_order() {
        // Source: k8s.io/apimachinery `pkg/version/helpers_test.go`.
        let ordered =
            ["v10", "v2", "v1", "v11beta2", "v10beta3", "v3beta1", "v12alpha1", "v11alpha2", "foo1", "foo10"];
        let mut sorted = ordered;
        sorted.reverse();
        sorted.sort_by_key(|version| Reverse(version_priority(version)));
        assert_eq!(sorted, ordered);
    }
}
