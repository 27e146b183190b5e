//! The write buffer in front of RocksDB's memtables.
//!
//! An insert at a random place of a memtable walks a skip list through cold memory; one behind the last insert does not. So
//! batches of small rows are only appended here. A drain later writes the last change of each key, in the order of the keys.
//!
//! # Invariants
//! - A drain is one RocksDB batch of whole batches, and nothing overtakes it. So RocksDB always stands between two batches,
//!   whenever it flushes.
//! - One drain at a time: that of the frozen generation. After one has failed, nothing is written any more.
//! - The active generation takes no more batches at twice its bound: the writer waits for the drain.

mod generation;
mod layers;
mod rows;
mod sort;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use parking_lot::{Condvar, Mutex, MutexGuard};
use rocksdb::{ColumnFamily, WriteBatch};

use self::generation::Generation;
use self::layers::Layers;
use self::rows::Change;
use super::db::Db;
use super::snapshot::DbSnapshot;
use super::{failed, without_wal};
use crate::engine::{EngineError, Family};

pub(super) use layers::{LayeredCursor, LayeredSnapshot};
pub(super) use rows::Rows;

/// Rows of this mean size are not kept: the two more copies would cost more than the skip list does.
const LARGE_ROW_BYTES: usize = 768;
/// The memory of a batch is used again for the next one up to this size.
const SPARE_BYTES_MAX: usize = 1 << 20;
/// Bytes of a RocksDB batch before its first row, and of a row beside key and value at most.
const FRAMING_BYTES: usize = 12;

/// The only way of rows into its database.
pub(super) struct Buffer {
    shared: Arc<Shared>,
    bytes_max: usize,
    spare: Mutex<Rows>,
    /// The thread of the last drain that had one.
    worker: Mutex<Option<JoinHandle<()>>>,
}

struct Shared {
    db: Arc<Db>,
    state: Mutex<State>,
    drained: Condvar,
}

struct State {
    layers: Arc<Layers<DbSnapshot>>,
    active: Extent,
    frozen_bytes: usize,
    failure: Option<EngineError>,
}

/// The size of a generation.
#[derive(Clone, Copy, Default)]
struct Extent {
    batches: u32,
    rows: usize,
    data_bytes: usize,
    memory_bytes: usize,
}

impl Extent {
    fn with(self, rows: &Rows) -> Extent {
        Extent {
            batches: self.batches + 1,
            rows: self.rows + rows.len(),
            data_bytes: self.data_bytes + rows.data_bytes(),
            memory_bytes: self.memory_bytes + rows.memory_bytes(),
        }
    }

    fn has_large_rows(self) -> bool {
        self.data_bytes > self.rows * LARGE_ROW_BYTES
    }

    fn empty_batch(self) -> WriteBatch {
        WriteBatch::with_capacity_bytes(self.data_bytes + (self.rows + 1) * FRAMING_BYTES)
    }
}

/// A frozen generation.
#[derive(Clone)]
struct Drain {
    generation: Arc<Generation>,
    extent: Extent,
}

impl Buffer {
    /// An empty buffer that drains by itself at `bytes_max`.
    pub(super) fn new(db: Arc<Db>, bytes_max: usize) -> Self {
        let base = Arc::new(DbSnapshot::new(db.clone()));
        let layers = Arc::new(Layers { base, frozen: None, active: Arc::default() });
        let state = Mutex::new(State { layers, active: Extent::default(), frozen_bytes: 0, failure: None });
        let shared = Arc::new(Shared { db, state, drained: Condvar::new() });
        Buffer { shared, bytes_max, spare: Mutex::default(), worker: Mutex::default() }
    }

    /// No rows yet, in memory that is warm.
    pub(super) fn rows(&self) -> Rows {
        std::mem::take(&mut self.spare.lock())
    }

    pub(super) fn write(&self, mut rows: Rows) -> Result<(), EngineError> {
        self.append(&rows)?;
        if rows.capacity_bytes() <= SPARE_BYTES_MAX {
            rows.clear();
            *self.spare.lock() = rows;
        }
        Ok(())
    }

    /// Writes a batch to the database, after everything that is buffered.
    pub(super) fn write_through(&self, batch: WriteBatch) -> Result<(), EngineError> {
        loop {
            let mut state = self.shared.idle(self.shared.state.lock())?;
            if state.active.batches == 0 {
                return self.shared.write_alone(&mut state, batch);
            }
            drop(state);
            self.drain()?;
        }
    }

    /// Writes everything that is buffered now to the database. Blocks.
    pub(super) fn drain(&self) -> Result<(), EngineError> {
        let mut state = self.shared.idle(self.shared.state.lock())?;
        if state.active.batches == 0 {
            return Ok(());
        }
        let drain = state.freeze();
        drop(state);
        // Not here: the C library keeps freed memtables in an arena per living thread, and callers come from a pool.
        self.spawn(drain)?;
        self.shared.idle(self.shared.state.lock()).map(drop)
    }

    pub(super) fn snapshot(&self) -> LayeredSnapshot<DbSnapshot> {
        let state = self.shared.state.lock();
        LayeredSnapshot { layers: state.layers.clone(), batches: state.active.batches }
    }

    /// Rows were removed from the database itself: lets go of the state that keeps them. A drain does so when it ends.
    pub(super) fn renew_base(&self) {
        let mut state = self.shared.state.lock();
        if state.layers.frozen.is_none() {
            self.shared.rebase(&mut state);
        }
    }

    /// Bytes of the active generation and of the frozen one.
    pub(super) fn bytes(&self) -> (u64, u64) {
        let state = self.shared.state.lock();
        (state.active.memory_bytes as u64, state.frozen_bytes as u64)
    }

    /// Fails once a drain has failed.
    pub(super) fn check(&self) -> Result<(), EngineError> {
        self.shared.state.lock().check()
    }

    fn append(&self, rows: &Rows) -> Result<(), EngineError> {
        let mut state = self.shared.state.lock();
        state.check()?;
        let extent = state.active.with(rows);
        if extent.batches == 1 && extent.has_large_rows() && state.layers.frozen.is_none() {
            return self.shared.write_alone(&mut state, encode(&self.shared.db, rows));
        }
        // The copy has no spare capacity.
        state.layers.active.append(state.active.batches, rows.clone());
        state.active = extent;
        if extent.memory_bytes >= 2 * self.bytes_max {
            state = self.shared.idle(state)?;
        }
        if state.layers.frozen.is_some() {
            return Ok(());
        }
        if state.active.memory_bytes > self.bytes_max {
            let drain = state.freeze();
            drop(state);
            return self.spawn(drain);
        }
        // At once, so that the large rows that follow find the buffer empty.
        if state.active.has_large_rows() {
            let drain = state.freeze();
            drop(state);
            return self.shared.run(drain);
        }
        Ok(())
    }

    /// Drains on a new thread, or here if the system has none to give.
    fn spawn(&self, drain: Drain) -> Result<(), EngineError> {
        let (shared, job) = (self.shared.clone(), drain.clone());
        // An error stays in the state, where whoever writes or waits next finds it.
        match thread::Builder::new().name("mvcc-drain".into()).spawn(move || drop(shared.run(job))) {
            Ok(worker) => {
                join(self.worker.lock().replace(worker));
                Ok(())
            }
            Err(_) => self.shared.run(drain),
        }
    }
}

impl Drop for Buffer {
    /// The worker holds the database open, and whoever drops the engine may want to open it again.
    fn drop(&mut self) {
        join(self.worker.get_mut().take());
    }
}

impl Shared {
    /// Waits until no drain runs.
    fn idle<'a>(&self, mut state: MutexGuard<'a, State>) -> Result<MutexGuard<'a, State>, EngineError> {
        self.drained.wait_while(&mut state, |state| state.layers.frozen.is_some() && state.failure.is_none());
        state.check()?;
        Ok(state)
    }

    fn run(&self, drain: Drain) -> Result<(), EngineError> {
        // Others wait for the end of this drain, whatever it is.
        let written = catch_unwind(AssertUnwindSafe(|| self.write(self.in_order(&drain))))
            .unwrap_or_else(|_| Err(EngineError::new("drain the write buffer", "the thread panicked")));
        let mut state = self.state.lock();
        match &written {
            Ok(()) => self.rebase(&mut state),
            Err(error) => state.failure = Some(error.clone()),
        }
        drop(state);
        self.drained.notify_all();
        written
    }

    fn in_order(&self, drain: &Drain) -> WriteBatch {
        let mut batch = drain.extent.empty_batch();
        for family in Family::ALL {
            let column = self.db.family(family);
            drain.generation.newest(family, drain.extent.batches, |change| add(&mut batch, column, change));
        }
        batch
    }

    fn write_alone(&self, state: &mut State, batch: WriteBatch) -> Result<(), EngineError> {
        assert!(state.active.batches == 0 && state.layers.frozen.is_none(), "nothing overtakes the buffer");
        self.write(batch)?;
        self.rebase(state);
        Ok(())
    }

    fn write(&self, batch: WriteBatch) -> Result<(), EngineError> {
        self.db.raw().write_opt(batch, &without_wal()).map_err(failed("write a batch"))
    }

    /// The database has everything but the active generation.
    fn rebase(&self, state: &mut State) {
        let base = Arc::new(DbSnapshot::new(self.db.clone()));
        state.layers = Arc::new(Layers { base, frozen: None, active: state.layers.active.clone() });
        state.frozen_bytes = 0;
    }
}

impl State {
    fn check(&self) -> Result<(), EngineError> {
        self.failure.clone().map_or(Ok(()), Err)
    }

    fn freeze(&mut self) -> Drain {
        assert!(self.layers.frozen.is_none(), "one drain at a time");
        let drain =
            Drain { generation: self.layers.active.clone(), extent: std::mem::take(&mut self.active) };
        let frozen = Some((drain.generation.clone(), drain.extent.batches));
        self.layers = Arc::new(Layers { base: self.layers.base.clone(), frozen, active: Arc::default() });
        self.frozen_bytes = drain.extent.memory_bytes;
        drain
    }
}

/// The rows as a batch of RocksDB, in their own order.
pub(super) fn encode(db: &Db, rows: &Rows) -> WriteBatch {
    let mut batch = Extent::default().with(rows).empty_batch();
    let columns = Family::ALL.map(|family| db.family(family));
    rows.iter().for_each(|(family, change)| add(&mut batch, columns[family as usize], change));
    batch
}

/// Adds a change to a batch of RocksDB.
pub(super) fn add(batch: &mut WriteBatch, column: &ColumnFamily, (key, value): Change<'_>) {
    match value {
        Some(value) => batch.put_cf(column, key, value),
        None => batch.delete_cf(column, key),
    }
}

fn join(worker: Option<JoinHandle<()>>) {
    if let Some(worker) = worker {
        // A panic of the drain is in the state already.
        let _ = worker.join();
    }
}

#[cfg(test)]
mod buffer_test;
