//! The transaction of a write: one object, plus the writes and conditions that admission added.
//!
//! # Invariants
//! - The transaction compares the state that admission relied on, such as the namespace, and the caller's [`Fence`]. So nothing
//!   is created in a namespace that was deleted meanwhile, and a deposed leader writes nothing.

use bytes::Bytes;

use crate::Refusal;
use crate::admission::Companions;
use crate::rest::{Call, Fence, from_store};
use crate::server::Server;
use crate::store::{Committed, Kept, Then, Turned, Write};

/// The result of a conditional write.
#[derive(Debug)]
pub(in crate::rest) enum Outcome {
    /// Written at this revision.
    Done(u64),
    /// The key has another revision; holds its current value.
    Other(Option<Kept>),
    /// One of admission's conditions failed: the request must be admitted again.
    Lost,
}

impl Call<'_> {
    /// Converts a value to the storage version and back; only custom resources change here.
    pub(in crate::rest) async fn turned(&self, value: Bytes) -> Result<Turned, Refusal> {
        if self.whole.custom.is_none() {
            return Ok(Turned { kept: value.clone(), read: value });
        }
        self.store.turned(&value).await.map_err(|error| from_store(&error))
    }

    /// Writes an object whose revision is `after` (0: it must not exist), in one transaction with the extras.
    pub(in crate::rest) async fn put(
        &self,
        key: &str,
        after: u64,
        value: Bytes,
        along: &Companions,
    ) -> Result<Outcome, Refusal> {
        let (Server { ambient, leases, .. }, store) = (self.server, self.store);
        let lease = match self.strategy.ttl_seconds {
            Some(seconds) => leases.lasting(seconds, store, ambient).await,
            None => Ok(0),
        };
        let then = Then::Put(value, lease.map_err(|error| from_store(&error))?);
        self.commit(Write { key: key.to_owned(), after, then }, along).await
    }

    /// Deletes an object whose revision is `after`, in one transaction with the extras.
    pub(in crate::rest) async fn remove(
        &self,
        key: &str,
        after: u64,
        along: &Companions,
    ) -> Result<Outcome, Refusal> {
        self.commit(Write { key: key.to_owned(), after, then: Then::Delete }, along).await
    }

    async fn commit(&self, write: Write, along: &Companions) -> Result<Outcome, Refusal> {
        let fence = self.request.extensions().get::<Fence>();
        let after = write.after;
        let transaction = along.with(write, fence.map(Fence::condition));
        let mut held = match transaction.run(self.store).await.map_err(|error| from_store(&error))? {
            Committed::Done(revision) => return Ok(Outcome::Done(revision)),
            Committed::Other(held) => held,
        };
        let revision = |held: &Option<Kept>| held.as_ref().map_or(0, |held| held.revision);
        if let Some(fence) = fence
            && held.last().is_some_and(|lease| revision(lease) != fence.version)
        {
            return Err(fence.is_passed());
        }
        let held = held.swap_remove(0);
        Ok(if revision(&held) == after { Outcome::Lost } else { Outcome::Other(held) })
    }
}
