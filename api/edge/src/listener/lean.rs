//! HTTP/2 by `keelson-http2`, with the timers that it leaves to its caller.
//!
//! # Invariants
//! - A peer that sends nothing for the keepalive interval is pinged, and dropped if it stays silent for the timeout.
//! - The acknowledgement of a PING waits for twice [`PING_HOLD`] at most.
//! - Dense traffic sets hardly any timer: one that ends looks at what has happened since.
//! - Sparse traffic is not woken for a PING that a response has acknowledged, since its state is cold by then.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant, UNIX_EPOCH};

use bytes::Bytes;
use http::{HeaderValue, Request, Response};
use http_body::Body;
use keelson_http2::{Connection, RequestBody, Session, Settings};
use tower::Service;

use super::annotated::Annotated;
use super::connection::{Established, Serving, drive};
use super::options::Keepalive;
use super::stream::EdgeIo;
use crate::clock;

/// Longer than a write takes under load, and far below the keepalive timeouts of clients.
const PING_HOLD: Duration = Duration::from_millis(100);
/// Held PINGs that follow each other within this time share a timer.
const DENSE: Duration = Duration::from_millis(10);

/// Serves a connection to its end.
pub(super) fn serve<S, B>(established: Established<'_, S>) -> Serving<'_>
where
    S: Service<Request<RequestBody>, Response = Response<B>> + Send + 'static,
    S::Future: Send + 'static,
    B: Body<Data = Bytes> + Send + 'static,
{
    let Established { shared, io, service, phase, supervisor } = established;
    let options = &shared.options;
    let settings = Settings {
        streams_max: options.streams_max,
        stream_window_bytes: options.stream_window_bytes,
        connection_window_bytes: options.connection_window_bytes,
        head_bytes_max: options.http2_head_bytes_max(),
        date,
    };
    let timed = Box::new(Timed {
        connection: Connection::new(io.without_share(), Session::new(service, settings)),
        silence: Silence::new(options.keepalive),
        hold: None,
        held_at: clock::now(),
    });
    // A turn is bounded by the connection itself; the runtime's budget would end it in the middle of the streams.
    let serving = drive(timed, phase, supervisor, |timed| timed.connection.session().shut_down());
    Box::pin(tokio::task::coop::unconstrained(serving))
}

fn date() -> HeaderValue {
    let date = httpdate::fmt_http_date(UNIX_EPOCH + clock::unix_now());
    HeaderValue::try_from(date).expect("a date is ASCII")
}

struct Timed<S: Service<Request<RequestBody>>, B> {
    connection: Connection<EdgeIo, Annotated<S>, B>,
    silence: Option<Silence>,
    hold: Option<Hold>,
    /// When the last hold began.
    held_at: Instant,
}

/// The wait of a PING's acknowledgement.
struct Hold {
    ping: u64,
    timer: Timer,
    /// The timer runs on after the acknowledgement, for the PINGs that follow.
    is_shared: bool,
}

impl<S: Service<Request<RequestBody>>, B> Unpin for Timed<S, B> {}

impl<S, B> Future for Timed<S, B>
where
    S: Service<Request<RequestBody>, Response = Response<B>>,
    B: Body<Data = Bytes>,
{
    type Output = io::Result<()>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Timed { connection, silence, hold, held_at } = self.get_mut();
        if let Poll::Ready(end) = connection.poll(context) {
            return Poll::Ready(end);
        }
        if let Some(silence) = silence
            && silence.poll(connection.reads(), context)?.is_ready()
        {
            connection.session().ping();
            context.waker().wake_by_ref();
        }
        loop {
            let held = connection.session().held_ping();
            hold.take_if(|hold| !hold.is_shared && held != Some(hold.ping));
            let Some(Hold { ping, timer, .. }) = hold else {
                let Some(ping) = held else { return Poll::Pending };
                let now = clock::now();
                let is_shared = now.duration_since(std::mem::replace(held_at, now)) < DENSE;
                *hold = Some(Hold { ping, timer: Timer::new(PING_HOLD), is_shared });
                continue;
            };
            std::task::ready!(timer.poll(context));
            if held == Some(*ping) {
                connection.session().acknowledge_ping();
                context.waker().wake_by_ref();
            }
            *hold = None;
        }
    }
}

/// A sleep whose memory is not touched before it is due: a connection polls its timers with each request and each response.
/// Only for a task without the runtime's budget, where the first poll always registers the sleep.
struct Timer {
    /// No later than the end of the sleep.
    due: Instant,
    /// The task that the sleep wakes.
    waker: Option<Waker>,
    sleep: Pin<Box<dyn Future<Output = ()> + Send>>,
}

impl Timer {
    fn new(duration: Duration) -> Self {
        let now = clock::now();
        Timer {
            due: now.checked_add(duration).unwrap_or(now),
            waker: None,
            sleep: Box::pin(clock::sleep(duration)),
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if !self.waker.as_ref().is_some_and(|waker| waker.will_wake(context.waker())) {
            self.waker = Some(context.waker().clone());
        } else if clock::now() < self.due {
            return Poll::Pending;
        }
        self.sleep.as_mut().poll(context)
    }
}

/// The time since the peer has last sent something.
struct Silence {
    keepalive: Keepalive,
    reads: u64,
    since: Instant,
    is_pinged: bool,
    timer: Timer,
}

impl Silence {
    /// `None` where keepalive pings are off.
    fn new(keepalive: Keepalive) -> Option<Self> {
        (!keepalive.interval.is_zero() && !keepalive.timeout.is_zero()).then(|| Silence {
            keepalive,
            reads: 0,
            since: clock::now(),
            is_pinged: false,
            timer: Timer::new(keepalive.interval),
        })
    }

    /// Ready when a PING is due; an error when the last one has had no answer.
    fn poll(&mut self, reads: u64, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if std::mem::replace(&mut self.reads, reads) != reads {
            self.since = clock::now();
            if std::mem::take(&mut self.is_pinged) {
                self.timer = Timer::new(self.keepalive.interval);
            }
        }
        loop {
            std::task::ready!(self.timer.poll(context));
            if self.is_pinged {
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "keepalive ping timed out")));
            }
            let left = self.keepalive.interval.saturating_sub(clock::now().duration_since(self.since));
            self.is_pinged = left.is_zero();
            self.timer = Timer::new(if self.is_pinged { self.keepalive.timeout } else { left });
            if self.is_pinged {
                return Poll::Ready(Ok(()));
            }
        }
    }
}
