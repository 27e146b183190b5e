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

use crate::store::{Change, StoreError, Told, Watch};

/// Bounds of a reader's buffer.
const BYTES_MAX: usize = 1 << 20;
const PIECES_MAX: usize = 1024;

/// The watch groups, by key.
#[derive(Default)]
pub(crate) struct Wishes(Mutex<HashMap<String, Weak<Alike>>>);

/// Identical watches, whether or not they use the shared reader.
pub(super) struct Alike {
    wishes: Arc<Wishes>,
    wish: String,
    reader: Mutex<Weak<Reader>>,
}

struct Reader {
    heard: Arc<Mutex<Heard>>,
    ask: Box<dyn Fn() + Send + Sync>,
    task: AbortHandle,
}

/// A reader's most recent entries.
struct Heard {
    /// In the order of their revisions.
    pieces: VecDeque<Piece>,
    /// The sequence number of the first entry.
    first: u64,
    bytes: usize,
    /// Every event after this revision is buffered or still to come.
    after: u64,
    is_over: bool,
    /// Number of wake-ups so far.
    round: u64,
    waiting: Vec<Waker>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Piece {
    /// A change, encoded, and its revision.
    Event(u64, Bytes),
    /// All events up to this revision were delivered.
    Reached(u64),
    /// The end of the stream, with its error if any.
    Over(Option<StoreError>),
}

/// A position in a reader's buffer.
pub(super) struct Member {
    reader: Arc<Reader>,
    next: u64,
    /// Events up to this revision were sent before it joined.
    after: u64,
    /// The registered waker, and the round in which it was registered.
    waits: Option<(u64, Waker)>,
}

impl Wishes {
    /// Joins the group of this key on the current thread.
    pub(super) fn join(self: &Arc<Self>, wish: &str) -> Arc<Alike> {
        let wish = format!("{:?} {wish}", thread::current().id());
        let mut known = self.0.lock();
        if let Some(alike) = known.get(&wish).and_then(Weak::upgrade) {
            return alike;
        }
        let alike =
            Arc::new(Alike { wishes: Arc::clone(self), wish: wish.clone(), reader: Mutex::default() });
        known.insert(wish, Arc::downgrade(&alike));
        alike
    }
}

impl Drop for Alike {
    fn drop(&mut self) {
        let mut known = self.wishes.0.lock();
        // A new group may have taken the key meanwhile.
        if known.get(&self.wish).is_some_and(|alike| alike.strong_count() == 0) {
            known.remove(&self.wish);
        }
    }
}

impl Alike {
    /// Whether one reader for all would have several members.
    pub(super) fn are_many(self: &Arc<Self>) -> bool {
        Arc::strong_count(self) > 1
    }

    /// A position for a watch that has sent all events up to `after`. Its cursor `own` becomes the shared reader if there is
    /// none, and is returned if the reader's buffer starts too late.
    pub(super) fn member(
        &self,
        after: u64,
        own: Watch,
        tell: impl Fn(Change) -> Option<Bytes> + Send + Sync + 'static,
    ) -> Result<Member, Watch> {
        let mut known = self.reader.lock();
        let Some(reader) = known.upgrade() else {
            let reader = Arc::new(Reader::new(after, own, tell));
            *known = Arc::downgrade(&reader);
            return Ok(Member { reader, next: 0, after, waits: None });
        };
        let next = {
            let heard = reader.heard.lock();
            if heard.is_over || heard.after > after {
                return Err(own);
            }
            let told = heard.pieces.partition_point(|piece| piece.revision() <= after);
            heard.first + told as u64
        };
        Ok(Member { reader, next, after, waits: None })
    }
}

impl Reader {
    fn new(after: u64, own: Watch, tell: impl Fn(Change) -> Option<Bytes> + Send + Sync + 'static) -> Reader {
        let Watch { mut changes, ask } = own;
        let heard = Arc::new(Mutex::new(Heard {
            pieces: VecDeque::new(),
            first: 0,
            bytes: 0,
            after,
            is_over: false,
            round: 0,
            waiting: Vec::new(),
        }));
        let hears = Arc::clone(&heard);
        let task = tokio::spawn(async move {
            while let Some(told) = changes.next().await {
                let piece = match told {
                    Ok(Told::Change(change)) => {
                        let revision = change.revision;
                        let Some(event) = tell(change) else { continue };
                        Piece::Event(revision, event)
                    }
                    Ok(Told::Reached(revision)) => Piece::Reached(revision),
                    Err(error) => Piece::Over(Some(error)),
                };
                take(&hears, piece);
            }
            take(&hears, Piece::Over(None));
        });
        Reader { heard, ask, task: task.abort_handle() }
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn take(heard: &Mutex<Heard>, piece: Piece) {
    let waiting = heard.lock().take(piece);
    waiting.into_iter().for_each(Waker::wake);
}

impl Heard {
    /// Appends an entry; returns the wakers to wake.
    fn take(&mut self, piece: Piece) -> Vec<Waker> {
        self.is_over |= matches!(piece, Piece::Over(_));
        self.bytes += piece.bytes();
        self.pieces.push_back(piece);
        while (self.bytes > BYTES_MAX || self.pieces.len() > PIECES_MAX) && self.pieces.len() > 1 {
            let Some(oldest) = self.pieces.pop_front() else { break };
            self.first += 1;
            self.bytes -= oldest.bytes();
            self.after = self.after.max(oldest.revision());
        }
        self.round += 1;
        let as_many = Vec::with_capacity(self.waiting.len());
        std::mem::replace(&mut self.waiting, as_many)
    }
}

impl Piece {
    fn revision(&self) -> u64 {
        match self {
            Piece::Event(revision, _) | Piece::Reached(revision) => *revision,
            Piece::Over(_) => u64::MAX,
        }
    }

    fn bytes(&self) -> usize {
        if let Piece::Event(_, event) = self { event.len() } else { 0 }
    }
}

impl Member {
    /// All members get the resulting progress entry.
    pub(super) fn ask(&self) {
        (self.reader.ask)();
    }

    /// The next entry; none if it was evicted before this member read it.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Piece>> {
        let mut heard = self.reader.heard.lock();
        loop {
            let Some(at) = self.next.checked_sub(heard.first) else { return Poll::Ready(None) };
            let Some(piece) = usize::try_from(at).ok().and_then(|at| heard.pieces.get(at)) else { break };
            self.next += 1;
            let is_told = match piece {
                // Progress may equal the revision at which it joined, if nothing has changed since.
                Piece::Reached(revision) => *revision >= self.after,
                piece => piece.revision() > self.after,
            };
            if is_told {
                return Poll::Ready(Some(piece.clone()));
            }
        }
        let round = heard.round;
        match &mut self.waits {
            Some((said, waker)) if waker.will_wake(context.waker()) => {
                if *said != round {
                    heard.waiting.push(waker.clone());
                    *said = round;
                }
            }
            waits => {
                heard.waiting.push(context.waker().clone());
                *waits = Some((round, context.waker().clone()));
            }
        }
        Poll::Pending
    }
}
