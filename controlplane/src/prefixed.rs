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
    At, Change, Committed, Found, Kept, Keys, Lease, Page, Pages, Range, Store, StoreError, Told, Watch,
    Write,
};

/// The prefix of the API server's keys.
const USUAL: &str = "/registry";

pub struct Prefixed {
    inner: Arc<dyn Store>,
    names: Names,
}

/// Translates between the default and the configured prefix.
#[derive(Clone)]
struct Names(Arc<str>);

impl Names {
    fn inwards(&self, key: &str) -> String {
        format!("{}{}", self.0, key.strip_prefix(USUAL).unwrap_or(key))
    }

    fn outwards(&self, kept: Kept) -> Kept {
        let rest = kept.key.strip_prefix(self.0.as_bytes()).unwrap_or(&kept.key);
        Kept { key: [USUAL.as_bytes(), rest].concat().into(), ..kept }
    }

    fn keys(&self, keys: &Keys) -> Keys {
        match keys {
            Keys::Under(prefix) => Keys::Under(self.inwards(prefix)),
            Keys::Only(key) => Keys::Only(self.inwards(key)),
        }
    }
}

impl Prefixed {
    /// The store with `prefix`, e.g. `/clusters/a`, instead of `/registry`.
    pub fn new(inner: Arc<dyn Store>, prefix: &str) -> Self {
        Prefixed { inner, names: Names(format!("/{}", prefix.trim_matches('/')).into()) }
    }
}

#[async_trait]
impl Store for Prefixed {
    async fn read(&self, key: &str, at: At) -> Result<Found<Option<Kept>>, StoreError> {
        let Found { found, revision } = self.inner.read(&self.names.inwards(key), at).await?;
        Ok(Found { found: found.map(|kept| self.names.outwards(kept)), revision })
    }

    async fn scan(&self, range: Range) -> Result<Found<Pages>, StoreError> {
        let from: Bytes = match range.from.strip_prefix(USUAL.as_bytes()) {
            Some(rest) => [self.names.0.as_bytes(), rest].concat().into(),
            None => range.from.clone(),
        };
        let range = Range { keys: self.names.keys(&range.keys), from, ..range };
        let Found { found, revision } = self.inner.scan(range).await?;
        let names = self.names.clone();
        let renamed = move |page: Page| {
            let kept = page.kept.into_iter().map(|kept| names.outwards(kept)).collect();
            Page { kept, ..page }
        };
        Ok(Found { found: found.map(move |page| page.map(&renamed)).boxed(), revision })
    }

    async fn commit(&self, writes: Vec<Write>) -> Result<Committed, StoreError> {
        let inwards = |write: Write| Write { key: self.names.inwards(&write.key), ..write };
        let committed = self.inner.commit(writes.into_iter().map(inwards).collect()).await?;
        Ok(match committed {
            Committed::Other(held) => {
                let outwards = |kept: Option<Kept>| kept.map(|kept| self.names.outwards(kept));
                Committed::Other(held.into_iter().map(outwards).collect())
            }
            done @ Committed::Done(_) => done,
        })
    }

    async fn watch(&self, keys: Keys, after: u64) -> Result<Watch, StoreError> {
        let Watch { changes, ask } = self.inner.watch(self.names.keys(&keys), after).await?;
        let names = self.names.clone();
        let told = move |told| match told {
            Told::Change(Change { revision, now, before }) => {
                let renamed = |kept: Option<Kept>| kept.map(|kept| names.outwards(kept));
                Told::Change(Change { revision, now: renamed(now), before: renamed(before) })
            }
            reached @ Told::Reached(_) => reached,
        };
        Ok(Watch { changes: changes.map(move |change| change.map(&told)).boxed(), ask })
    }

    async fn lease(&self, seconds: u64) -> Result<Lease, StoreError> {
        self.inner.lease(seconds).await
    }

    async fn is_dated(&self, key: &str) -> Result<bool, StoreError> {
        self.inner.is_dated(&self.names.inwards(key)).await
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
            let kept = cluster.get(key).await.unwrap().found.unwrap();
            assert_eq!((&kept.key[..], &kept.value[..]), (key.as_bytes(), value.as_bytes()));
            let range = Range::of(Keys::Under("/registry/namespaces/".to_owned()));
            assert_eq!(cluster.list(range.clone()).await.unwrap().found.kept, std::slice::from_ref(&kept));
            let from = Bytes::from("/registry/namespaces/default\0");
            assert!(cluster.list(Range { from, ..range }).await.unwrap().found.kept.is_empty());
            let mut watch = cluster.watch(Keys::Under("/registry/".to_owned()), 1).await.unwrap();
            let Some(Ok(Told::Change(change))) = watch.changes.next().await else { panic!("no change") };
            assert_eq!(change.now, Some(kept.clone()));
            assert_eq!(cluster.put(key, 0, "3".into()).await.unwrap(), Written::Other(Some(kept)));
        }
        for key in ["/clusters/one/namespaces/default", "/other/namespaces/default"] {
            assert!(shared.get(key).await.unwrap().found.is_some(), "{key}");
        }
    }
}
