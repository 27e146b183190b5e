//! The request, result and event types of a [`super::Store`].
//!
//! # Invariants
//! - A revision is that of the whole store, so it can be compared across keys.
//!
//! Source: etcd's data model.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt};
use memchr::memmem::Finder;

use super::StoreError;
use crate::selector::terms::Terms;

/// A value with the revision of its last change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredObject {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// Revision of the last change.
    pub revision: u64,
}

/// The result of a read, with the revision it was served at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found<T> {
    /// The result.
    pub found: T,
    /// The store's revision at the read.
    pub revision: u64,
}

/// The consistency of a read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum At {
    /// Linearizable: includes every write acknowledged before, by any server.
    #[default]
    Newest,
    /// Serializable: this server's state, which never moves backwards. The cheapest.
    Any,
    /// Not older than a revision.
    NotOlderThan(u64),
    /// Exactly as of a revision.
    Exactly(u64),
}

/// A key or a key prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Keys {
    /// All keys with this prefix, which may be empty.
    Prefix(String),
    /// One key.
    Single(String),
}

impl Keys {
    /// The prefix, or the key.
    pub fn start(&self) -> &str {
        match self {
            Keys::Prefix(text) | Keys::Single(text) => text,
        }
    }

    /// etcd's `range_end`: empty for a single key, a zero byte for no upper bound.
    pub fn end(&self) -> Bytes {
        let Keys::Prefix(prefix) = self else { return Bytes::new() };
        let mut end = prefix.clone().into_bytes();
        while let Some(last) = end.pop() {
            if last < u8::MAX {
                end.push(last + 1);
                return end.into();
            }
        }
        Bytes::from_static(b"\0")
    }

    /// Whether a key is one of them.
    pub fn contain(&self, key: &[u8]) -> bool {
        match self {
            Keys::Prefix(prefix) => key.starts_with(prefix.as_bytes()),
            Keys::Single(only) => key == only.as_bytes(),
        }
    }
}

/// A predicate on values. It runs where they are read, so that the others are not carried further.
#[derive(Clone)]
pub struct Filter {
    /// Whether a value matches.
    pub matches: Arc<dyn Fn(&Bytes) -> bool + Send + Sync>,
    /// The terms by which a store with an index can find the matches.
    pub index_query: Option<IndexQuery>,
}

/// Index terms that every matching value has. Other values may have them too.
#[derive(Clone, Debug)]
pub struct IndexQuery {
    /// The definition of the index.
    pub terms: Arc<Terms>,
    /// A match has at least one term of each group.
    pub groups: Arc<[Vec<u32>]>,
}

impl Filter {
    /// A filter that uses no index.
    pub fn new(wants: impl Fn(&Bytes) -> bool + Send + Sync + 'static) -> Filter {
        Filter { matches: Arc::new(wants), index_query: None }
    }

    /// Matches all values. For ranges that are listed often and are mostly empty or small: the index answers without a scan.
    pub fn sparse(terms: &Arc<Terms>) -> Filter {
        let index_query = IndexQuery { terms: Arc::clone(terms), groups: Arc::new([]) };
        Filter { matches: Arc::new(|_| true), index_query: Some(index_query) }
    }

    /// Matches values whose bytes contain all these strings, so that the others need not be decoded.
    pub fn containing(words: &[&str]) -> Filter {
        let finders: Vec<_> = words.iter().map(|word| Finder::new(word).into_owned()).collect();
        Filter::new(move |value| finders.iter().all(|finder| finder.find(value).is_some()))
    }
}

impl fmt::Debug for Filter {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Filter({:?})", self.index_query)
    }
}

/// A list request.
#[derive(Clone, Debug)]
pub struct Range {
    /// The keys to list.
    pub keys: Keys,
    /// Only keys from this one on; empty for all.
    pub from: Bytes,
    /// The maximum number of values; 0 for all.
    pub limit: u64,
    /// The consistency of the read.
    pub at: At,
    /// Restricts the list to matching values.
    pub filter: Option<Filter>,
    /// Approximate bytes read per step, and buffered until they are consumed.
    pub step_bytes: usize,
}

impl Range {
    /// The default of `step_bytes`.
    const STEP_BYTES: usize = 1 << 20;

    /// A linearizable list of all these keys.
    pub fn of(keys: Keys) -> Range {
        Range {
            keys,
            from: Bytes::new(),
            limit: 0,
            at: At::Newest,
            filter: None,
            step_bytes: Range::STEP_BYTES,
        }
    }
}

/// Some values of a range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// In the order of their keys.
    pub items: Vec<StoredObject>,
    /// The number of keys in the range after this page; with a filter, only zero or non-zero is meaningful.
    pub remaining: u64,
}

/// The values of a range in pages of bounded size, all at one revision. An error ends the stream.
pub type Pages = BoxStream<'static, Result<Page, StoreError>>;

/// A lease ID, or 0 for none. Attached keys are deleted when the lease expires.
pub type Lease = i64;

/// A value after conversion to storage and back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoundTrip {
    /// The stored form, which is also accepted by writes.
    pub stored: Bytes,
    /// The form that a read returns.
    pub read: Bytes,
}

/// The operation of a [`Write`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteOp {
    /// Sets the value.
    Put(Bytes, Lease),
    /// Deletes the key.
    Delete,
    /// Only compares the key's revision.
    Compare,
}

/// A compare-and-swap on one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// The key.
    pub key: String,
    /// The expected revision of the key's last change; 0 if it must not exist.
    pub mod_revision: u64,
    /// The operation.
    pub op: WriteOp,
}

/// The outcome of an atomic batch of writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Committed {
    /// Committed at this revision.
    Done(u64),
    /// A comparison failed and nothing was written. Holds the current values, in the order of the writes.
    Conflict(Vec<Option<StoredObject>>),
}

/// The outcome of one write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Written {
    /// Committed at this revision.
    Done(u64),
    /// The comparison failed. Holds the current value.
    Conflict(Option<StoredObject>),
}

impl From<Committed> for Written {
    fn from(committed: Committed) -> Written {
        match committed {
            Committed::Done(revision) => Written::Done(revision),
            Committed::Conflict(current) => Written::Conflict(current.into_iter().next().flatten()),
        }
    }
}

/// A change of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// Its revision.
    pub revision: u64,
    /// The new value; none after a deletion.
    pub now: Option<StoredObject>,
    /// The previous value; none after a creation.
    pub before: Option<StoredObject>,
}

impl Change {
    /// The key.
    pub fn key(&self) -> &Bytes {
        static NONE: Bytes = Bytes::new();
        self.now.as_ref().or(self.before.as_ref()).map_or(&NONE, |stored| &stored.key)
    }
}

/// An event of a store watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreEvent {
    /// A change.
    Change(Change),
    /// A progress notification: all changes up to this revision have been delivered.
    Progress(u64),
}

/// The events of a watch. An error ends the stream.
pub type Changes = BoxStream<'static, Result<StoreEvent, StoreError>>;

/// Ends a stream after its first error.
pub fn until_error(events: impl Stream<Item = Result<StoreEvent, StoreError>> + Send + 'static) -> Changes {
    stream::unfold(Some(events.boxed()), |events| async {
        let mut rest = events?;
        let next = rest.next().await?;
        let rest = next.is_ok().then_some(rest);
        Some((next, rest))
    })
    .boxed()
}

/// A watch under way; it ends when `changes` is dropped.
pub struct Watch {
    /// The events.
    pub changes: Changes,
    /// Requests a [`StoreEvent::Progress`], which arrives after all changes up to its revision.
    pub request_progress: Box<dyn Fn() + Send + Sync>,
}
