//! A store that converts custom resources to and from one version, so that the handlers need not know about versions.
//!
//! # Invariants
//! - Above it every object is in the request's version, defaulted and pruned.
//! - Below it every object is in the CRD's storage version.
//! - Other keys pass through untouched.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/customresource_handler.go` (`crdConversionRESTOptionsGetter`).

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{FutureExt, StreamExt};
use keelson_schema::codec::{self, Format};
use keelson_schema::{Object, Text, Value, json};

use super::converter::CrdConverter;
use super::{KEY_PREFIX, ServingInfo};
use crate::canonical_cache::CanonicalCache;
use crate::catalog::Kind;
use crate::server::Server;
use crate::storage_codec;
use crate::store::steps::{self, Read, Step};
use crate::store::{
    At, Change, Committed, Found, Keys, Lease, Pages, Range, RoundTrip, Store, StoreError, StoreEvent,
    StoredObject, UNREADABLE_MAX, Unreadable, Watch, Write, WriteOp, until_error,
};

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct VersionedStore {
    custom: Arc<ServingInfo>,
    /// The key prefix of the custom resources.
    prefix: Arc<str>,
    inner: Arc<dyn Store>,
    /// Values that need no conversion.
    canonical: Arc<CanonicalCache>,
    converter: CrdConverter,
}

impl VersionedStore {
    pub(super) fn new(custom: Arc<ServingInfo>, server: &Server) -> VersionedStore {
        let prefix = format!("/registry/{}/", custom.shared.path).into();
        let (inner, canonical) = (Arc::clone(&server.store), Arc::clone(&server.canonical));
        VersionedStore { converter: CrdConverter::new(&custom, server), custom, prefix, inner, canonical }
    }

    fn concerns(&self, key: &[u8]) -> bool {
        key.starts_with(self.prefix.as_bytes())
    }

    /// Converts values to this version. An undecodable one is left unchanged, for the caller to report.
    async fn convert_all(&self, mut all: Vec<StoredObject>) -> Result<Vec<StoredObject>, StoreError> {
        let Kind { version, .. } = self.custom.kind;
        let api_version = self.custom.kind.api_version();
        let (mut places, mut others) = (Vec::new(), Vec::new());
        for (at, stored) in all.iter_mut().enumerate().filter(|(_, stored)| self.concerns(&stored.key)) {
            let mark = self.cache_key(stored);
            if self.canonical.contains(&mark) {
                continue;
            }
            let Ok(object) = self.custom.decode(&stored.value) else { continue };
            if self.converter.needs_webhook(&object, &api_version) {
                places.push(at);
                others.push(object);
                continue;
            }
            let value = self.custom.encode(object, version);
            if value == stored.value {
                self.canonical.insert(&mark);
            }
            stored.value = value;
        }
        if !others.is_empty() {
            let stored: Vec<_> = places.iter().map(|at| &all[*at]).collect();
            let converted = self.converter.convert_stored(&stored, &others, version).await?;
            for (at, object) in places.into_iter().zip(converted) {
                all[at].value = self.custom.encode(object, version);
            }
        }
        Ok(all)
    }

    async fn convert_one(&self, stored: Option<StoredObject>) -> Result<Option<StoredObject>, StoreError> {
        Ok(self.convert_all(stored.into_iter().collect()).await?.pop())
    }

    /// A revision of a key, for one revision of the CRD and one of its versions.
    fn cache_key(&self, stored: &StoredObject) -> StoredObject {
        let (id, version) = (self.custom.shared.id.as_bytes(), self.custom.kind.version.as_bytes());
        let key = [&stored.key[..], b"\0", id, b"\0", version].concat().into();
        StoredObject { key, value: Bytes::new(), revision: stored.revision }
    }

    /// Converts a value to the storage version.
    async fn encode_for_storage(&self, value: &Bytes) -> Result<Bytes, StoreError> {
        let storage = self.custom.shared.storage;
        if storage == self.custom.kind { Ok(value.clone()) } else { self.convert_value(value, storage).await }
    }

    /// A value in a version of the CRD, in which it may be already.
    async fn convert_value(&self, value: &Bytes, kind: Kind) -> Result<Bytes, StoreError> {
        let (mut object, api_version) =
            (self.custom.decode(value).map_err(StoreError::Failed)?, kind.api_version());
        if object.api_version() == api_version {
            return Ok(value.clone());
        }
        if self.converter.needs_webhook(&object, &api_version) {
            let converted = self.converter.convert(&[object], &api_version).await;
            object = converted.map_err(|(_, why)| StoreError::Conversion(why))?.pop().unwrap_or_default();
        }
        Ok(self.custom.encode(object, kind.version))
    }

    /// An error that lists all unconvertible objects of a range, not only the `first` ones.
    async fn unreadable(&self, range: Range, first: Vec<Unreadable>) -> StoreError {
        let mut found = Vec::new();
        let Ok(Found { found: mut pages, .. }) = self.inner.scan(range).await else {
            return StoreError::Unreadable(first);
        };
        while let Some(Ok(page)) = pages.next().await {
            if let Err(StoreError::Unreadable(more)) = self.convert_all(page.items).await {
                found.extend(more);
            }
            if found.len() >= UNREADABLE_MAX {
                break;
            }
        }
        found.truncate(UNREADABLE_MAX);
        StoreError::Unreadable(if found.is_empty() { first } else { found })
    }

    async fn read_step(&self, keys: Keys, step: Step) -> Result<Read, StoreError> {
        let limit = u64::try_from(step.keys).unwrap_or(u64::MAX);
        let range = Range { from: step.from, limit, at: step.at, ..Range::of(keys) };
        let Found { found, revision } = self.inner.list(range).await?;
        let stored = self.convert_all(found.items).await?;
        let last = stored.last().map(|stored| stored.key.clone());
        Ok(Read { last, items: stored, remaining: found.remaining, revision, ..Read::default() })
    }

    /// Completes when the CRD's spec or accepted names change, when it is deleted, or when that cannot be known any more.
    async fn crd_changed(self, after: u64) {
        /// A first failure must not end the watch: its own error, such as a compacted revision, has to reach the client.
        const WATCHES_MAX: usize = 3;
        let shared = &self.custom.shared;
        let key = format!("{KEY_PREFIX}{}.{}", shared.names.plural, shared.group);
        let mut after = after.max(shared.revision);
        for _ in 0..WATCHES_MAX {
            if let Ok(mut watch) = self.inner.watch(Keys::Single(key.clone()), after).await {
                while let Some(Ok(told)) = watch.changes.next().await {
                    if let StoreEvent::Change(Change { now, .. }) = told
                        && !now.is_some_and(|now| shared.matches_stored(&now))
                    {
                        return;
                    }
                }
            }
            match self.inner.get(&key).await {
                Ok(Found { found: Some(now), revision }) if shared.matches_stored(&now) => after = revision,
                _ => return,
            }
        }
    }

    async fn convert_event(&self, told: StoreEvent) -> Result<StoreEvent, StoreError> {
        Ok(match told {
            StoreEvent::Change(Change { revision, now, before }) => StoreEvent::Change(Change {
                revision,
                now: self.convert_one(now).await?,
                before: self.convert_one(before).await?,
            }),
            reached @ StoreEvent::Progress(_) => reached,
        })
    }
}

#[async_trait]
impl Store for VersionedStore {
    async fn read(&self, key: &str, at: At) -> Result<Found<Option<StoredObject>>, StoreError> {
        let Found { found, revision } = self.inner.read(key, at).await?;
        Ok(Found { found: self.convert_one(found).await?, revision })
    }

    async fn scan(&self, range: Range) -> Result<Found<Pages>, StoreError> {
        let (store, keys) = (self.clone(), range.keys.clone());
        let read = move |step: Step| {
            let (store, keys) = (store.clone(), keys.clone());
            async move { store.read_step(keys, step).await }.boxed()
        };
        match steps::scan(range.clone(), read).await {
            Err(StoreError::Unreadable(first)) => Err(self.unreadable(range, first).await),
            scanned => scanned,
        }
    }

    async fn commit(&self, mut writes: Vec<Write>) -> Result<Committed, StoreError> {
        for write in writes.iter_mut().filter(|write| write.key.starts_with(&*self.prefix)) {
            if let WriteOp::Put(value, _) = &mut write.op {
                *value = self.encode_for_storage(value).await?;
            }
        }
        let held = match self.inner.commit(writes).await? {
            Committed::Done(revision) => return Ok(Committed::Done(revision)),
            Committed::Conflict(held) => held,
        };
        let mut shown = Vec::with_capacity(held.len());
        for stored in held {
            shown.push(self.convert_one(stored).await?);
        }
        Ok(Committed::Conflict(shown))
    }

    async fn round_trip(&self, value: &Bytes) -> Result<RoundTrip, StoreError> {
        let stored = self.encode_for_storage(value).await?;
        let kind = self.custom.kind;
        let read = if self.custom.shared.storage == kind {
            // Decoding restores defaults that the strategy removed, such as the status of a new object.
            self.custom.encode(self.custom.decode(&stored).map_err(StoreError::Failed)?, kind.version)
        } else {
            self.convert_value(&stored, kind).await?
        };
        Ok(RoundTrip { stored, read })
    }

    async fn watch(&self, keys: Keys, after: u64) -> Result<Watch, StoreError> {
        let Watch { changes, request_progress: ask } = self.inner.watch(keys, after).await?;
        let store = self.clone();
        let shown = changes.then(move |told| {
            let store = store.clone();
            async move { store.convert_event(told?).await }
        });
        // Ending the watch makes the client restart under the new CRD, or learn of its deletion.
        let changed = self.clone().crd_changed(after);
        Ok(Watch { changes: until_error(shown.take_until(Box::pin(changed))), request_progress: ask })
    }

    async fn lease(&self, seconds: u64) -> Result<Lease, StoreError> {
        self.inner.lease(seconds).await
    }

    async fn wait_for_revision(&self, revision: u64) -> Result<(), StoreError> {
        self.inner.wait_for_revision(revision).await
    }

    /// An object in an older version, or not in line with the current schema, is rewritten even by a no-op update: storage
    /// migration relies on that.
    async fn is_stale(&self, key: &str) -> Result<bool, StoreError> {
        let Some(stored) = self.inner.get(key).await?.found else { return Ok(false) };
        let Ok(object) = self.custom.decode(&stored.value) else { return Ok(true) };
        if self.converter.needs_webhook(&object, &self.custom.shared.storage.api_version()) {
            return Ok(true);
        }
        let is_other = self.custom.encode(object, self.custom.shared.storage.version) != stored.value;
        Ok(is_other || self.inner.is_stale(key).await?)
    }
}

impl ServingInfo {
    /// Decodes, prunes and defaults a value in the version in which it was written.
    fn decode(&self, value: &Bytes) -> Result<Object, String> {
        let shared = &self.shared;
        let decoded = codec::decode(shared.schema, Format::Json, value, None, false);
        let mut object = match decoded {
            Ok(decoded) => decoded.object,
            Err(why) => self.drop_invalid_metadata(value).ok_or_else(|| why.to_string())?,
        };
        let version = object.api_version().rsplit('/').next().unwrap_or_default().to_owned();
        if let Some(structure) = shared.structure(&version) {
            structure.prune(&mut object);
            structure.apply_defaults(&mut object);
        }
        let metadata = object.child("metadata");
        if metadata.get("generation").is_none() {
            metadata.set(Text::fixed("generation"), Value::Int(1));
        }
        Ok(object)
    }

    /// Decodes an object without the metadata fields that would be rejected today.
    fn drop_invalid_metadata(&self, value: &Bytes) -> Option<Object> {
        let schema = self.shared.schema;
        let mut object = json::decode_untyped(value, false).ok()?.object;
        let id = schema.table().unstructured();
        let metadata = object.remove("metadata")?.as_object()?.clone();
        let takes = |name: &Text, value: &Value| {
            let mut tried = Object::new();
            tried.child("metadata").set(name.clone(), value.clone());
            json::decode(schema, id, &json::encode_any(&Value::Object(tried)).into(), false).is_ok()
        };
        let stored = metadata.iter().filter(|(name, value)| takes(name, value));
        let stored = stored.map(|(name, value)| (name.clone(), value.clone())).collect();
        object.set(Text::fixed("metadata"), Value::Object(Object::from_entries(stored)));
        let text = json::encode_any(&Value::Object(object)).into();
        Some(json::decode(schema, id, &text, false).ok()?.object)
    }

    /// The value of an object in a version of its CRD.
    fn encode(&self, mut object: Object, version: &'static str) -> Bytes {
        let shared = &self.shared;
        let kind = Kind { version, ..self.kind };
        if object.api_version() != kind.api_version() {
            storage_codec::set_type_meta(&mut object, kind);
            if let Some(structure) = shared.structure(version) {
                structure.prune(&mut object);
            }
        }
        json::encode(shared.schema, shared.schema.table().unstructured(), &object).into()
    }
}
