//! How a request writes: one object, and with it what admission adds and relied on.
//!
//! Owns [`Fence`] and the writes of a [`Call`].
//!
//! # Invariants
//! - The transaction that writes an object compares what was true when the request was judged, such as its namespace and the
//!   leadership of its sender.
//! - So nothing is made in a namespace that has gone meanwhile, and nobody acts whose turn is over.

use bytes::Bytes;

use super::{Call, EVENT_SECONDS, from_store};
use crate::Refusal;
use crate::admission::Companions;
use crate::catalog::Kind;
use crate::refusal::Qualified;
use crate::server::Server;
use crate::store::{Committed, Kept, Then, Turned, Write};

/// In a request's extensions: it may only write while a Lease of `kube-system` has this version. Who leads by a Lease sends
/// it along, so that a write that was under way when another took over does nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fence {
    /// The name of the Lease.
    pub lease: &'static str,
    /// Its `resourceVersion`.
    pub version: u64,
}

impl Fence {
    fn condition(&self) -> Write {
        Write {
            key: format!("/registry/leases/kube-system/{}", self.lease),
            after: self.version,
            then: Then::Keep,
        }
    }

    fn is_passed(&self) -> Refusal {
        let leases = Qualified { group: "coordination.k8s.io", name: "leases" };
        Refusal::conflict(leases, self.lease, "the request was sent under an older version of it")
    }
}

/// What became of an object that was to be written.
#[derive(Debug)]
pub(super) enum Outcome {
    /// It is, at this revision.
    Done(u64),
    /// Its key has another revision; what is there now.
    Other(Option<Kept>),
    /// Something it relied on is another by now: what led to it must be done again.
    Lost,
}

impl Call<'_> {
    /// What becomes of an object that is written: only those of custom resources change on the way.
    pub(super) async fn turned(&self, value: Bytes) -> Result<Turned, Refusal> {
        if self.whole.custom.is_none() {
            return Ok(Turned { kept: value.clone(), read: value });
        }
        self.store.turned(&value).await.map_err(|error| from_store(&error))
    }

    /// Writes an object whose revision is `after`, 0 if it must not exist, together with what goes along.
    pub(super) async fn put(
        &self,
        key: &str,
        after: u64,
        value: Bytes,
        along: &Companions,
    ) -> Result<Outcome, Refusal> {
        let (Server { ambient, leases, .. }, store) = (self.server, self.store);
        let lease = match self.stored.kind {
            Kind { group: "", kind: "Event", .. } => leases.lasting(EVENT_SECONDS, store, ambient).await,
            _ => Ok(0),
        };
        let then = Then::Put(value, lease.map_err(|error| from_store(&error))?);
        self.commit(Write { key: key.to_owned(), after, then }, along).await
    }

    /// Deletes an object whose revision is `after`, together with what goes along.
    pub(super) async fn remove(&self, key: &str, after: u64, along: &Companions) -> Result<Outcome, Refusal> {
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
