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

use super::Teller;
use super::shared_watch::{Alike, Member, Piece};
use super::timer::Timer;
use crate::store::{Kept, Keys, Page, Pages, Store, StoreError, Told, Watch};

/// A running watch.
pub(super) struct Events {
    told: Arc<Teller>,
    /// Encoded, to be sent before anything else.
    ready: VecDeque<Bytes>,
    /// Initial objects, read but not yet sent. Encoded one by one, so that a stalled client costs no copies.
    page: vec::IntoIter<Kept>,
    /// Initial objects not yet read.
    past: Option<Pages>,
    /// The revision of the initial objects.
    after: u64,
    source: Source,
    place: Place,
    /// The group of identical watches, if events can be shared.
    alike: Option<Arc<Alike>>,
    store: Arc<dyn Store>,
    keys: Keys,
    timer: Timer,
    asked: bool,
    /// The stream ends after `ready`.
    is_over: bool,
}

/// The source of changes.
enum Source {
    /// A cursor of its own; none only while it is handed over.
    Own(Option<Watch>),
    /// The group's shared reader.
    Together(Member),
    /// The watch fell behind the shared reader and is opening its own cursor again.
    Returning(BoxFuture<'static, Result<Watch, StoreError>>),
}

impl Events {
    /// Sends the initial objects (`past`, at revision `after`), if any, and then the changes from `own`.
    pub(super) fn new(
        told: Teller,
        past: Option<Pages>,
        after: u64,
        own: Watch,
        alike: Option<Arc<Alike>>,
        (store, keys): (Arc<dyn Store>, Keys),
        timer: Timer,
    ) -> Events {
        Events {
            told: Arc::new(told),
            ready: VecDeque::new(),
            page: Vec::new().into_iter(),
            past,
            after,
            source: Source::Own(Some(own)),
            place: Place { after, ..Place::default() },
            alike,
            store,
            keys,
            timer,
            asked: false,
            is_over: false,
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
            if events.is_over {
                return Poll::Ready(None);
            }
            if events.page.len() > 0 {
                // Nothing else here yields, and the thread serves other requests too.
                ready!(pin!(consume_budget()).poll(context));
            }
            if let Some(kept) = events.page.next() {
                return Poll::Ready(Some(events.told.added(&kept)));
            }
            if let Some(past) = &mut events.past {
                let page = ready!(past.poll_next_unpin(context));
                events.existed(page);
                continue;
            }
            // Pending changes are sent before the timeout ends the stream.
            match events.hear(context) {
                Poll::Ready(Some(event)) => return Poll::Ready(Some(event)),
                Poll::Ready(None) => {}
                Poll::Pending => {
                    ready!(events.timer.sleep.poll_unpin(context));
                    events.waited();
                }
            }
        }
    }
}

impl Events {
    fn existed(&mut self, page: Option<Result<Page, StoreError>>) {
        match page {
            Some(Ok(page)) => self.page = page.kept.into_iter(),
            Some(Err(error)) => self.fail(&error),
            None => {
                self.past = None;
                if self.told.bookmarks {
                    self.ready.push_back(self.told.bookmark(self.after, true));
                }
            }
        }
    }

    /// Takes one item from the source; returns the event to send for it, if any.
    fn hear(&mut self, context: &mut Context<'_>) -> Poll<Option<Bytes>> {
        match &mut self.source {
            Source::Own(own) => {
                let changes = &mut own.as_mut().expect("nothing is handed over now").changes;
                match changes.poll_next_unpin(context) {
                    Poll::Ready(told) => Poll::Ready(self.happened(told)),
                    Poll::Pending if self.joins() => Poll::Ready(None),
                    Poll::Pending => Poll::Pending,
                }
            }
            Source::Together(member) => match ready!(member.poll(context)) {
                Some(Piece::Event(revision, event)) => {
                    Poll::Ready(self.place.tell(revision).then_some(event))
                }
                Some(Piece::Reached(revision)) if self.asked => Poll::Ready(self.reached(revision)),
                Some(Piece::Reached(_)) => Poll::Ready(None),
                Some(Piece::Over(None)) => Poll::Ready(self.happened(None)),
                Some(Piece::Over(Some(error))) => Poll::Ready(self.happened(Some(Err(error)))),
                None => {
                    let (store, keys, after) =
                        (Arc::clone(&self.store), self.keys.clone(), self.place.resume());
                    self.source = Source::Returning(async move { store.watch(keys, after).await }.boxed());
                    Poll::Ready(None)
                }
            },
            Source::Returning(opening) => {
                match ready!(opening.poll_unpin(context)) {
                    Ok(own) => {
                        if self.asked {
                            (own.ask)();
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
    fn happened(&mut self, told: Option<Result<Told, StoreError>>) -> Option<Bytes> {
        match told {
            Some(Ok(Told::Change(change))) => {
                let revision = change.revision;
                self.told.changed(change).filter(|_| self.place.tell(revision))
            }
            Some(Ok(Told::Reached(revision))) => self.reached(revision),
            Some(Err(error)) => {
                self.fail(&error);
                None
            }
            None => {
                self.is_over = true;
                None
            }
        }
    }

    fn reached(&mut self, revision: u64) -> Option<Bytes> {
        self.asked = false;
        self.told.bookmarks.then(|| self.told.bookmark(revision, false))
    }

    /// Switches to the group's shared reader, if the group has other watches. Call only when the own cursor is drained.
    fn joins(&mut self) -> bool {
        let (Some(alike), Source::Own(own)) = (&self.alike, &mut self.source) else { return false };
        if !alike.are_many() {
            return false;
        }
        let teller = Arc::clone(&self.told);
        let cursor = own.take().expect("nothing is handed over now");
        match alike.member(self.place.caught_up(), cursor, move |change| teller.changed(change)) {
            Ok(member) => {
                if self.asked {
                    member.ask();
                }
                self.source = Source::Together(member);
                true
            }
            Err(cursor) => {
                *own = Some(cursor);
                false
            }
        }
    }

    /// Requests progress for a bookmark, or ends the stream at the timeout.
    fn waited(&mut self) {
        self.asked = true;
        match &self.source {
            _ if !self.timer.advance() => self.is_over = true,
            Source::Own(own) => own.iter().for_each(|own| (own.ask)()),
            Source::Together(member) => member.ask(),
            // Progress is requested once the cursor is open.
            Source::Returning(_) => {}
        }
    }

    fn fail(&mut self, error: &StoreError) {
        self.ready.push_back(self.told.failed(error));
        self.is_over = true;
    }
}

/// The position of a watch, exact to the event.
#[derive(Debug, Default)]
struct Place {
    /// All events up to this revision were sent.
    after: u64,
    /// The later revision that was sent at least in part; 0 if none.
    of: u64,
    /// Events of `revision` that were sent.
    told: usize,
    /// Events of `revision` that a new cursor will repeat.
    again: usize,
}

impl Place {
    /// Counts an event of a revision; false if it was already sent.
    fn tell(&mut self, revision: u64) -> bool {
        if self.again > 0 && revision == self.of {
            self.again -= 1;
            return false;
        }
        if revision != self.of {
            self.after = self.after.max(self.of);
            (self.of, self.told) = (revision, 0);
        }
        self.told += 1;
        true
    }

    /// Records that the source is drained; returns the revision up to which all events were sent.
    fn caught_up(&mut self) -> u64 {
        *self = Place { after: self.after.max(self.of), ..Place::default() };
        self.after
    }

    /// The revision after which a new cursor must start. It repeats the last revision.
    fn resume(&mut self) -> u64 {
        self.again = self.told;
        self.after
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_is_kept_to_the_event() {
        let mut place = Place { after: 3, ..Place::default() };
        assert!(place.tell(5) && place.tell(5) && place.tell(7) && place.tell(7));
        assert_eq!(place.resume(), 5, "revision 7 may have more");
        assert!(!place.tell(7) && !place.tell(7) && place.tell(7) && place.tell(8));
        assert_eq!((place.resume(), place.caught_up(), place.caught_up()), (7, 8, 8));
        assert!(place.tell(9), "nothing comes again once all was told");
    }
}
