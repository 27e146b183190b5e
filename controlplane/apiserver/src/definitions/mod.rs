//! CustomResourceDefinitions (CRDs): finds the custom resources to serve, for requests and for discovery.
//!
//! | file | content |
//! |---|---|
//! | `definition.rs` | one parsed CRD: versions, resources, names |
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

mod convert;
mod custom;
mod definition;
mod documents;
mod names;
mod numbers;
pub mod settle;
mod shown;
mod turn;

pub use custom::Custom;
pub(crate) use definition::{Definition, is_true};
pub(crate) use names::fixed;
pub(crate) use numbers::Numbers;
pub(crate) use turn::Turner;

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use keelson_schema::Schema;
use parking_lot::Mutex;

use crate::Refusal;
use crate::catalog::{Group, Kind, Version};
use crate::kept::{self, Readings};
use crate::request::RequestInfo;
use crate::rest::from_store;
use crate::store::{At, Kept, Keys, Range, Store};

pub(crate) const FOLDER: &str = "/registry/apiextensions.k8s.io/customresourcedefinitions/";
/// Maximum number of cached parsed CRDs.
const READ_MAX: usize = 20_000;
/// Maximum number of cached kind-to-resource mappings: admission policies have few parameter kinds.
const KINDS_MAX: usize = 50;

const KIND: Kind = Kind { group: "apiextensions.k8s.io", version: "v1", kind: "CustomResourceDefinition" };

pub(crate) struct Definitions {
    schema: Schema,
    store: Arc<dyn Store>,
    read: Readings<Arc<Definition>>,
    /// Group, kind and resource of recent lookups, newest first.
    kinds: Mutex<Vec<(&'static str, &'static str, &'static str)>>,
    /// The generation at which each CRD's schemas were last checked.
    judged: Mutex<HashMap<String, i64>>,
}

impl Definitions {
    pub(crate) fn new(schema: Schema, store: Arc<dyn Store>) -> Definitions {
        let read = Readings::new(READ_MAX);
        Definitions { schema, store, read, kinds: Mutex::default(), judged: Mutex::default() }
    }

    /// The CRD whose resource a request is for, if it is served in the version and the scope of the request.
    pub(crate) async fn find(&self, info: &RequestInfo) -> Result<Option<Arc<Definition>>, Refusal> {
        if info.group.is_empty() {
            return Ok(None);
        }
        let key = format!("{FOLDER}{}.{}", info.resource, info.group);
        let found = self.store.read(&key, At::Newest).await.map_err(|error| from_store(&error))?;
        let Some(definition) = found.found.and_then(|kept| self.reading(&kept)) else { return Ok(None) };
        Ok(definition.serves(info).then_some(definition))
    }

    /// The established CRD of a kind. Keys do not contain the kind, so all CRDs are scanned; the result is tried first next time.
    pub(crate) async fn of_kind(&self, group: &str, kind: &str) -> Result<Option<Arc<Definition>>, Refusal> {
        let is_it = |definition: &Arc<Definition>| {
            let has = |version: &Version| version.resources.iter().any(|served| served.kind.kind == kind);
            definition.is_established && definition.group == group && definition.versions.iter().any(has)
        };
        let known = self.kinds.lock().iter().find(|known| (known.0, known.1) == (group, kind)).copied();
        if let Some((group, _, plural)) = known {
            let key = format!("{FOLDER}{plural}.{group}");
            let found = self.store.read(&key, At::Newest).await.map_err(|error| from_store(&error))?.found;
            if let Some(found) = found.and_then(|kept| self.reading(&kept)).filter(is_it) {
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
    pub(crate) async fn all(&self) -> Result<Vec<Arc<Definition>>, Refusal> {
        Ok(self.kept().await?.iter().filter_map(|kept| self.reading(kept)).collect())
    }

    async fn kept(&self) -> Result<Vec<Kept>, Refusal> {
        let range = Range::of(Keys::Under(FOLDER.to_owned()));
        Ok(self.store.list(range).await.map_err(|error| from_store(&error))?.found.kept)
    }

    /// The groups of CRDs, for discovery.
    pub(crate) async fn groups(&self) -> Result<Vec<Group>, Refusal> {
        Ok(groups(&self.all().await?))
    }

    /// The last parsed CRD of a request's resource, without reading the store.
    pub(crate) fn known(&self, info: &RequestInfo) -> Option<Arc<Definition>> {
        self.read.last(format!("{FOLDER}{}.{}", info.resource, info.group).as_bytes())
    }

    /// The structural check is slow, so it runs once per generation.
    fn is_judged(&self, id: &str, generation: i64) -> bool {
        self.judged.lock().get(id) == Some(&generation)
    }

    fn has_judged(&self, id: String, generation: i64) {
        let mut judged = self.judged.lock();
        if judged.len() >= READ_MAX {
            judged.clear();
        }
        judged.insert(id, generation);
    }

    /// None for an undecodable CRD; a get of the CRD itself reports the error.
    fn reading(&self, kept: &Kept) -> Option<Arc<Definition>> {
        let read = || {
            kept::open(self.schema, kept, KIND).map(|object| Arc::new(Definition::read(self.schema, &object)))
        };
        self.read.get(kept, read).ok()
    }
}

/// The groups of established CRDs: groups by name, versions as clients prefer them.
fn groups(all: &[Arc<Definition>]) -> Vec<Group> {
    let mut found: BTreeMap<&'static str, Vec<Version>> = BTreeMap::new();
    for definition in all.iter().filter(|definition| definition.is_established) {
        for version in &definition.versions {
            let versions = found.entry(definition.group).or_default();
            match versions.iter_mut().find(|known| known.name == version.name) {
                Some(known) => known.resources.extend(version.resources.iter().cloned()),
                None => versions.push(version.clone()),
            }
        }
    }
    let group = |(name, mut versions): (_, Vec<Version>)| {
        versions.sort_by_key(|version| Reverse(age(version.name)));
        Group { name, versions }
    };
    found.into_iter().map(group).collect()
}

/// Orders versions as upstream does: stable ones are newer than beta ones, these than alpha ones, and any of them than names that
/// are no versions, of which the first in the alphabet is the newest.
pub(crate) fn age(version: &str) -> (u8, u32, u32, Reverse<&str>) {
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
        sorted.sort_by_key(|version| Reverse(age(version)));
        assert_eq!(sorted, ordered);
    }
}
