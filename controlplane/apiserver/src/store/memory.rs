//! An in-memory store, for tests and for trying requests without persisting anything.
//!
//! # Invariants
//! - Those of every [`Store`].
//! - The whole history is kept, so every past revision can be read until [`Memory::compact`].
//! - No time passes, so a lease expires only through [`Memory::expire`].
//! - A transaction that writes two objects of one resource panics (see `transaction.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::channel::mpsc;
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;

use super::steps::{self, Read, Step};
use super::{
    At, Change, Committed, Found, Keys, Lease, Pages, Range, Store, StoreError, StoreEvent, StoredObject,
    Watch, Write, WriteOp, check_writes,
};

#[derive(Clone, Debug, Default)]
pub struct Memory {
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    revision: u64,
    /// The versions of each key, oldest first; a deletion is one without a value.
    keys: BTreeMap<Bytes, Vec<(u64, Option<Bytes>)>>,
    /// The whole history.
    changes: Vec<Change>,
    watches: Vec<Watcher>,
    /// The oldest revision that can be read.
    oldest: u64,
    /// The keys of each lease.
    leases: Vec<Vec<Bytes>>,
}

#[derive(Debug)]
struct Watcher {
    keys: Keys,
    after: u64,
    sender: mpsc::UnboundedSender<Result<StoreEvent, StoreError>>,
}

impl Default for State {
    fn default() -> State {
        State {
            // An empty etcd is at revision 1.
            revision: 1,
            keys: BTreeMap::new(),
            changes: Vec::new(),
            watches: Vec::new(),
            oldest: 0,
            leases: Vec::new(),
        }
    }
}

impl Memory {
    /// Writes several values in one revision, as a program may that writes to the store itself; no API server does.
    pub fn write_together(&self, values: Vec<(Bytes, Bytes)>) {
        let values = values.into_iter().map(|(key, value)| (key, Some(value))).collect();
        self.state.lock().change(values);
    }

    /// Compacts the history before a revision.
    pub fn compact(&self, revision: u64) {
        self.state.lock().oldest = revision;
    }

    /// Expires a lease.
    pub fn expire(&self, lease: Lease) {
        let mut state = self.state.lock();
        let Some(keys) = position(lease).and_then(|at| state.leases.get_mut(at)).map(std::mem::take) else {
            return;
        };
        state.change(keys.into_iter().map(|key| (key, None)).collect());
    }
}

/// The index of a lease in `State::leases`.
fn position(lease: Lease) -> Option<usize> {
    usize::try_from(lease).ok()?.checked_sub(1)
}

/// The prefix of the keys of a resource, from the key of one of its objects.
pub fn folder(key: &str) -> Option<&str> {
    let root = "/registry/";
    let path = key.strip_prefix(root)?;
    let first = path.find('/')?;
    // Groups and core services have folders of folders.
    let is_parent = path[..first].contains('.') || &path[..first] == "services";
    let length = if is_parent { first + 1 + path[first + 1..].find('/')? } else { first };
    Some(&key[..=root.len() + length])
}

fn check_resources(writes: &[Write]) {
    let written = writes.iter().filter(|write| write.op != WriteOp::Compare);
    let mut folders: Vec<&str> = written.filter_map(|write| folder(&write.key)).collect();
    folders.sort_unstable();
    let twice = folders.windows(2).find(|pair| pair[0] == pair[1]);
    assert_eq!(twice, None, "two objects of one resource get one revision");
}

impl State {
    fn at(&self, key: &[u8], revision: u64) -> Option<StoredObject> {
        let (key, versions) = self.keys.get_key_value(key)?;
        let (revision, value) = versions.iter().rev().find(|(changed, _)| *changed <= revision)?;
        Some(StoredObject { key: key.clone(), value: value.clone()?, revision: *revision })
    }

    /// The revision that a read is served at.
    fn read_revision(&self, at: At) -> Result<u64, StoreError> {
        let newest = self.revision;
        match at {
            At::NotOlderThan(requested) | At::Exactly(requested) if requested > newest => {
                Err(StoreError::FutureRevision { requested, newest })
            }
            At::Exactly(requested) if requested < self.oldest => {
                Err(StoreError::Compacted { requested, oldest: self.oldest })
            }
            At::Exactly(revision) => Ok(revision),
            _ => Ok(newest),
        }
    }

    /// Changes keys in one revision, if there is anything to change.
    fn change(&mut self, values: Vec<(Bytes, Option<Bytes>)>) -> u64 {
        let (newest, revision) = (self.revision, self.revision + 1);
        for (key, value) in values {
            let before = self.at(&key, newest);
            if value.is_none() && before.is_none() {
                continue;
            }
            self.revision = revision;
            let now = value.clone().map(|value| StoredObject { key: key.clone(), value, revision });
            self.keys.entry(key.clone()).or_default().push((revision, value));
            let change = Change { revision, now, before };
            self.watches.retain(|watch| {
                let concerns = revision > watch.after && watch.keys.contain(&key);
                !concerns || watch.sender.unbounded_send(Ok(StoreEvent::Change(change.clone()))).is_ok()
            });
            self.changes.push(change);
        }
        self.revision
    }

    fn commit(&mut self, writes: Vec<Write>) -> Committed {
        let current: Vec<_> =
            writes.iter().map(|write| self.at(write.key.as_bytes(), self.revision)).collect();
        let revision =
            |current: &Option<StoredObject>| current.as_ref().map_or(0, |current| current.revision);
        if writes.iter().zip(&current).any(|(write, current)| write.mod_revision != revision(current)) {
            return Committed::Conflict(current);
        }
        check_resources(&writes);
        let mut values = Vec::with_capacity(writes.len());
        for write in writes {
            let key = Bytes::from(write.key);
            if write.op != WriteOp::Compare {
                self.leases.iter_mut().for_each(|keys| keys.retain(|leased| *leased != key));
            }
            match write.op {
                WriteOp::Put(value, lease) => {
                    if let Some(keys) = position(lease).and_then(|at| self.leases.get_mut(at)) {
                        keys.push(key.clone());
                    }
                    values.push((key, Some(value)));
                }
                WriteOp::Delete => values.push((key, None)),
                WriteOp::Compare => {}
            }
        }
        Committed::Done(self.change(values))
    }

    fn read(&self, step: &Step) -> Result<Read, StoreError> {
        let revision = self.read_revision(step.at)?;
        let in_range = |key: &&Bytes| match step.end.as_ref() {
            [] => **key == step.from,
            [0] => true,
            end => &key[..] < end,
        };
        let keys = self.keys.range::<Bytes, _>((Bound::Included(&step.from), Bound::Unbounded));
        let mut current =
            keys.map(|(key, _)| key).take_while(in_range).filter_map(|key| self.at(key, revision));
        let stored: Vec<StoredObject> = current.by_ref().take(step.keys).collect();
        let (last, left) = (stored.last().map(|stored| stored.key.clone()), current.count() as u64);
        Ok(Read { items: stored, last, remaining: left, is_over: false, revision })
    }
}

#[async_trait]
impl Store for Memory {
    async fn read(&self, key: &str, at: At) -> Result<Found<Option<StoredObject>>, StoreError> {
        let state = self.state.lock();
        let revision = state.read_revision(at)?;
        Ok(Found { found: state.at(key.as_bytes(), revision), revision })
    }

    async fn scan(&self, range: Range) -> Result<Found<Pages>, StoreError> {
        let state = self.state.clone();
        steps::scan(range, move |step| std::future::ready(state.lock().read(&step)).boxed()).await
    }

    async fn commit(&self, writes: Vec<Write>) -> Result<Committed, StoreError> {
        check_writes(&writes)?;
        Ok(self.state.lock().commit(writes))
    }

    async fn watch(&self, keys: Keys, after: u64) -> Result<Watch, StoreError> {
        let (sender, events) = mpsc::unbounded();
        let mut state = self.state.lock();
        if after + 1 < state.oldest {
            let gone = StoreError::Compacted { requested: after, oldest: state.oldest };
            let _ = sender.unbounded_send(Err(gone));
            return Ok(Watch { changes: events.boxed(), request_progress: Box::new(|| {}) });
        }
        let past =
            state.changes.iter().filter(|change| change.revision > after && keys.contain(change.key()));
        past.for_each(|change| drop(sender.unbounded_send(Ok(StoreEvent::Change(change.clone())))));
        state.watches.push(Watcher { keys, after, sender: sender.clone() });
        let asked = self.state.clone();
        let ask = move || {
            let revision = asked.lock().revision;
            // A watch from a future revision has no progress to report.
            if revision >= after {
                let _ = sender.unbounded_send(Ok(StoreEvent::Progress(revision)));
            }
        };
        Ok(Watch { changes: events.boxed(), request_progress: Box::new(ask) })
    }

    async fn changed(
        &self,
        keys: &Keys,
        after: u64,
        at: At,
    ) -> Result<Option<Found<Vec<Bytes>>>, StoreError> {
        let state = self.state.lock();
        let revision = state.read_revision(at)?;
        if after + 1 < state.oldest {
            return Ok(None);
        }
        let changes =
            state.changes.iter().filter(|change| change.revision > after && keys.contain(change.key()));
        let changed: BTreeSet<Bytes> = changes.map(|change| change.key().clone()).collect();
        Ok(Some(Found { found: changed.into_iter().collect(), revision }))
    }

    async fn lease(&self, _: u64) -> Result<Lease, StoreError> {
        let mut state = self.state.lock();
        state.leases.push(Vec::new());
        Ok(state.leases.len() as Lease)
    }
}
