//! The engine on RocksDB.
//!
//! Its directory holds the database directory `db-N` and the file `current`, which names the one in use.
//!
//! # Invariants
//! - RocksDB's own WAL is off, so a crash goes back to the last atomic flush.
//! - Rows reach the database through the write buffer only, and a flush drains it first.
//! - The database named by `current` is complete and flushed when the name is written.
//! - A database no longer named is removed with its last reader.
//! - Hard errors of background threads surface at [`KvEngine::check_background`].

mod buffer;
mod db;
mod dir;
mod options;
mod snapshot;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use rocksdb::{BottommostLevelCompaction, CompactOptions, WriteBatch, WriteOptions};

use self::buffer::{Buffer, LayeredCursor, LayeredSnapshot, Rows};
use self::db::{BACKGROUND_ERRORS, Db};
use self::snapshot::{DbCursor, DbSnapshot};
use super::{EngineBatch, EngineError, EngineSizes, EngineSnapshot, Family, KvEngine};
use crate::layout::log_key;

pub use options::RocksOptions;

/// A state of [`RocksEngine`].
pub type RocksSnapshot = LayeredSnapshot<DbSnapshot>;
/// A position in a [`RocksSnapshot`].
pub type RocksCursor<'a> = LayeredCursor<'a, DbCursor<'a>>;

/// Clones share the database.
#[derive(Clone)]
pub struct RocksEngine {
    db: Arc<Db>,
    buffer: Arc<Buffer>,
    root: PathBuf,
    shared: options::Shared,
    await_room: Option<Arc<dyn Fn(u64) + Send + Sync>>,
}

pub(crate) fn failed(action: &'static str) -> impl FnOnce(rocksdb::Error) -> EngineError {
    move |error| EngineError::new(action, error)
}

impl RocksEngine {
    /// Opens the database under `root`, or creates one. Leftovers of interrupted snapshot installs are removed.
    ///
    /// # Errors
    /// The disk, or a database that does not open.
    pub fn open(root: &Path, options: RocksOptions) -> Result<Self, EngineError> {
        let shared = options::Shared::new(options);
        let current = dir::current(root)?;
        let db = Db::open(root.join(&current), &shared)?;
        if !dir::is_named(root) {
            dir::name_current(root, &current)?;
        }
        dir::remove_others(root, &current)?;
        Ok(RocksEngine::on(db, root, shared))
    }

    fn on(db: Db, root: &Path, shared: options::Shared) -> Self {
        let db = Arc::new(db);
        let buffer = Arc::new(Buffer::new(db.clone(), shared.buffer_bytes()));
        RocksEngine { db, buffer, root: root.to_owned(), shared, await_room: None }
    }

    /// Has each flush call `await_room` with the bytes that it may write. A flush that fails is final, and one that waits loses nothing.
    #[must_use]
    pub fn awaiting_room(self, await_room: impl Fn(u64) + Send + Sync + 'static) -> Self {
        RocksEngine { await_room: Some(Arc::new(await_room)), ..self }
    }

    /// A figure RocksDB keeps, summed over the families; for metrics and tests.
    pub fn property(&self, name: &str) -> u64 {
        self.db.property(name)
    }
}

/// Changes gathered for [`RocksEngine`].
pub struct RocksBatch {
    changes: Changes,
    /// Size from which the batch goes past the buffer.
    bytes_max: usize,
    db: Arc<Db>,
}

enum Changes {
    Buffered(Rows),
    /// In RocksDB's form from early on, so that a huge batch is not in memory in both.
    Huge(WriteBatch),
}

impl RocksBatch {
    fn push(&mut self, family: Family, key: &[u8], value: Option<&[u8]>) {
        if let Changes::Buffered(rows) = &self.changes
            && rows.memory_bytes() + key.len() + value.map_or(0, <[u8]>::len) > self.bytes_max
        {
            self.changes = Changes::Huge(buffer::encode(&self.db, rows));
        }
        match &mut self.changes {
            Changes::Buffered(rows) => rows.push(family, key, value),
            Changes::Huge(batch) => buffer::add(batch, self.db.family(family), (key, value)),
        }
    }
}

impl EngineBatch for RocksBatch {
    fn put(&mut self, family: Family, key: &[u8], value: &[u8]) {
        self.push(family, key, Some(value));
    }

    fn delete(&mut self, family: Family, key: &[u8]) {
        self.push(family, key, None);
    }

    fn len_bytes(&self) -> usize {
        match &self.changes {
            Changes::Buffered(rows) => rows.memory_bytes(),
            Changes::Huge(batch) => batch.size_in_bytes(),
        }
    }
}

impl KvEngine for RocksEngine {
    type Batch = RocksBatch;
    type Snapshot = RocksSnapshot;

    fn batch(&self) -> RocksBatch {
        let changes = Changes::Buffered(self.buffer.rows());
        RocksBatch { changes, bytes_max: self.shared.buffer_bytes(), db: self.db.clone() }
    }

    fn write(&self, batch: RocksBatch) -> Result<(), EngineError> {
        assert!(Arc::ptr_eq(&batch.db, &self.db), "a batch is written to the database it was made for");
        match batch.changes {
            Changes::Buffered(rows) => self.buffer.write(rows),
            Changes::Huge(batch) => self.buffer.write_through(batch),
        }
    }

    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.snapshot().get(family, key, Bytes::copy_from_slice)
    }

    fn snapshot(&self) -> RocksSnapshot {
        self.buffer.snapshot()
    }

    fn flush(&self) -> Result<(), EngineError> {
        self.buffer.drain()?;
        if let Some(await_room) = &self.await_room {
            await_room(self.db.property("rocksdb.cur-size-all-mem-tables"));
        }
        self.db.flush()
    }

    fn release_history(&self, mark: i64) {
        self.db.released.fetch_max(mark, Ordering::SeqCst);
    }

    fn drop_log(&self) -> Result<(), EngineError> {
        let mark = self.db.released.load(Ordering::SeqCst);
        if mark <= 0 || self.db.log_dropped.fetch_max(mark, Ordering::SeqCst) >= mark {
            return Ok(());
        }
        // Whole files first, that costs nothing; the end is inclusive. Then the rest by a range tombstone.
        let (first, last, end) = (log_key(0, 0), log_key(mark - 1, u32::MAX), log_key(mark, 0));
        let log = self.db.family(Family::Log);
        self.db.raw().delete_file_in_range_cf(log, first, last).map_err(failed("drop log files"))?;
        let mut batch = WriteBatch::default();
        batch.delete_range_cf(log, first, end);
        // Past the buffer, which has no rows below a flushed mark.
        self.db.raw().write_opt(batch, &without_wal()).map_err(failed("drop log rows"))?;
        self.buffer.renew_base();
        Ok(())
    }

    fn drop_hist_slice(&self, from: &[u8], bytes_max: u64) -> Result<Option<Vec<u8>>, EngineError> {
        let end = self.db.slice_end(Family::Hist, from, bytes_max)?;
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        let hist = self.db.family(Family::Hist);
        let errors_before = self.db.property(BACKGROUND_ERRORS);
        self.db.raw().compact_range_cf_opt(hist, Some(from), end.as_deref(), &options);
        // The binding swallows the result of a manual compaction; what went wrong shows here.
        self.check_background()?;
        let succeeded = self.db.property(BACKGROUND_ERRORS) == errors_before;
        Ok(if succeeded { end } else { Some(from.to_vec()) })
    }

    fn sizes(&self) -> EngineSizes {
        let (active, frozen) = self.buffer.bytes();
        // Rows that are being drained are in both, and count once.
        let memory = active + frozen.max(self.db.property("rocksdb.cur-size-all-mem-tables"));
        let total_bytes = memory + self.db.property("rocksdb.total-sst-files-size");
        let live = memory + self.db.property("rocksdb.estimate-live-data-size");
        EngineSizes { total_bytes, in_use_bytes: live.min(total_bytes) }
    }

    fn fresh(&self) -> Result<Self, EngineError> {
        let name = dir::unused(&self.root)?;
        let db = Db::open(self.root.join(name), &self.shared)?;
        // Until it replaces this one it is a leftover.
        db.obsolete.store(true, Ordering::SeqCst);
        Ok(RocksEngine::on(db, &self.root, self.shared.clone()))
    }

    fn replace(&mut self, replacement: Self) -> Result<(), EngineError> {
        assert_eq!(self.root, replacement.root, "a replacement comes from fresh()");
        let name = replacement.db.dir.file_name().and_then(|name| name.to_str());
        let name = name.expect("database directories have plain names");
        replacement.db.obsolete.store(false, Ordering::SeqCst);
        dir::name_current(&self.root, name)?;
        self.db.obsolete.store(true, Ordering::SeqCst);
        (self.db, self.buffer) = (replacement.db, replacement.buffer);
        Ok(())
    }

    fn check_background(&self) -> Result<(), EngineError> {
        self.buffer.check()?;
        if self.db.property(BACKGROUND_ERRORS) == 0 {
            return Ok(());
        }
        // The count does not tell the severity. After a hard error RocksDB refuses every write, with the cause; after
        // a soft one (no room for a compaction) it takes writes and recovers by itself.
        self.db
            .raw()
            .write_opt(WriteBatch::default(), &without_wal())
            .map_err(failed("work in the background"))
    }
}

fn without_wal() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.disable_wal(true);
    options
}
