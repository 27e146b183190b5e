//! Identical watches that share one reader of the store.
//!
//! Every node watches the same services, and each event reaches all nodes at once. A watch starts with its own cursor; once it
//! has caught up, it holds only a position in the buffer of its group's reader. Groups are per thread, where waking many tasks is
//! cheapest.
//!
//! # Invariants
//! - A member gets the events that it would have read itself.
//! - A member that falls behind loses its position, and no event.
//! - A reader ends with its last member.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use std::thread;

use bytes::Bytes;
use futures::StreamExt;
use parking_lot::Mutex;
use tokio::task::AbortHandle;

use crate::store::{Change, StoreError, StoreEvent, Watch};

/// Bounds of a reader's buffer.
const BYTES_MAX: usize = 1 << 20;
const ENTRIES_MAX: usize = 1024;

/// The watch groups, by key.
#[derive(Default)]
pub(crate) struct SharedWatches(Mutex<HashMap<String, Weak<WatchGroup>>>);

/// Identical watches, whether or not they use the shared reader.
pub(super) struct WatchGroup {
    registry: Arc<SharedWatches>,
    key: String,
    reader: Mutex<Weak<Reader>>,
}

struct Reader {
    buffer: Arc<Mutex<Buffer>>,
    request_progress: Box<dyn Fn() + Send + Sync>,
    task: AbortHandle,
}

/// A reader's most recent entries.
struct Buffer {
    /// In the order of their revisions.
    entries: VecDeque<Entry>,
    /// The sequence number of the first entry.
    first: u64,
    bytes: usize,
    /// Every event after this revision is buffered or still to come.
    after: u64,
    is_closed: bool,
    /// Number of wake-ups so far.
    round: u64,
    waiting: Vec<Waker>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Entry {
    /// A change, encoded, and its revision.
    Event(u64, Bytes),
    /// All events up to this revision were delivered.
    Progress(u64),
    /// The end of the stream, with its error if any.
    Closed(Option<StoreError>),
}

/// A position in a reader's buffer.
pub(super) struct Member {
    reader: Arc<Reader>,
    next: u64,
    /// Events up to this revision were sent before it joined.
    after: u64,
    /// The registered waker, and the round in which it was registered.
    registered: Option<(u64, Waker)>,
}

impl SharedWatches {
    /// Joins the group of this key on the current thread.
    pub(super) fn join(self: &Arc<Self>, key: &str) -> Arc<WatchGroup> {
        let key = format!("{:?} {key}", thread::current().id());
        let mut known = self.0.lock();
        if let Some(group) = known.get(&key).and_then(Weak::upgrade) {
            return group;
        }
        let group =
            Arc::new(WatchGroup { registry: Arc::clone(self), key: key.clone(), reader: Mutex::default() });
        known.insert(key, Arc::downgrade(&group));
        group
    }
}

impl Drop for WatchGroup {
    fn drop(&mut self) {
        let mut known = self.registry.0.lock();
        // A new group may have taken the key meanwhile.
        if known.get(&self.key).is_some_and(|group| group.strong_count() == 0) {
            known.remove(&self.key);
        }
    }
}

impl WatchGroup {
    /// Whether one reader for all would have several members.
    pub(super) fn has_several(self: &Arc<Self>) -> bool {
        Arc::strong_count(self) > 1
    }

    /// A position for a watch that has sent all events up to `after`. Its cursor `own` becomes the shared reader if there is
    /// none, and is returned if the reader's buffer starts too late.
    pub(super) fn member(
        &self,
        after: u64,
        own: Watch,
        encode: impl Fn(Change) -> Option<Bytes> + Send + Sync + 'static,
    ) -> Result<Member, Watch> {
        let mut known = self.reader.lock();
        let Some(reader) = known.upgrade() else {
            let reader = Arc::new(Reader::new(after, own, encode));
            *known = Arc::downgrade(&reader);
            return Ok(Member { reader, next: 0, after, registered: None });
        };
        let next = {
            let buffer = reader.buffer.lock();
            if buffer.is_closed || buffer.after > after {
                return Err(own);
            }
            let told = buffer.entries.partition_point(|entry| entry.revision() <= after);
            buffer.first + told as u64
        };
        Ok(Member { reader, next, after, registered: None })
    }
}

impl Reader {
    fn new(
        after: u64,
        own: Watch,
        encode: impl Fn(Change) -> Option<Bytes> + Send + Sync + 'static,
    ) -> Reader {
        let Watch { mut changes, request_progress: ask } = own;
        let buffer = Arc::new(Mutex::new(Buffer {
            entries: VecDeque::new(),
            first: 0,
            bytes: 0,
            after,
            is_closed: false,
            round: 0,
            waiting: Vec::new(),
        }));
        let hears = Arc::clone(&buffer);
        let task = tokio::spawn(async move {
            while let Some(told) = changes.next().await {
                let entry = match told {
                    Ok(StoreEvent::Change(change)) => {
                        let revision = change.revision;
                        let Some(event) = encode(change) else { continue };
                        Entry::Event(revision, event)
                    }
                    Ok(StoreEvent::Progress(revision)) => Entry::Progress(revision),
                    Err(error) => Entry::Closed(Some(error)),
                };
                publish(&hears, entry);
            }
            publish(&hears, Entry::Closed(None));
        });
        Reader { buffer, request_progress: ask, task: task.abort_handle() }
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn publish(buffer: &Mutex<Buffer>, entry: Entry) {
    let waiting = buffer.lock().push(entry);
    waiting.into_iter().for_each(Waker::wake);
}

impl Buffer {
    /// Appends an entry; returns the wakers to wake.
    fn push(&mut self, entry: Entry) -> Vec<Waker> {
        self.is_closed |= matches!(entry, Entry::Closed(_));
        self.bytes += entry.bytes();
        self.entries.push_back(entry);
        while (self.bytes > BYTES_MAX || self.entries.len() > ENTRIES_MAX) && self.entries.len() > 1 {
            let Some(oldest) = self.entries.pop_front() else { break };
            self.first += 1;
            self.bytes -= oldest.bytes();
            self.after = self.after.max(oldest.revision());
        }
        self.round += 1;
        let as_many = Vec::with_capacity(self.waiting.len());
        std::mem::replace(&mut self.waiting, as_many)
    }
}

impl Entry {
    fn revision(&self) -> u64 {
        match self {
            Entry::Event(revision, _) | Entry::Progress(revision) => *revision,
            Entry::Closed(_) => u64::MAX,
        }
    }

    fn bytes(&self) -> usize {
        if let Entry::Event(_, event) = self { event.len() } else { 0 }
    }
}

impl Member {
    /// All members get the resulting progress entry.
    pub(super) fn request_progress(&self) {
        (self.reader.request_progress)();
    }

    /// The next entry; none if it was evicted before this member read it.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Entry>> {
        let mut buffer = self.reader.buffer.lock();
        loop {
            let Some(at) = self.next.checked_sub(buffer.first) else { return Poll::Ready(None) };
            let Some(entry) = usize::try_from(at).ok().and_then(|at| buffer.entries.get(at)) else { break };
            self.next += 1;
            let is_told = match entry {
                // Progress may equal the revision at which it joined, if nothing has changed since.
                Entry::Progress(revision) => *revision >= self.after,
                entry => entry.revision() > self.after,
            };
            if is_told {
                return Poll::Ready(Some(entry.clone()));
            }
        }
        let round = buffer.round;
        match &mut self.registered {
            Some((said, waker)) if waker.will_wake(context.waker()) => {
                if *said != round {
                    buffer.waiting.push(waker.clone());
                    *said = round;
                }
            }
            waits => {
                buffer.waiting.push(context.waker().clone());
                *waits = Some((round, context.waker().clone()));
            }
        }
        Poll::Pending
    }
}
