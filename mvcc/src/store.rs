//! The store: one owner that applies, many readers.
//!
//! # Invariants
//! - The engine write of a group comes first, then the row cache and the index of terms, then the view, then the replies.
//! - A prepared group has changed nothing until it is committed.
//! - After an error nothing more is done (latched).

use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use bytes::Bytes;

use crate::apply::{ApplyEntry, Group, GroupResult};
use crate::auth::Login;
use crate::compaction::CompactionJob;
use crate::count_index::CountIndex;
use crate::engine::{
    CursorOptions, EngineBatch, EngineCursor, EngineError, EngineSnapshot, Family, KvEngine,
};
use crate::error::StoreError;
use crate::export::{Export, Installer};
use crate::history::log_rows_since;
use crate::layout::{Fields, local_key, malformed, parse_latest, put_signed};
use crate::lessor::LeaseChange;
use crate::state::State;
use crate::types::{EventKind, LogPosition, Reply, Revision, RevisionEvents};
use crate::view::{Common, ReadView, Reader, Terms};

/// The counted index as of some flush, behind the revision it counts.
const COUNTS_NAME: &[u8] = b"counts";
/// The highest mark whose dead rows are gone.
pub(crate) const PHYSICAL_NAME: &[u8] = b"physical";
/// Sizes are asked of the engine after so many bytes, and added up in between.
const SIZES_REFRESH_BYTES: u64 = 1 << 20;
/// A stored index is brought up to date by reading the log, unless it is further behind than this.
const COUNTS_REPLAY_MAX: Revision = 200_000;
/// Rows and bytes that are worth preloading for each command and byte of a replay.
const PRELOAD_FACTOR: u64 = 3;

/// Sizes of things in memory.
#[derive(Clone, Copy, Debug)]
pub struct StoreOptions {
    /// Bound of the row cache in bytes; grows only with use. 0 turns it off.
    pub row_cache_bytes: usize,
}

impl Default for StoreOptions {
    fn default() -> Self {
        StoreOptions { row_cache_bytes: 64 << 20 }
    }
}

/// What a group gave.
pub struct Applied<E: KvEngine> {
    /// Per entry, per command.
    pub replies: Vec<Vec<Reply>>,
    /// Every revision of the group, oldest first.
    pub events: Vec<Arc<RevisionEvents>>,
    /// Leases granted and revoked, in order.
    pub leases: Vec<LeaseChange>,
    /// Logins, in order.
    pub logins: Vec<Login>,
    /// The view after the group, already published.
    pub view: Arc<ReadView<E>>,
}

/// A group whose commands are evaluated, and that nobody can see yet; see [`Store::prepare`].
pub struct Prepared<E: KvEngine> {
    /// The applied position that it was evaluated on.
    base: Option<LogPosition>,
    result: GroupResult<E>,
}

impl<E: KvEngine> Prepared<E> {
    /// The size of its engine write.
    pub fn len_bytes(&self) -> usize {
        self.result.batch.len_bytes()
    }
}

/// A flush that can run on another thread; see [`Store::begin_flush`].
pub struct FlushTicket<E: KvEngine> {
    engine: E,
    flushed: Flushed,
}

/// What a completed flush made durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flushed {
    /// At least everything up to here.
    pub applied: Option<LogPosition>,
    mark: Revision,
    /// Which data was flushed; a snapshot install in between starts a new one.
    incarnation: u64,
}

impl<E: KvEngine> FlushTicket<E> {
    /// Flushes. Blocks for the disk.
    ///
    /// # Errors
    /// Final.
    pub fn run(self) -> Result<Flushed, StoreError> {
        self.engine.flush()?;
        self.engine.check_background()?;
        Ok(self.flushed)
    }
}

pub struct Store<E: KvEngine> {
    engine: E,
    options: StoreOptions,
    reader: Reader<E>,
    view: Arc<ReadView<E>>,
    unsized_bytes: u64,
    incarnation: u64,
    latched: bool,
}

impl<E: KvEngine> Store<E> {
    /// Opens what the engine holds; nothing gives a fresh store at revision 1.
    ///
    /// # Errors
    /// The engine, damage, or a format of a newer version.
    pub fn open(engine: E, options: StoreOptions) -> Result<Self, StoreError> {
        let view = Arc::new(open_view(engine.clone(), options)?);
        let reader = Reader { newest: Arc::new(ArcSwap::from(view.clone())) };
        Ok(Store { engine, options, reader, view, unsized_bytes: 0, incarnation: 0, latched: false })
    }

    /// Prepares for the replay of so many `commands`, of `bytes` in all. Each looks its key up, and a walk costs a fifth of a
    /// lookup per row: if the store has few keys for that many commands, they are read into the row cache in one walk.
    ///
    /// # Errors
    /// The engine, or damage.
    pub fn preload(&mut self, commands: u64, bytes: u64) -> Result<(), StoreError> {
        if self.view.key_count() > commands.saturating_mul(PRELOAD_FACTOR) {
            return Ok(());
        }
        let mut budget = bytes.saturating_mul(PRELOAD_FACTOR).min(self.options.row_cache_bytes as u64);
        let mut cursor = self.view.snapshot.cursor(Family::Latest, CursorOptions { upper: None, bulk: true });
        cursor.seek(&[]);
        while let Some((key, value)) = cursor.item() {
            let Some(left) = budget.checked_sub((key.len() + value.len()) as u64) else { break };
            budget = left;
            self.view.common.cache.insert(key, parse_latest(value)?);
            cursor.next();
        }
        Ok(cursor.check()?)
    }

    /// Position of the last applied entry.
    pub fn applied(&self) -> Option<LogPosition> {
        self.view.applied()
    }

    /// The membership in force, with the position of its entry.
    pub fn membership(&self) -> Option<(LogPosition, Bytes)> {
        self.view.membership()
    }

    /// A handle for readers.
    pub fn reader(&self) -> Reader<E> {
        self.reader.clone()
    }

    /// The view after the last group.
    pub fn view(&self) -> &Arc<ReadView<E>> {
        &self.view
    }

    /// Applies a group of entries in one engine write and publishes the view after it.
    ///
    /// # Errors
    /// Final: the store refuses everything afterwards.
    ///
    /// # Panics
    /// If the entries do not follow the applied position, or a broken invariant is met.
    pub fn apply(&mut self, group: &[ApplyEntry]) -> Result<Applied<E>, StoreError> {
        self.check_usable()?;
        if group.is_empty() {
            let (replies, events, leases) = (Vec::new(), Vec::new(), Vec::new());
            return Ok(Applied { replies, events, leases, logins: Vec::new(), view: self.view.clone() });
        }
        let prepared = self.prepare(group)?;
        self.commit(prepared)
    }

    /// The first half of [`Store::apply`], for a group that is not empty. It writes and publishes nothing, so it may run while the
    /// entries are on their way to the disk.
    ///
    /// # Errors
    /// Final.
    ///
    /// # Panics
    /// As [`Store::apply`].
    pub fn prepare(&mut self, group: &[ApplyEntry]) -> Result<Prepared<E>, StoreError> {
        self.check_usable()?;
        let mut work = Group::new(&self.engine, &self.view);
        // Latched until the group is through: after an error, or a panic caught above, no other may take its place.
        self.latched = true;
        for entry in group {
            work.apply(entry)?;
        }
        let prepared = Prepared { base: self.view.applied(), result: work.finish() };
        self.latched = false;
        Ok(prepared)
    }

    /// The second half: the engine write, and the view after it.
    ///
    /// # Errors
    /// Final.
    ///
    /// # Panics
    /// If anything was applied or installed since the group was prepared.
    pub fn commit(&mut self, prepared: Prepared<E>) -> Result<Applied<E>, StoreError> {
        self.check_usable()?;
        // An error, or a panic caught above, leaves no half applied store.
        self.latched = true;
        assert_eq!(
            prepared.base,
            self.applied(),
            "a group is committed on the state that it was prepared on"
        );
        let applied = self.publish(prepared.result)?;
        self.latched = false;
        Ok(applied)
    }

    /// Begins a flush: the ticket may run on another thread while groups are applied. Hand its result to
    /// [`Store::finish_flush`].
    ///
    /// # Errors
    /// Final.
    pub fn begin_flush(&mut self) -> Result<FlushTicket<E>, StoreError> {
        self.check_usable()?;
        let state = &self.view.state;
        // The index goes with the flush, so that opening needs no walk over the keys.
        let mut batch = self.engine.batch();
        let mut row = Vec::new();
        put_signed(state.revision, &mut row);
        self.view.counts.encode(&mut row);
        batch.put(Family::Meta, &local_key(COUNTS_NAME), &row);
        let physical = self.view.common.physical();
        batch.put(Family::Meta, &local_key(PHYSICAL_NAME), &physical.to_be_bytes());
        let flushed = Flushed { applied: state.applied, mark: state.mark, incarnation: self.incarnation };
        self.latch_on_error(|store| Ok(store.engine.write(batch)?))?;
        Ok(FlushTicket { engine: self.engine.clone(), flushed })
    }

    /// Records a completed flush: history up to its mark may go now. Gives the position that is durable.
    ///
    /// # Errors
    /// Final.
    pub fn finish_flush(&mut self, flushed: Flushed) -> Result<Option<LogPosition>, StoreError> {
        self.check_usable()?;
        if flushed.incarnation == self.incarnation {
            self.view.common.flushed(flushed.mark);
            self.latch_on_error(|store| Ok(store.engine.drop_log()?))?;
            self.view.common.refresh_sizes();
            self.renew_view();
        }
        Ok(flushed.applied)
    }

    /// Makes everything applied durable, in place; gives the position. Blocks for the disk.
    ///
    /// # Errors
    /// Final.
    pub fn flush(&mut self) -> Result<Option<LogPosition>, StoreError> {
        let ticket = self.begin_flush()?;
        let flushed = self.latch_on_error(|_| ticket.run())?;
        self.finish_flush(flushed)
    }

    /// The job that takes dead rows out of the engine; runs beside the store.
    pub fn compaction_job(&self) -> CompactionJob<E> {
        CompactionJob::new(self.view.common.clone())
    }

    /// Everything replicated, for a member that lags too far behind.
    pub fn snapshot(&self) -> Export<E> {
        Export::new(self.view.clone()).expect("nothing the newest view needs can be gone")
    }

    /// Begins to receive a snapshot, beside the present data.
    ///
    /// # Errors
    /// The engine; the store itself stays usable.
    pub fn begin_install(&self) -> Result<Installer<E>, StoreError> {
        Installer::new(self.engine.fresh()?)
    }

    /// Replaces everything by the received snapshot in one step: rows, cache, counts, marks and view. Views of the
    /// old data stay readable. Gives the new view, which is already published; its data is durable.
    ///
    /// # Errors
    /// A snapshot that is incomplete, or not ahead of what is applied, leaves the store as it was; an engine error is
    /// final.
    pub fn finish_install(&mut self, installer: Installer<E>) -> Result<Arc<ReadView<E>>, StoreError> {
        self.check_usable()?;
        let received = installer.finish()?;
        if received.applied <= self.applied() {
            return Err(StoreError::SnapshotBehind { snapshot: received.applied, applied: self.applied() });
        }
        if received.revision < self.view.revision() {
            let (theirs, ours) = (received.revision, self.view.revision());
            let text =
                format!("it is newer than what is here, but its revision {theirs} is not: ours is {ours}");
            return Err(StoreError::BadSnapshot(text));
        }
        self.latch_on_error(|store| {
            store.engine.replace(received.engine)?;
            store.view = Arc::new(open_view(store.engine.clone(), store.options)?);
            Ok(())
        })?;
        self.incarnation += 1;
        self.unsized_bytes = 0;
        self.reader.newest.store(self.view.clone());
        Ok(self.view.clone())
    }

    /// [`Store::begin_install`] to [`Store::finish_install`] for chunks that are all at hand.
    ///
    /// # Errors
    /// As those.
    pub fn install(
        &mut self,
        chunks: impl IntoIterator<Item = Bytes>,
    ) -> Result<Arc<ReadView<E>>, StoreError> {
        let mut installer = self.begin_install()?;
        for chunk in chunks {
            installer.chunk(&chunk)?;
        }
        self.finish_install(installer)
    }

    fn publish(&mut self, result: GroupResult<E>) -> Result<Applied<E>, StoreError> {
        let GroupResult { state, mut counts, oversize, overlay, batch, replies, events, leases, logins } =
            result;
        assert!(state.applied > self.view.state.applied, "the applied position only rises");
        assert!(state.revision >= self.view.state.revision, "the revision never decreases");
        assert!(state.mark >= self.view.state.mark && state.mark <= state.revision);
        let written = batch.len_bytes() as u64;
        self.engine.write(batch)?;
        let snapshot = self.engine.snapshot();
        counts.split(oversize, &snapshot)?;
        let common = self.view.common.clone();
        let mut terms = self.view.terms()?.cloned();
        for (key, row) in overlay.into_newest() {
            match (&row, &mut terms) {
                (Some(row), Some(terms)) => terms.put(&key, &row.value),
                (None, Some(terms)) => terms.remove(&key),
                (_, None) => {}
            }
            match row {
                Some(row) => common.cache.insert(&key, row.borrow()),
                None => common.cache.remove(&key),
            }
        }
        common.set_mark(state.mark);
        common.add_to_sizes(written);
        self.unsized_bytes += written;
        if self.unsized_bytes >= SIZES_REFRESH_BYTES {
            self.unsized_bytes = 0;
            common.refresh_sizes();
            self.engine.check_background()?;
        }
        if let Some(terms) = &mut terms {
            terms.covered = state.revision;
            *common.terms.lock() = Terms::Carried;
        }
        let terms = terms.map_or_else(OnceLock::new, OnceLock::from);
        self.view = Arc::new(ReadView { common, snapshot, counts, state, terms });
        self.reader.newest.store(self.view.clone());
        Ok(Applied { replies, events, leases, logins, view: self.view.clone() })
    }

    /// The same view on a new snapshot. The old one holds the rows that were buffered at its time, and an idle store
    /// would keep it for ever.
    fn renew_view(&mut self) {
        let ReadView { common, counts, state, terms, snapshot: _ } = &*self.view;
        self.view = Arc::new(ReadView {
            common: common.clone(),
            snapshot: self.engine.snapshot(),
            counts: counts.clone(),
            state: state.clone(),
            terms: terms.clone(),
        });
        self.reader.newest.store(self.view.clone());
    }

    fn check_usable(&self) -> Result<(), StoreError> {
        if self.latched { Err(StoreError::Latched) } else { Ok(()) }
    }

    fn latch_on_error<T>(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let result = work(self);
        self.latched |= result.is_err();
        result
    }
}

/// Everything derived from what the engine holds, as one value.
fn open_view<E: KvEngine>(engine: E, options: StoreOptions) -> Result<ReadView<E>, StoreError> {
    let snapshot = engine.snapshot();
    let state = State::load(&snapshot)?;
    let counts = open_counts(&snapshot, state.revision)?;
    let physical = snapshot.get(Family::Meta, &local_key(PHYSICAL_NAME), |bytes| {
        bytes.try_into().map(Revision::from_be_bytes).map_err(|_| malformed("physical mark", bytes))
    })?;
    let physical = physical.transpose()?.unwrap_or(-1).min(state.mark);
    let common = Common::new(engine, options.row_cache_bytes, state.mark, physical);
    Ok(ReadView { common, snapshot, counts, state, terms: OnceLock::new() })
}

/// The stored index brought up to date, or a new one.
fn open_counts<S: EngineSnapshot>(snapshot: &S, revision: Revision) -> Result<CountIndex, EngineError> {
    let stored = snapshot.get(Family::Meta, &local_key(COUNTS_NAME), |bytes| {
        let mut fields = Fields(bytes);
        let at = fields.signed().ok_or_else(|| malformed("counted index", bytes))?;
        Ok::<_, EngineError>((at, CountIndex::decode(fields.rest())?))
    })?;
    let Some((at, mut counts)) = stored.transpose()? else { return CountIndex::rebuild(snapshot) };
    if at > revision || revision - at > COUNTS_REPLAY_MAX {
        return CountIndex::rebuild(snapshot);
    }
    // The engine may have flushed by itself later than the index was written: the log tells what changed since,
    // unless it no longer reaches back that far.
    let (mut changes, mut next) = (Vec::new(), at + 1);
    log_rows_since(snapshot, at, revision, |found, _, row| {
        if found == next {
            next += 1;
        } else if found != next - 1 {
            next = Revision::MAX - 1;
        }
        match (row.kind, row.previous) {
            (EventKind::Put, None) => changes.push((row.key.to_vec(), true)),
            (EventKind::Put, Some(_)) => {}
            (EventKind::Delete, _) => changes.push((row.key.to_vec(), false)),
        }
    })?;
    if next != revision + 1 {
        return CountIndex::rebuild(snapshot);
    }
    let mut oversize = Vec::new();
    for (key, created) in changes {
        if created { counts.created(&key, &mut oversize) } else { counts.deleted(&key) }
    }
    counts.split(oversize, snapshot)?;
    Ok(counts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::memory::MemoryEngine;
    use crate::types::{Command, Put};

    fn put_at(index: u64) -> [ApplyEntry; 1] {
        let commands = vec![Command::Put(Put { key: "k".into(), ..Put::default() })];
        [ApplyEntry::Commands { position: LogPosition { term: 1, leader: 1, index }, commands }]
    }

    #[test]
    fn a_prepared_group_reaches_neither_readers_nor_the_engine_before_its_commit() {
        let engine = MemoryEngine::default();
        let open = || Store::open(engine.clone(), StoreOptions::default()).unwrap();
        let mut store = open();
        let seen = |reader: Reader<MemoryEngine>| reader.view().get(b"k").unwrap().map(|kv| kv.mod_revision);
        let prepared = store.prepare(&put_at(0)).unwrap();
        assert_eq!((seen(store.reader()), seen(open().reader())), (None, None));
        store.commit(prepared).unwrap();
        assert_eq!((seen(store.reader()), seen(open().reader())), (Some(2), Some(2)));
    }

    #[test]
    #[should_panic(expected = "the state that it was prepared on")]
    fn a_group_that_another_has_overtaken_is_not_committed() {
        let mut store = Store::open(MemoryEngine::default(), StoreOptions::default()).unwrap();
        let prepared = store.prepare(&put_at(0)).unwrap();
        store.apply(&put_at(0)).unwrap();
        drop(store.commit(prepared));
    }

    #[test]
    fn rows_are_preloaded_as_far_as_a_replay_pays_for_them() {
        let engine = MemoryEngine::default();
        let open = || Store::open(engine.clone(), StoreOptions::default()).unwrap();
        let put = |key: u8| {
            Command::Put(Put { key: vec![key].into(), value: vec![key; 1000].into(), ..Put::default() })
        };
        let position = LogPosition { term: 1, leader: 1, index: 0 };
        let mut writer = open();
        writer.apply(&[ApplyEntry::Commands { position, commands: (0..30).map(put).collect() }]).unwrap();
        let cached = |store: &Store<MemoryEngine>| -> Vec<_> {
            (0..30).filter_map(|key| store.view.common.cache.get(&[key], Revision::MAX)).collect()
        };
        for (commands, bytes, rows) in [(9, 1 << 20, 0), (10, 1 << 20, 30), (10, 4100, 12)] {
            let mut store = open();
            store.preload(commands, bytes).unwrap();
            assert_eq!(cached(&store), cached(&writer)[..rows]);
        }
    }
}
