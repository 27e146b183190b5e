//! A state of the engine: buffered changes laid over a state of the database.
//!
//! # Invariants
//! - The newest change of a key decides, and a removal hides the row of the database.
//! - A cursor whose database cursor has failed is at no position, whatever the buffer holds.

use std::cmp::Ordering;
use std::sync::Arc;

use super::generation::{Generation, Run};
use super::rows::Change;
use super::sort::gallop;
use crate::engine::{CursorOptions, EngineCursor, EngineError, EngineSnapshot, Family};

/// All that states share from one step of a drain to the next.
pub(super) struct Layers<S> {
    /// Has nothing of the two generations.
    pub(super) base: Arc<S>,
    /// The generation that is being drained, and the number of its batches.
    pub(super) frozen: Option<(Arc<Generation>, u32)>,
    pub(super) active: Arc<Generation>,
}

/// A state of the engine. Keeps the buffered rows of its time in memory, and the database open.
pub struct LayeredSnapshot<S> {
    pub(super) layers: Arc<Layers<S>>,
    /// So many batches of the active generation belong to the state.
    pub(super) batches: u32,
}

impl<S> LayeredSnapshot<S> {
    /// Newest first, each with the number of its batches that count.
    fn generations(&self) -> impl Iterator<Item = (&Generation, u32)> {
        let frozen = self.layers.frozen.as_ref().map(|(generation, batches)| (&**generation, *batches));
        std::iter::once((&*self.layers.active, self.batches)).chain(frozen)
    }
}

impl<S: EngineSnapshot> EngineSnapshot for LayeredSnapshot<S> {
    type Cursor<'a> = LayeredCursor<'a, S::Cursor<'a>>;

    fn get<R>(
        &self,
        family: Family,
        key: &[u8],
        read: impl FnOnce(&[u8]) -> R,
    ) -> Result<Option<R>, EngineError> {
        match self.generations().find_map(|(generation, batches)| generation.find(family, key, batches)) {
            Some((_, value)) => Ok(value.map(read)),
            None => self.layers.base.get(family, key, read),
        }
    }

    fn cursor(&self, family: Family, options: CursorOptions<'_>) -> Self::Cursor<'_> {
        let mut runs = Vec::new();
        for (generation, batches) in self.generations() {
            for run in generation.runs(family, batches).into_iter().rev() {
                let below = |upper| run.partition_point(|&id| generation.key(id) < upper);
                let end = options.upper.map_or(run.len(), below);
                runs.push(RunCursor { generation, batches, run, end, at: 0, here: None });
            }
        }
        let base = self.layers.base.cursor(family, options);
        LayeredCursor { base, runs, nearest: None, place: Place::Nowhere, ahead: Ordering::Less }
    }
}

/// A position among the keys of one run.
struct RunCursor<'a> {
    generation: &'a Generation,
    /// Changes of later batches are passed over.
    batches: u32,
    run: Run,
    /// The first change at or above the cursor's upper bound.
    end: usize,
    at: usize,
    /// The change at `at`: the newest one of its key that counts.
    here: Option<Change<'a>>,
}

impl RunCursor<'_> {
    fn seek(&mut self, key: &[u8]) {
        self.settle(self.lower_bound(key));
    }

    fn seek_before(&mut self, key: Option<&[u8]>) {
        let end = key.map_or(self.end, |key| self.lower_bound(key));
        match self.run[..end].iter().rfind(|id| id.batch < self.batches) {
            Some(&oldest) => self.seek(self.generation.key(oldest)),
            None => self.here = None,
        }
    }

    /// Moves past `key`, at which it stands.
    fn pass(&mut self, key: &[u8]) {
        let rest = &self.run[self.at + 1..self.end];
        self.settle(self.at + 1 + gallop(rest, |&id| self.generation.key(id) == key));
    }

    fn lower_bound(&self, key: &[u8]) -> usize {
        self.run[..self.end].partition_point(|&id| self.generation.key(id) < key)
    }

    /// Moves to the first change from `from` on that counts.
    fn settle(&mut self, from: usize) {
        let found = (from..self.end).find(|&at| self.run[at].batch < self.batches);
        self.at = found.unwrap_or(self.end);
        self.here = found.map(|at| self.generation.change(self.run[at]));
    }
}

/// The layer that has the cursor's row.
#[derive(Clone, Copy)]
enum Place<'a> {
    Nowhere,
    Base,
    Buffer(&'a [u8], &'a [u8]),
}

/// A position in a [`LayeredSnapshot`].
pub struct LayeredCursor<'a, C> {
    base: C,
    /// Newest first.
    runs: Vec<RunCursor<'a>>,
    /// The first change of all runs in the direction of the walk.
    nearest: Option<Change<'a>>,
    place: Place<'a>,
    /// How a key compares with those that the walk meets later.
    ahead: Ordering,
}

impl<C: EngineCursor> LayeredCursor<'_, C> {
    fn find_nearest(&mut self) {
        let changes = self.runs.iter().filter_map(|run| run.here);
        self.nearest =
            changes.reduce(|newer, older| if older.0.cmp(newer.0) == self.ahead { older } else { newer });
    }

    fn step_base(&mut self) {
        if self.ahead.is_lt() { self.base.next() } else { self.base.prev() }
    }

    fn step_runs(&mut self, key: &[u8]) {
        for run in self.runs.iter_mut().filter(|run| run.here.is_some_and(|(here, _)| here == key)) {
            if self.ahead.is_lt() { run.pass(key) } else { run.seek_before(Some(key)) }
        }
        self.find_nearest();
    }

    fn step(&mut self) {
        match self.place {
            Place::Nowhere => panic!("a cursor is moved at a valid position only"),
            Place::Base => self.step_base(),
            Place::Buffer(key, _) => self.step_runs(key),
        }
        self.settle();
    }

    /// Finds the next row; rows of the base that a change replaces are passed.
    fn settle(&mut self) {
        self.place = loop {
            let Some((key, value)) = self.nearest else { break Place::Base };
            match self.base.item().map(|(base, _)| base.cmp(key)) {
                Some(order) if order == self.ahead => break Place::Base,
                Some(Ordering::Equal) => self.step_base(),
                None if self.base.check().is_err() => break Place::Nowhere,
                Some(_) | None => match value {
                    Some(value) => break Place::Buffer(key, value),
                    None => self.step_runs(key),
                },
            }
        };
    }

    fn key(&self) -> Vec<u8> {
        self.item().expect("a cursor is moved at a valid position only").0.to_vec()
    }
}

impl<C: EngineCursor> EngineCursor for LayeredCursor<'_, C> {
    fn seek(&mut self, key: &[u8]) {
        self.ahead = Ordering::Less;
        self.base.seek(key);
        self.runs.iter_mut().for_each(|run| run.seek(key));
        self.find_nearest();
        self.settle();
    }

    fn seek_before(&mut self, key: Option<&[u8]>) {
        self.ahead = Ordering::Greater;
        self.base.seek_before(key);
        self.runs.iter_mut().for_each(|run| run.seek_before(key));
        self.find_nearest();
        self.settle();
    }

    fn next(&mut self) {
        if self.ahead.is_lt() {
            return self.step();
        }
        let mut successor = self.key();
        successor.push(0);
        self.seek(&successor);
    }

    fn prev(&mut self) {
        if self.ahead.is_gt() {
            return self.step();
        }
        self.seek_before(Some(&self.key()));
    }

    fn item(&self) -> Option<(&[u8], &[u8])> {
        match self.place {
            Place::Nowhere => None,
            Place::Base => self.base.item(),
            Place::Buffer(key, value) => Some((key, value)),
        }
    }

    fn check(&self) -> Result<(), EngineError> {
        self.base.check()
    }
}
