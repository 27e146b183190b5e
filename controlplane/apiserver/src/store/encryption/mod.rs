//! Encryption at rest, as a wrapper around another store.
//!
//! [`Rules`] map storage keys to providers. When a value names an unknown encryption key, they are reloaded from the
//! [`KeySource`].
//!
//! # Invariants
//! - The layers above see only plaintext; for encrypted resources, the store below sees only ciphertext.
//! - Unencrypted key ranges pass through untouched.
//! - Filters run on decrypted values.
//! - A value that cannot be decrypted is an error, never skipped.
//!
//! Source: k8s.io/apiserver `storage/etcd3/store.go`, `storage/value`.

mod ciphers;
mod configuration;
mod kms;
mod providers;
mod rules;

pub use rules::{Rules, RulesError};

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{FutureExt, StreamExt};
use parking_lot::RwLock;

use super::steps::{self, Read, Step};
use super::{
    At, Change, Committed, Found, Keys, Lease, Pages, Range, Store, StoreError, StoreEvent, StoredObject,
    Watch, Write, WriteOp, check_writes,
};
use crate::server::Ambient;

/// Folders whose keys have leases, which a rewrite would detach.
const LEASED_FOLDERS: [&str; 2] = ["/events/", "/masterleases/"];

/// The source of the current rules, for servers that share their encryption keys.
#[async_trait]
pub trait KeySource: Send + Sync {
    /// The current rules.
    ///
    /// # Errors
    /// The store is unavailable, or this server has no access to the keys.
    async fn newest(&self, store: &dyn Store) -> Result<Rules, StoreError>;
}

/// A store that encrypts values at rest. Cheap to clone.
#[derive(Clone)]
pub struct EncryptedStore {
    inner: Arc<dyn Store>,
    rules: Arc<RwLock<Arc<Rules>>>,
    source: Option<Arc<dyn KeySource>>,
    ambient: Arc<dyn Ambient>,
}

/// The outcome of a re-encryption.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reencrypted {
    /// Values re-encrypted.
    pub written: usize,
    /// Values examined.
    pub found: usize,
}

impl EncryptedStore {
    /// A store over `inner` with fixed rules.
    pub fn new(inner: Arc<dyn Store>, rules: Rules, ambient: Arc<dyn Ambient>) -> EncryptedStore {
        EncryptedStore { inner, rules: Arc::new(RwLock::new(Arc::new(rules))), source: None, ambient }
    }

    /// A store over `inner` whose rules come from `source`, now and whenever a value names a key that is not known.
    ///
    /// # Errors
    /// As [`KeySource::newest`].
    pub async fn shared(
        inner: Arc<dyn Store>,
        source: Arc<dyn KeySource>,
        ambient: Arc<dyn Ambient>,
    ) -> Result<EncryptedStore, StoreError> {
        let rules = source.newest(&*inner).await?;
        Ok(EncryptedStore { source: Some(source), ..EncryptedStore::new(inner, rules, ambient) })
    }

    /// Replaces the rules.
    pub fn set_rules(&self, rules: Rules) {
        *self.rules.write() = Arc::new(rules);
    }

    /// The current rules.
    pub fn rules(&self) -> Arc<Rules> {
        Arc::clone(&self.rules.read())
    }

    /// Re-encrypts every stale value. It can be interrupted and restarted without losing progress. Keys with leases are left to
    /// expire.
    ///
    /// # Errors
    /// A value cannot be decrypted, or the store fails.
    pub async fn reencrypt(&self) -> Result<Reencrypted, StoreError> {
        let mut renewed = Reencrypted::default();
        let is_leased = |keys: &Keys| LEASED_FOLDERS.iter().any(|folder| keys.start().ends_with(folder));
        let rules = self.rules();
        for keys in rules.encrypted_keys().into_iter().filter(|keys| !is_leased(keys)) {
            self.reencrypt_range(keys, |_| true, &mut renewed).await?;
        }
        for keys in rules.custom_resource_keys() {
            self.reencrypt_range(keys, |key| rules.is_encrypted_custom_resource(key), &mut renewed).await?;
        }
        Ok(renewed)
    }

    async fn reencrypt_range(
        &self,
        keys: Keys,
        selects: impl Fn(&[u8]) -> bool,
        counts: &mut Reencrypted,
    ) -> Result<(), StoreError> {
        let mut pages = self.inner.scan(Range::of(keys)).await?.found;
        while let Some(page) = pages.next().await {
            for stored in page?.items {
                if selects(&stored.key) {
                    counts.found += 1;
                    counts.written += usize::from(self.reencrypt_one(stored).await?);
                }
            }
        }
        Ok(())
    }

    async fn reencrypt_one(&self, mut current: StoredObject) -> Result<bool, StoreError> {
        loop {
            let (stored, stale) = self.decrypt(&current).await?;
            if !stale {
                return Ok(false);
            }
            let key = String::from_utf8(stored.key.to_vec())
                .map_err(|error| StoreError::Failed(error.to_string()))?;
            let write = Write { key, mod_revision: stored.revision, op: WriteOp::Put(stored.value, 0) };
            match self.commit(vec![write]).await? {
                Committed::Done(_) => return Ok(true),
                // A concurrent write. It used the current rules, unless that server has not loaded them yet.
                Committed::Conflict(_) => {
                    match self.inner.get(&String::from_utf8_lossy(&current.key)).await?.found {
                        Some(newer) => current = newer,
                        None => return Ok(false),
                    }
                }
            }
        }
    }

    /// The decrypted value, and whether it is stale.
    async fn decrypt(&self, stored: &StoredObject) -> Result<(StoredObject, bool), StoreError> {
        let rules = self.rules();
        let Some(chain) = rules.chain(&stored.key) else { return Ok((stored.clone(), false)) };
        let decrypted = match chain.decrypt(&stored.key, &stored.value).await {
            Err(_) if self.source.is_some() => {
                // Another server may have a newer key.
                let rules = self.reload_rules().await?;
                match rules.chain(&stored.key) {
                    Some(chain) => chain.decrypt(&stored.key, &stored.value).await,
                    None => return Ok((stored.clone(), false)),
                }
            }
            decrypted => decrypted,
        };
        let decrypted = decrypted.map_err(StoreError::Failed)?;
        Ok((StoredObject { value: decrypted.value, ..stored.clone() }, decrypted.stale))
    }

    async fn decrypt_optional(
        &self,
        stored: Option<StoredObject>,
    ) -> Result<Option<StoredObject>, StoreError> {
        match stored {
            Some(stored) => self.decrypt(&stored).await.map(|(stored, _)| Some(stored)),
            None => Ok(None),
        }
    }

    async fn reload_rules(&self) -> Result<Arc<Rules>, StoreError> {
        if let Some(source) = &self.source {
            self.set_rules(source.newest(&*self.inner).await?);
        }
        Ok(self.rules())
    }

    /// Encrypts the value of a write.
    async fn encrypt(&self, rules: &Rules, write: &Write) -> Result<Write, StoreError> {
        let (WriteOp::Put(value, lease), Some(chain)) = (&write.op, rules.chain(write.key.as_bytes())) else {
            return Ok(write.clone());
        };
        let random = |bytes: &mut [u8]| self.ambient.random(bytes);
        let value = chain.encrypt(write.key.as_bytes(), value, &random).await.map_err(StoreError::Failed)?;
        Ok(Write { op: WriteOp::Put(value, *lease), ..write.clone() })
    }

    async fn decrypt_event(&self, event: StoreEvent) -> Result<StoreEvent, StoreError> {
        Ok(match event {
            StoreEvent::Change(Change { revision, now, before }) => StoreEvent::Change(Change {
                revision,
                now: self.decrypt_optional(now).await?,
                before: self.decrypt_optional(before).await?,
            }),
            reached @ StoreEvent::Progress(_) => reached,
        })
    }

    /// One step of a list, decrypted.
    async fn read_step(&self, keys: Keys, step: Step) -> Result<Read, StoreError> {
        let limit = u64::try_from(step.keys).unwrap_or(u64::MAX);
        let range = Range { from: step.from, limit, at: step.at, ..Range::of(keys) };
        let Found { found, revision } = self.inner.list(range).await?;
        let mut stored = Vec::with_capacity(found.items.len());
        for encrypted in &found.items {
            stored.push(self.decrypt(encrypted).await?.0);
        }
        let last = stored.last().map(|stored| stored.key.clone());
        Ok(Read { last, items: stored, remaining: found.remaining, revision, ..Read::default() })
    }
}

#[async_trait]
impl Store for EncryptedStore {
    async fn read(&self, key: &str, at: At) -> Result<Found<Option<StoredObject>>, StoreError> {
        let Found { found, revision } = self.inner.read(key, at).await?;
        Ok(Found { found: self.decrypt_optional(found).await?, revision })
    }

    async fn scan(&self, range: Range) -> Result<Found<Pages>, StoreError> {
        if !self.rules().may_encrypt(&range.keys) {
            return self.inner.scan(range).await;
        }
        let (store, keys) = (self.clone(), range.keys.clone());
        let read = move |step: Step| {
            let (store, keys) = (store.clone(), keys.clone());
            async move { store.read_step(keys, step).await }.boxed()
        };
        steps::scan(range, read).await
    }

    async fn commit(&self, writes: Vec<Write>) -> Result<Committed, StoreError> {
        loop {
            let rules = self.rules();
            if writes.iter().all(|write| rules.chain(write.key.as_bytes()).is_none()) {
                return self.inner.commit(writes).await;
            }
            check_writes(&writes)?;
            let mut encrypted = Vec::with_capacity(writes.len() + 1);
            for write in &writes {
                encrypted.push(self.encrypt(&rules, write).await?);
            }
            encrypted.extend(rules.condition.clone());
            let mut current = match self.inner.commit(encrypted).await? {
                Committed::Done(revision) => return Ok(Committed::Done(revision)),
                Committed::Conflict(current) => current,
            };
            if let Some(condition) = &rules.condition {
                let found = current.pop().flatten().map_or(0, |stored| stored.revision);
                if found != condition.mod_revision {
                    self.reload_rules().await?;
                    continue;
                }
            }
            let mut decrypted = Vec::with_capacity(current.len());
            for stored in current {
                decrypted.push(self.decrypt_optional(stored).await?);
            }
            return Ok(Committed::Conflict(decrypted));
        }
    }

    async fn watch(&self, keys: Keys, after: u64) -> Result<Watch, StoreError> {
        // Reloaded rules may start to cover these keys during the watch.
        let is_encrypted = self.source.is_none() || self.rules().may_encrypt(&keys);
        let Watch { changes, request_progress: ask } = self.inner.watch(keys, after).await?;
        if !is_encrypted {
            return Ok(Watch { changes, request_progress: ask });
        }
        let store = self.clone();
        let decrypted = changes.then(move |event| {
            let store = store.clone();
            async move { store.decrypt_event(event?).await }
        });
        Ok(Watch { changes: super::until_error(decrypted), request_progress: ask })
    }

    async fn changed(
        &self,
        keys: &Keys,
        after: u64,
        at: At,
    ) -> Result<Option<Found<Vec<Bytes>>>, StoreError> {
        self.inner.changed(keys, after, at).await
    }

    async fn lease(&self, seconds: u64) -> Result<Lease, StoreError> {
        self.inner.lease(seconds).await
    }

    async fn wait_for_revision(&self, revision: u64) -> Result<(), StoreError> {
        self.inner.wait_for_revision(revision).await
    }

    async fn is_stale(&self, key: &str) -> Result<bool, StoreError> {
        if self.rules().chain(key.as_bytes()).is_none() {
            return Ok(false);
        }
        match self.inner.get(key).await?.found {
            Some(stored) => self.decrypt(&stored).await.map(|(_, stale)| stale),
            None => Ok(false),
        }
    }
}
