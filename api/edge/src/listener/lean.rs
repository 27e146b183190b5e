//! HTTP/2 by `keelson-http2`, with the timers that it leaves to its caller.
//!
//! # Invariants
//! - A peer that sends nothing for the keepalive interval is pinged, and dropped if it stays silent for the timeout.
//! - The acknowledgement of a PING waits for twice [`PING_HOLD`] at most.
//! - Traffic sets no timer: one that ends looks at what has happened since.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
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

type Timer = Pin<Box<dyn Future<Output = ()> + Send>>;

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
    /// The PING that was held when the timer began.
    hold: Option<(u64, Timer)>,
}

impl<S: Service<Request<RequestBody>>, B> Unpin for Timed<S, B> {}

impl<S, B> Future for Timed<S, B>
where
    S: Service<Request<RequestBody>, Response = Response<B>>,
    B: Body<Data = Bytes>,
{
    type Output = io::Result<()>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Timed { connection, silence, hold } = self.get_mut();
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
            let Some((ping, timer)) = hold else {
                let Some(ping) = held else { return Poll::Pending };
                *hold = Some((ping, Box::pin(clock::sleep(PING_HOLD))));
                continue;
            };
            std::task::ready!(timer.as_mut().poll(context));
            if held == Some(*ping) {
                connection.session().acknowledge_ping();
                context.waker().wake_by_ref();
            }
            *hold = None;
        }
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
            timer: Box::pin(clock::sleep(keepalive.interval)),
        })
    }

    /// Ready when a PING is due; an error when the last one has had no answer.
    fn poll(&mut self, reads: u64, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if std::mem::replace(&mut self.reads, reads) != reads {
            self.since = clock::now();
            if std::mem::take(&mut self.is_pinged) {
                self.timer = Box::pin(clock::sleep(self.keepalive.interval));
            }
        }
        loop {
            std::task::ready!(self.timer.as_mut().poll(context));
            if self.is_pinged {
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "keepalive ping timed out")));
            }
            let left = self.keepalive.interval.saturating_sub(clock::now().duration_since(self.since));
            self.is_pinged = left.is_zero();
            self.timer = Box::pin(clock::sleep(if self.is_pinged { self.keepalive.timeout } else { left }));
            if self.is_pinged {
                return Poll::Ready(Ok(()));
            }
        }
    }
}
