//! The protocol state of a connection, without IO or time.
//!
//! # Invariants
//! - A stream exists from its request's head until its response has ended or either side has reset it.
//! - Frames for a stream that has ended are ignored, since they may have been under way.

mod pings;
mod receive;
mod send;
mod stream;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::Waker;

use bytes::Bytes;
use http::{HeaderValue, Request, Response};
use http_body::Body;
use tower::Service;

use self::pings::Pings;
use self::receive::Expected;
use self::stream::Stream;
use crate::body::RequestBody;
use crate::frame::{Code, PREFACE, STREAM_MAX, WINDOW_BYTES_FIRST, WINDOW_BYTES_MAX, kind, setting};
use crate::hpack::Decoder;
use crate::output::Output;
use crate::wakes::Wakes;

/// The limits of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Streams at a time; `None` for no limit.
    pub streams_max: Option<u32>,
    /// Unread bytes of one request body; at least the protocol's 65,535 are taken.
    pub stream_window_bytes: u32,
    /// Unread bytes of all request bodies, with the same minimum.
    pub connection_window_bytes: u32,
    /// Bytes of a request's fields, with 32 more for each. A larger request is answered with 431.
    pub head_bytes_max: u32,
    /// The `Date` of a response that is not gRPC's.
    pub date: fn() -> HeaderValue,
}

/// The progress of a graceful shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Serving,
    /// The first GOAWAY is sent; requests that the peer sent before it saw that are served.
    Announced,
    /// No further stream is served.
    Draining,
}

/// An HTTP/2 connection that `service` answers. The service must always be ready: otherwise the stream is refused.
pub struct Session<S: Service<Request<RequestBody>>, B> {
    service: S,
    settings: Settings,
    phase: Phase,
    expected: Expected,
    decoder: Decoder,
    output: Output,
    pings: Pings,
    wakes: Arc<Wakes>,
    streams: BTreeMap<u32, Stream<S::Future, B>>,
    /// The highest stream that the peer has begun.
    last_stream: u32,
    /// Streams that wait for room in the output, in turn.
    for_room: VecDeque<u32>,
    /// Streams that wait for the connection's send window.
    for_window: VecDeque<u32>,
    send_window_bytes: i64,
    /// The send window of a new stream.
    stream_send_window_bytes: i64,
    receive_window_bytes: u32,
    /// Released bytes that are not yet back in the receive window.
    released_bytes: u32,
    /// The streams that were reset for a fault of the peer.
    faults: u32,
}

impl<S, B> Session<S, B>
where
    S: Service<Request<RequestBody>, Response = Response<B>>,
    B: Body<Data = Bytes>,
{
    /// A connection before the client's preface.
    pub fn new(service: S, mut settings: Settings) -> Self {
        for window in [&mut settings.stream_window_bytes, &mut settings.connection_window_bytes] {
            *window = (*window).clamp(WINDOW_BYTES_FIRST, WINDOW_BYTES_MAX);
        }
        let announced = [
            (setting::MAX_CONCURRENT_STREAMS, settings.streams_max),
            (setting::INITIAL_WINDOW_SIZE, Some(settings.stream_window_bytes)),
            (setting::MAX_HEADER_LIST_SIZE, Some(settings.head_bytes_max)),
        ];
        let mut payload = Vec::new();
        for (name, value) in announced.into_iter().filter_map(|(name, value)| Some((name, value?))) {
            payload.extend(name.to_be_bytes().into_iter().chain(value.to_be_bytes()));
        }
        let mut output = Output::new();
        output.frame(kind::SETTINGS, 0, 0, &payload);
        if settings.connection_window_bytes > WINDOW_BYTES_FIRST {
            output.window_update(0, settings.connection_window_bytes - WINDOW_BYTES_FIRST);
        }
        Session {
            service,
            settings,
            phase: Phase::Serving,
            expected: Expected::Preface(PREFACE),
            decoder: Decoder::new(),
            output,
            pings: Pings::default(),
            wakes: Arc::default(),
            streams: BTreeMap::new(),
            last_stream: 0,
            for_room: VecDeque::new(),
            for_window: VecDeque::new(),
            send_window_bytes: WINDOW_BYTES_FIRST.into(),
            stream_send_window_bytes: WINDOW_BYTES_FIRST.into(),
            receive_window_bytes: settings.connection_window_bytes,
            released_bytes: 0,
            faults: 0,
        }
    }

    /// The bytes to send.
    pub fn output(&self) -> &[u8] {
        self.output.unsent()
    }

    /// Drops the first `bytes` of [`Session::output`].
    ///
    /// # Panics
    /// If there are fewer.
    pub fn sent(&mut self, bytes: usize) {
        self.output.advance(bytes);
    }

    /// Lets the streams that have begun end, and takes no others.
    pub fn shut_down(&mut self) {
        if self.phase == Phase::Serving {
            self.phase = Phase::Announced;
            self.output.go_away(STREAM_MAX, Code::NoError, "");
            self.output.frame(kind::PING, 0, 0, &pings::SHUTDOWN);
        }
    }

    /// Whether a shutdown is complete.
    pub fn is_finished(&self) -> bool {
        self.phase == Phase::Draining && self.streams.is_empty() && self.output().is_empty()
    }

    /// Asks the peer for a sign of life.
    pub fn ping(&mut self) {
        self.output.frame(kind::PING, 0, 0, &pings::KEEPALIVE);
    }

    /// The number of the PING whose acknowledgement waits for other bytes to go with, if one does. The caller bounds that wait
    /// with [`Session::acknowledge_ping`].
    pub fn held_ping(&self) -> Option<u64> {
        self.pings.held()
    }

    /// Sends the acknowledgement that waits.
    pub fn acknowledge_ping(&mut self) {
        self.pings.release(&mut self.output);
    }

    /// Begins a turn: until [`Session::sleep`] the streams wake nobody.
    pub(crate) fn rise(&self) {
        self.wakes.rise();
    }

    /// Ends a turn; `task` is woken when a stream is.
    pub(crate) fn sleep(&self, task: &Waker) {
        self.wakes.sleep(task);
    }

    /// Whether a stream that has waited could send now.
    pub(crate) fn has_backlog(&self) -> bool {
        let waits = !self.for_room.is_empty() || (!self.for_window.is_empty() && self.send_window_bytes > 0);
        waits && self.output.has_room()
    }

    /// Whether the peer has read enough of its responses to be read from.
    pub(crate) fn wants_input(&self) -> bool {
        !self.output.is_overfull()
    }

    /// Ends a stream at once.
    fn reset(&mut self, id: u32, code: Code) {
        self.streams.remove(&id);
        self.faults += u32::from(!matches!(code, Code::NoError | Code::RefusedStream | Code::Internal));
        self.output.reset(id, code);
    }
}
