//! A bounded cache of the API server's answers.
//!
//! # Invariants
//! - Keys are digests, so no token is kept and no key is long.
//! - A full cache gives up the entry that expires first. Refusals expire early, so a flood of them displaces mostly each other.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use sha2::{Digest, Sha256};

/// The bound of each cache; a node has a handful of callers.
pub(super) const ENTRIES_MAX: usize = 1024;

pub(super) struct Cache<T> {
    /// Each answer with the uptime at which it expires.
    entries: Mutex<HashMap<[u8; 32], (T, Duration)>>,
}

impl<T: Clone> Cache<T> {
    pub(super) fn new() -> Cache<T> {
        Cache { entries: Mutex::default() }
    }

    pub(super) fn get(&self, question: &str, now: Duration) -> Option<T> {
        let key = key(question);
        self.entries.lock().get(&key).filter(|(_, expiry)| now < *expiry).map(|(answer, _)| answer.clone())
    }

    pub(super) fn insert(&self, question: &str, answer: T, expiry: Duration) {
        let (key, mut entries) = (key(question), self.entries.lock());
        if entries.len() >= ENTRIES_MAX
            && let Some(first) = entries.iter().min_by_key(|(_, (_, expiry))| *expiry).map(|(key, _)| *key)
        {
            entries.remove(&first);
        }
        entries.insert(key, (answer, expiry));
    }
}

fn key(question: &str) -> [u8; 32] {
    Sha256::digest(question).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_refusals_neither_grows_the_cache_nor_displaces_a_grant() {
        let cache = Cache::new();
        cache.insert("good", true, Duration::from_secs(300));
        for number in 0..2 * ENTRIES_MAX {
            cache.insert(&number.to_string(), false, Duration::from_secs(30));
        }
        assert_eq!(cache.entries.lock().len(), ENTRIES_MAX);
        assert_eq!(cache.get("good", Duration::from_secs(299)), Some(true));
        assert_eq!(cache.get("good", Duration::from_secs(300)), None);
    }
}
