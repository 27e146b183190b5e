//! The effect of each frame that the peer sends.
//!
//! Source: RFC 9113 sections 3.4, 5.1 and 6.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use bytes::Bytes;
use http::{HeaderMap, Request, Response, StatusCode};
use http_body::Body;
use tower::Service;

use super::stream::Stream;
use super::{Phase, Session, pings};
use crate::body::{Inbox, RequestBody};
use crate::frame::{
    self, Code, Frame, HEAD_BYTES, PAYLOAD_BYTES_MAX, ProtocolError, WINDOW_BYTES_MAX, flag, kind, setting,
};
use crate::head::{Fault, Head};

/// A block up to so many times the limit of a head is still read, to answer it with 431.
const BLOCK_FACTOR_MAX: usize = 2;
/// The streams of a connection that may break the protocol, as in the library h2 (CVE-2025-8671).
const FAULTS_MAX: u32 = 1024;
const PRIORITY_BYTES: usize = 5;
const SETTING_BYTES: usize = 6;
const GOAWAY_BYTES_MIN: usize = 8;
const FRAME_SIZE_SETTING_MAX: u32 = (1 << 24) - 1;

/// The input that has to come next.
#[derive(Debug)]
pub(super) enum Expected {
    /// The rest of the preface.
    Preface(&'static [u8]),
    Settings,
    AnyFrame,
    Continuation(Opening, Vec<u8>),
}

/// The HEADERS frame of a block.
#[derive(Clone, Copy, Debug)]
pub(super) struct Opening {
    stream: u32,
    is_last: bool,
    depends_on_itself: bool,
}

impl<S, B> Session<S, B>
where
    S: Service<Request<RequestBody>, Response = Response<B>>,
    B: Body<Data = Bytes>,
{
    /// Takes the whole frames at the start of `bytes`, and returns their length. The rest is to be given again.
    ///
    /// # Errors
    /// The peer has broken the protocol. GOAWAY is in the output, and the session must not be used further.
    pub fn receive(&mut self, bytes: &[u8]) -> Result<usize, ProtocolError> {
        self.frames(bytes)
            .inspect_err(|error| self.output.go_away(self.last_stream, error.code, error.problem))
    }

    fn frames(&mut self, bytes: &[u8]) -> Result<usize, ProtocolError> {
        let mut used = 0;
        if let Expected::Preface(rest) = self.expected {
            used = rest.len().min(bytes.len());
            if bytes[..used] != rest[..used] {
                return Err(Code::Protocol.because("the connection does not begin with the preface"));
            }
            self.expected =
                if used < rest.len() { Expected::Preface(&rest[used..]) } else { Expected::Settings };
        }
        while let Some(frame) = Frame::parse(&bytes[used..])? {
            used += HEAD_BYTES + frame.payload.len();
            self.frame(frame)?;
            if self.faults > FAULTS_MAX {
                return Err(Code::EnhanceYourCalm.because("too many streams had to be reset"));
            }
        }
        Ok(used)
    }

    fn frame(&mut self, frame: Frame<'_>) -> Result<(), ProtocolError> {
        match std::mem::replace(&mut self.expected, Expected::AnyFrame) {
            Expected::AnyFrame => {}
            Expected::Continuation(opening, block) => return self.continuation(frame, opening, block),
            _ if frame.kind == kind::SETTINGS && !frame.has(flag::ACK) => {}
            _ => return Err(Code::Protocol.because("the first frame is not SETTINGS")),
        }
        let is_idle = frame.stream > self.last_stream || frame.stream.is_multiple_of(2);
        match (frame.kind, frame.stream) {
            (kind::HEADERS, stream) if !stream.is_multiple_of(2) => self.headers(frame),
            (kind::DATA, _) if !is_idle => self.data(frame),
            (kind::WINDOW_UPDATE, stream) if stream == 0 || !is_idle => self.window_update(frame),
            (kind::RST_STREAM, stream) if !is_idle => {
                frame.exactly::<4>()?;
                self.streams.remove(&stream);
                Ok(())
            }
            (kind::PRIORITY, 1..) => match depends_on_itself(frame.stream, &frame.exactly()?) {
                true => Err(Code::Protocol.because("a stream depends on itself")),
                false => Ok(()),
            },
            (kind::SETTINGS, 0) => self.peer_settings(frame),
            (kind::PING, 0) => self.peer_ping(frame),
            // The peer closes the connection when its streams have ended.
            (kind::GOAWAY, 0) if frame.payload.len() >= GOAWAY_BYTES_MIN => Ok(()),
            (kind::GOAWAY, 0) => Err(Code::FrameSize.because("GOAWAY is too short")),
            (kind::PUSH_PROMISE, _) => Err(Code::Protocol.because("a client cannot push")),
            (..=kind::CONTINUATION, _) => Err(Code::Protocol.because("a frame is not allowed on its stream")),
            _ => Ok(()),
        }
    }

    fn headers(&mut self, frame: Frame<'_>) -> Result<(), ProtocolError> {
        let mut block = frame.unpadded()?;
        let mut opening =
            Opening { stream: frame.stream, is_last: frame.has(flag::END_STREAM), depends_on_itself: false };
        if frame.has(flag::PRIORITY) {
            let (priority, rest) =
                block.split_first_chunk().ok_or(Code::FrameSize.because("HEADERS lacks its priority"))?;
            (opening.depends_on_itself, block) = (depends_on_itself(frame.stream, priority), rest);
        }
        if frame.has(flag::END_HEADERS) {
            return self.block(opening, block);
        }
        self.expected = Expected::Continuation(opening, block.to_vec());
        Ok(())
    }

    fn continuation(
        &mut self,
        frame: Frame<'_>,
        opening: Opening,
        mut block: Vec<u8>,
    ) -> Result<(), ProtocolError> {
        if frame.kind != kind::CONTINUATION || frame.stream != opening.stream {
            return Err(Code::Protocol.because("a header block is interrupted"));
        }
        if block.len() > BLOCK_FACTOR_MAX * self.settings.head_bytes_max as usize {
            return Err(Code::EnhanceYourCalm.because("a header block is far above the limit"));
        }
        block.extend_from_slice(frame.payload);
        if frame.has(flag::END_HEADERS) {
            return self.block(opening, &block);
        }
        self.expected = Expected::Continuation(opening, block);
        Ok(())
    }

    fn block(&mut self, opening: Opening, block: &[u8]) -> Result<(), ProtocolError> {
        let id = opening.stream;
        let mut head = Head::new(self.settings.head_bytes_max as usize);
        self.decoder.decode(block, |entry| head.add(entry))?;
        let outcome = if id > self.last_stream {
            self.last_stream = id;
            self.open(opening, head)
        } else if let Some(stream) = self.streams.get(&id) {
            match head.into_trailers().filter(|_| opening.is_last) {
                Some(trailers) => stream.inbox.receive_trailers(trailers),
                None if stream.inbox.is_complete() => Err(Code::StreamClosed),
                None => Err(Code::Protocol),
            }
        } else if head.has_pseudo_fields() {
            return Err(Code::Protocol.because("a request has the identifier of an earlier stream"));
        } else {
            Ok(())
        };
        if let Err(code) = outcome {
            self.reset(id, code);
        }
        Ok(())
    }

    fn open(&mut self, opening: Opening, head: Head) -> Result<(), Code> {
        let Opening { stream: id, is_last, depends_on_itself } = opening;
        let is_full = self.settings.streams_max.is_some_and(|max| self.streams.len() >= max as usize);
        let is_ready =
            matches!(self.service.poll_ready(&mut Context::from_waker(Waker::noop())), Poll::Ready(Ok(())));
        if is_full || !is_ready || self.phase == Phase::Draining {
            return Err(Code::RefusedStream);
        }
        let (request, length) = match head.into_request() {
            Ok(request) if !depends_on_itself => request,
            Ok(_) | Err(Fault::Malformed) => return Err(Code::Protocol),
            Err(Fault::TooLarge) => {
                let status = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
                self.output.headers(id, Some(status), &HeaderMap::new(), true);
                return if is_last { Ok(()) } else { Err(Code::NoError) };
            }
        };
        let inbox = Inbox::new(id, Arc::clone(&self.wakes), self.settings.stream_window_bytes, length);
        if is_last {
            inbox.receive(&[], 0, true)?;
        }
        let request = request.map(|()| RequestBody(Arc::clone(&inbox)));
        let call =
            catch_unwind(AssertUnwindSafe(|| self.service.call(request))).map_err(|_| Code::Internal)?;
        inbox.wake_by_ref();
        self.streams.insert(id, Stream::new(inbox, call, self.stream_send_window_bytes));
        Ok(())
    }

    fn data(&mut self, frame: Frame<'_>) -> Result<(), ProtocolError> {
        let (data, frame_bytes) = (frame.unpadded()?, frame.payload.len() as u32);
        let window = self.receive_window_bytes.checked_sub(frame_bytes);
        self.receive_window_bytes =
            window.ok_or(Code::FlowControl.because("DATA exceeds the connection's window"))?;
        let stream = self.streams.get(&frame.stream);
        match stream.map(|stream| stream.inbox.receive(data, frame_bytes, frame.has(flag::END_STREAM))) {
            Some(Ok(())) => return Ok(()),
            Some(Err(code)) => self.reset(frame.stream, code),
            None => {}
        }
        self.released_bytes += frame_bytes;
        Ok(())
    }

    fn window_update(&mut self, frame: Frame<'_>) -> Result<(), ProtocolError> {
        let increment = i64::from(frame::unreserved(frame.exactly()?));
        if frame.stream == 0 {
            self.send_window_bytes += increment;
            if increment == 0 {
                return Err(Code::Protocol.because("a window update of zero"));
            }
            if self.send_window_bytes > WINDOW_BYTES_MAX.into() {
                return Err(Code::FlowControl.because("the connection's window is too large"));
            }
        } else if let Some(stream) = self.streams.get_mut(&frame.stream) {
            if increment == 0 {
                self.reset(frame.stream, Code::Protocol);
            } else if !stream.widen(increment) {
                self.reset(frame.stream, Code::FlowControl);
            }
        }
        Ok(())
    }

    fn peer_settings(&mut self, frame: Frame<'_>) -> Result<(), ProtocolError> {
        if frame.has(flag::ACK) {
            return frame.exactly::<0>().map(drop);
        }
        let (settings, []) = frame.payload.as_chunks::<SETTING_BYTES>() else {
            return Err(Code::FrameSize.because("SETTINGS has a part of a setting"));
        };
        let too_large = Code::FlowControl.because("a stream's window is too large");
        let mut window_bytes = self.stream_send_window_bytes;
        for [high, low, value @ ..] in settings {
            match (u16::from_be_bytes([*high, *low]), u32::from_be_bytes(*value)) {
                (setting::HEADER_TABLE_SIZE, bytes) => self.output.encoder.limit_table(bytes),
                (setting::INITIAL_WINDOW_SIZE, bytes @ ..=WINDOW_BYTES_MAX) => window_bytes = bytes.into(),
                (setting::INITIAL_WINDOW_SIZE, _) => return Err(too_large),
                (setting::ENABLE_PUSH, 2..) => {
                    return Err(Code::Protocol.because("ENABLE_PUSH is not 0 or 1"));
                }
                (setting::MAX_FRAME_SIZE, bytes)
                    if !(PAYLOAD_BYTES_MAX as u32..=FRAME_SIZE_SETTING_MAX).contains(&bytes) =>
                {
                    return Err(Code::Protocol.because("MAX_FRAME_SIZE is out of range"));
                }
                _ => {}
            }
        }
        let change = window_bytes - std::mem::replace(&mut self.stream_send_window_bytes, window_bytes);
        if change != 0 && !self.streams.values_mut().all(|stream| stream.widen(change)) {
            return Err(too_large);
        }
        self.output.frame(kind::SETTINGS, flag::ACK, 0, &[]);
        Ok(())
    }

    fn peer_ping(&mut self, frame: Frame<'_>) -> Result<(), ProtocolError> {
        let payload = frame.exactly()?;
        if !frame.has(flag::ACK) {
            self.pings.receive(payload, &mut self.output);
        } else if payload == pings::SHUTDOWN && self.phase == Phase::Announced {
            self.phase = Phase::Draining;
            self.output.go_away(self.last_stream, Code::NoError, "");
        }
        Ok(())
    }
}

fn depends_on_itself(stream: u32, [dependency @ .., _weight]: &[u8; PRIORITY_BYTES]) -> bool {
    frame::unreserved(*dependency) == stream
}
