//! The set of stored values that are canonical, and so can be served without decoding.
//!
//! A stored object may lack a current default, or be of another version. It is canonical if decoding, defaulting and encoding it
//! gives exactly the stored bytes.
//!
//! # Invariants
//! - Local to this server, never stored.
//! - An evicted entry costs one more decoding.
//! - Entries are hashes: two values collide once in 2^64 pairs.

use std::collections::hash_map::DefaultHasher;
use std::hash::{Hash, Hasher};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::store::Kept;

/// The capacity; 2 MiB when full.
const SLOTS: usize = 1 << 18;
/// Slots per bucket: one cache line. With one slot per hash, a list of ten thousand objects found hundreds evicted every time.
const BUCKET: usize = 8;

#[repr(align(64))]
#[derive(Default)]
struct Bucket([AtomicU64; BUCKET]);

#[derive(Default)]
pub(crate) struct Marks {
    buckets: OnceLock<Box<[Bucket]>>,
}

impl Marks {
    /// Records a value as canonical.
    pub(crate) fn add(&self, kept: &Kept) {
        self.keep(mark(kept));
    }

    /// The same for a value about to be written: a watch may read it before the writer knows its revision.
    pub(crate) fn expect(&self, key: &[u8], value: &[u8]) {
        self.keep(expected(key, value));
    }

    fn keep(&self, mark: u64) {
        let buckets = self.buckets.get_or_init(|| (0..SLOTS / BUCKET).map(|_| Bucket::default()).collect());
        let slots = &buckets[bucket(mark)].0;
        let free = slots
            .iter()
            .find(|slot| matches!(slot.load(Ordering::Relaxed), found if found == 0 || found == mark));
        // The highest bits did not choose the bucket.
        free.unwrap_or(&slots[(mark >> 61) as usize]).store(mark, Ordering::Relaxed);
    }

    pub(crate) fn has(&self, kept: &Kept) -> bool {
        let Some(buckets) = self.buckets.get() else { return false };
        let has = |mark| buckets[bucket(mark)].0.iter().any(|slot| slot.load(Ordering::Relaxed) == mark);
        if has(mark(kept)) {
            return true;
        }
        let is_expected = has(expected(&kept.key, &kept.value));
        if is_expected {
            self.add(kept);
        }
        is_expected
    }
}

/// A revision of a key has one value.
fn mark(kept: &Kept) -> u64 {
    let mut hasher = DefaultHasher::new();
    (&kept.key[..], kept.revision).hash(&mut hasher);
    hasher.finish().max(1)
}

fn expected(key: &[u8], value: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    (key, value).hash(&mut hasher);
    hasher.finish().max(1)
}

fn bucket(mark: u64) -> usize {
    (mark % (SLOTS / BUCKET) as u64) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept(number: u64) -> Kept {
        Kept { key: format!("/registry/pods/default/p{number}").into(), value: "v".into(), revision: number }
    }

    #[test]
    fn a_value_that_is_expected_has_a_mark_at_whatever_revision_it_comes() {
        let marks = Marks::default();
        let come = kept(7);
        marks.expect(&come.key, b"v");
        assert!(!marks.has(&Kept { value: "w".into(), ..come.clone() }) && marks.has(&come));
    }

    #[test]
    fn a_large_list_keeps_its_marks() {
        let marks = Marks::default();
        (0..50_000).for_each(|number| marks.add(&kept(number)));
        let lost = (0..50_000).filter(|&number| !marks.has(&kept(number))).count();
        assert!(lost < 50, "{lost}");
        assert!(!marks.has(&kept(50_000)) && !marks.has(&Kept { revision: 8, ..kept(7) }));
    }
}
