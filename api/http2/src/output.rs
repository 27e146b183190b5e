//! The frames that wait for the socket.

use http::{HeaderMap, StatusCode};

use crate::frame::{self, Code, HEAD_BYTES, PAYLOAD_BYTES_MAX, flag, kind};
use crate::hpack::Encoder;

/// Bodies fill the buffer up to here: one system call takes as much, by the usual size of a socket's buffer.
const BODY_BYTES_MAX: usize = 64 << 10;
/// Heads and control frames need no room. From here on nothing is read that would cause more of them.
const BYTES_MAX: usize = 256 << 10;
/// The first piece of memory: responses to some ten small calls.
const BYTES_FIRST: usize = 1 << 10;

#[derive(Debug)]
pub(crate) struct Output {
    bytes: Vec<u8>,
    /// So many of `bytes` have left.
    sent: usize,
    pub(crate) encoder: Encoder,
}

impl Output {
    pub(crate) fn new() -> Self {
        Output { bytes: Vec::new(), sent: 0, encoder: Encoder::new() }
    }

    pub(crate) fn unsent(&self) -> &[u8] {
        &self.bytes[self.sent..]
    }

    pub(crate) fn advance(&mut self, bytes: usize) {
        self.sent += bytes;
        assert!(self.sent <= self.bytes.len(), "more was sent than was given");
        if self.sent == self.bytes.len() {
            (self.bytes, self.sent) = (Vec::new(), 0);
        }
    }

    pub(crate) fn has_room(&self) -> bool {
        self.bytes.len() < BODY_BYTES_MAX
    }

    pub(crate) fn is_overfull(&self) -> bool {
        self.bytes.len() >= BYTES_MAX
    }

    /// Makes room at once for as much of a body as will be taken.
    pub(crate) fn expect(&mut self, body_bytes: usize) {
        let room = (BODY_BYTES_MAX + PAYLOAD_BYTES_MAX).saturating_sub(self.bytes.len());
        if body_bytes > BYTES_FIRST {
            self.bytes.reserve(body_bytes.min(room) + BYTES_FIRST);
        }
    }

    pub(crate) fn frame(&mut self, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
        self.begin().extend_from_slice(&frame::head(payload.len(), kind, flags, stream));
        self.bytes.extend_from_slice(payload);
    }

    pub(crate) fn reset(&mut self, stream: u32, code: Code) {
        self.frame(kind::RST_STREAM, 0, stream, &(code as u32).to_be_bytes());
    }

    pub(crate) fn window_update(&mut self, stream: u32, increment: u32) {
        self.frame(kind::WINDOW_UPDATE, 0, stream, &increment.to_be_bytes());
    }

    pub(crate) fn go_away(&mut self, last_stream: u32, code: Code, text: &str) {
        let payload = [&last_stream.to_be_bytes(), &(code as u32).to_be_bytes(), text.as_bytes()].concat();
        self.frame(kind::GOAWAY, 0, 0, &payload);
    }

    /// The head of a response, or without a status its trailers.
    pub(crate) fn headers(
        &mut self,
        stream: u32,
        status: Option<StatusCode>,
        fields: &HeaderMap,
        is_last: bool,
    ) {
        let start = self.bytes.len();
        self.begin().extend_from_slice(&[0; HEAD_BYTES]);
        self.encoder.encode(status, fields, &mut self.bytes);
        let block = start + HEAD_BYTES;
        let rest = self.bytes.split_off(self.bytes.len().min(block + PAYLOAD_BYTES_MAX));
        let end = |is_end: bool, flag: u8| if is_end { flag } else { 0 };
        let flags = end(is_last, flag::END_STREAM) | end(rest.is_empty(), flag::END_HEADERS);
        let head = frame::head(self.bytes.len() - block, kind::HEADERS, flags, stream);
        self.bytes[start..block].copy_from_slice(&head);
        let mut pieces = rest.chunks(PAYLOAD_BYTES_MAX);
        while let Some(piece) = pieces.next() {
            self.frame(kind::CONTINUATION, end(pieces.len() == 0, flag::END_HEADERS), stream, piece);
        }
    }

    fn begin(&mut self) -> &mut Vec<u8> {
        if self.bytes.capacity() == 0 {
            self.bytes.reserve(BYTES_FIRST);
        }
        &mut self.bytes
    }
}
