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
use futures::{FutureExt, StreamExt, future};
use keelson_schema::codec::{self, Format};
use keelson_schema::{Object, Text, Value, json};

use super::turn::Turner;
use super::{Custom, FOLDER};
use crate::catalog::Kind;
use crate::kept;
use crate::marks::Marks;
use crate::server::Server;
use crate::store::steps::{self, Read, Step};
use crate::store::{
    At, Change, Committed, Found, Kept, Keys, Lease, Pages, Range, Store, StoreError, Then, Told, Turned,
    UNREADABLE_MAX, Unreadable, Watch, Write, until_error,
};

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct Shown {
    custom: Arc<Custom>,
    /// The key prefix of the custom resources.
    prefix: Arc<str>,
    inner: Arc<dyn Store>,
    /// Values that need no conversion.
    marks: Arc<Marks>,
    turner: Turner,
}

impl Shown {
    pub(super) fn new(custom: Arc<Custom>, server: &Server) -> Shown {
        let prefix = format!("/registry/{}/", custom.shared.path).into();
        let (inner, marks) = (Arc::clone(&server.store), Arc::clone(&server.marks));
        Shown { turner: Turner::new(&custom, server), custom, prefix, inner, marks }
    }

    fn concerns(&self, key: &[u8]) -> bool {
        key.starts_with(self.prefix.as_bytes())
    }

    /// Converts values to this version. An undecodable one is left unchanged, for the caller to report.
    async fn shown(&self, mut all: Vec<Kept>) -> Result<Vec<Kept>, StoreError> {
        let Kind { version, .. } = self.custom.kind;
        let api_version = self.custom.kind.api_version();
        let (mut places, mut others) = (Vec::new(), Vec::new());
        for (at, kept) in all.iter_mut().enumerate().filter(|(_, kept)| self.concerns(&kept.key)) {
            let mark = self.mark(kept);
            if self.marks.has(&mark) {
                continue;
            }
            let Ok(object) = self.custom.opened(&kept.value) else { continue };
            if self.turner.must_ask(&object, &api_version) {
                places.push(at);
                others.push(object);
                continue;
            }
            let value = self.custom.closed(object, version);
            if value == kept.value {
                self.marks.add(&mark);
            }
            kept.value = value;
        }
        if !others.is_empty() {
            let kept: Vec<_> = places.iter().map(|at| &all[*at]).collect();
            let turned = self.turner.turn_kept(&kept, &others, version).await?;
            for (at, object) in places.into_iter().zip(turned) {
                all[at].value = self.custom.closed(object, version);
            }
        }
        Ok(all)
    }

    async fn one(&self, kept: Option<Kept>) -> Result<Option<Kept>, StoreError> {
        Ok(self.shown(kept.into_iter().collect()).await?.pop())
    }

    /// A revision of a key, for one revision of the CRD and one of its versions.
    fn mark(&self, kept: &Kept) -> Kept {
        let (id, version) = (self.custom.shared.id.as_bytes(), self.custom.kind.version.as_bytes());
        let key = [&kept.key[..], b"\0", id, b"\0", version].concat().into();
        Kept { key, value: Bytes::new(), revision: kept.revision }
    }

    /// Converts a value to the storage version.
    async fn sealed(&self, value: &Bytes) -> Result<Bytes, StoreError> {
        let storage = self.custom.shared.storage;
        if storage == self.custom.kind { Ok(value.clone()) } else { self.moved(value, storage).await }
    }

    /// A value in a version of the CRD, in which it may be already.
    async fn moved(&self, value: &Bytes, kind: Kind) -> Result<Bytes, StoreError> {
        let (mut object, api_version) =
            (self.custom.opened(value).map_err(StoreError::Failed)?, kind.api_version());
        if object.api_version() == api_version {
            return Ok(value.clone());
        }
        if self.turner.must_ask(&object, &api_version) {
            let turned = self.turner.turn(&[object], &api_version).await;
            object = turned.map_err(|(_, why)| StoreError::Unconverted(why))?.pop().unwrap_or_default();
        }
        Ok(self.custom.closed(object, kind.version))
    }

    /// An error that lists all unconvertible objects of a range, not only the `first` ones.
    async fn unreadable(&self, range: Range, first: Vec<Unreadable>) -> StoreError {
        let mut found = Vec::new();
        let Ok(Found { found: mut pages, .. }) = self.inner.scan(range).await else {
            return StoreError::Unreadable(first);
        };
        while let Some(Ok(page)) = pages.next().await {
            if let Err(StoreError::Unreadable(more)) = self.shown(page.kept).await {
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
        let kept = self.shown(found.kept).await?;
        let last = kept.last().map(|kept| kept.key.clone());
        Ok(Read { last, kept, left: found.left, revision, ..Read::default() })
    }

    /// Completes when the CRD's spec or accepted names change, or it is deleted.
    async fn redefined(self, after: u64) {
        let shared = &self.custom.shared;
        let key = format!("{FOLDER}{}.{}", shared.names.plural, shared.group);
        let Ok(mut watch) = self.inner.watch(Keys::Only(key), after.max(shared.revision)).await else {
            return future::pending().await;
        };
        while let Some(told) = watch.changes.next().await {
            let is_same = match told {
                Ok(Told::Reached(_)) => true,
                Ok(Told::Change(Change { now: Some(now), .. })) => shared.is_said_by(&now),
                Ok(Told::Change(_)) => false,
                // The state is unknown; the watch continues with the CRD that it has.
                Err(_) => return future::pending().await,
            };
            if !is_same {
                return;
            }
        }
        future::pending().await
    }

    async fn told(&self, told: Told) -> Result<Told, StoreError> {
        Ok(match told {
            Told::Change(Change { revision, now, before }) => {
                Told::Change(Change { revision, now: self.one(now).await?, before: self.one(before).await? })
            }
            reached @ Told::Reached(_) => reached,
        })
    }
}

#[async_trait]
impl Store for Shown {
    async fn read(&self, key: &str, at: At) -> Result<Found<Option<Kept>>, StoreError> {
        let Found { found, revision } = self.inner.read(key, at).await?;
        Ok(Found { found: self.one(found).await?, revision })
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
            if let Then::Put(value, _) = &mut write.then {
                *value = self.sealed(value).await?;
            }
        }
        let held = match self.inner.commit(writes).await? {
            Committed::Done(revision) => return Ok(Committed::Done(revision)),
            Committed::Other(held) => held,
        };
        let mut shown = Vec::with_capacity(held.len());
        for kept in held {
            shown.push(self.one(kept).await?);
        }
        Ok(Committed::Other(shown))
    }

    async fn turned(&self, value: &Bytes) -> Result<Turned, StoreError> {
        let kept = self.sealed(value).await?;
        let is_same = self.custom.shared.storage == self.custom.kind;
        let read = if is_same { kept.clone() } else { self.moved(&kept, self.custom.kind).await? };
        Ok(Turned { kept, read })
    }

    async fn watch(&self, keys: Keys, after: u64) -> Result<Watch, StoreError> {
        let Watch { changes, ask } = self.inner.watch(keys, after).await?;
        let store = self.clone();
        let shown = changes.then(move |told| {
            let store = store.clone();
            async move { store.told(told?).await }
        });
        // Ending the watch makes the client restart under the new CRD, or learn of its deletion.
        let changed = self.clone().redefined(after);
        Ok(Watch { changes: until_error(shown.take_until(Box::pin(changed))), ask })
    }

    async fn lease(&self, seconds: u64) -> Result<Lease, StoreError> {
        self.inner.lease(seconds).await
    }

    async fn reached(&self, revision: u64) -> Result<(), StoreError> {
        self.inner.reached(revision).await
    }

    /// An object in an older version, or not in line with the current schema, is rewritten even by a no-op update: storage
    /// migration relies on that.
    async fn is_dated(&self, key: &str) -> Result<bool, StoreError> {
        let Some(kept) = self.inner.get(key).await?.found else { return Ok(false) };
        let Ok(object) = self.custom.opened(&kept.value) else { return Ok(true) };
        if self.turner.must_ask(&object, &self.custom.shared.storage.api_version()) {
            return Ok(true);
        }
        let is_other = self.custom.closed(object, self.custom.shared.storage.version) != kept.value;
        Ok(is_other || self.inner.is_dated(key).await?)
    }
}

impl Custom {
    /// Decodes, prunes and defaults a value in the version in which it was written.
    fn opened(&self, value: &Bytes) -> Result<Object, String> {
        let shared = &self.shared;
        let decoded = codec::decode(shared.schema, Format::Json, value, None, false);
        let mut object = match decoded {
            Ok(decoded) => decoded.object,
            Err(why) => self.repaired(value).ok_or_else(|| why.to_string())?,
        };
        let version = object.api_version().rsplit('/').next().unwrap_or_default().to_owned();
        if let Some(structure) = shared.structure(&version) {
            structure.prune(&mut object);
            structure.complete(&mut object);
        }
        let metadata = object.child("metadata");
        if metadata.get("generation").is_none() {
            metadata.set(Text::fixed("generation"), Value::Int(1));
        }
        Ok(object)
    }

    /// Decodes an object without the metadata fields that would be rejected today.
    fn repaired(&self, value: &Bytes) -> Option<Object> {
        let schema = self.shared.schema;
        let mut object = json::decode_untyped(value, false).ok()?.object;
        let id = schema.table().unstructured();
        let metadata = object.remove("metadata")?.as_object()?.clone();
        let takes = |name: &Text, value: &Value| {
            let mut tried = Object::new();
            tried.child("metadata").set(name.clone(), value.clone());
            json::decode(schema, id, &json::encode_any(&Value::Object(tried)).into(), false).is_ok()
        };
        let kept = metadata.iter().filter(|(name, value)| takes(name, value));
        let kept = kept.map(|(name, value)| (name.clone(), value.clone())).collect();
        object.set(Text::fixed("metadata"), Value::Object(Object::from_entries(kept)));
        let text = json::encode_any(&Value::Object(object)).into();
        Some(json::decode(schema, id, &text, false).ok()?.object)
    }

    /// The value of an object in a version of its CRD.
    fn closed(&self, mut object: Object, version: &'static str) -> Bytes {
        let shared = &self.shared;
        let kind = Kind { version, ..self.kind };
        if object.api_version() != kind.api_version() {
            kept::dress(&mut object, kind);
            if let Some(structure) = shared.structure(version) {
                structure.prune(&mut object);
            }
        }
        json::encode(shared.schema, shared.schema.table().unstructured(), &object).into()
    }
}
