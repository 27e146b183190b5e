//! The extra writes and conditions that accompany the write of an object.
//!
//! # Invariants
//! - Each key appears once, with the oldest revision that any plugin relied on, so the transaction succeeds only if all of their
//!   reads are still current.
//! - No two objects of one resource are written in one [`Transaction`].

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;
use keelson_schema::{Object, Schema};

use super::attributes::ReadObject;
use crate::storage_codec;
use crate::store::{Merge, Reservation, StoredObject, Transaction, Write, WriteOp};

/// Extra writes and conditions of an object's transaction, writes before and after it, and warnings for the client.
#[derive(Clone, Debug, Default)]
pub(crate) struct TxnExtras {
    reservations: Vec<Reservation>,
    writes: Vec<Write>,
    merges: Vec<Merge>,
    releases: Vec<Write>,
    /// For the client.
    pub(crate) warnings: Vec<String>,
    /// Guards that live until the transaction is done, such as a quota lock.
    guards: Vec<Arc<dyn Any + Send + Sync>>,
}

impl TxnExtras {
    /// Adds a write, or a condition ([`WriteOp::Compare`]).
    pub(crate) fn add(&mut self, write: Write) {
        let Some(held) = self.writes.iter_mut().find(|held| held.key == write.key) else {
            return self.writes.push(write);
        };
        held.mod_revision = held.mod_revision.min(write.mod_revision);
        if write.op != WriteOp::Compare {
            held.op = write.op;
        }
    }

    /// Adds a write to a contended key: `value` reapplies the change to the key's current value.
    pub(crate) fn merge(
        &mut self,
        write: Write,
        value: impl Fn(&StoredObject) -> Option<Bytes> + Send + Sync + 'static,
    ) {
        self.merges.push(Merge { key: write.key.clone(), value: Arc::new(value) });
        self.add(write);
    }

    /// Makes the write conditional on another object being unchanged.
    pub(crate) fn require_unchanged(&mut self, held: &ReadObject) {
        self.add(Write { key: held.key.clone(), mod_revision: held.revision, op: WriteOp::Compare });
    }

    /// Replaces an object that was read: in the same transaction, or before it if that already writes an object of the same
    /// resource. `path` is the storage path of the transaction's main object.
    pub(crate) fn replace(&mut self, schema: Schema, path: &str, held: &ReadObject, object: &Object) {
        let put =
            |object: &Object| WriteOp::Put(storage_codec::encode(schema, &held.stored, object).into(), 0);
        let write = Write { key: held.key.clone(), mod_revision: held.revision, op: put(object) };
        let folder = held.stored.key("", "");
        let is_beside = |write: &Write| write.op != WriteOp::Compare && write.key.starts_with(&folder);
        if held.stored.path == path || self.writes.iter().any(is_beside) {
            self.reservations.push(Reservation { write, undo: put(&held.object) });
        } else {
            self.add(write);
        }
    }

    /// Creates a key before the transaction, or takes over one whose revision is `after`. It is deleted if the object is not
    /// written.
    pub(crate) fn reserve(&mut self, key: String, after: u64, value: Vec<u8>) {
        let write = Write { key, mod_revision: after, op: WriteOp::Put(value.into(), 0) };
        self.reservations.push(Reservation { write, undo: WriteOp::Delete });
    }

    /// Deletes a key once the object is written.
    pub(crate) fn release(&mut self, key: String, after: u64) {
        self.releases.push(Write { key, mod_revision: after, op: WriteOp::Delete });
    }

    /// Holds a guard until the transaction is done.
    pub(crate) fn hold(&mut self, lasting: impl Any + Send + Sync) {
        self.guards.push(Arc::new(lasting));
    }

    /// The transaction that writes an object, while `conditions` hold.
    pub(crate) fn transaction(
        &self,
        object: Write,
        conditions: impl IntoIterator<Item = Write>,
    ) -> Transaction {
        let writes = std::iter::once(object).chain(self.writes.iter().cloned()).chain(conditions).collect();
        Transaction {
            reservations: self.reservations.clone(),
            writes,
            merges: self.merges.clone(),
            releases: self.releases.clone(),
            guards: self.guards.clone(),
        }
    }

    /// Moves the warnings into `warnings`, without duplicates.
    pub(crate) fn drain_warnings(&mut self, warnings: &mut Vec<String>) {
        for warning in self.warnings.drain(..) {
            if !warnings.contains(&warning) {
                warnings.push(warning);
            }
        }
    }
}
