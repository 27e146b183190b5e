//! The event stream of a watch response.
//!
//! `Stream` is implemented directly, since each change may poll a thousand watches.
//!
//! # Invariants
//! - Each event is counted.
//! - A watch ends when the server shuts down.
//! - A watch holds its flow control seat only while it sends its initial events.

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
    /// The waker that is registered with `shutdown`.
    asked: Option<Waker>,
    seat: Seated,
}

/// The flow control seat of a watch.
enum Seated {
    /// Not polled yet.
    New(Option<Seat>),
    /// Sending initial events; dropping the sender releases the seat.
    Tells {
        _until: oneshot::Sender<()>,
    },
    Done,
}

/// A client that does not read loses its seat after this time, or a few such clients would hold all seats.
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

    /// An event was ready at once, so more initial events may follow.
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
        // Polling `shutdown` again would cost more than sending the event.
        if watched.asked.as_ref().is_some_and(|asked| asked.will_wake(context.waker())) {
            return Poll::Pending;
        }
        watched.asked = Some(context.waker().clone());
        watched.left.poll_unpin(context).map(|()| None)
    }
}
