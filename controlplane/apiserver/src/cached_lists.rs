//! The memory of the list cache: long lists in encoded chunks.
//!
//! After a server or network outage every client relists, and many list the same. Unchanged objects need not be read and encoded
//! for each of them.
//!
//! # Invariants
//! - A list is cached only if it is requested again within a minute, and expires a minute after its last request.
//! - All together hold at most [`BYTES_MAX`].
//! - One request builds a list; concurrent requests wait and use the result.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::response::SharedChunk;

/// The total size: about 10,000 encoded Pods.
const BYTES_MAX: usize = 64 << 20;
/// Maximum number of registered lists, cached or not.
const LISTS_MAX: usize = 16;
/// A list that was not requested between two sweeps is evicted.
const SWEEP_INTERVAL: Duration = Duration::from_secs(30);

/// `F` is the cache key.
pub(crate) struct ListCache<F> {
    entries: Mutex<Entries<F>>,
}

struct Entries<F> {
    /// The most recently requested comes last.
    by_recency: Vec<Arc<CacheEntry<F>>>,
    /// Whether a sweeper task is running.
    has_sweeper: bool,
}

pub(crate) struct CacheEntry<F> {
    key: F,
    was_requested: AtomicBool,
    bytes: AtomicUsize,
    /// Locked by the request that builds it.
    pub(crate) list: tokio::sync::Mutex<CachedList>,
}

#[derive(Clone, Default)]
pub(crate) struct CachedList {
    /// The revision it shows.
    pub(crate) revision: u64,
    /// In key order; empty if nothing is cached.
    pub(crate) chunks: Vec<Chunk>,
}

/// Objects with adjacent keys.
#[derive(Clone)]
pub(crate) struct Chunk {
    /// The first key. A chunk covers all keys up to the next chunk's first; the first chunk also covers all earlier keys.
    pub(crate) first: Bytes,
    /// The encoded objects.
    pub(crate) items: Arc<SharedChunk>,
}

impl<F> Default for ListCache<F> {
    fn default() -> ListCache<F> {
        ListCache { entries: Mutex::new(Entries { by_recency: Vec::new(), has_sweeper: false }) }
    }
}

impl<F: PartialEq + Send + Sync + 'static> ListCache<F> {
    /// The entry of a recently requested list.
    pub(crate) fn find(&self, form: &F) -> Option<Arc<CacheEntry<F>>> {
        let mut asked = self.entries.lock();
        let at = asked.by_recency.iter().position(|known| known.key == *form)?;
        let known = asked.by_recency.remove(at);
        known.was_requested.store(true, Ordering::Relaxed);
        asked.by_recency.push(known.clone());
        Some(known)
    }

    /// Records a request for a list. True if the caller must start calling `sweep`.
    pub(crate) fn register(&self, form: F) -> bool {
        let mut asked = self.entries.lock();
        if asked.by_recency.iter().any(|known| known.key == form) {
            return false;
        }
        if asked.by_recency.len() == LISTS_MAX {
            asked.by_recency.remove(0);
        }
        let (was_asked, bytes) = (AtomicBool::new(true), AtomicUsize::new(0));
        asked.by_recency.push(Arc::new(CacheEntry {
            key: form,
            was_requested: was_asked,
            bytes,
            list: tokio::sync::Mutex::default(),
        }));
        !std::mem::replace(&mut asked.has_sweeper, true)
    }

    /// Evicts lists not requested since the last sweep; returns the time until the next one, unless the cache is empty.
    pub(crate) fn sweep(&self) -> Option<Duration> {
        let mut asked = self.entries.lock();
        asked.by_recency.retain(|known| known.was_requested.swap(false, Ordering::Relaxed));
        asked.has_sweeper = !asked.by_recency.is_empty();
        asked.has_sweeper.then_some(SWEEP_INTERVAL)
    }

    /// Sets the size of a list being built, evicting others as needed; false if it still does not fit.
    pub(crate) fn reserve(&self, list: &Arc<CacheEntry<F>>, bytes: usize) -> bool {
        list.bytes.store(bytes, Ordering::Relaxed);
        let mut asked = self.entries.lock();
        let mut all: usize = asked.by_recency.iter().map(|known| known.bytes.load(Ordering::Relaxed)).sum();
        while all > BYTES_MAX {
            let Some(at) = asked.by_recency.iter().position(|known| !Arc::ptr_eq(known, list)) else { break };
            all -= asked.by_recency.remove(at).bytes.load(Ordering::Relaxed);
        }
        all <= BYTES_MAX && asked.by_recency.iter().any(|known| Arc::ptr_eq(known, list))
    }
}

impl CachedList {
    /// The runs of chunks in which a key changed; `changed` is sorted.
    pub(crate) fn stale(&self, changed: &[Bytes]) -> Vec<std::ops::Range<usize>> {
        let mut runs: Vec<std::ops::Range<usize>> = Vec::new();
        for key in changed {
            let at = self.chunks.partition_point(|chunk| chunk.first <= *key).saturating_sub(1);
            match runs.last_mut() {
                Some(run) if at < run.end => {}
                Some(run) if at == run.end => run.end += 1,
                _ => runs.push(at..at + 1),
            }
        }
        runs
    }

    /// The encoded size.
    pub(crate) fn bytes(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.items.plain().len()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(firsts: &[&'static str]) -> CachedList {
        let chunk = |first: &&'static str| Chunk {
            first: Bytes::from_static(first.as_bytes()),
            items: Arc::new(SharedChunk::new(Bytes::new())),
        };
        CachedList { revision: 1, chunks: firsts.iter().map(chunk).collect() }
    }

    #[test]
    fn a_key_belongs_to_the_chunk_before_it() {
        let list = list(&["c", "f", "k", "p"]);
        let stale = |keys: &[&'static str]| {
            let changed: Vec<Bytes> = keys.iter().map(|key| Bytes::from_static(key.as_bytes())).collect();
            list.stale(&changed).into_iter().map(|run| (run.start, run.end)).collect::<Vec<_>>()
        };
        assert!(stale(&[]).is_empty());
        assert_eq!(stale(&["a", "c", "d", "f"]), [(0, 2)]);
        assert_eq!(stale(&["e", "k", "z"]), [(0, 1), (2, 4)]);
    }

    #[test]
    fn unused_lists_expire_and_the_oldest_are_evicted() {
        let lists = ListCache::default();
        assert!(lists.find(&0).is_none());
        assert!(lists.register(0) && !lists.register(1), "one looks after all");
        let (zero, one) = (lists.find(&0).unwrap(), lists.find(&1).unwrap());
        assert!(lists.reserve(&zero, BYTES_MAX / 2) && lists.reserve(&one, BYTES_MAX / 2));
        assert!(lists.reserve(&one, BYTES_MAX) && lists.find(&0).is_none());
        assert!(!lists.reserve(&zero, 1), "it had to go");
        assert!(!lists.reserve(&one, BYTES_MAX + 1));
        assert_eq!(lists.sweep(), Some(SWEEP_INTERVAL));
        assert!(lists.find(&1).is_some());
        assert_eq!((lists.sweep(), lists.sweep()), (Some(SWEEP_INTERVAL), None));
        assert!(lists.register(1), "somebody has to look again");
    }
}
