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
mod plugin;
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
    At, Change, Committed, Found, Kept, Keys, Lease, Pages, Range, Store, StoreError, Then, Told, Watch,
    Write, check_writes,
};
use crate::server::Ambient;

/// Folders whose keys have leases, which a rewrite would detach.
const PASSING: [&str; 2] = ["/events/", "/masterleases/"];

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
pub struct Sealed {
    inner: Arc<dyn Store>,
    rules: Arc<RwLock<Arc<Rules>>>,
    source: Option<Arc<dyn KeySource>>,
    ambient: Arc<dyn Ambient>,
}

/// The outcome of a re-encryption.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Renewed {
    /// Values re-encrypted.
    pub written: usize,
    /// Values examined.
    pub found: usize,
}

impl Sealed {
    /// A store over `inner` with fixed rules.
    pub fn new(inner: Arc<dyn Store>, rules: Rules, ambient: Arc<dyn Ambient>) -> Sealed {
        Sealed { inner, rules: Arc::new(RwLock::new(Arc::new(rules))), source: None, ambient }
    }

    /// A store over `inner` whose rules come from `source`, now and whenever a value names a key that is not known.
    ///
    /// # Errors
    /// As [`KeySource::newest`].
    pub async fn shared(
        inner: Arc<dyn Store>,
        source: Arc<dyn KeySource>,
        ambient: Arc<dyn Ambient>,
    ) -> Result<Sealed, StoreError> {
        let rules = source.newest(&*inner).await?;
        Ok(Sealed { source: Some(source), ..Sealed::new(inner, rules, ambient) })
    }

    /// Replaces the rules.
    pub fn follow(&self, rules: Rules) {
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
    pub async fn renew(&self) -> Result<Renewed, StoreError> {
        let mut renewed = Renewed::default();
        let goes = |keys: &Keys| PASSING.iter().any(|folder| keys.start().ends_with(folder));
        for keys in self.rules().sealed().into_iter().filter(|keys| !goes(keys)) {
            let mut pages = self.inner.scan(Range::of(keys)).await?.found;
            while let Some(page) = pages.next().await {
                for kept in page?.kept {
                    renewed.found += 1;
                    renewed.written += usize::from(self.renew_one(kept).await?);
                }
            }
        }
        Ok(renewed)
    }

    async fn renew_one(&self, mut held: Kept) -> Result<bool, StoreError> {
        loop {
            let (kept, dated) = self.opened(&held).await?;
            if !dated {
                return Ok(false);
            }
            let key = String::from_utf8(kept.key.to_vec())
                .map_err(|error| StoreError::Failed(error.to_string()))?;
            let write = Write { key, after: kept.revision, then: Then::Put(kept.value, 0) };
            match self.commit(vec![write]).await? {
                Committed::Done(_) => return Ok(true),
                // A concurrent write. It used the current rules, unless that server has not loaded them yet.
                Committed::Other(_) => match self.inner.get(&String::from_utf8_lossy(&held.key)).await?.found
                {
                    Some(newer) => held = newer,
                    None => return Ok(false),
                },
            }
        }
    }

    /// The decrypted value, and whether it is stale.
    async fn opened(&self, kept: &Kept) -> Result<(Kept, bool), StoreError> {
        let rules = self.rules();
        let Some(chain) = rules.chain(&kept.key) else { return Ok((kept.clone(), false)) };
        let opened = match chain.open(&kept.key, &kept.value).await {
            Err(_) if self.source.is_some() => {
                // Another server may have a newer key.
                let rules = self.renewed_rules().await?;
                match rules.chain(&kept.key) {
                    Some(chain) => chain.open(&kept.key, &kept.value).await,
                    None => return Ok((kept.clone(), false)),
                }
            }
            opened => opened,
        };
        let opened = opened.map_err(StoreError::Failed)?;
        Ok((Kept { value: opened.value, ..kept.clone() }, opened.dated))
    }

    async fn open(&self, kept: Option<Kept>) -> Result<Option<Kept>, StoreError> {
        match kept {
            Some(kept) => self.opened(&kept).await.map(|(kept, _)| Some(kept)),
            None => Ok(None),
        }
    }

    async fn renewed_rules(&self) -> Result<Arc<Rules>, StoreError> {
        if let Some(source) = &self.source {
            self.follow(source.newest(&*self.inner).await?);
        }
        Ok(self.rules())
    }

    /// Encrypts the value of a write.
    async fn sealed(&self, rules: &Rules, write: &Write) -> Result<Write, StoreError> {
        let (Then::Put(value, lease), Some(chain)) = (&write.then, rules.chain(write.key.as_bytes())) else {
            return Ok(write.clone());
        };
        let random = |bytes: &mut [u8]| self.ambient.random(bytes);
        let value = chain.seal(write.key.as_bytes(), value, &random).await.map_err(StoreError::Failed)?;
        Ok(Write { then: Then::Put(value, *lease), ..write.clone() })
    }

    async fn told(&self, told: Told) -> Result<Told, StoreError> {
        Ok(match told {
            Told::Change(Change { revision, now, before }) => Told::Change(Change {
                revision,
                now: self.open(now).await?,
                before: self.open(before).await?,
            }),
            reached @ Told::Reached(_) => reached,
        })
    }

    /// One step of a list, decrypted.
    async fn read_step(&self, keys: Keys, step: Step) -> Result<Read, StoreError> {
        let limit = u64::try_from(step.keys).unwrap_or(u64::MAX);
        let range = Range { from: step.from, limit, at: step.at, ..Range::of(keys) };
        let Found { found, revision } = self.inner.list(range).await?;
        let mut kept = Vec::with_capacity(found.kept.len());
        for sealed in &found.kept {
            kept.push(self.opened(sealed).await?.0);
        }
        let last = kept.last().map(|kept| kept.key.clone());
        Ok(Read { last, kept, left: found.left, revision, ..Read::default() })
    }
}

#[async_trait]
impl Store for Sealed {
    async fn read(&self, key: &str, at: At) -> Result<Found<Option<Kept>>, StoreError> {
        let Found { found, revision } = self.inner.read(key, at).await?;
        Ok(Found { found: self.open(found).await?, revision })
    }

    async fn scan(&self, range: Range) -> Result<Found<Pages>, StoreError> {
        if !self.rules().concern(&range.keys) {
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
            let mut sealed = Vec::with_capacity(writes.len() + 1);
            for write in &writes {
                sealed.push(self.sealed(&rules, write).await?);
            }
            sealed.extend(rules.condition.clone());
            let mut held = match self.inner.commit(sealed).await? {
                Committed::Done(revision) => return Ok(Committed::Done(revision)),
                Committed::Other(held) => held,
            };
            if let Some(condition) = &rules.condition {
                let found = held.pop().flatten().map_or(0, |kept| kept.revision);
                if found != condition.after {
                    self.renewed_rules().await?;
                    continue;
                }
            }
            let mut opened = Vec::with_capacity(held.len());
            for kept in held {
                opened.push(self.open(kept).await?);
            }
            return Ok(Committed::Other(opened));
        }
    }

    async fn watch(&self, keys: Keys, after: u64) -> Result<Watch, StoreError> {
        // Reloaded rules may start to cover these keys during the watch.
        let is_sealed = self.source.is_none() || self.rules().concern(&keys);
        let Watch { changes, ask } = self.inner.watch(keys, after).await?;
        if !is_sealed {
            return Ok(Watch { changes, ask });
        }
        let store = self.clone();
        let opened = changes.then(move |told| {
            let store = store.clone();
            async move { store.told(told?).await }
        });
        Ok(Watch { changes: super::until_error(opened), ask })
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

    async fn reached(&self, revision: u64) -> Result<(), StoreError> {
        self.inner.reached(revision).await
    }

    async fn is_dated(&self, key: &str) -> Result<bool, StoreError> {
        if self.rules().chain(key.as_bytes()).is_none() {
            return Ok(false);
        }
        match self.inner.get(key).await?.found {
            Some(kept) => self.opened(&kept).await.map(|(_, dated)| dated),
            None => Ok(false),
        }
    }
}
