//! The transaction of a write: one object, plus the writes and conditions that admission added.
//!
//! # Invariants
//! - The transaction compares the state that admission relied on, such as the namespace, and the caller's [`Fence`]. So nothing
//!   is created in a namespace that was deleted meanwhile, and a deposed leader writes nothing.

use bytes::Bytes;

use crate::StatusError;
use crate::admission::TxnExtras;
use crate::rest::{Call, Fence, from_store_error};
use crate::server::Server;
use crate::store::{Committed, RoundTrip, StoredObject, Write, WriteOp};

/// The result of a conditional write.
#[derive(Debug)]
pub(in crate::rest) enum Outcome {
    /// Written at this revision.
    Done(u64),
    /// The key has another revision; holds its current value.
    Conflict(Option<StoredObject>),
    /// One of admission's conditions failed: the request must be admitted again.
    Retry,
}

impl Call<'_> {
    /// Converts a value to the storage version and back; only custom resources change here.
    pub(in crate::rest) async fn convert_for_storage(&self, value: Bytes) -> Result<RoundTrip, StatusError> {
        if self.parent.custom.is_none() {
            return Ok(RoundTrip { stored: value.clone(), read: value });
        }
        self.store.round_trip(&value).await.map_err(|error| from_store_error(&error))
    }

    /// Writes an object whose revision is `after` (0: it must not exist), in one transaction with the extras.
    pub(in crate::rest) async fn put(
        &self,
        key: &str,
        after: u64,
        value: Bytes,
        extras: &TxnExtras,
    ) -> Result<Outcome, StatusError> {
        let (Server { ambient, leases, behavior, .. }, store) = (self.server, self.store);
        let lease = match self.strategy.ttl_seconds.map(|own| behavior.ttl_seconds.unwrap_or(own)) {
            None | Some(0) => Ok(0),
            Some(seconds) => leases.for_ttl(seconds, behavior.lease_reuse_seconds, store, ambient).await,
        };
        let then = WriteOp::Put(value, lease.map_err(|error| from_store_error(&error))?);
        self.commit(Write { key: key.to_owned(), mod_revision: after, op: then }, extras).await
    }

    /// Deletes an object whose revision is `after`, in one transaction with the extras.
    pub(in crate::rest) async fn remove(
        &self,
        key: &str,
        after: u64,
        extras: &TxnExtras,
    ) -> Result<Outcome, StatusError> {
        let delete = || Write { key: key.to_owned(), mod_revision: after, op: WriteOp::Delete };
        match self.commit(delete(), extras).await {
            // The extras of a removal release addresses and ports, which the repair loops do too.
            Err(error) if lacks_space(&error) => self.commit(delete(), &TxnExtras::default()).await,
            outcome => outcome,
        }
    }

    async fn commit(&self, write: Write, extras: &TxnExtras) -> Result<Outcome, StatusError> {
        let fence = self.request.extensions().get::<Fence>();
        let after = write.mod_revision;
        let transaction = extras.transaction(write, fence.map(Fence::condition));
        let mut current = match transaction.run(self.store).await.map_err(|error| from_store_error(&error))? {
            Committed::Done(revision) => return Ok(Outcome::Done(revision)),
            Committed::Conflict(current) => current,
        };
        let revision =
            |current: &Option<StoredObject>| current.as_ref().map_or(0, |current| current.revision);
        if let Some(fence) = fence
            && current.last().is_some_and(|lease| revision(lease) != fence.version)
        {
            return Err(fence.conflict());
        }
        let current = current.swap_remove(0);
        Ok(if revision(&current) == after { Outcome::Retry } else { Outcome::Conflict(current) })
    }
}

/// Whether the store has refused a write under its alarm NOSPACE.
pub(super) fn lacks_space(error: &StatusError) -> bool {
    error.message.ends_with("mvcc: database space exceeded")
}
