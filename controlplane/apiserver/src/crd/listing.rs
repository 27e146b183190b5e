//! All CRDs, for discovery and OpenAPI: the previous listing, brought up to date for each request.
//!
//! # Invariants
//! - A listing includes every write that was acknowledged before it was requested.
//! - Only changed CRDs are decoded, and only they are read if the store can name them.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::TryStreamExt;

use super::{Crd, CrdRegistry, KEY_PREFIX};
use crate::StatusError;
use crate::rest::from_store_error;
use crate::store::{At, Found, Keys, Range, StoreError, StoredObject};

/// The parsed CRDs by key.
pub(super) type Crds = BTreeMap<Bytes, Arc<Crd>>;

/// The CRDs as of a revision, or newer.
#[derive(Clone, Default)]
pub(super) struct Listing {
    revision: u64,
    crds: Arc<Crds>,
}

impl CrdRegistry {
    /// All CRDs that can be decoded.
    pub(super) async fn list(&self) -> Result<Arc<Crds>, StatusError> {
        let before = self.listing.lock().clone();
        let now = self.refreshed(&before).await.map_err(|error| from_store_error(&error))?;
        if !Arc::ptr_eq(&before.crds, &now.crds) {
            before
                .crds
                .keys()
                .filter(|key| !now.crds.contains_key(*key))
                .for_each(|key| self.parsed.remove(key));
        }
        let mut cached = self.listing.lock();
        if now.revision >= cached.revision {
            *cached = now.clone();
        }
        Ok(now.crds)
    }

    async fn refreshed(&self, before: &Listing) -> Result<Listing, StoreError> {
        let keys = Keys::Prefix(KEY_PREFIX.to_owned());
        // An empty range is cheaper to list than the store's history is to search.
        let changed = match before.crds.is_empty() {
            true => None,
            false => self.store.changed(&keys, before.revision, At::Newest).await?,
        };
        let Some(Found { found: changed, revision }) = changed else { return self.relisted(keys).await };
        let mut crds = Arc::clone(&before.crds);
        for key in changed {
            let found = self.store.read(&String::from_utf8_lossy(&key), At::NotOlderThan(revision)).await?;
            match found.found.and_then(|stored| self.entry(&stored)) {
                Some((key, crd)) => Arc::make_mut(&mut crds).insert(key, crd),
                None => Arc::make_mut(&mut crds).remove(&key),
            };
        }
        Ok(Listing { revision, crds })
    }

    async fn relisted(&self, keys: Keys) -> Result<Listing, StoreError> {
        let Found { found: mut pages, revision } = self.store.scan(Range::of(keys)).await?;
        let mut crds = Crds::new();
        while let Some(page) = pages.try_next().await? {
            crds.extend(page.items.iter().filter_map(|stored| self.entry(stored)));
        }
        Ok(Listing { revision, crds: Arc::new(crds) })
    }

    fn entry(&self, stored: &StoredObject) -> Option<(Bytes, Arc<Crd>)> {
        // The key may be a slice of a large buffer, which it must not keep alive.
        Some((Bytes::copy_from_slice(&stored.key), self.parse(stored)?))
    }
}
