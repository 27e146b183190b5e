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

use crate::answer::Shared;

/// The total size: about 10,000 encoded Pods.
const BYTES_MAX: usize = 64 << 20;
/// Maximum number of registered lists, cached or not.
const LISTS_MAX: usize = 16;
/// A list that was not requested between two sweeps is evicted.
const LOOK: Duration = Duration::from_secs(30);

/// `F` is the cache key.
pub(crate) struct Lists<F> {
    asked: Mutex<Asked<F>>,
}

struct Asked<F> {
    /// The most recently requested comes last.
    known: Vec<Arc<Known<F>>>,
    /// Whether a sweeper task is running.
    is_tended: bool,
}

pub(crate) struct Known<F> {
    form: F,
    was_asked: AtomicBool,
    bytes: AtomicUsize,
    /// Locked by the request that builds it.
    pub(crate) list: tokio::sync::Mutex<List>,
}

#[derive(Clone, Default)]
pub(crate) struct List {
    /// The revision it shows.
    pub(crate) revision: u64,
    /// In key order; empty if nothing is cached.
    pub(crate) pieces: Vec<Piece>,
}

/// Objects with adjacent keys.
#[derive(Clone)]
pub(crate) struct Piece {
    /// The first key. A chunk covers all keys up to the next chunk's first; the first chunk also covers all earlier keys.
    pub(crate) first: Bytes,
    /// The encoded objects.
    pub(crate) items: Arc<Shared>,
}

impl<F> Default for Lists<F> {
    fn default() -> Lists<F> {
        Lists { asked: Mutex::new(Asked { known: Vec::new(), is_tended: false }) }
    }
}

impl<F: PartialEq + Send + Sync + 'static> Lists<F> {
    /// The entry of a recently requested list.
    pub(crate) fn find(&self, form: &F) -> Option<Arc<Known<F>>> {
        let mut asked = self.asked.lock();
        let at = asked.known.iter().position(|known| known.form == *form)?;
        let known = asked.known.remove(at);
        known.was_asked.store(true, Ordering::Relaxed);
        asked.known.push(known.clone());
        Some(known)
    }

    /// Records a request for a list. True if the caller must start calling `sweep`.
    pub(crate) fn note(&self, form: F) -> bool {
        let mut asked = self.asked.lock();
        if asked.known.iter().any(|known| known.form == form) {
            return false;
        }
        if asked.known.len() == LISTS_MAX {
            asked.known.remove(0);
        }
        let (was_asked, bytes) = (AtomicBool::new(true), AtomicUsize::new(0));
        asked.known.push(Arc::new(Known { form, was_asked, bytes, list: tokio::sync::Mutex::default() }));
        !std::mem::replace(&mut asked.is_tended, true)
    }

    /// Evicts lists not requested since the last sweep; returns the time until the next one, unless the cache is empty.
    pub(crate) fn look(&self) -> Option<Duration> {
        let mut asked = self.asked.lock();
        asked.known.retain(|known| known.was_asked.swap(false, Ordering::Relaxed));
        asked.is_tended = !asked.known.is_empty();
        asked.is_tended.then_some(LOOK)
    }

    /// Sets the size of a list being built, evicting others as needed; false if it still does not fit.
    pub(crate) fn has_room(&self, list: &Arc<Known<F>>, bytes: usize) -> bool {
        list.bytes.store(bytes, Ordering::Relaxed);
        let mut asked = self.asked.lock();
        let mut all: usize = asked.known.iter().map(|known| known.bytes.load(Ordering::Relaxed)).sum();
        while all > BYTES_MAX {
            let Some(at) = asked.known.iter().position(|known| !Arc::ptr_eq(known, list)) else { break };
            all -= asked.known.remove(at).bytes.load(Ordering::Relaxed);
        }
        all <= BYTES_MAX && asked.known.iter().any(|known| Arc::ptr_eq(known, list))
    }
}

impl List {
    /// The runs of chunks in which a key changed; `changed` is sorted.
    pub(crate) fn stale(&self, changed: &[Bytes]) -> Vec<std::ops::Range<usize>> {
        let mut runs: Vec<std::ops::Range<usize>> = Vec::new();
        for key in changed {
            let at = self.pieces.partition_point(|piece| piece.first <= *key).saturating_sub(1);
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
        self.pieces.iter().map(|piece| piece.items.plain().len()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(firsts: &[&'static str]) -> List {
        let piece = |first: &&'static str| Piece {
            first: Bytes::from_static(first.as_bytes()),
            items: Arc::new(Shared::new(Bytes::new())),
        };
        List { revision: 1, pieces: firsts.iter().map(piece).collect() }
    }

    #[test]
    fn a_key_belongs_to_the_piece_before_it() {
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
    fn what_nobody_asks_for_goes_and_the_oldest_make_room() {
        let lists = Lists::default();
        assert!(lists.find(&0).is_none());
        assert!(lists.note(0) && !lists.note(1), "one looks after all");
        let (zero, one) = (lists.find(&0).unwrap(), lists.find(&1).unwrap());
        assert!(lists.has_room(&zero, BYTES_MAX / 2) && lists.has_room(&one, BYTES_MAX / 2));
        assert!(lists.has_room(&one, BYTES_MAX) && lists.find(&0).is_none());
        assert!(!lists.has_room(&zero, 1), "it had to go");
        assert!(!lists.has_room(&one, BYTES_MAX + 1));
        assert_eq!(lists.look(), Some(LOOK));
        assert!(lists.find(&1).is_some());
        assert_eq!((lists.look(), lists.look()), (Some(LOOK), None));
        assert!(lists.note(1), "somebody has to look again");
    }
}
