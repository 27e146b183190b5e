//! A cache of verified token signatures.
//!
//! A kubelet or a controller sends the same token with every request, and verifying it costs more than serving the request.
//!
//! # Invariants
//! - Only valid signatures are cached, by digest, and their number is bounded.
//! - The token's service account is still looked up on every request.

use std::collections::HashSet;
use std::mem;

use parking_lot::Mutex;
use sha2::{Digest, Sha256};

/// Entries per generation. There are two; an entry that is unused for a whole generation is evicted.
const GENERATION_MAX: usize = 4096;

type Sum = [u8; 32];

#[derive(Default)]
pub(super) struct SignatureCache(Mutex<(HashSet<Sum>, HashSet<Sum>)>);

impl SignatureCache {
    /// Whether the signature of `message` is valid; calls `check` on a cache miss.
    pub(super) fn verify_with(&self, message: &str, signature: &[u8], check: impl FnOnce() -> bool) -> bool {
        // The length keeps the two parts apart.
        let length = (message.len() as u64).to_le_bytes();
        let sum = Sha256::new().chain_update(length).chain_update(message).chain_update(signature).finalize();
        let sum = Sum::from(sum);
        if self.contains(sum) {
            return true;
        }
        let is_signed = check();
        if is_signed {
            self.insert(sum);
        }
        is_signed
    }

    fn contains(&self, sum: Sum) -> bool {
        let mut held = self.0.lock();
        if held.0.contains(&sum) {
            return true;
        }
        let is_old = held.1.remove(&sum);
        drop(held);
        if is_old {
            self.insert(sum);
        }
        is_old
    }

    fn insert(&self, sum: Sum) {
        let mut held = self.0.lock();
        if held.0.len() >= GENERATION_MAX {
            held.1 = mem::take(&mut held.0);
        }
        held.0.insert(sum);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_signatures_are_cached() {
        let proven = SignatureCache::default();
        assert!(!proven.verify_with("a", b"b", || false));
        assert!(proven.verify_with("a", b"b", || true), "a refusal is not remembered");
        assert!(proven.verify_with("a", b"b", || unreachable!("it is known")));
        assert!(!proven.verify_with("a", b"c", || false) && !proven.verify_with("ab", b"", || false));
    }

    #[test]
    fn used_entries_stay_and_the_cache_is_bounded() {
        let proven = SignatureCache::default();
        for at in 0..3 * GENERATION_MAX {
            proven.verify_with(&at.to_string(), b"", || true);
            assert!(proven.verify_with("used", b"", || at == 0), "after {at} others");
        }
        let held = proven.0.lock();
        assert!(held.0.len() <= GENERATION_MAX && held.1.len() <= GENERATION_MAX);
    }
}
