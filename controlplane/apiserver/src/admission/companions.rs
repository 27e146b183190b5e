//! What goes along with the write of an object.
//!
//! # Invariants
//! - A key stands there once, with the oldest revision that anybody relied on, so that it holds only if all of them were right.
//! - No two objects of one resource are written in one transaction ([`Transaction`]).

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;
use keelson_schema::{Object, Schema};

use super::attempt::Held;
use crate::kept;
use crate::store::{Kept, Merge, Reservation, Then, Transaction, Write};

/// Further writes and conditions of the transaction that writes an object, writes before and after it, and what its author is
/// told.
#[derive(Clone, Debug, Default)]
pub(crate) struct Companions {
    reservations: Vec<Reservation>,
    writes: Vec<Write>,
    merges: Vec<Merge>,
    releases: Vec<Write>,
    /// For the client.
    pub(crate) warnings: Vec<String>,
    /// What is to last until the transaction is done, such as a turn that others wait for.
    held: Vec<Arc<dyn Any + Send + Sync>>,
}

impl Companions {
    /// Adds a write, or a condition ([`Then::Keep`]).
    pub(crate) fn add(&mut self, write: Write) {
        let Some(held) = self.writes.iter_mut().find(|held| held.key == write.key) else {
            return self.writes.push(write);
        };
        held.after = held.after.min(write.after);
        if write.then != Then::Keep {
            held.then = write.then;
        }
    }

    /// Adds a write of a key that many change: `value` makes the same change of what it holds by then.
    pub(crate) fn merge(
        &mut self,
        write: Write,
        value: impl Fn(&Kept) -> Option<Bytes> + Send + Sync + 'static,
    ) {
        self.merges.push(Merge { key: write.key.clone(), value: Arc::new(value) });
        self.add(write);
    }

    /// The object is written only while another one is as it was read.
    pub(crate) fn rely_on(&mut self, held: &Held) {
        self.add(Write { key: held.key.clone(), after: held.revision, then: Then::Keep });
    }

    /// Puts another object in the place of one that was read: in the same transaction, or before it if that writes an object of
    /// the resource already. `path` is where the object of the transaction is kept.
    pub(crate) fn replace(&mut self, schema: Schema, path: &str, held: &Held, object: &Object) {
        let put = |object: &Object| Then::Put(kept::seal(schema, &held.stored, object).into(), 0);
        let write = Write { key: held.key.clone(), after: held.revision, then: put(object) };
        let folder = held.stored.key("", "");
        let is_beside = |write: &Write| write.then != Then::Keep && write.key.starts_with(&folder);
        if held.stored.path == path || self.writes.iter().any(is_beside) {
            self.reservations.push(Reservation { write, undo: put(&held.object) });
        } else {
            self.add(write);
        }
    }

    /// Creates a key before the transaction, or takes over one whose revision is `after`. It is deleted if the object is not
    /// written.
    pub(crate) fn reserve(&mut self, key: String, after: u64, value: Vec<u8>) {
        let write = Write { key, after, then: Then::Put(value.into(), 0) };
        self.reservations.push(Reservation { write, undo: Then::Delete });
    }

    /// Deletes a key once the object is written.
    pub(crate) fn release(&mut self, key: String, after: u64) {
        self.releases.push(Write { key, after, then: Then::Delete });
    }

    /// Has something last until the transaction is done.
    pub(crate) fn hold(&mut self, lasting: impl Any + Send + Sync) {
        self.held.push(Arc::new(lasting));
    }

    /// The transaction that writes an object, while `conditions` hold.
    pub(crate) fn with(&self, object: Write, conditions: impl IntoIterator<Item = Write>) -> Transaction {
        let writes = std::iter::once(object).chain(self.writes.iter().cloned()).chain(conditions).collect();
        Transaction {
            reservations: self.reservations.clone(),
            writes,
            merges: self.merges.clone(),
            releases: self.releases.clone(),
            held: self.held.clone(),
        }
    }

    /// Hands over what the client is told, each thing once.
    pub(crate) fn tell(&mut self, warnings: &mut Vec<String>) {
        for warning in self.warnings.drain(..) {
            if !warnings.contains(&warning) {
                warnings.push(warning);
            }
        }
    }
}
