//! Sorting and searching of changes by key.
//!
//! # Invariants
//! - The order is that of the keys, and among changes of one key the newest comes first.

use std::cmp::Reverse;

use super::generation::ChangeId;

/// Bytes of a key that one pass looks at; the eighth byte of a word tells the length.
const WORD_BYTES: usize = 7;
/// So few changes are sorted by comparing their keys.
const FEW: usize = 8;

/// Sorts by a few bytes of the keys at a time, held as a number beside each change. Keys share long prefixes and lie
/// scattered in memory, so comparing them would cost a cache miss for each comparison instead of each pass.
pub(super) fn sorted<'a>(changes: impl Iterator<Item = (ChangeId, &'a [u8])>) -> Vec<ChangeId> {
    let mut items: Vec<_> = changes.map(|(id, key)| (0, id, key)).collect();
    let mut ties = vec![(0..items.len(), 0)];
    while let Some((range, depth)) = ties.pop() {
        let mut start = range.start;
        let part = &mut items[range];
        if part.len() <= FEW {
            part.sort_unstable_by_key(|&(_, id, key)| (&key[depth..], Reverse(id)));
            continue;
        }
        for (slot, _, key) in part.iter_mut() {
            *slot = word(&key[depth..]);
        }
        part.sort_unstable_by_key(|&(word, ..)| word);
        for tie in part.chunk_by_mut(|left, right| left.0 == right.0) {
            let keys_go_on = usize::from(tie[0].0 as u8) > WORD_BYTES;
            if !keys_go_on {
                tie.sort_unstable_by_key(|&(_, id, _)| Reverse(id));
            } else if tie.len() > 1 {
                ties.push((start..start + tie.len(), depth + WORD_BYTES));
            }
            start += tie.len();
        }
    }
    items.iter().map(|&(_, id, _)| id).collect()
}

/// The first bytes of `rest`, padded with zeros, then its length up to one more than fits.
fn word(rest: &[u8]) -> u64 {
    if let Some(bytes) = rest.first_chunk() {
        return u64::from_be_bytes(*bytes) & !0xff | (WORD_BYTES as u64 + 1);
    }
    let mut bytes = [0; WORD_BYTES + 1];
    bytes[..rest.len()].copy_from_slice(rest);
    u64::from_be_bytes(bytes) | rest.len() as u64
}

/// As `partition_point`, but cheap where the point is near the start.
pub(super) fn gallop(ids: &[ChangeId], is_before: impl Fn(&ChangeId) -> bool) -> usize {
    let (mut passed, mut step) = (0, 1);
    while ids.get(passed + step - 1).is_some_and(&is_before) {
        passed += step;
        step *= 2;
    }
    passed + ids[passed..ids.len().min(passed + step - 1)].partition_point(is_before)
}

/// Two sorted runs as one.
pub(super) fn merged<'a>(
    mut older: &[ChangeId],
    newer: &[ChangeId],
    key: impl Fn(ChangeId) -> &'a [u8],
) -> Vec<ChangeId> {
    let mut all = Vec::with_capacity(older.len() + newer.len());
    for &id in newer {
        let wanted = key(id);
        let (before, rest) = older.split_at(gallop(older, |&other| key(other) < wanted));
        all.extend_from_slice(before);
        all.push(id);
        older = rest;
    }
    all.extend_from_slice(older);
    all
}
