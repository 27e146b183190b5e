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

use crate::store::StoredObject;

/// The capacity; 2 MiB when full.
const SLOTS: usize = 1 << 18;
/// Slots per bucket: one cache line. With one slot per hash, a list of ten thousand objects found hundreds evicted every time.
const BUCKET: usize = 8;

#[repr(align(64))]
#[derive(Default)]
struct Bucket([AtomicU64; BUCKET]);

#[derive(Default)]
pub(crate) struct CanonicalCache {
    buckets: OnceLock<Box<[Bucket]>>,
}

impl CanonicalCache {
    /// Records a value as canonical.
    pub(crate) fn insert(&self, stored: &StoredObject) {
        self.store(revision_hash(stored));
    }

    /// The same for a value about to be written: a watch may read it before the writer knows its revision.
    pub(crate) fn insert_pending(&self, key: &[u8], value: &[u8]) {
        self.store(value_hash(key, value));
    }

    fn store(&self, mark: u64) {
        let buckets = self.buckets.get_or_init(|| (0..SLOTS / BUCKET).map(|_| Bucket::default()).collect());
        let slots = &buckets[bucket(mark)].0;
        let free = slots
            .iter()
            .find(|slot| matches!(slot.load(Ordering::Relaxed), found if found == 0 || found == mark));
        // The highest bits did not choose the bucket.
        free.unwrap_or(&slots[(mark >> 61) as usize]).store(mark, Ordering::Relaxed);
    }

    pub(crate) fn contains(&self, stored: &StoredObject) -> bool {
        let Some(buckets) = self.buckets.get() else { return false };
        let has = |mark| buckets[bucket(mark)].0.iter().any(|slot| slot.load(Ordering::Relaxed) == mark);
        if has(revision_hash(stored)) {
            return true;
        }
        let is_expected = has(value_hash(&stored.key, &stored.value));
        if is_expected {
            self.insert(stored);
        }
        is_expected
    }
}

/// A revision of a key has one value.
fn revision_hash(stored: &StoredObject) -> u64 {
    let mut hasher = DefaultHasher::new();
    (&stored.key[..], stored.revision).hash(&mut hasher);
    hasher.finish().max(1)
}

fn value_hash(key: &[u8], value: &[u8]) -> u64 {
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

    fn stored_object(number: u64) -> StoredObject {
        StoredObject {
            key: format!("/registry/pods/default/p{number}").into(),
            value: "v".into(),
            revision: number,
        }
    }

    #[test]
    fn a_pending_value_is_found_at_any_revision() {
        let canonical = CanonicalCache::default();
        let come = stored_object(7);
        canonical.insert_pending(&come.key, b"v");
        assert!(
            !canonical.contains(&StoredObject { value: "w".into(), ..come.clone() })
                && canonical.contains(&come)
        );
    }

    #[test]
    fn a_large_list_stays_cached() {
        let canonical = CanonicalCache::default();
        (0..50_000).for_each(|number| canonical.insert(&stored_object(number)));
        let lost = (0..50_000).filter(|&number| !canonical.contains(&stored_object(number))).count();
        assert!(lost < 50, "{lost}");
        assert!(
            !canonical.contains(&stored_object(50_000))
                && !canonical.contains(&StoredObject { revision: 8, ..stored_object(7) })
        );
    }
}
