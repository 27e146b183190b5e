//! Newest versions of recently written keys, bounded by bytes.
//!
//! Rows are copied, so that a cached row never keeps a request or log buffer alive. Only the store's owner inserts: a reader on an old view
//! could put back what was just overwritten. A reader may use a cached row exactly if its revision is not newer than what the
//! reader reads at; then nothing has replaced it since. Eviction is the clock algorithm per shard: a hit costs one store, never a
//! move.
//!
//! # Invariants
//! - A cached row *is* the newest version of its key as of the last applied group, and a key deleted by it is not cached: apply
//!   updates the cache after the engine and before it publishes the view.

use std::hash::{DefaultHasher, Hasher};
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use hashbrown::HashTable;
use parking_lot::Mutex;

use crate::layout::{Row, RowRef};
use crate::types::Revision;

/// Enough that readers on a few cores rarely meet in one shard.
const SHARDS: usize = 16;
/// Bytes a row costs beside its key and value: map slot, entry, two buffers with their headers.
const ROW_OVERHEAD: usize = 240;

/// Keys are hashed without a random seed, so that a run can be repeated; a collision costs time, never truth.
fn hash(key: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(key);
    hasher.finish()
}

pub(crate) struct RowCache {
    shards: Vec<Mutex<Shard>>,
    shard_bytes_max: usize,
    /// Rows in all shards.
    len: AtomicU64,
}

#[derive(Default)]
struct Shard {
    /// The hash of each key, so that growing reads no key, and its place in `entries`.
    slots: HashTable<(u64, usize)>,
    entries: Vec<Option<Entry>>,
    free: Vec<usize>,
    hand: usize,
    bytes: usize,
}

struct Entry {
    key: Bytes,
    row: Row,
    used: bool,
}

impl Entry {
    fn bytes(&self) -> usize {
        cost(self.key.len(), self.row.value.len())
    }
}

fn cost(key_len: usize, value_len: usize) -> usize {
    key_len + value_len + ROW_OVERHEAD
}

impl RowCache {
    /// A cache of at most `bytes_max` bytes; 0 caches nothing.
    pub(crate) fn new(bytes_max: usize) -> Self {
        RowCache {
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            shard_bytes_max: bytes_max / SHARDS,
            len: AtomicU64::new(0),
        }
    }

    /// Owner only: the number of rows. Where that is the number of keys, a key that is not cached does not exist.
    pub(crate) fn len(&self) -> u64 {
        self.len.load(Ordering::Relaxed)
    }

    /// The key as stored, with its row, if that is cached and not newer than `revision`.
    pub(crate) fn get(&self, key: &[u8], revision: Revision) -> Option<(Bytes, Row)> {
        self.read(key, revision, |entry| (entry.key.clone(), entry.row.clone()))
    }

    /// As [`RowCache::get`] without the key, whose count of references is one more cache miss.
    pub(crate) fn row(&self, key: &[u8], revision: Revision) -> Option<Row> {
        self.read(key, revision, |entry| entry.row.clone())
    }

    fn read<R>(&self, key: &[u8], revision: Revision, read: impl FnOnce(&Entry) -> R) -> Option<R> {
        if self.shard_bytes_max == 0 {
            return None;
        }
        let hash = hash(key);
        let mut shard = self.shard(hash).lock();
        let slot = shard.find(hash, key)?;
        let entry = shard.entries[slot].as_mut().expect("mapped slots are filled");
        if entry.row.modified > revision {
            return None;
        }
        entry.used = true;
        Some(read(entry))
    }

    /// Owner only: `row` is now the newest version of `key`.
    pub(crate) fn insert(&self, key: &[u8], row: RowRef<'_>) {
        let bytes = cost(key.len(), row.value.len());
        // One row may take an eighth of its shard; a larger one would empty it for a single hit.
        if bytes > self.shard_bytes_max / 8 {
            return self.remove(key);
        }
        // Key and value in buffers of their own: an overwrite replaces the value and keeps the key.
        let row = row.to_row();
        let hash = hash(key);
        let mut shard = self.shard(hash).lock();
        let shard = &mut *shard;
        if let Some(slot) = shard.find(hash, key) {
            let entry = shard.entries[slot].as_mut().expect("mapped slots are filled");
            shard.bytes = shard.bytes - entry.bytes() + bytes;
            entry.row = row;
            entry.used = true;
        } else {
            let entry = Some(Entry { key: Bytes::copy_from_slice(key), row, used: false });
            let slot = match shard.free.pop() {
                Some(slot) => {
                    shard.entries[slot] = entry;
                    slot
                }
                None => {
                    shard.entries.push(entry);
                    shard.entries.len() - 1
                }
            };
            shard.slots.insert_unique(hash, (hash, slot), |(hash, _)| *hash);
            shard.bytes += bytes;
            self.len.fetch_add(1, Ordering::Relaxed);
        }
        while shard.bytes > self.shard_bytes_max {
            shard.evict_one();
            self.len.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Owner only: `key` is deleted.
    pub(crate) fn remove(&self, key: &[u8]) {
        let hash = hash(key);
        let mut shard = self.shard(hash).lock();
        if let Some(slot) = shard.find(hash, key) {
            shard.clear_slot(hash, slot);
            self.len.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Bytes held, by the cache's own count.
    #[cfg(test)]
    pub(crate) fn bytes(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().bytes).sum()
    }

    fn shard(&self, hash: u64) -> &Mutex<Shard> {
        // The table uses the lowest and the highest bits.
        &self.shards[(hash >> 32) as usize % SHARDS]
    }
}

impl Shard {
    fn find(&self, hash: u64, key: &[u8]) -> Option<usize> {
        let holds_key = |slot: usize| self.entries[slot].as_ref().is_some_and(|entry| entry.key == key);
        self.slots.find(hash, |(found, slot)| *found == hash && holds_key(*slot)).map(|(_, slot)| *slot)
    }

    fn evict_one(&mut self) {
        loop {
            self.hand = (self.hand + 1) % self.entries.len();
            match &mut self.entries[self.hand] {
                Some(entry) if entry.used => entry.used = false,
                Some(entry) => {
                    let hash = hash(&entry.key);
                    return self.clear_slot(hash, self.hand);
                }
                None => {}
            }
        }
    }

    fn clear_slot(&mut self, hash: u64, slot: usize) {
        self.slots.find_entry(hash, |(_, found)| *found == slot).expect("filled slots are mapped").remove();
        let entry = self.entries[slot].take().expect("only filled slots are cleared");
        self.bytes -= entry.bytes();
        self.free.push(slot);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(modified: Revision, value: &str) -> Row {
        Row {
            create: 2,
            modified,
            sub: 0,
            version: 1,
            lease: 0,
            value: Bytes::copy_from_slice(value.as_bytes()),
        }
    }

    #[test]
    fn a_row_newer_than_the_reader_is_not_given() {
        let cache = RowCache::new(1 << 20);
        cache.insert(b"a", row(5, "new").borrow());
        assert_eq!(cache.get(b"a", 4), None);
        assert_eq!(cache.get(b"a", 5).map(|(_, row)| row), Some(row(5, "new")));
        cache.remove(b"a");
        assert_eq!(cache.get(b"a", 9), None);
        assert_eq!(cache.bytes(), 0);
    }

    #[test]
    fn the_bound_holds_and_used_rows_outlive_unused_ones() {
        let bytes_max = 1 << 20;
        let cache = RowCache::new(bytes_max);
        cache.insert(b"hot", row(2, "x").borrow());
        for number in 0..20_000u32 {
            cache.insert(&number.to_be_bytes(), row(3, "some value of the usual kind").borrow());
            assert!(cache.get(b"hot", 3).is_some(), "evicted after {number}");
            if number % 1000 == 0 {
                assert!(cache.bytes() <= bytes_max);
            }
        }
        assert!(cache.bytes() > bytes_max / 2, "the room is used");
    }

    #[test]
    fn the_length_follows_overwrites_removals_and_evictions() {
        let cache = RowCache::new(1 << 16);
        for number in 0..3000u32 {
            cache.insert(&(number % 1000).to_be_bytes(), row(3, "value").borrow());
            cache.insert(&(number % 7).to_be_bytes(), row(3, "value").borrow());
            cache.remove(&(number % 11).to_be_bytes());
        }
        let cached = (0..1000u32).filter(|number| cache.row(&number.to_be_bytes(), 3).is_some()).count();
        assert!(cached > 100 && cached < 900);
        assert_eq!(cache.len(), cached as u64);
    }

    #[test]
    fn a_huge_row_is_not_cached_and_drops_its_predecessor() {
        let cache = RowCache::new(1 << 20);
        cache.insert(b"a", row(2, "small").borrow());
        cache.insert(b"a", row(3, &"x".repeat(100_000)).borrow());
        assert_eq!(cache.get(b"a", 9), None);
    }
}
