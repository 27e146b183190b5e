//! Which keys may hold a value with certain terms, without reading the values.
//!
//! An [`Indexer`] extracts the terms of a value. [`TermIndex`] is copied on write, so that every view has the index of exactly
//! its revision.
//!
//! # Invariants
//! - The index is local to this process: it is in no row, hash, count or snapshot.
//! - Every key that holds the terms is found, and some others may be, so the reader judges the value itself.
//! - A value that cannot be read may hold every term.
//!
//! Why leaves of 64 neighbours, not a list of keys for each term: a key is held once, a list stays in order, and a page costs no
//! more than itself. Looking through them takes some 50 ns for each 64 keys.

mod keys;
mod leaf;

use std::sync::Arc;

use bytes::Bytes;

use crate::cow_map::{CowMap, Position, Weigh};
use crate::history::Bounds;
use crate::types::Revision;

use leaf::{LEAF_KEYS_MAX, Leaf};

/// Something that a value is found by, as a hash: two that share one cost a look at the value, never an answer.
pub type Term = u32;

/// The term of values that cannot be read.
const UNREADABLE: Term = 0;

/// Says what values are found by.
///
/// To ensure correctness: the terms are a function of key and value alone, and it never panics, since it sees whatever any
/// client wrote.
pub trait Indexer: Send + Sync + 'static {
    /// Differs between definitions that give different terms. Who asks for another one than the index has is not served
    /// by it.
    fn version(&self) -> u64;

    /// What the keys begin with that it is for.
    fn prefix(&self) -> &[u8];

    /// Adds the terms of a value, in any order; false if it cannot be read.
    fn terms(&self, key: &[u8], value: &Bytes, terms: &mut Vec<Term>) -> bool;
}

impl Weigh for Arc<Leaf> {
    fn weight(&self, _: &[u8]) -> u64 {
        self.keys.len() as u64
    }
}

#[derive(Clone)]
pub(crate) struct TermIndex {
    pub(crate) indexer: Arc<dyn Indexer>,
    /// Everything up to here is in it.
    pub(crate) covered: Revision,
    /// By the first key that can be in a leaf.
    leaves: CowMap<Arc<Leaf>>,
}

/// What the index says of a range.
#[derive(Default)]
pub(crate) struct Candidates {
    /// In order.
    pub(crate) keys: Vec<Bytes>,
    /// How many keys it took to find them.
    pub(crate) looked_at: usize,
}

impl TermIndex {
    /// An index of nothing.
    pub(crate) fn new(indexer: Arc<dyn Indexer>, covered: Revision) -> TermIndex {
        let mut leaves = CowMap::default();
        leaves.insert(Bytes::new(), Arc::default());
        TermIndex { indexer, covered, leaves }
    }

    /// A key has this value now.
    pub(crate) fn put(&mut self, key: &[u8], value: &Bytes) {
        if !key.starts_with(self.indexer.prefix()) {
            return;
        }
        let mut terms = Vec::with_capacity(32);
        if !self.indexer.terms(key, value, &mut terms) {
            terms.clear();
            terms.push(UNREADABLE);
        }
        terms.sort_unstable();
        terms.dedup();
        let at = self.leaf_of(key);
        let leaf = self.leaf(at);
        match leaf.keys.find(key) {
            // Most writes change nothing that is looked for, and copy nothing then.
            Ok(slot) if leaf.has_exactly(slot, &terms) => {}
            Ok(slot) => self.leaves.update(at, |leaf| Arc::make_mut(leaf).set(slot, &terms)),
            Err(slot) if leaf.keys.len() < LEAF_KEYS_MAX => self.leaves.update(at, |leaf| {
                let leaf = Arc::make_mut(leaf);
                leaf.insert(slot, key);
                leaf.set(slot, &terms);
            }),
            Err(slot) => {
                self.split(at, slot, key);
                self.put(key, value);
            }
        }
    }

    /// A key is gone.
    pub(crate) fn remove(&mut self, key: &[u8]) {
        let at = self.leaf_of(key);
        let leaf = self.leaf(at);
        let Ok(slot) = leaf.keys.find(key) else { return };
        if leaf.keys.len() > 1 {
            return self.leaves.update(at, |leaf| Arc::make_mut(leaf).remove(slot));
        }
        match self.leaves.entry(at).map(|(boundary, _)| boundary.clone()).filter(|found| !found.is_empty()) {
            Some(boundary) => drop(self.leaves.remove(&boundary)),
            None => self.leaves.update(at, |leaf| *leaf = Arc::default()),
        }
    }

    /// The first keys within the bounds that may hold at least one term of each group.
    pub(crate) fn find(&self, bounds: Bounds<'_>, groups: &[Vec<Term>], keys_max: usize) -> Candidates {
        let mut found = Candidates::default();
        for (boundary, leaf) in self.leaves.iter_from(self.leaf_of(bounds.lower)) {
            if bounds.upper.is_some_and(|upper| boundary.as_ref() >= upper) {
                break;
            }
            let any = |terms: &Vec<Term>| terms.iter().fold(0, |held, term| held | leaf.holders(*term));
            let mut left = groups.iter().fold(leaf.everyone(), |held, terms| held & any(terms));
            left |= leaf.holders(UNREADABLE);
            let place = |key| leaf.keys.find(key).unwrap_or_else(|slot| slot);
            let (from, to) = (place(bounds.lower), bounds.upper.map_or(leaf.keys.len(), place));
            let before = |slot: usize| 1u64.checked_shl(slot as u32).map_or(u64::MAX, |bit| bit - 1);
            left &= before(to) & !before(from);
            while left != 0 {
                let slot = left.trailing_zeros() as usize;
                left &= left - 1;
                if found.keys.len() == keys_max {
                    found.looked_at += slot - from;
                    return found;
                }
                found.keys.push(leaf.keys.get(slot).into());
            }
            found.looked_at += to.saturating_sub(from);
        }
        found
    }

    /// Makes room for a key in a full leaf, where it belongs at `slot`. Ascending keys leave full leaves behind.
    fn split(&mut self, at: Position, slot: usize, key: &[u8]) {
        let (boundary, right) = if slot == LEAF_KEYS_MAX {
            (Bytes::copy_from_slice(key), Arc::default())
        } else {
            let mut right = Leaf::default();
            self.leaves.update(at, |leaf| right = Arc::make_mut(leaf).split_off(LEAF_KEYS_MAX / 2));
            (right.keys.get(0).into(), Arc::new(right))
        };
        self.leaves.insert(boundary, right);
    }

    fn leaf(&self, at: Position) -> &Leaf {
        self.leaves.entry(at).expect("leaf_of gives an entry").1
    }

    fn leaf_of(&self, key: &[u8]) -> Position {
        let at = self.leaves.lower_bound(key);
        match self.leaves.entry(at) {
            Some((boundary, _)) if boundary == key => at,
            _ => self.leaves.before(at).expect("the empty boundary comes first"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Terms as a Pod has them: those of its own, of its application, of its node, and of all.
    struct Pods;

    impl Indexer for Pods {
        fn version(&self) -> u64 {
            1
        }

        fn prefix(&self) -> &[u8] {
            b"/registry/"
        }

        fn terms(&self, _: &[u8], value: &Bytes, terms: &mut Vec<Term>) -> bool {
            let number = u32::from_be_bytes(value[..4].try_into().expect("four bytes"));
            let common = 1..12;
            let own = [
                (1 << 20) | number,
                (2 << 20) | number,
                (3 << 20) | (number / 20),
                (4 << 20) | (number % 100),
                (5 << 20) | (number % 100),
            ];
            terms.extend(common.chain(own));
            true
        }
    }

    #[test]
    fn an_object_takes_some_hundred_bytes() {
        const PODS: u32 = 20_000;
        let mut index = TermIndex::new(Arc::new(Pods), 0);
        // In an order in which leaves split everywhere.
        for number in (0..PODS).map(|at| at * 7919 % PODS) {
            let key = format!("/registry/pods/namespace-{}/web-{:05}-x7c9d", number / 1000, number);
            index.put(key.as_bytes(), &Bytes::copy_from_slice(&number.to_be_bytes()));
        }
        let leaves = index.leaves.iter_from(index.leaves.lower_bound(&[]));
        let bytes: usize =
            leaves.map(|(key, leaf)| key.len() + size_of::<Leaf>() + 64 + leaf.heap_bytes()).sum();
        let each = bytes / PODS as usize;
        assert!((40..130).contains(&each), "{each} bytes an object");
    }
}
