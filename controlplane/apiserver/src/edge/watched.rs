//! The events of a watch on their way to the client.
//!
//! # Invariants
//! - Each event is counted.
//! - A watch ends with the server, and keeps its place among the requests under way until it has told what existed. Written by
//!   hand, since a thousand of them may be asked for each change.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures::channel::oneshot;
use futures::future::{self, BoxFuture};
use futures::stream::BoxStream;
use futures::{FutureExt, Stream, StreamExt};

use crate::flow::Seat;
use crate::metrics::EventCounts;
use crate::server::Server;

pub(super) struct Watched {
    events: BoxStream<'static, Bytes>,
    server: Arc<Server>,
    counts: Option<EventCounts>,
    left: BoxFuture<'static, ()>,
    /// Whom `left` wakes.
    asked: Option<Waker>,
    seat: Seated,
}

/// The place of a watch among the requests under way, as long as it tells what existed.
enum Seated {
    /// Nothing was asked for yet.
    New(Option<Seat>),
    /// Dropped when everything was told.
    Tells {
        _until: oneshot::Sender<()>,
    },
    Done,
}

/// A client that takes nothing does not keep its place, or a few would have all of them.
const SEAT_TIME: Duration = Duration::from_millis(5);

impl Watched {
    pub(super) fn new(
        events: BoxStream<'static, Bytes>,
        server: Arc<Server>,
        counts: Option<EventCounts>,
        seat: Option<Seat>,
    ) -> Watched {
        let left = server.left().boxed();
        Watched { events, server, counts, left, asked: None, seat: Seated::New(seat) }
    }

    /// There was something to tell at once: more may follow.
    fn tells(&mut self) {
        let Seated::New(seat) = &mut self.seat else { return };
        let Some(seat) = seat.take() else { return };
        let (until, told) = oneshot::channel();
        let time = self.server.ambient.sleep(SEAT_TIME);
        tokio::spawn(async move {
            future::select(told, time).await;
            drop(seat);
        });
        self.seat = Seated::Tells { _until: until };
    }
}

impl Stream for Watched {
    type Item = Bytes;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Bytes>> {
        let watched = &mut *self;
        if watched.server.is_leaving() {
            return Poll::Ready(None);
        }
        if let Poll::Ready(event) = watched.events.poll_next_unpin(context) {
            if let (Some(counts), Some(event)) = (&watched.counts, &event) {
                counts.count(event.len());
            }
            watched.tells();
            return Poll::Ready(event);
        }
        watched.seat = Seated::Done;
        // Asking again would cost more than the event that was told.
        if watched.asked.as_ref().is_some_and(|asked| asked.will_wake(context.waker())) {
            return Poll::Pending;
        }
        watched.asked = Some(context.waker().clone());
        watched.left.poll_unpin(context).map(|()| None)
    }
}
