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
pub(super) struct Proven(Mutex<(HashSet<Sum>, HashSet<Sum>)>);

impl Proven {
    /// Whether the signature of `message` is valid; calls `check` on a cache miss.
    pub(super) fn or(&self, message: &str, signature: &[u8], check: impl FnOnce() -> bool) -> bool {
        // The length keeps the two parts apart.
        let length = (message.len() as u64).to_le_bytes();
        let sum = Sha256::new().chain_update(length).chain_update(message).chain_update(signature).finalize();
        let sum = Sum::from(sum);
        if self.knows(sum) {
            return true;
        }
        let is_signed = check();
        if is_signed {
            self.learn(sum);
        }
        is_signed
    }

    fn knows(&self, sum: Sum) -> bool {
        let mut held = self.0.lock();
        if held.0.contains(&sum) {
            return true;
        }
        let is_old = held.1.remove(&sum);
        drop(held);
        if is_old {
            self.learn(sum);
        }
        is_old
    }

    fn learn(&self, sum: Sum) {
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
    fn what_is_proven_is_not_checked_again_and_nothing_else_is_believed() {
        let proven = Proven::default();
        assert!(!proven.or("a", b"b", || false));
        assert!(proven.or("a", b"b", || true), "a refusal is not remembered");
        assert!(proven.or("a", b"b", || unreachable!("it is known")));
        assert!(!proven.or("a", b"c", || false) && !proven.or("ab", b"", || false));
    }

    #[test]
    fn what_is_used_stays_and_the_rest_has_a_bound() {
        let proven = Proven::default();
        for at in 0..3 * GENERATION_MAX {
            proven.or(&at.to_string(), b"", || true);
            assert!(proven.or("used", b"", || at == 0), "after {at} others");
        }
        let held = proven.0.lock();
        assert!(held.0.len() <= GENERATION_MAX && held.1.len() <= GENERATION_MAX);
    }
}
