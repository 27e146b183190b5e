//! The stream of a watch's encoded events, until its timeout.
//!
//! The `Stream` is written by hand, since each change may poll a thousand of them.
//!
//! # Invariants
//! - Each change is sent once, whichever source it came from.

use std::collections::VecDeque;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::vec;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt};
use tokio::task::consume_budget;

use super::EventEncoder;
use super::shared_watch::{Entry, Member, WatchGroup};
use super::timer::Timer;
use crate::store::{Keys, Page, Pages, Store, StoreError, StoreEvent, StoredObject, Watch};

/// A running watch.
pub(super) struct Events {
    encoder: Arc<EventEncoder>,
    /// Encoded, to be sent before anything else.
    ready: VecDeque<Bytes>,
    /// Initial objects, read but not yet sent. Encoded one by one, so that a stalled client costs no copies.
    page: vec::IntoIter<StoredObject>,
    /// Initial objects not yet read.
    initial: Option<Pages>,
    /// The revision of the initial objects.
    after: u64,
    source: Source,
    position: Position,
    /// The group of identical watches, if events can be shared.
    group: Option<Arc<WatchGroup>>,
    store: Arc<dyn Store>,
    keys: Keys,
    timer: Timer,
    progress_requested: bool,
    /// The stream ends after `ready`.
    is_finished: bool,
}

/// The source of changes.
enum Source {
    /// A cursor of its own; none only while it is handed over.
    Own(Option<Watch>),
    /// The group's shared reader.
    Shared(Member),
    /// The watch fell behind the shared reader and is opening its own cursor again.
    Reopening(BoxFuture<'static, Result<Watch, StoreError>>),
}

impl Events {
    /// Sends the initial objects (`past`, at revision `after`), if any, and then the changes from `own`.
    pub(super) fn new(
        told: EventEncoder,
        past: Option<Pages>,
        after: u64,
        own: Watch,
        group: Option<Arc<WatchGroup>>,
        (store, keys): (Arc<dyn Store>, Keys),
        timer: Timer,
    ) -> Events {
        Events {
            encoder: Arc::new(told),
            ready: VecDeque::new(),
            page: Vec::new().into_iter(),
            initial: past,
            after,
            source: Source::Own(Some(own)),
            position: Position { after, ..Position::default() },
            group,
            store,
            keys,
            timer,
            progress_requested: false,
            is_finished: false,
        }
    }
}

/// Ends at the timeout, or with an error event.
impl Stream for Events {
    type Item = Bytes;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Bytes>> {
        let events = &mut *self;
        loop {
            if let Some(event) = events.ready.pop_front() {
                return Poll::Ready(Some(event));
            }
            if events.is_finished {
                return Poll::Ready(None);
            }
            if events.page.len() > 0 {
                // Nothing else here yields, and the thread serves other requests too.
                ready!(pin!(consume_budget()).poll(context));
            }
            if let Some(stored) = events.page.next() {
                return Poll::Ready(Some(events.encoder.added(&stored)));
            }
            if let Some(past) = &mut events.initial {
                let page = ready!(past.poll_next_unpin(context));
                events.on_initial_page(page);
                continue;
            }
            // Pending changes are sent before the timeout ends the stream.
            match events.poll_source(context) {
                Poll::Ready(Some(event)) => return Poll::Ready(Some(event)),
                Poll::Ready(None) => {}
                Poll::Pending => {
                    ready!(events.timer.sleep.poll_unpin(context));
                    events.on_timer();
                }
            }
        }
    }
}

impl Events {
    fn on_initial_page(&mut self, page: Option<Result<Page, StoreError>>) {
        match page {
            Some(Ok(page)) => self.page = page.items.into_iter(),
            Some(Err(error)) => self.fail(&error),
            None => {
                self.initial = None;
                if self.encoder.bookmarks {
                    self.ready.push_back(self.encoder.bookmark(self.after, true));
                }
            }
        }
    }

    /// Takes one item from the source; returns the event to send for it, if any.
    fn poll_source(&mut self, context: &mut Context<'_>) -> Poll<Option<Bytes>> {
        match &mut self.source {
            Source::Own(own) => {
                let changes = &mut own.as_mut().expect("nothing is handed over now").changes;
                match changes.poll_next_unpin(context) {
                    Poll::Ready(told) => Poll::Ready(self.on_store_event(told)),
                    Poll::Pending if self.try_join() => Poll::Ready(None),
                    Poll::Pending => Poll::Pending,
                }
            }
            Source::Shared(member) => match ready!(member.poll(context)) {
                Some(Entry::Event(revision, event)) => {
                    Poll::Ready(self.position.advance(revision).then_some(event))
                }
                Some(Entry::Progress(revision)) if self.progress_requested => {
                    Poll::Ready(self.on_progress(revision))
                }
                Some(Entry::Progress(_)) => Poll::Ready(None),
                Some(Entry::Closed(None)) => Poll::Ready(self.on_store_event(None)),
                Some(Entry::Closed(Some(error))) => Poll::Ready(self.on_store_event(Some(Err(error)))),
                None => {
                    let (store, keys, after) =
                        (Arc::clone(&self.store), self.keys.clone(), self.position.resume());
                    self.source = Source::Reopening(async move { store.watch(keys, after).await }.boxed());
                    Poll::Ready(None)
                }
            },
            Source::Reopening(opening) => {
                match ready!(opening.poll_unpin(context)) {
                    Ok(own) => {
                        if self.progress_requested {
                            (own.request_progress)();
                        }
                        self.source = Source::Own(Some(own));
                    }
                    Err(error) => self.fail(&error),
                }
                Poll::Ready(None)
            }
        }
    }

    /// Handles an item from the watch's own cursor; none ends the stream.
    fn on_store_event(&mut self, told: Option<Result<StoreEvent, StoreError>>) -> Option<Bytes> {
        match told {
            Some(Ok(StoreEvent::Change(change))) => {
                let revision = change.revision;
                self.encoder.changed(change).filter(|_| self.position.advance(revision))
            }
            Some(Ok(StoreEvent::Progress(revision))) => self.on_progress(revision),
            Some(Err(error)) => {
                self.fail(&error);
                None
            }
            None => {
                self.is_finished = true;
                None
            }
        }
    }

    fn on_progress(&mut self, revision: u64) -> Option<Bytes> {
        self.progress_requested = false;
        self.encoder.bookmarks.then(|| self.encoder.bookmark(revision, false))
    }

    /// Switches to the group's shared reader, if the group has other watches. Call only when the own cursor is drained.
    fn try_join(&mut self) -> bool {
        let (Some(group), Source::Own(own)) = (&self.group, &mut self.source) else { return false };
        if !group.has_several() {
            return false;
        }
        let encoder = Arc::clone(&self.encoder);
        let cursor = own.take().expect("nothing is handed over now");
        match group.member(self.position.caught_up(), cursor, move |change| encoder.changed(change)) {
            Ok(member) => {
                if self.progress_requested {
                    member.request_progress();
                }
                self.source = Source::Shared(member);
                true
            }
            Err(cursor) => {
                *own = Some(cursor);
                false
            }
        }
    }

    /// Requests progress for a bookmark, or ends the stream at the timeout.
    fn on_timer(&mut self) {
        self.progress_requested = true;
        match &self.source {
            _ if !self.timer.advance() => self.is_finished = true,
            Source::Own(own) => own.iter().for_each(|own| (own.request_progress)()),
            Source::Shared(member) => member.request_progress(),
            // Progress is requested once the cursor is open.
            Source::Reopening(_) => {}
        }
    }

    fn fail(&mut self, error: &StoreError) {
        self.ready.push_back(self.encoder.failed(error));
        self.is_finished = true;
    }
}

/// The position of a watch, exact to the event.
#[derive(Debug, Default)]
struct Position {
    /// All events up to this revision were sent.
    after: u64,
    /// The later revision that was sent at least in part; 0 if none.
    revision: u64,
    /// Events of `revision` that were sent.
    sent: usize,
    /// Events of `revision` that a new cursor will repeat.
    to_skip: usize,
}

impl Position {
    /// Counts an event of a revision; false if it was already sent.
    fn advance(&mut self, revision: u64) -> bool {
        if self.to_skip > 0 && revision == self.revision {
            self.to_skip -= 1;
            return false;
        }
        if revision != self.revision {
            self.after = self.after.max(self.revision);
            (self.revision, self.sent) = (revision, 0);
        }
        self.sent += 1;
        true
    }

    /// Records that the source is drained; returns the revision up to which all events were sent.
    fn caught_up(&mut self) -> u64 {
        *self = Position { after: self.after.max(self.revision), ..Position::default() };
        self.after
    }

    /// The revision after which a new cursor must start. It repeats the last revision.
    fn resume(&mut self) -> u64 {
        self.to_skip = self.sent;
        self.after
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_is_exact_to_the_event() {
        let mut place = Position { after: 3, ..Position::default() };
        assert!(place.advance(5) && place.advance(5) && place.advance(7) && place.advance(7));
        assert_eq!(place.resume(), 5, "revision 7 may have more");
        assert!(!place.advance(7) && !place.advance(7) && place.advance(7) && place.advance(8));
        assert_eq!((place.resume(), place.caught_up(), place.caught_up()), (7, 8, 8));
        assert!(place.advance(9), "nothing comes again once all was told");
    }
}
