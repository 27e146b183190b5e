//! Some neighbouring keys, and which of them hold which terms.
//!
//! # Invariants
//! - A term is there exactly if a key holds it.
//! - Bit `n` of its holders is the `n`-th key.
//!
//! Cost: a term that many keys of a leaf share costs 12 bytes for all of them, and a question to the whole leaf is one operation
//! on 64 bits for each of its terms.

use super::Term;
use super::keys::Keys;

/// Keys of a leaf at most: one bit each.
pub(super) const LEAF_KEYS_MAX: usize = 64;

#[derive(Clone, Debug, Default)]
pub(super) struct Leaf {
    pub(super) keys: Keys,
    /// Sorted.
    terms: Vec<Term>,
    /// Who holds each of `terms`.
    holders: Vec<u64>,
}

impl Leaf {
    /// All keys.
    pub(super) fn everyone(&self) -> u64 {
        below(self.keys.len())
    }

    /// The keys that hold a term.
    pub(super) fn holders(&self, term: Term) -> u64 {
        self.terms.binary_search(&term).map_or(0, |at| self.holders[at])
    }

    /// Whether a key holds these terms, each given once, and no others.
    pub(super) fn has_exactly(&self, at: usize, terms: &[Term]) -> bool {
        let held: u64 = self.holders.iter().map(|holders| holders >> at & 1).sum();
        held == terms.len() as u64 && terms.iter().all(|term| self.holders(*term) >> at & 1 == 1)
    }

    /// Adds a key without terms; there is room.
    pub(super) fn insert(&mut self, at: usize, key: &[u8]) {
        debug_assert!(self.keys.len() < LEAF_KEYS_MAX);
        self.keys.insert(at, key);
        let before = below(at);
        self.holders.iter_mut().for_each(|held| *held = *held & before | (*held & !before) << 1);
    }

    /// Gives a key other terms.
    pub(super) fn set(&mut self, at: usize, terms: &[Term]) {
        self.holders.iter_mut().for_each(|held| *held &= !(1 << at));
        for term in terms {
            match self.terms.binary_search(term) {
                Ok(found) => self.holders[found] |= 1 << at,
                Err(place) => {
                    // Most leaves are copied with their next change, and are as large as they must be then.
                    self.terms.reserve_exact(1);
                    self.holders.reserve_exact(1);
                    self.terms.insert(place, *term);
                    self.holders.insert(place, 1 << at);
                }
            }
        }
        self.drop_unheld();
    }

    pub(super) fn remove(&mut self, at: usize) {
        self.keys.remove(at);
        let before = below(at);
        self.holders.iter_mut().for_each(|held| *held = *held & before | *held >> 1 & !before);
        self.drop_unheld();
    }

    /// Takes the keys from a place on, which is not the first.
    pub(super) fn split_off(&mut self, at: usize) -> Leaf {
        let mut right = self.clone();
        right.keys = self.keys.split_off(at);
        right.holders.iter_mut().for_each(|held| *held >>= at);
        right.drop_unheld();
        self.holders.iter_mut().for_each(|held| *held &= below(at));
        self.drop_unheld();
        right
    }

    #[cfg(test)]
    pub(super) fn heap_bytes(&self) -> usize {
        self.keys.heap_bytes() + self.terms.capacity() * 4 + self.holders.capacity() * 8
    }

    fn drop_unheld(&mut self) {
        if self.holders.contains(&0) {
            let mut holders = self.holders.iter();
            self.terms.retain(|_| holders.next().is_some_and(|held| *held != 0));
            self.holders.retain(|held| *held != 0);
        }
    }
}

/// The bits before a place.
fn below(at: usize) -> u64 {
    1u64.checked_shl(at as u32).map_or(u64::MAX, |bit| bit - 1)
}
