//! The store as the API server sees it: keys with revisions, and nothing of etcd's protocol.
//!
//! The implementations are [`memory`] for tests, [`remote`] for any etcd and `keelson-local` for the store in this process.
//!
//! # Invariants
//! - All implementations have the same semantics: one test suite (`controlplane/local/tests/stores.rs`) runs against each.
//!
//! Source: k8s.io/apiserver `storage/etcd3`.

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;

pub mod encryption;
mod errors;
mod leases;
pub mod memory;
pub mod remote;
pub mod steps;
mod transaction;
mod types;

pub use errors::{StoreError, UNREADABLE_MAX, Unreadable};
pub use leases::Leases;
pub(crate) use transaction::{Merge, Reservation, Transaction};
pub use types::{
    At, Change, Changes, Committed, Filter, Found, IndexQuery, Keys, Lease, Page, Pages, Range, RoundTrip,
    StoreEvent, StoredObject, Watch, Write, WriteOp, Written, until_error,
};

/// The maximum number of writes in a transaction: etcd's default limit.
pub const WRITES_MAX: usize = 128;

/// The storage interface of the API server.
///
/// To ensure correctness:
/// - a write names the expected revision of its key, and does nothing if the key has another
/// - the writes of one commit share a revision and become visible atomically
/// - a read is a snapshot of the whole store at one revision; so is a list, however many pages it has
/// - a watch delivers every change once, in revision order; one that can no longer do so ends with `Compacted`
#[async_trait]
pub trait Store: Send + Sync {
    /// Reads a key.
    ///
    /// # Errors
    /// [`StoreError::FutureRevision`], without waiting, if the store is behind `at`; see [`Store::wait_for_revision`].
    async fn read(&self, key: &str, at: At) -> Result<Found<Option<StoredObject>>, StoreError>;

    /// Reads a range in pages. The first is read before this returns.
    ///
    /// # Errors
    /// As for [`Store::read`]; [`StoreError::Compacted`] if the revision is compacted.
    async fn scan(&self, range: Range) -> Result<Found<Pages>, StoreError>;

    /// Atomically commits at most [`WRITES_MAX`] writes to distinct keys.
    async fn commit(&self, writes: Vec<Write>) -> Result<Committed, StoreError>;

    /// Watches some keys for changes after a revision, which may be a future one.
    async fn watch(&self, keys: Keys, after: u64) -> Result<Watch, StoreError>;

    /// The keys that changed after a revision, in order, up to one that satisfies the [`At`]. None if the store cannot tell, or
    /// if there are too many to be of use.
    async fn changed(&self, _: &Keys, _: u64, _: At) -> Result<Option<Found<Vec<Bytes>>>, StoreError> {
        Ok(None)
    }

    /// Grants a lease with this TTL.
    async fn lease(&self, seconds: u64) -> Result<Lease, StoreError>;

    /// Reads a key at its newest revision, after everything acknowledged so far.
    async fn get(&self, key: &str) -> Result<Found<Option<StoredObject>>, StoreError> {
        self.read(key, At::Newest).await
    }

    /// Reads a range as a whole.
    async fn list(&self, range: Range) -> Result<Found<Page>, StoreError> {
        let Found { mut found, revision } = self.scan(range).await?;
        let mut whole = Page::default();
        while let Some(page) = found.next().await {
            let page = page?;
            whole.items.extend(page.items);
            whole.remaining = page.remaining;
        }
        Ok(Found { found: whole, revision })
    }

    /// Writes a key whose revision is `after`; 0 if it must not exist.
    async fn put(&self, key: &str, after: u64, value: Bytes) -> Result<Written, StoreError> {
        let write = Write { key: key.to_owned(), mod_revision: after, op: WriteOp::Put(value, 0) };
        self.commit(vec![write]).await.map(Written::from)
    }

    /// Deletes a key whose revision is `after`.
    async fn delete(&self, key: &str, after: u64) -> Result<Written, StoreError> {
        let write = Write { key: key.to_owned(), mod_revision: after, op: WriteOp::Delete };
        self.commit(vec![write]).await.map(Written::from)
    }

    /// Converts a value to its stored form and back, without writing it.
    ///
    /// # Errors
    /// [`StoreError::Conversion`] if either direction fails.
    async fn round_trip(&self, value: &Bytes) -> Result<RoundTrip, StoreError> {
        Ok(RoundTrip { stored: value.clone(), read: value.clone() })
    }

    /// Whether a key's value is stored in an outdated form, so that even a no-op update should rewrite it.
    async fn is_stale(&self, _key: &str) -> Result<bool, StoreError> {
        Ok(false)
    }

    /// Completes once the store has reached a revision. The timeout is up to the caller.
    async fn wait_for_revision(&self, revision: u64) -> Result<(), StoreError> {
        let everything = Keys::Prefix(String::new());
        let mut watch = self.watch(everything, revision.saturating_sub(1)).await?;
        match watch.changes.next().await {
            Some(Err(error)) if !matches!(error, StoreError::Compacted { .. }) => Err(error),
            _ => Ok(()),
        }
    }
}

/// Rejects writes that cannot form one transaction, with etcd's messages.
///
/// # Errors
/// Too many, or two of one key.
pub fn check_writes(writes: &[Write]) -> Result<(), StoreError> {
    let failed = |why: &str| Err(StoreError::Failed(why.to_owned()));
    if writes.len() > WRITES_MAX {
        return failed("etcdserver: too many operations in txn request");
    }
    let mut keys: Vec<&str> = writes.iter().map(|write| write.key.as_str()).collect();
    keys.sort_unstable();
    if keys.windows(2).any(|pair| pair[0] == pair[1]) {
        return failed("etcdserver: duplicate key given in txn request");
    }
    Ok(())
}
