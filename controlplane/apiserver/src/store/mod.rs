//! The store as the API server sees it: keys with revisions, and nothing of etcd's protocol.
//!
//! Implemented by: [`memory`] for tests, [`remote`] for any etcd, `keelson-local` for the store in the same process.
//!
//! # Invariants
//! - All stores mean the same.
//! - One suite of tests (`controlplane/local/tests/stores.rs`) asks each of them.
//!
//! Source: k8s.io/apiserver `storage/etcd3`.

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;

mod errors;
mod leases;
pub mod memory;
pub mod remote;
pub mod sealed;
pub mod steps;
mod transaction;
mod words;

pub use errors::{StoreError, UNREADABLE_MAX, Unreadable};
pub use leases::Leases;
pub(crate) use transaction::{Merge, Reservation, Transaction};
pub use words::{
    At, Change, Changes, Committed, Filter, Found, Kept, Keys, Lease, Page, Pages, Range, Sought, Then, Told,
    Turned, Watch, Write, Written, until_error,
};

/// Writes that can be done together: what every etcd takes.
pub const WRITES_MAX: usize = 128;

/// To ensure correctness:
/// - a write says which revision of its key it follows, and does nothing if that is not the newest
/// - writes that are done together have one revision, and nobody sees some of them alone
/// - a read shows one revision of the whole store, a list too, however many pieces it comes in
/// - a watch tells every change once, in the order of revisions; one that can no longer do so ends with `Compacted`
#[async_trait]
pub trait Store: Send + Sync {
    /// Reads a key.
    ///
    /// # Errors
    /// [`StoreError::Ahead`] at once where the store is behind what is asked for; see [`Store::reached`].
    async fn read(&self, key: &str, at: At) -> Result<Found<Option<Kept>>, StoreError>;

    /// Reads a range in pieces. The first is read before this returns.
    ///
    /// # Errors
    /// As for [`Store::read`]; [`StoreError::Compacted`] where the revision is gone.
    async fn scan(&self, range: Range) -> Result<Found<Pages>, StoreError>;

    /// Does at most [`WRITES_MAX`] writes of different keys, together or not at all.
    async fn commit(&self, writes: Vec<Write>) -> Result<Committed, StoreError>;

    /// Every change of some keys after a revision, which may lie ahead.
    async fn watch(&self, keys: Keys, after: u64) -> Result<Watch, StoreError>;

    /// The keys that changed after a revision, in order, up to one that is as new as asked. None where the store cannot
    /// tell, or where they are so many that it is no help.
    async fn changed(&self, _: &Keys, _: u64, _: At) -> Result<Option<Found<Vec<Bytes>>>, StoreError> {
        Ok(None)
    }

    /// A lease that ends after so many seconds.
    async fn lease(&self, seconds: u64) -> Result<Lease, StoreError>;

    /// Reads a key at its newest revision, after everything acknowledged so far.
    async fn get(&self, key: &str) -> Result<Found<Option<Kept>>, StoreError> {
        self.read(key, At::Newest).await
    }

    /// Reads a range as a whole.
    async fn list(&self, range: Range) -> Result<Found<Page>, StoreError> {
        let Found { mut found, revision } = self.scan(range).await?;
        let mut whole = Page::default();
        while let Some(page) = found.next().await {
            let page = page?;
            whole.kept.extend(page.kept);
            whole.left = page.left;
        }
        Ok(Found { found: whole, revision })
    }

    /// Writes a key whose revision is `after`; 0 if it must not exist.
    async fn put(&self, key: &str, after: u64, value: Bytes) -> Result<Written, StoreError> {
        let write = Write { key: key.to_owned(), after, then: Then::Put(value, 0) };
        self.commit(vec![write]).await.map(Written::from)
    }

    /// Deletes a key whose revision is `after`.
    async fn delete(&self, key: &str, after: u64) -> Result<Written, StoreError> {
        let write = Write { key: key.to_owned(), after, then: Then::Delete };
        self.commit(vec![write]).await.map(Written::from)
    }

    /// What becomes of a value that is written. Nothing is.
    ///
    /// # Errors
    /// [`StoreError::Unconverted`] if it cannot be kept, or not be read again.
    async fn turned(&self, value: &Bytes) -> Result<Turned, StoreError> {
        Ok(Turned { kept: value.clone(), read: value.clone() })
    }

    /// Whether the value of a key lies there in a form that it would not be given today, so that writing it again is worth a
    /// revision although nothing changes.
    async fn is_dated(&self, _key: &str) -> Result<bool, StoreError> {
        Ok(false)
    }

    /// Completes once the store is at a revision. Whoever waits decides how long.
    async fn reached(&self, revision: u64) -> Result<(), StoreError> {
        let everything = Keys::Under(String::new());
        let mut watch = self.watch(everything, revision.saturating_sub(1)).await?;
        match watch.changes.next().await {
            Some(Err(error)) if !matches!(error, StoreError::Compacted { .. }) => Err(error),
            _ => Ok(()),
        }
    }
}

/// Refuses writes that cannot be done together, in etcd's words.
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
