//! The words of a [`super::Store`]: what is asked for, and what is found, written and told.
//!
//! Owns plain data with small helpers.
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
pub struct Kept {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// Revision of the last change.
    pub revision: u64,
}

/// What a read found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found<T> {
    /// What there is.
    pub found: T,
    /// Revision of the store that it shows.
    pub revision: u64,
}

/// How new a read must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum At {
    /// It shows everything that was acknowledged before, by whichever server.
    #[default]
    Newest,
    /// Whatever this server has: the cheapest. It never goes back.
    Any,
    /// Not older than a revision.
    Since(u64),
    /// Exactly as of a revision.
    Exactly(u64),
}

/// Which keys are meant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Keys {
    /// Those that begin so; all if it is empty.
    Under(String),
    /// One.
    Only(String),
}

impl Keys {
    /// The text all of them begin with.
    pub fn start(&self) -> &str {
        match self {
            Keys::Under(text) | Keys::Only(text) => text,
        }
    }

    /// Where they end, as etcd writes it: nothing for a single key, a zero byte where there is no end.
    pub fn end(&self) -> Bytes {
        let Keys::Under(prefix) = self else { return Bytes::new() };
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
            Keys::Under(prefix) => key.starts_with(prefix.as_bytes()),
            Keys::Only(only) => key == only.as_bytes(),
        }
    }
}

/// Which values are wanted. Judged where they are read, so that the others are not carried further.
#[derive(Clone)]
pub struct Filter {
    /// Whether a value is.
    pub wants: Arc<dyn Fn(&Bytes) -> bool + Send + Sync>,
    /// By what a store may find those that are.
    pub sought: Option<Sought>,
}

/// What all wanted values have, for stores that keep an index of it. Others may have it too.
#[derive(Clone, Debug)]
pub struct Sought {
    /// What is in the index.
    pub terms: Arc<Terms>,
    /// Of each group at least one.
    pub groups: Arc<[Vec<u32>]>,
}

impl Filter {
    /// A filter that only the values themselves answer.
    pub fn new(wants: impl Fn(&Bytes) -> bool + Send + Sync + 'static) -> Filter {
        Filter { wants: Arc::new(wants), sought: None }
    }

    /// All values, for ranges that are asked for again and again and mostly hold few of them or none: an index says so without
    /// reading.
    pub fn few(terms: &Arc<Terms>) -> Filter {
        let sought = Sought { terms: Arc::clone(terms), groups: Arc::new([]) };
        Filter { wants: Arc::new(|_| true), sought: Some(sought) }
    }

    /// Values that have all these words somewhere in their bytes: of the others nothing has to be decoded.
    pub fn with(words: &[&str]) -> Filter {
        let finders: Vec<_> = words.iter().map(|word| Finder::new(word).into_owned()).collect();
        Filter::new(move |value| finders.iter().all(|finder| finder.find(value).is_some()))
    }
}

impl fmt::Debug for Filter {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Filter({:?})", self.sought)
    }
}

/// Which values a list reads.
#[derive(Clone, Debug)]
pub struct Range {
    /// Of which keys.
    pub keys: Keys,
    /// Only keys from this one on; empty for all.
    pub from: Bytes,
    /// At most so many; 0 for all.
    pub limit: u64,
    /// As of when.
    pub at: At,
    /// Only those that it wants.
    pub filter: Option<Filter>,
    /// About how much is read at once, and held until it is asked for.
    pub step_bytes: usize,
}

impl Range {
    /// What a list reads at once.
    const STEP_BYTES: usize = 1 << 20;

    /// Everything these keys hold.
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
    pub kept: Vec<Kept>,
    /// How many more keys the range has behind the last of these; with a filter only whether there are any.
    pub left: u64,
}

/// The values of a range in pieces of bounded size, all as of one revision. An error is the last thing.
pub type Pages = BoxStream<'static, Result<Page, StoreError>>;

/// A lease: a key that was written with one goes when it ends. 0 is none.
pub type Lease = i64;

/// What becomes of a value that is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Turned {
    /// As it is kept; it may be written in this form too.
    pub kept: Bytes,
    /// As it is read.
    pub read: Bytes,
}

/// What becomes of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Then {
    /// It holds this from now on.
    Put(Bytes, Lease),
    /// It is gone.
    Delete,
    /// Nothing: only its revision counts.
    Keep,
}

/// A write of one key, if that has the revision the writer knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// The key.
    pub key: String,
    /// Revision of its last change; 0 if it must not exist.
    pub after: u64,
    /// What becomes of it.
    pub then: Then,
}

/// What became of several writes that are done together or not at all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Committed {
    /// All are done, at this revision.
    Done(u64),
    /// None is, since a key has another revision; what they hold now, in the order of the writes.
    Other(Vec<Option<Kept>>),
}

/// What became of one write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Written {
    /// It was done, at this revision.
    Done(u64),
    /// The key has another revision; what it holds now.
    Other(Option<Kept>),
}

impl From<Committed> for Written {
    fn from(committed: Committed) -> Written {
        match committed {
            Committed::Done(revision) => Written::Done(revision),
            Committed::Other(held) => Written::Other(held.into_iter().next().flatten()),
        }
    }
}

/// A change of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// Its revision.
    pub revision: u64,
    /// What the key holds since; none if it was deleted.
    pub now: Option<Kept>,
    /// What it held before; none if it did not exist.
    pub before: Option<Kept>,
}

impl Change {
    /// The key.
    pub fn key(&self) -> &Bytes {
        static NONE: Bytes = Bytes::new();
        self.now.as_ref().or(self.before.as_ref()).map_or(&NONE, |kept| &kept.key)
    }
}

/// What a watch tells.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Told {
    /// A change.
    Change(Change),
    /// Everything up to a revision was told.
    Reached(u64),
}

/// What a watch tells, one thing after the other. An error is the last one.
pub type Changes = BoxStream<'static, Result<Told, StoreError>>;

/// The changes up to the first error, whatever may follow it.
pub fn until_error(told: impl Stream<Item = Result<Told, StoreError>> + Send + 'static) -> Changes {
    stream::unfold(Some(told.boxed()), |told| async {
        let mut rest = told?;
        let next = rest.next().await?;
        let rest = next.is_ok().then_some(rest);
        Some((next, rest))
    })
    .boxed()
}

/// A watch under way; it ends when `changes` is dropped.
pub struct Watch {
    /// What it tells.
    pub changes: Changes,
    /// Asks how far it is: [`Told::Reached`] comes behind the changes up to there.
    pub ask: Box<dyn Fn() + Send + Sync>,
}
