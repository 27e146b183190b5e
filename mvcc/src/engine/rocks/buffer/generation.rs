//! The batches written between two drains.
//!
//! A write only appends. The indexes of a family are brought up to date by the reader that needs them: a hash table for single
//! keys, sorted runs for cursors. So rows that nobody reads, as most of `hist` and `log`, are sorted once, by the drain.
//!
//! # Invariants
//! - A batch never changes or moves once it is appended, so a state is a number of batches.
//! - An index holds every change of the batches that it covers, also overwritten ones: older states read it too.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use parking_lot::RwLock;

use super::rows::{Change, Rows};
use super::sort::{merged, sorted};
use crate::engine::Family;

/// A run is merged into the one before it unless that is so many times longer. Keeps the runs of a cursor few.
const RUN_RATIO: usize = 8;
/// Runs shorter than this are always merged.
const RUN_LEN_MIN: usize = 64;

/// Changes that a drain brings into the processor's cache at once.
const FETCHED_TOGETHER: usize = 32;
const CACHE_LINE_BYTES: usize = 64;

/// Where a change is. Later changes are greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ChangeId {
    pub(super) batch: u32,
    at: u32,
}

/// Changes in the order of [`sorted`].
pub(super) type Run = Arc<Vec<ChangeId>>;

#[derive(Default)]
pub(super) struct Generation {
    /// Shelf `n` has room for `2^n` batches.
    shelves: [OnceLock<Box<[OnceLock<Rows>]>>; u32::BITS as usize],
    hashed: [RwLock<Hashed>; Family::ALL.len()],
    ordered: [RwLock<Ordered>; Family::ALL.len()],
    hasher: RandomState,
}

#[derive(Default)]
struct Hashed {
    covered: u32,
    /// By the hash of a key, the newest of its links.
    newest: HashMap<u64, u32>,
    /// A change, and the link before it with the same hash.
    links: Vec<(ChangeId, Option<u32>)>,
}

#[derive(Default)]
struct Ordered {
    covered: u32,
    /// Of consecutive batches each, oldest first.
    runs: Vec<Run>,
}

impl Generation {
    /// Appends batch number `batch`.
    pub(super) fn append(&self, batch: u32, rows: Rows) {
        let (shelf, slot) = place(batch);
        let slots =
            self.shelves[shelf].get_or_init(|| (0..1usize << shelf).map(|_| OnceLock::new()).collect());
        assert!(slots[slot].set(rows).is_ok(), "a batch is appended once");
    }

    pub(super) fn key(&self, id: ChangeId) -> &[u8] {
        self.batch(id.batch).key(id.at)
    }

    pub(super) fn change(&self, id: ChangeId) -> Change<'_> {
        self.batch(id.batch).change(id.at)
    }

    /// The last change of `key` in the first `batches` batches.
    pub(super) fn find(&self, family: Family, key: &[u8], batches: u32) -> Option<Change<'_>> {
        if batches == 0 {
            return None;
        }
        let lock = &self.hashed[family as usize];
        let mut hashed = lock.read();
        if hashed.covered < batches {
            drop(hashed);
            self.hash(&mut lock.write(), family, batches);
            hashed = lock.read();
        }
        let mut link = hashed.newest.get(&self.hasher.hash_one(key)).copied();
        while let Some((id, before)) = link.map(|at| hashed.links[at as usize]) {
            if id.batch < batches && self.key(id) == key {
                return Some(self.change(id));
            }
            link = before;
        }
        None
    }

    /// Runs with every change of the first `batches` batches, and perhaps later ones; oldest first.
    pub(super) fn runs(&self, family: Family, batches: u32) -> Vec<Run> {
        if batches == 0 {
            return Vec::new();
        }
        let lock = &self.ordered[family as usize];
        let mut ordered = lock.read();
        if ordered.covered < batches {
            drop(ordered);
            self.order(&mut lock.write(), family, batches);
            ordered = lock.read();
        }
        ordered.runs.clone()
    }

    /// Visits the last change of each key in the first `batches` batches, in the order of the keys.
    pub(super) fn newest<'a>(&'a self, family: Family, batches: u32, mut visit: impl FnMut(Change<'a>)) {
        // Not through the index, whose readers would have to wait.
        let ids = sorted(self.keys(family, 0..batches));
        let mut last = None;
        let mut changes = Vec::with_capacity(FETCHED_TOGETHER);
        for ids in ids.chunks(FETCHED_TOGETHER) {
            changes.extend(ids.iter().map(|&id| self.change(id)));
            fetch(changes.iter().map(|&(key, _)| key));
            changes.retain(|&(key, _)| last.replace(key) != Some(key));
            fetch(changes.iter().filter_map(|&(_, value)| value));
            changes.drain(..).for_each(&mut visit);
        }
    }

    fn hash(&self, hashed: &mut Hashed, family: Family, batches: u32) {
        for (id, key) in self.keys(family, hashed.covered..batches) {
            let link = u32::try_from(hashed.links.len()).expect("a generation is bounded");
            let before = hashed.newest.insert(self.hasher.hash_one(key), link);
            hashed.links.push((id, before));
        }
        hashed.covered = hashed.covered.max(batches);
    }

    fn order(&self, ordered: &mut Ordered, family: Family, batches: u32) {
        let mut run = sorted(self.keys(family, ordered.covered..batches));
        ordered.covered = ordered.covered.max(batches);
        if run.is_empty() {
            return;
        }
        while let Some(older) =
            ordered.runs.pop_if(|older| older.len() < RUN_LEN_MIN.max(run.len() * RUN_RATIO))
        {
            run = merged(&older, &run, |id| self.key(id));
        }
        ordered.runs.push(Arc::new(run));
    }

    fn keys(&self, family: Family, batches: Range<u32>) -> impl Iterator<Item = (ChangeId, &[u8])> {
        batches.flat_map(move |batch| {
            let rows = self.batch(batch);
            rows.of(family).map(move |at| (ChangeId { batch, at }, rows.key(at)))
        })
    }

    fn batch(&self, batch: u32) -> &Rows {
        let (shelf, slot) = place(batch);
        self.shelves[shelf].get().and_then(|slots| slots[slot].get()).expect("only appended batches are read")
    }
}

/// Reads a byte of each cache line. These reads do not depend on each other, so their misses overlap.
fn fetch<'a>(parts: impl Iterator<Item = &'a [u8]>) {
    let lines = parts.flat_map(|bytes| bytes.iter().step_by(CACHE_LINE_BYTES).chain(bytes.last()));
    std::hint::black_box(lines.fold(0, |bits, byte| bits | byte));
}

/// Shelf and slot of a batch.
fn place(batch: u32) -> (usize, usize) {
    let shelf = (batch + 1).ilog2();
    (shelf as usize, (batch + 1 - (1 << shelf)) as usize)
}
