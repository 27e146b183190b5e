//! A store adapter for `--etcd-prefix`: replaces the key prefix `/registry`.
//!
//! # Invariants
//! - Callers never see the configured prefix. Several clusters can share a store, as with kube-apiserver.
//!
//! Source: k8s.io/apiserver `server/options/etcd.go`.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use keelson_apiserver::store::{
    At, Change, Committed, Found, Keys, Lease, Page, Pages, Range, Store, StoreError, StoreEvent,
    StoredObject, Watch, Write,
};

/// The prefix of the API server's keys.
const DEFAULT_PREFIX: &str = "/registry";

pub struct Prefixed {
    inner: Arc<dyn Store>,
    names: KeyMapper,
}

/// Translates between the default and the configured prefix.
#[derive(Clone)]
struct KeyMapper(Arc<str>);

impl KeyMapper {
    fn inwards(&self, key: &str) -> String {
        format!("{}{}", self.0, key.strip_prefix(DEFAULT_PREFIX).unwrap_or(key))
    }

    fn outwards(&self, stored: StoredObject) -> StoredObject {
        let rest = stored.key.strip_prefix(self.0.as_bytes()).unwrap_or(&stored.key);
        StoredObject { key: [DEFAULT_PREFIX.as_bytes(), rest].concat().into(), ..stored }
    }

    fn keys(&self, keys: &Keys) -> Keys {
        match keys {
            Keys::Prefix(prefix) => Keys::Prefix(self.inwards(prefix)),
            Keys::Single(key) => Keys::Single(self.inwards(key)),
        }
    }
}

impl Prefixed {
    /// The store with `prefix`, e.g. `/clusters/a`, instead of `/registry`.
    pub fn new(inner: Arc<dyn Store>, prefix: &str) -> Self {
        Prefixed { inner, names: KeyMapper(format!("/{}", prefix.trim_matches('/')).into()) }
    }
}

#[async_trait]
impl Store for Prefixed {
    async fn read(&self, key: &str, at: At) -> Result<Found<Option<StoredObject>>, StoreError> {
        let Found { found, revision } = self.inner.read(&self.names.inwards(key), at).await?;
        Ok(Found { found: found.map(|stored| self.names.outwards(stored)), revision })
    }

    async fn scan(&self, range: Range) -> Result<Found<Pages>, StoreError> {
        let from: Bytes = match range.from.strip_prefix(DEFAULT_PREFIX.as_bytes()) {
            Some(rest) => [self.names.0.as_bytes(), rest].concat().into(),
            None => range.from.clone(),
        };
        let range = Range { keys: self.names.keys(&range.keys), from, ..range };
        let Found { found, revision } = self.inner.scan(range).await?;
        let names = self.names.clone();
        let renamed = move |page: Page| {
            let stored = page.items.into_iter().map(|stored| names.outwards(stored)).collect();
            Page { items: stored, ..page }
        };
        Ok(Found { found: found.map(move |page| page.map(&renamed)).boxed(), revision })
    }

    async fn commit(&self, writes: Vec<Write>) -> Result<Committed, StoreError> {
        let inwards = |write: Write| Write { key: self.names.inwards(&write.key), ..write };
        let committed = self.inner.commit(writes.into_iter().map(inwards).collect()).await?;
        Ok(match committed {
            Committed::Conflict(held) => {
                let outwards =
                    |stored: Option<StoredObject>| stored.map(|stored| self.names.outwards(stored));
                Committed::Conflict(held.into_iter().map(outwards).collect())
            }
            done @ Committed::Done(_) => done,
        })
    }

    async fn watch(&self, keys: Keys, after: u64) -> Result<Watch, StoreError> {
        let Watch { changes, request_progress: ask } =
            self.inner.watch(self.names.keys(&keys), after).await?;
        let names = self.names.clone();
        let event = move |event| match event {
            StoreEvent::Change(Change { revision, now, before }) => {
                let renamed = |stored: Option<StoredObject>| stored.map(|stored| names.outwards(stored));
                StoreEvent::Change(Change { revision, now: renamed(now), before: renamed(before) })
            }
            reached @ StoreEvent::Progress(_) => reached,
        };
        Ok(Watch { changes: changes.map(move |change| change.map(&event)).boxed(), request_progress: ask })
    }

    async fn lease(&self, seconds: u64) -> Result<Lease, StoreError> {
        self.inner.lease(seconds).await
    }

    async fn is_stale(&self, key: &str) -> Result<bool, StoreError> {
        self.inner.is_stale(&self.names.inwards(key)).await
    }
}

#[cfg(test)]
mod tests {
    use keelson_apiserver::store::Written;
    use keelson_apiserver::store::memory::Memory;

    use super::*;

    #[tokio::test]
    async fn two_clusters_share_a_store_and_see_their_own() {
        let shared = Arc::new(Memory::default());
        let cluster = |prefix| Prefixed::new(shared.clone(), prefix);
        let (one, other) = (cluster("/clusters/one"), cluster("other/"));
        let key = "/registry/namespaces/default";
        for (cluster, value) in [(&one, "1"), (&other, "2")] {
            assert!(matches!(cluster.put(key, 0, value.into()).await, Ok(Written::Done(_))));
        }
        for (cluster, value) in [(&one, "1"), (&other, "2")] {
            let stored = cluster.get(key).await.unwrap().found.unwrap();
            assert_eq!((&stored.key[..], &stored.value[..]), (key.as_bytes(), value.as_bytes()));
            let range = Range::of(Keys::Prefix("/registry/namespaces/".to_owned()));
            assert_eq!(cluster.list(range.clone()).await.unwrap().found.items, std::slice::from_ref(&stored));
            let from = Bytes::from("/registry/namespaces/default\0");
            assert!(cluster.list(Range { from, ..range }).await.unwrap().found.items.is_empty());
            let mut watch = cluster.watch(Keys::Prefix("/registry/".to_owned()), 1).await.unwrap();
            let Some(Ok(StoreEvent::Change(change))) = watch.changes.next().await else {
                panic!("no change")
            };
            assert_eq!(change.now, Some(stored.clone()));
            assert_eq!(cluster.put(key, 0, "3".into()).await.unwrap(), Written::Conflict(Some(stored)));
        }
        for key in ["/clusters/one/namespaces/default", "/other/namespaces/default"] {
            assert!(shared.get(key).await.unwrap().found.is_some(), "{key}");
        }
    }
}
