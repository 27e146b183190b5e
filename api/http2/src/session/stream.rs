//! One stream: the call of the service, then the body of its response.
//!
//! # Invariants
//! - A call is polled whenever it is woken, since it may hold what other connections wait for.
//! - A body is polled only when its last frame has left and the output has room. So it must not hold, or queue for, anything
//!   that is shared.
//!
//! Source: RFC 9113 sections 6.9 and 8.1.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::{Buf, Bytes};
use http::{HeaderValue, Response, header, response};
use http_body::Body;
use pin_project_lite::pin_project;

use super::pings::Pings;
use crate::body::Inbox;
use crate::frame::{PAYLOAD_BYTES_MAX, flag, kind};
use crate::output::Output;

pin_project! {
    #[project = StageProjection]
    enum Stage<F, B> {
        Calling { #[pin] call: F },
        Sending { #[pin] body: B },
    }
}

pub(super) struct Stream<F, B> {
    pub(super) inbox: Arc<Inbox>,
    /// The inbox as a waker.
    waker: Waker,
    stage: Pin<Box<Stage<F, B>>>,
    /// The rest of the body's last frame.
    unsent: Bytes,
    pub(super) send_window_bytes: i64,
    /// Whether it stands in one of the connection's queues.
    pub(super) is_queued: bool,
}

/// The connection, as far as a stream sends with it.
pub(super) struct Outlet<'a> {
    pub(super) output: &'a mut Output,
    pub(super) window_bytes: &'a mut i64,
    pub(super) pings: &'a mut Pings,
    pub(super) date: fn() -> HeaderValue,
}

/// Why a stream goes no further.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    /// It waits for its service or its own window, and is woken then.
    Pending,
    NoRoom,
    NoWindow,
    Ended,
    Failed,
}

impl<F, B> Stream<F, B> {
    pub(super) fn new(inbox: Arc<Inbox>, call: F, send_window_bytes: i64) -> Self {
        let (waker, stage) = (Waker::from(Arc::clone(&inbox)), Box::pin(Stage::Calling { call }));
        Stream { inbox, waker, stage, unsent: Bytes::new(), send_window_bytes, is_queued: false }
    }

    /// Changes the send window; false if it has grown beyond the protocol's limit.
    pub(super) fn widen(&mut self, bytes: i64) -> bool {
        self.send_window_bytes += bytes;
        if !self.unsent.is_empty() {
            self.waker.wake_by_ref();
        }
        self.send_window_bytes <= crate::frame::WINDOW_BYTES_MAX.into()
    }
}

impl<F, B, E> Stream<F, B>
where
    F: Future<Output = Result<Response<B>, E>>,
    B: Body<Data = Bytes>,
{
    /// Sends what can be sent.
    pub(super) fn advance(&mut self, id: u32, outlet: &mut Outlet<'_>) -> Stop {
        self.inbox.listen();
        let context = &mut Context::from_waker(&self.waker);
        loop {
            let body = match self.stage.as_mut().project() {
                StageProjection::Sending { body } => body,
                StageProjection::Calling { call } => {
                    let Poll::Ready(response) = call.poll(context) else { return Stop::Pending };
                    let Ok((mut head, body)) = response.map(Response::into_parts) else {
                        return Stop::Failed;
                    };
                    complete(&mut head, &body, outlet.date);
                    let is_last = body.is_end_stream();
                    outlet.output.headers(id, Some(head.status), &head.headers, is_last);
                    if is_last {
                        return Stop::Ended;
                    }
                    self.stage.set(Stage::Sending { body });
                    continue;
                }
            };
            if !outlet.output.has_room() {
                return Stop::NoRoom;
            }
            if !self.unsent.is_empty() {
                if self.send_window_bytes <= 0 {
                    return Stop::Pending;
                }
                if *outlet.window_bytes <= 0 {
                    return Stop::NoWindow;
                }
                let allowed = self.send_window_bytes.min(*outlet.window_bytes) as usize;
                let bytes = self.unsent.len().min(allowed).min(PAYLOAD_BYTES_MAX);
                let is_last = bytes == self.unsent.len() && body.is_end_stream();
                outlet.output.expect(self.unsent.len());
                let flags = if is_last { flag::END_STREAM } else { 0 };
                outlet.output.frame(kind::DATA, flags, id, &self.unsent[..bytes]);
                outlet.pings.follows_data = true;
                self.send_window_bytes -= bytes as i64;
                *outlet.window_bytes -= bytes as i64;
                if is_last {
                    return Stop::Ended;
                }
                self.unsent.advance(bytes);
                if self.unsent.is_empty() {
                    // An empty slice would keep its buffer.
                    self.unsent = Bytes::new();
                }
                continue;
            }
            let Poll::Ready(frame) = body.poll_frame(context) else { return Stop::Pending };
            let Ok(frame) = frame.transpose() else { return Stop::Failed };
            match frame.map(|frame| frame.into_data().map_err(|frame| frame.into_trailers().ok())) {
                Some(Ok(data)) => self.unsent = data,
                Some(Err(Some(trailers))) => {
                    outlet.output.headers(id, None, &trailers, true);
                    return Stop::Ended;
                }
                Some(Err(None)) => {}
                None => {
                    outlet.output.frame(kind::DATA, flag::END_STREAM, id, &[]);
                    return Stop::Ended;
                }
            }
        }
    }
}

impl<F, B> Drop for Stream<F, B> {
    fn drop(&mut self) {
        self.inbox.close();
    }
}

/// Adds the fields that HTTP expects of a server, and gRPC does not.
fn complete(head: &mut response::Parts, body: &impl Body, date: fn() -> HeaderValue) {
    let kind = head.headers.get(header::CONTENT_TYPE);
    if kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc")) {
        return;
    }
    head.headers.entry(header::DATE).or_insert_with(date);
    if let Some(length) = body.size_hint().exact().filter(|length| *length > 0) {
        head.headers.entry(header::CONTENT_LENGTH).or_insert_with(|| length.into());
    }
}
