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
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures::channel::oneshot;
use futures::future::{self, BoxFuture, MaybeDone};
use futures::stream::BoxStream;
use futures::{FutureExt, Stream, StreamExt};

use crate::flowcontrol::Seat;
use crate::metrics::EventCounts;
use crate::server::Server;

pub(super) struct WatchStream {
    events: BoxStream<'static, Bytes>,
    server: Arc<Server>,
    counts: Option<EventCounts>,
    shutdown: MaybeDone<BoxFuture<'static, ()>>,
    /// The waker that is registered with `shutdown`.
    shutdown_waker: Option<Waker>,
    seat: SeatState,
}

/// The flow control seat of a watch.
enum SeatState {
    /// Not polled yet.
    New(Option<Seat>),
    /// Sending initial events; dropping the sender releases the seat.
    Initializing {
        _until: oneshot::Sender<()>,
    },
    Done,
}

/// A client that does not read loses its seat after this time, or a few such clients would hold all seats.
const SEAT_TIME: Duration = Duration::from_millis(5);

impl WatchStream {
    pub(super) fn new(
        events: BoxStream<'static, Bytes>,
        server: Arc<Server>,
        counts: Option<EventCounts>,
        seat: Option<Seat>,
    ) -> WatchStream {
        server.shutdown.watches.fetch_add(1, Ordering::Relaxed);
        let left = future::maybe_done(server.shutdown.end_of_watch(&server.ambient).boxed());
        WatchStream {
            events,
            server,
            counts,
            shutdown: left,
            shutdown_waker: None,
            seat: SeatState::New(seat),
        }
    }

    /// An event was ready at once, so more initial events may follow.
    fn hold_seat(&mut self) {
        let SeatState::New(seat) = &mut self.seat else { return };
        let Some(seat) = seat.take() else { return };
        let (until, told) = oneshot::channel();
        let time = self.server.ambient.sleep(SEAT_TIME);
        tokio::spawn(async move {
            future::select(told, time).await;
            drop(seat);
        });
        self.seat = SeatState::Initializing { _until: until };
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.server.shutdown.watches.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Stream for WatchStream {
    type Item = Bytes;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Bytes>> {
        let watched = &mut *self;
        if watched.server.shutdown.has_begun() && watched.shutdown.poll_unpin(context).is_ready() {
            return Poll::Ready(None);
        }
        if let Poll::Ready(event) = watched.events.poll_next_unpin(context) {
            if let (Some(counts), Some(event)) = (&watched.counts, &event) {
                counts.count(event.len());
            }
            watched.hold_seat();
            return Poll::Ready(event);
        }
        watched.seat = SeatState::Done;
        // Polling `shutdown` again would cost more than sending the event.
        if watched.shutdown_waker.as_ref().is_some_and(|waker| waker.will_wake(context.waker())) {
            return Poll::Pending;
        }
        watched.shutdown_waker = Some(context.waker().clone());
        watched.shutdown.poll_unpin(context).map(|()| None)
    }
}
