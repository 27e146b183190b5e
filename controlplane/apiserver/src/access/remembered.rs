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

const ANSWERS_MAX: usize = 32 << 10;

pub(crate) struct Remembered<T>(Mutex<HashMap<[u8; 32], (Duration, T)>>);

impl<T> Default for Remembered<T> {
    fn default() -> Remembered<T> {
        Remembered(Mutex::default())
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

impl<T: Clone> Remembered<T> {
    /// The cached value, unless it has expired. `now` is monotonic.
    pub(crate) fn get(&self, question: &[u8; 32], now: Duration) -> Option<T> {
        self.0.lock().get(question).filter(|(end, _)| *end > now).map(|(_, answer)| answer.clone())
    }

    /// Caches a value for `time`.
    pub(crate) fn keep(&self, question: [u8; 32], answer: T, now: Duration, time: Duration) {
        if time.is_zero() {
            return;
        }
        let mut kept = self.0.lock();
        if kept.len() >= ANSWERS_MAX {
            kept.retain(|_, (end, _)| *end > now);
            if kept.len() >= ANSWERS_MAX {
                kept.clear();
            }
        }
        kept.insert(question, (now + time, answer));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_holds_for_its_time() {
        let (kept, second) = (Remembered::default(), Duration::from_secs(1));
        let question = digest([&b"a"[..], b"b"]);
        assert_ne!(question, digest([&b"ab"[..], b""]));
        kept.keep(question, 7, second, second);
        assert_eq!(kept.get(&question, second), Some(7));
        assert_eq!(kept.get(&question, second * 2), None);
        kept.keep(question, 8, second, Duration::ZERO);
        assert_eq!(kept.get(&question, second), Some(7));
    }
}
