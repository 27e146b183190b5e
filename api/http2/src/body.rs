//! A stream's request body, and its waker: the part of a stream that the service shares with the connection.
//!
//! # Invariants
//! - Every received byte is released to the connection's window exactly once: when it is read, or when nobody can read it.
//! - Bytes are copied out of the read buffer, so a slow reader holds only its own.
//! - A body that was cut short ends with an error.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use bytes::Bytes;
use http::HeaderMap;
use http_body::{Body, Frame, SizeHint};
use parking_lot::Mutex;

use crate::frame::Code;
use crate::wakes::Wakes;

/// The stream or its connection has ended before the request did.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the stream was reset before the end of the request")]
pub struct StreamReset;

#[derive(Debug)]
pub(crate) struct Inbox {
    stream: u32,
    wakes: Arc<Wakes>,
    is_woken: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    unread: Vec<u8>,
    trailers: Option<Box<HeaderMap>>,
    end: Option<Result<(), StreamReset>>,
    reader: Option<Waker>,
    is_dropped: bool,
    /// The bytes that the peer may still send.
    window_bytes: u32,
    /// Released bytes that are not yet back in the window.
    released_bytes: u32,
    /// The rest of the announced content length.
    missing_bytes: Option<u64>,
}

impl Inbox {
    pub(crate) fn new(stream: u32, wakes: Arc<Wakes>, window_bytes: u32, length: Option<u64>) -> Arc<Self> {
        let state = Mutex::new(State { window_bytes, missing_bytes: length, ..State::default() });
        Arc::new(Inbox { stream, wakes, is_woken: AtomicBool::new(false), state })
    }

    /// Takes a DATA frame whose payload has `frame_bytes` with the padding. After an error none of them is released.
    pub(crate) fn receive(&self, data: &[u8], frame_bytes: u32, is_last: bool) -> Result<(), Code> {
        let mut state = self.state.lock();
        if state.end.is_some() {
            return Err(Code::StreamClosed);
        }
        state.window_bytes = state.window_bytes.checked_sub(frame_bytes).ok_or(Code::FlowControl)?;
        if let Some(missing) = &mut state.missing_bytes {
            let rest = missing.checked_sub(data.len() as u64);
            *missing = rest.filter(|rest| !is_last || *rest == 0).ok_or(Code::Protocol)?;
        }
        state.end = is_last.then_some(Ok(()));
        let kept = if state.is_dropped { &[] } else { data };
        state.unread.extend_from_slice(kept);
        self.release(&mut state, frame_bytes - kept.len() as u32);
        let reader = state.reader.take();
        drop(state);
        reader.into_iter().for_each(Waker::wake);
        Ok(())
    }

    /// Takes the trailers, which end the request.
    pub(crate) fn receive_trailers(&self, trailers: HeaderMap) -> Result<(), Code> {
        let mut state = self.state.lock();
        if state.end.is_some() {
            return Err(Code::StreamClosed);
        }
        state.trailers = Some(Box::new(trailers));
        drop(state);
        self.receive(&[], 0, true)
    }

    /// Whether the request has arrived whole.
    pub(crate) fn is_complete(&self) -> bool {
        self.state.lock().end == Some(Ok(()))
    }

    /// Ends the stream, for a reader in another task too.
    pub(crate) fn close(&self) {
        let mut state = self.state.lock();
        state.end.get_or_insert(Err(StreamReset));
        let reader = state.reader.take();
        drop(state);
        self.is_woken.store(true, Ordering::Release);
        reader.into_iter().for_each(Waker::wake);
    }

    /// Lets the next wake queue the stream again. Called before the stream is polled.
    pub(crate) fn listen(&self) {
        // An exchange, so that the poll sees the work of a waker that found the flag set.
        self.is_woken.swap(false, Ordering::AcqRel);
    }

    fn release(&self, state: &mut State, bytes: u32) {
        state.released_bytes += bytes;
        let is_due = state.end.is_none() && state.released_bytes >= state.window_bytes.max(1);
        let increment = is_due.then(|| std::mem::take(&mut state.released_bytes));
        state.window_bytes += increment.unwrap_or(0);
        if bytes > 0 || is_due {
            self.wakes.tell(|news| {
                news.released_bytes += bytes;
                news.window_updates.extend(increment.map(|increment| (self.stream, increment)));
            });
        }
    }

    fn take_unread(&self, state: &mut State) -> Vec<u8> {
        let unread = std::mem::take(&mut state.unread);
        self.release(state, unread.len() as u32);
        unread
    }
}

impl Wake for Inbox {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_woken.swap(true, Ordering::AcqRel) {
            self.wakes.tell(|news| news.woken.push(self.stream));
        }
    }
}

/// The body of a request. A frame of it has all bytes that arrived since the last one.
#[derive(Debug)]
pub struct RequestBody(pub(crate) Arc<Inbox>);

impl Body for RequestBody {
    type Data = Bytes;
    type Error = StreamReset;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, StreamReset>>> {
        let mut state = self.0.state.lock();
        if !state.unread.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(self.0.take_unread(&mut state).into()))));
        }
        match state.end {
            Some(Ok(())) => Poll::Ready(state.trailers.take().map(|trailers| Ok(Frame::trailers(*trailers)))),
            Some(Err(reset)) => Poll::Ready(Some(Err(reset))),
            None => {
                if !state.reader.as_ref().is_some_and(|reader| reader.will_wake(context.waker())) {
                    state.reader = Some(context.waker().clone());
                }
                Poll::Pending
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        let state = self.0.state.lock();
        state.end == Some(Ok(())) && state.unread.is_empty() && state.trailers.is_none()
    }

    fn size_hint(&self) -> SizeHint {
        let state = self.0.state.lock();
        let exact = |missing: u64| SizeHint::with_exact(missing + state.unread.len() as u64);
        state.missing_bytes.map_or_else(SizeHint::new, exact)
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.is_dropped = true;
        self.0.take_unread(&mut state);
    }
}
