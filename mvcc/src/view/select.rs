//! The values of a range that may hold certain terms, without reading the others.
//!
//! # Invariants
//! - What holds the terms at the revision is among the rows, whatever else is.
//! - Rows come in order of their keys.
//! - A caller that has to fall back to a scan gets the same result.
//! - At an older revision the keys that changed since are checked too, as in a range read of the past.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::{ReadView, Reader, Terms};
use crate::engine::{EngineError, KvEngine};
use crate::history::{Bounds, changed_since};
use crate::layout::{RowRef, prefix_end};
use crate::term_index::{Indexer, Term, TermIndex};
use crate::types::{KeyRange, KeyValue, ReadError, Revision};

/// With more changes since, reading all values is not much slower, and hardly anybody reads so far back.
const CHANGES_MAX: Revision = 4096;
/// A built index this close to the newest revision is handed over; the rest is caught up with then.
const BEHIND_MAX: Revision = 64;
/// So few rows are read one by one, whatever part of the range they are: mostly from memory, where a scan sets up its way
/// through all files first, some ten microseconds.
const FEW_KEYS: usize = 8;

/// What values must hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sought {
    /// Of the [`Indexer`] that gave the terms.
    pub version: u64,
    /// At least one term of each group.
    pub groups: Arc<[Vec<Term>]>,
}

/// Rows that may hold what is sought, in order of their keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selected {
    /// They may also not hold it. Only after the last of all there is none.
    pub kvs: Vec<KeyValue>,
    /// Whether there may be something behind them.
    pub more: bool,
}

/// What a view says of a selection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selection {
    /// These.
    Rows(Selected),
    /// Reading everything is as good, or all there is.
    Scan,
    /// The same for now; [`Reader::build_terms`] would help the next one.
    Missing,
}

impl<E: KvEngine> ReadView<E> {
    /// Rows of a range as of a revision (0 or less: this view's) that may hold what is sought; at most `keys_max` are read.
    ///
    /// # Errors
    /// As [`ReadView::range`].
    pub fn select(
        &self,
        range: &KeyRange,
        revision: Revision,
        keys_max: usize,
        sought: &Sought,
    ) -> Result<Selection, ReadError> {
        let source = self.source();
        let resolved = source.resolve(revision)?;
        let Some(terms) = self.terms()? else {
            let is_missing = matches!(*self.common.terms.lock(), Terms::Missing);
            return Ok(if is_missing { Selection::Missing } else { Selection::Scan });
        };
        let is_known =
            terms.indexer.version() == sought.version && range.key.starts_with(terms.indexer.prefix());
        if !is_known || self.state.revision - resolved > CHANGES_MAX {
            return Ok(Selection::Scan);
        }
        let upper = range.upper();
        let bounds = Bounds::of(range, &upper);
        let changed = self.changed(bounds, resolved)?;
        let (mut from, mut kvs) = (range.key.clone(), Vec::new());
        loop {
            // One more tells whether there are more.
            let wanted = keys_max.saturating_sub(kvs.len()).saturating_add(1);
            let bounds = Bounds { lower: &from, ..bounds };
            let found = terms.find(bounds, &sought.groups, wanted);
            // A row by itself costs about twice what it costs among others.
            if found.keys.len() > FEW_KEYS.max(found.looked_at / 2) {
                return Ok(Selection::Scan);
            }
            let mut keys = with_changed(found.keys, wanted, &changed, bounds);
            let more = keys.len() == wanted;
            keys.truncate(wanted - 1);
            for key in &keys {
                kvs.extend(match resolved == self.state.revision {
                    true => self.get(key)?,
                    false => {
                        let row = source.row_at(key, resolved, |row| row.to_row())?;
                        row.map(|row| row.to_key_value(key.clone()))
                    }
                });
            }
            match keys.last().filter(|_| more && kvs.len() < keys_max) {
                // Some were not there yet, or not any more.
                Some(last) => from = [last, &b"\0"[..]].concat().into(),
                None => {
                    self.check_past(resolved, revision)?;
                    return Ok(Selection::Rows(Selected { kvs, more }));
                }
            }
        }
    }

    /// The keys of a range that changed after a revision, in order. None where that was so long ago that looking for them costs
    /// as much as reading the range, or where some are compacted.
    ///
    /// # Errors
    /// The engine.
    pub fn changed_after(&self, range: &KeyRange, after: Revision) -> Result<Option<Vec<Bytes>>, ReadError> {
        if !(0..=CHANGES_MAX).contains(&(self.state.revision - after)) {
            return Ok(None);
        }
        let upper = range.upper();
        let changed = self.changed(Bounds::of(range, &upper), after)?;
        let is_whole = after == self.state.revision || after + 1 >= self.common.mark();
        Ok(is_whole.then(|| changed.into_iter().collect()))
    }

    /// The keys within the bounds that changed after a revision.
    fn changed(&self, bounds: Bounds<'_>, after: Revision) -> Result<BTreeSet<Bytes>, EngineError> {
        let mut changed = BTreeSet::new();
        if after == self.state.revision {
            return Ok(changed);
        }
        changed_since(&self.snapshot, after, self.state.revision, |row| {
            if bounds.contains(row.key) && !changed.contains(row.key) {
                changed.insert(Bytes::copy_from_slice(row.key));
            }
        })?;
        Ok(changed)
    }

    /// The index of terms as of this view, once there is one.
    pub(crate) fn terms(&self) -> Result<Option<&TermIndex>, EngineError> {
        if let Some(terms) = self.terms.get() {
            return Ok(Some(terms));
        }
        let built = match &*self.common.terms.lock() {
            Terms::Built(terms) if terms.covered <= self.state.revision => terms.clone(),
            _ => return Ok(None),
        };
        match self.caught_up(built)? {
            Some(terms) => {
                // The next view catches up from here.
                let mut shared = self.common.terms.lock();
                if matches!(&*shared, Terms::Built(older) if older.covered < terms.covered) {
                    *shared = Terms::Built(terms.clone());
                }
                Ok(Some(self.terms.get_or_init(|| terms)))
            }
            None => {
                // It fell behind what is compacted. A newer view may have taken it over meanwhile, and that one stays.
                let mut shared = self.common.terms.lock();
                if matches!(&*shared, Terms::Built(_)) {
                    *shared = Terms::Missing;
                }
                Ok(None)
            }
        }
    }

    /// An index with everything up to this view; none where the changes between the two are compacted.
    fn caught_up(&self, mut terms: TermIndex) -> Result<Option<TermIndex>, EngineError> {
        let everything = Bounds { lower: &[], upper: None };
        let changed = self.changed(everything, terms.covered)?;
        // The mark as it is now: rows below it vanish under open views.
        if terms.covered + 1 < self.common.mark() {
            return Ok(None);
        }
        for key in changed {
            match self.source().row_at(&key, self.state.revision, |row| row.to_row())? {
                Some(row) => terms.put(&key, &row.value),
                None => terms.remove(&key),
            }
        }
        terms.covered = self.state.revision;
        Ok(Some(terms))
    }
}

/// The first keys in order, with those that changed.
fn with_changed(
    keys: Vec<Bytes>,
    wanted: usize,
    changed: &BTreeSet<Bytes>,
    bounds: Bounds<'_>,
) -> Vec<Bytes> {
    if changed.is_empty() {
        return keys;
    }
    let mut all: BTreeSet<Bytes> =
        changed.iter().filter(|key| bounds.contains(key)).take(wanted).cloned().collect();
    // Where the index stopped early, what follows its last key is cut off here.
    all.extend(keys);
    all.into_iter().take(wanted).collect()
}

impl<E: KvEngine> Reader<E> {
    /// Builds the index of terms, unless it is there or somebody else is at it. Reads every value that it is for, while the
    /// store goes on; from then on each write keeps it. Blocks.
    ///
    /// # Errors
    /// The engine. There is no index then, and all goes on without.
    pub fn build_terms(&self, indexer: Arc<dyn Indexer>) -> Result<(), ReadError> {
        let first = self.view();
        {
            let mut shared = first.common.terms.lock();
            if !matches!(*shared, Terms::Missing) {
                return Ok(());
            }
            *shared = Terms::Underway;
        }
        let built = self.built_terms(&first, indexer);
        *first.common.terms.lock() = match &built {
            Ok(Some(terms)) => Terms::Built(terms.clone()),
            _ => Terms::Missing,
        };
        built.map(drop).map_err(ReadError::from)
    }

    fn built_terms(
        &self,
        first: &ReadView<E>,
        indexer: Arc<dyn Indexer>,
    ) -> Result<Option<TermIndex>, EngineError> {
        let mut terms = TermIndex::new(indexer.clone(), first.revision());
        let upper = prefix_end(indexer.prefix());
        let bounds = Bounds { lower: indexer.prefix(), upper: upper.as_deref() };
        first.source().scan(bounds, first.revision(), u64::MAX, &mut |key: &[u8], row: RowRef<'_>| {
            terms.put(key, &Bytes::copy_from_slice(row.value));
            true
        })?;
        loop {
            let newest = self.view();
            // A snapshot took the place of what was read.
            if !std::ptr::eq(&*newest.common, &*first.common) {
                return Ok(None);
            }
            if newest.revision() - terms.covered <= BEHIND_MAX {
                return Ok(Some(terms));
            }
            match newest.caught_up(terms)? {
                Some(caught_up) => terms = caught_up,
                None => return Ok(None),
            }
        }
    }
}
