//! A cache of webhook responses with a TTL per entry.
//!
//! # Invariants
//! - Keys are digests, so no token stays in memory.
//! - The number of entries is bounded.
//!
//! Source: k8s.io/apiserver `authentication/token/cache`.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use sha2::{Digest, Sha256};

const ENTRIES_MAX: usize = 32 << 10;

pub(crate) struct TtlCache<T>(Mutex<HashMap<[u8; 32], (Duration, T)>>);

impl<T> Default for TtlCache<T> {
    fn default() -> TtlCache<T> {
        TtlCache(Mutex::default())
    }
}

/// A cache key from several parts. A key that must not be guessable begins with a secret of this server.
pub(crate) fn digest<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> [u8; 32] {
    let mut digest = Sha256::new();
    for part in parts {
        digest.update((part.len() as u64).to_be_bytes());
        digest.update(part);
    }
    digest.finalize().into()
}

impl<T: Clone> TtlCache<T> {
    /// The cached value, unless it has expired. `now` is monotonic.
    pub(crate) fn get(&self, key: &[u8; 32], now: Duration) -> Option<T> {
        self.0.lock().get(key).filter(|(end, _)| *end > now).map(|(_, value)| value.clone())
    }

    /// Caches a value for `time`.
    pub(crate) fn insert(&self, key: [u8; 32], value: T, now: Duration, time: Duration) {
        if time.is_zero() {
            return;
        }
        let mut entries = self.0.lock();
        if entries.len() >= ENTRIES_MAX {
            entries.retain(|_, (end, _)| *end > now);
            if entries.len() >= ENTRIES_MAX {
                entries.clear();
            }
        }
        entries.insert(key, (now + time, value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_expires_after_its_ttl() {
        let (entries, second) = (TtlCache::default(), Duration::from_secs(1));
        let key = digest([&b"a"[..], b"b"]);
        assert_ne!(key, digest([&b"ab"[..], b""]));
        entries.insert(key, 7, second, second);
        assert_eq!(entries.get(&key, second), Some(7));
        assert_eq!(entries.get(&key, second * 2), None);
        entries.insert(key, 8, second, Duration::ZERO);
        assert_eq!(entries.get(&key, second), Some(7));
    }
}
