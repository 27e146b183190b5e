//! A transaction with reservations before it and releases after it.
//!
//! No two objects of one resource may get one revision: a watch resumes after a revision, so one that breaks off between two
//! events of the same revision never shows the second. Of each resource a transaction therefore writes one object, and
//! further ones are written one by one, each at a revision of its own:
//!
//! ```text
//! reserve the first key      while everything the transaction relies on is as it was read
//! reserve the second key     the same
//! the transaction            which also compares the reserved keys
//! release a key              one by one
//! ```
//!
//! # Invariants
//! - A failed transaction undoes its reservations.
//! - A conflict on a contended key does not fail it: the change is reapplied to the current value ([`Merge`]).
//! - It fails if another writer has taken a reserved key meanwhile.
//! - A crash can leak reservations and pending releases; the resource's repair controller frees them.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/service/storage/transaction.go`.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use super::{Committed, Store, StoreError, StoredObject, Write, WriteOp};
use crate::uncancelled::Uncancelled;

/// A write that comes before a transaction.
#[derive(Clone, Debug)]
pub(crate) struct Reservation {
    pub(crate) write: Write,
    /// Undoes the write if the transaction fails. A key that the undo deletes belongs to this transaction alone.
    pub(crate) undo: WriteOp,
}

/// The maximum number of retries. Each one means that another writer has committed.
const MERGES_MAX: usize = 1000;

/// Recomputes a write's value from the key's current value; none if the change is no longer possible.
type Rebase = dyn Fn(&StoredObject) -> Option<Bytes> + Send + Sync;

/// A change to a contended key, reapplied on conflict.
#[derive(Clone)]
pub(crate) struct Merge {
    pub(crate) key: String,
    pub(crate) value: Arc<Rebase>,
}

impl fmt::Debug for Merge {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Merge({})", self.key)
    }
}

#[derive(Clone, Default)]
pub(crate) struct Transaction {
    pub(crate) reservations: Vec<Reservation>,
    /// Committed atomically. The first one writes the object.
    pub(crate) writes: Vec<Write>,
    /// Those of `writes` that are reapplied on conflict.
    pub(crate) merges: Vec<Merge>,
    /// Deletions that follow.
    pub(crate) releases: Vec<Write>,
    /// Dropped at the end, such as a lock that other requests wait for.
    pub(crate) guards: Vec<Arc<dyn Any + Send + Sync>>,
}

impl Transaction {
    /// Runs to completion even if the caller is cancelled. A conflict reports the current values of `writes` only.
    pub(crate) async fn run(self, store: &Arc<dyn Store>) -> Result<Committed, StoreError> {
        if self.reservations.is_empty() && self.releases.is_empty() {
            return commit(&**store, self.writes, &self.merges).await;
        }
        let store = Arc::clone(store);
        Uncancelled::new(async move { self.run_in_steps(&*store).await }).await
    }

    async fn run_in_steps(self, store: &dyn Store) -> Result<Committed, StoreError> {
        let Transaction { reservations, mut writes, merges, releases, guards: _held } = self;
        let count = writes.len();
        let object = writes.first().map(condition);
        let mut undos = Vec::with_capacity(reservations.len());
        for Reservation { write, undo } in reservations {
            let key = write.key.clone();
            let mut together: Vec<Write> = writes.iter().map(condition).collect();
            together.push(write);
            let revision = match commit(store, together, &merges).await {
                Ok(Committed::Done(revision)) => revision,
                Ok(Committed::Conflict(mut current)) => {
                    undo_all(store, undos, None).await;
                    current.truncate(count);
                    return Ok(Committed::Conflict(current));
                }
                Err(error) => {
                    undo_all(store, undos, None).await;
                    return Err(error);
                }
            };
            if undo == WriteOp::Delete {
                writes.push(Write { key: key.clone(), mod_revision: revision, op: WriteOp::Compare });
            }
            undos.push(Write { key, mod_revision: revision, op: undo });
        }
        match commit(store, writes, &merges).await {
            Ok(Committed::Done(revision)) => {
                for release in releases {
                    try_write(store, vec![release]).await;
                }
                Ok(Committed::Done(revision))
            }
            Ok(Committed::Conflict(mut current)) => {
                undo_all(store, undos, None).await;
                current.truncate(count);
                Ok(Committed::Conflict(current))
            }
            // The commit may have succeeded.
            Err(error) => {
                undo_all(store, undos, object).await;
                Err(error)
            }
        }
    }
}

/// Commits the writes, and retries on conflicts that `merges` can resolve.
async fn commit(
    store: &dyn Store,
    mut writes: Vec<Write>,
    merges: &[Merge],
) -> Result<Committed, StoreError> {
    if merges.is_empty() {
        return store.commit(writes).await;
    }
    for _ in 0..MERGES_MAX {
        match store.commit(writes.clone()).await? {
            Committed::Conflict(current) if rebase(&mut writes, &current, merges).is_some() => {}
            committed => return Ok(committed),
        }
    }
    store.commit(writes).await
}

/// Rebases writes onto the current values; none if one cannot be rebased.
fn rebase(writes: &mut [Write], current: &[Option<StoredObject>], merges: &[Merge]) -> Option<()> {
    for (write, current) in writes.iter_mut().zip(current) {
        if current.as_ref().map_or(0, |current| current.revision) == write.mod_revision {
            continue;
        }
        let (current, merge) = (current.as_ref()?, merges.iter().find(|merge| merge.key == write.key)?);
        if let WriteOp::Put(value, _) = &mut write.op {
            *value = (merge.value)(current)?;
        }
        write.mod_revision = current.revision;
    }
    Some(())
}

/// The same write as a mere condition.
fn condition(write: &Write) -> Write {
    Write { key: write.key.clone(), mod_revision: write.mod_revision, op: WriteOp::Compare }
}

/// Undoes reservations, last first, as long as `condition` holds.
async fn undo_all(store: &dyn Store, undos: Vec<Write>, condition: Option<Write>) {
    for undo in undos.into_iter().rev() {
        try_write(store, std::iter::once(undo).chain(condition.clone()).collect()).await;
    }
}

/// A best-effort write, backed up by the repair controller. A key that has changed has a new owner.
async fn try_write(store: &dyn Store, writes: Vec<Write>) {
    if let Err(error) = store.commit(writes).await {
        tracing::debug!(%error, "could not release allocation; leaving it to the repair controller");
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use async_trait::async_trait;

    use super::*;
    use crate::store::memory::Memory;
    use crate::store::{At, Found, Keys, Lease, Pages, Range, Watch};

    fn put(key: &str, after: u64) -> Write {
        Write { key: key.to_owned(), mod_revision: after, op: WriteOp::Put(Bytes::from_static(b"new"), 0) }
    }

    /// The object `o` with the reserved keys `a` and `b`, and what `old` holds released.
    fn transaction(old: u64) -> Transaction {
        let reserve = |key| Reservation { write: put(key, 0), undo: WriteOp::Delete };
        Transaction {
            reservations: vec![reserve("a"), reserve("b")],
            writes: vec![
                put("o", 0),
                Write { key: "relied-on".into(), mod_revision: 0, op: WriteOp::Compare },
            ],
            merges: Vec::new(),
            releases: vec![Write { key: "old".into(), mod_revision: old, op: WriteOp::Delete }],
            guards: Vec::new(),
        }
    }

    async fn names(store: &Memory) -> Vec<String> {
        let all = store.list(Range::of(Keys::Prefix(String::new()))).await.unwrap().found.items;
        all.iter().map(|stored| String::from_utf8_lossy(&stored.key).into_owned()).collect()
    }

    #[tokio::test]
    async fn a_change_follows_others_of_its_key() {
        let memory = Memory::default();
        memory.commit(vec![put("many", 0)]).await.unwrap();
        let mut change = transaction(0);
        // The transaction has not read the current value.
        change.writes.push(put("many", 1));
        let value = |current: &StoredObject| Some([&current.value[..], b"er"].concat().into());
        change.merges.push(Merge { key: "many".into(), value: Arc::new(value) });
        let store: Arc<dyn Store> = Arc::new(memory.clone());
        assert!(matches!(change.run(&store).await, Ok(Committed::Done(_))));
        assert_eq!(memory.get("many").await.unwrap().found.unwrap().value, "newer");
    }

    /// The fault at one commit.
    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Trouble {
        /// It fails.
        Failed,
        /// It is done, and fails nevertheless.
        Unanswered,
        /// Somebody deletes the key `a` before it.
        Released,
    }

    struct Troubled {
        inner: Memory,
        commits: AtomicUsize,
        at: usize,
        trouble: Trouble,
    }

    #[async_trait]
    impl Store for Troubled {
        async fn read(&self, key: &str, at: At) -> Result<Found<Option<StoredObject>>, StoreError> {
            self.inner.read(key, at).await
        }

        async fn scan(&self, range: Range) -> Result<Found<Pages>, StoreError> {
            self.inner.scan(range).await
        }

        async fn commit(&self, writes: Vec<Write>) -> Result<Committed, StoreError> {
            let is_now = self.commits.fetch_add(1, Ordering::Relaxed) == self.at;
            let late = Err(StoreError::Timeout("timed out".to_owned()));
            match self.trouble {
                Trouble::Failed if is_now => return late,
                Trouble::Released if is_now => {
                    let current = self.inner.get("a").await?.found.map_or(0, |current| current.revision);
                    self.inner.delete("a", current).await?;
                }
                _ => {}
            }
            let committed = self.inner.commit(writes).await;
            if is_now && self.trouble == Trouble::Unanswered { late } else { committed }
        }

        async fn watch(&self, keys: Keys, after: u64) -> Result<Watch, StoreError> {
            self.inner.watch(keys, after).await
        }

        async fn lease(&self, seconds: u64) -> Result<Lease, StoreError> {
            self.inner.lease(seconds).await
        }
    }

    #[tokio::test]
    async fn each_step_has_a_revision_of_its_own() {
        let memory = Memory::default();
        let Ok(Committed::Done(old)) = memory.commit(vec![put("old", 0)]).await else { panic!("it is new") };
        let store: Arc<dyn Store> = Arc::new(memory.clone());
        let done = transaction(old).run(&store).await;
        assert_eq!(done, Ok(Committed::Done(old + 3)));
        assert_eq!(names(&memory).await, ["a", "b", "o"]);
        assert_eq!(memory.get("o").await.unwrap().revision, old + 4, "the release comes last");
    }

    #[tokio::test]
    async fn what_is_not_done_leaves_nothing() {
        for taken in ["o", "relied-on", "a", "b"] {
            let memory = Memory::default();
            memory.commit(vec![put(taken, 0)]).await.unwrap();
            let store: Arc<dyn Store> = Arc::new(memory.clone());
            let Ok(Committed::Conflict(current)) = transaction(0).run(&store).await else {
                panic!("{taken}")
            };
            let is_held: Vec<bool> = current.iter().map(Option::is_some).collect();
            assert_eq!(is_held, [taken == "o", taken == "relied-on"]);
            assert_eq!(names(&memory).await, [taken]);
        }
    }

    #[tokio::test]
    async fn a_step_that_fails_leaves_nothing_unless_the_object_was_written() {
        for (at, trouble, left) in [
            (0, Trouble::Failed, &[][..]),
            // Its revision is unknown, so it is left to the repair controller.
            (0, Trouble::Unanswered, &["a"]),
            (1, Trouble::Failed, &[]),
            (2, Trouble::Failed, &[]),
            (2, Trouble::Unanswered, &["a", "b", "o"]),
            (2, Trouble::Released, &[]),
        ] {
            let memory = Memory::default();
            let commits = AtomicUsize::default();
            let store: Arc<dyn Store> = Arc::new(Troubled { inner: memory.clone(), commits, at, trouble });
            let done = transaction(0).run(&store).await;
            assert!(!matches!(done, Ok(Committed::Done(_))), "{at} {trouble:?}");
            assert_eq!(names(&memory).await, left, "{at} {trouble:?}");
        }
    }
}
