//! The part of HTTP/2 that small POST requests need when only the status of a success is read. It does no IO.
//!
//! # Invariants
//! - Neither side has a table of header fields, so a block is read only as far as its status, or not at all.
//! - A request is written whole and at once, within the server's limits, or declined.
//! - A request counts as unprocessed only if the server says so. Any other without a status ends as lost.
//!
//! Source: RFC 9113, RFC 7541.

use std::time::Duration;

use hashbrown::HashMap;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::response_head::{NO_TABLE, retry_after, status};
use crate::api::Posted;
use crate::client::JSON;
use crate::error::ApiError;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEAD_BYTES: usize = 9;
/// The payload of a frame that every peer takes.
pub(super) const PAYLOAD_BYTES_MAX: usize = 16 << 10;
/// The initial size of all windows.
const DEFAULT_WINDOW: u32 = 65_535;
/// The windows for responses, which are consumed as they arrive.
const RECEIVE_WINDOW: u32 = 1 << 30;
/// The highest stream identifier, and the mask of all numbers of 31 bits.
const ID_MAX: u32 = u32::MAX >> 1;
/// Open streams, if the server allows as many.
const STREAMS_MAX: u32 = 256;
/// Unwritten output at which requests are declined. At twice as much the server asks for replies that it does not read.
const OUTPUT_BYTES_MAX: usize = 1 << 20;
/// The part of an error's body that is kept.
const ERROR_BYTES_MAX: usize = 256 << 10;

/// From so many open requests on, input is read at intervals: this share of the time of a response, within these bounds.
const BUSY_FROM: usize = 8;
const PAUSES_PER_RESPONSE: u32 = 2;
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(50);

// Types of frames.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PUSH_PROMISE: u8 = 5;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

// Flags.
const END_STREAM: u8 = 0x1;
const ACK: u8 = 0x1;
const END_HEADERS: u8 = 0x4;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;

// Settings.
const HEADER_TABLE_SIZE: u8 = 1;
const ENABLE_PUSH: u8 = 2;
const MAX_CONCURRENT_STREAMS: u8 = 3;
const INITIAL_WINDOW_SIZE: u8 = 4;

// Error codes.
const REFUSED_STREAM: u32 = 7;
const CANCEL: u32 = 8;

// Header fields of the static table, whole and by name.
const METHOD_POST: u8 = 0x83;
const SCHEME_HTTPS: u8 = 0x87;
const AUTHORITY: u8 = 1;
const PATH: u8 = 4;
const ACCEPT: u8 = 19;
const AUTHORIZATION: u8 = 23;
const CONTENT_LENGTH: u8 = 28;
const CONTENT_TYPE: u8 = 31;
const USER_AGENT: u8 = 58;

/// A request with a body in JSON.
#[derive(Clone, Copy)]
pub(super) struct Post<'a> {
    pub(super) authority: &'a str,
    /// The path of the server's URL, and that of the request.
    pub(super) path: [&'a str; 2],
    pub(super) user_agent: &'a str,
    pub(super) authorization: Option<&'a [u8]>,
    pub(super) body: &'a [u8],
}

/// Input that breaks the protocol.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Malformed;

/// The state of one connection.
pub(super) struct Session {
    /// Frames to be written.
    pub(super) output: Vec<u8>,
    streams: HashMap<u32, Stream>,
    next_id: u32,
    /// None before the server's settings.
    streams_max: Option<u32>,
    /// The bytes that the server takes on the connection, and on a new stream.
    window: u32,
    stream_window: u32,
    /// Received bytes that the server's window has not got back.
    consumed: u32,
    /// No further request is taken.
    pub(super) is_draining: bool,
    /// A moving average of the time from a request to the end of its response.
    response_time: Duration,
}

struct Stream {
    outcome: oneshot::Sender<Posted>,
    sent: Instant,
    /// The final status.
    status: Option<u16>,
    /// The pause that a 429 asks for.
    pause: Option<Duration>,
    /// The body, unless the status is a success.
    error: Vec<u8>,
}

impl Session {
    pub(super) fn new() -> Session {
        let mut output = PREFACE.to_vec();
        let settings = [(HEADER_TABLE_SIZE, 0), (ENABLE_PUSH, 0), (INITIAL_WINDOW_SIZE, RECEIVE_WINDOW)];
        frame(&mut output, SETTINGS, 0, 0, settings.map(|(name, value)| setting(name, value)).as_flattened());
        frame(&mut output, WINDOW_UPDATE, 0, 0, &(RECEIVE_WINDOW - DEFAULT_WINDOW).to_be_bytes());
        Session {
            output,
            streams: HashMap::new(),
            next_id: 1,
            streams_max: None,
            window: DEFAULT_WINDOW,
            stream_window: DEFAULT_WINDOW,
            consumed: 0,
            is_draining: false,
            response_time: Duration::ZERO,
        }
    }

    /// Writes a request, if there is room; returns its stream, and its outcome unless it is lost.
    pub(super) fn post(&mut self, post: Post<'_>, now: Instant) -> Option<(u32, oneshot::Receiver<Posted>)> {
        let length = u32::try_from(post.body.len()).ok()?;
        if self.is_draining
            || self.streams.len() >= self.streams_max? as usize
            || length > self.window.min(self.stream_window)
            || post.body.len() > PAYLOAD_BYTES_MAX
            || self.output.len() > OUTPUT_BYTES_MAX
        {
            return None;
        }
        let (id, out) = (self.next_id, &mut self.output);
        let start = out.len();
        out.extend_from_slice(&[0; HEAD_BYTES]);
        out.extend((id == 1).then_some(NO_TABLE));
        header_block(out, post);
        let block_bytes = out.len() - start - HEAD_BYTES;
        if block_bytes > PAYLOAD_BYTES_MAX {
            out.truncate(start);
            return None;
        }
        out[start..][..HEAD_BYTES].copy_from_slice(&head(HEADERS, END_HEADERS, id, block_bytes));
        frame(out, DATA, END_STREAM, id, post.body);
        self.window -= length;
        self.next_id += 2;
        self.is_draining = self.next_id > ID_MAX;
        let (outcome, receiver) = oneshot::channel();
        self.streams.insert(id, Stream { outcome, sent: now, status: None, pause: None, error: Vec::new() });
        Some((id, receiver))
    }

    /// Gives up a request, unless it has ended.
    pub(super) fn cancel(&mut self, id: u32) {
        if self.streams.remove(&id).is_some() {
            frame(&mut self.output, RST_STREAM, 0, id, &CANCEL.to_be_bytes());
        }
    }

    pub(super) fn ping(&mut self) {
        frame(&mut self.output, PING, 0, 0, &[0; 8]);
    }

    /// Ends all requests as lost, and takes no more.
    pub(super) fn close(&mut self) {
        self.is_draining = true;
        self.streams.clear();
    }

    /// Whether the connection is of no further use.
    pub(super) fn is_drained(&self) -> bool {
        self.is_draining && self.streams.is_empty()
    }

    /// The time for which input may gather. It is short beside the time that the server takes anyway.
    pub(super) fn pause(&self) -> Option<Duration> {
        let pause = (self.response_time / PAUSES_PER_RESPONSE).min(PAUSE_MAX);
        (self.streams.len() >= BUSY_FROM && pause >= PAUSE_MIN).then_some(pause)
    }

    /// Takes the whole frames at the beginning of the input; returns their size.
    pub(super) fn receive(&mut self, input: &[u8], now: Instant) -> Result<usize, Malformed> {
        let mut rest = input;
        while let Some((&[l0, l1, l2, kind, flags, id @ ..], after)) = rest.split_first_chunk::<HEAD_BYTES>()
        {
            let length = u32::from_be_bytes([0, l0, l1, l2]) as usize;
            if length > PAYLOAD_BYTES_MAX || self.output.len() > 2 * OUTPUT_BYTES_MAX {
                return Err(Malformed);
            }
            let Some((payload, after)) = after.split_at_checked(length) else { break };
            self.on_frame(kind, flags, u32::from_be_bytes(id) & ID_MAX, payload, now).ok_or(Malformed)?;
            rest = after;
        }
        Ok(input.len() - rest.len())
    }

    /// None for a malformed frame.
    fn on_frame(&mut self, kind: u8, flags: u8, id: u32, payload: &[u8], now: Instant) -> Option<()> {
        let number = || payload.first_chunk().copied().map(u32::from_be_bytes);
        match kind {
            DATA | HEADERS => {
                if kind == DATA {
                    self.consume(payload.len());
                }
                if let Some(stream) = self.streams.get_mut(&id) {
                    stream.on_content(kind, content(kind, flags, payload)?)?;
                }
                if flags & END_STREAM != 0 {
                    self.finish(id, now);
                }
            }
            RST_STREAM if number()? == REFUSED_STREAM => {
                self.streams.remove(&id).into_iter().for_each(Stream::refuse);
            }
            RST_STREAM => self.finish(id, now),
            SETTINGS if flags & ACK == 0 => self.on_settings(payload)?,
            PING if flags & ACK == 0 => frame(&mut self.output, PING, ACK, 0, payload),
            GOAWAY => {
                let last = number()? & ID_MAX;
                self.is_draining = true;
                self.streams.extract_if(|id, _| *id > last).for_each(|(_, stream)| stream.refuse());
            }
            WINDOW_UPDATE if id == 0 => self.window = self.window.checked_add(number()? & ID_MAX)?,
            PUSH_PROMISE => return None,
            _ => {}
        }
        Some(())
    }

    fn on_settings(&mut self, payload: &[u8]) -> Option<()> {
        let (settings, []) = payload.as_chunks::<6>() else { return None };
        self.streams_max.get_or_insert(STREAMS_MAX);
        for &[high, low, value @ ..] in settings {
            let value = u32::from_be_bytes(value);
            match [high, low] {
                [0, MAX_CONCURRENT_STREAMS] => self.streams_max = Some(value.min(STREAMS_MAX)),
                [0, INITIAL_WINDOW_SIZE] => self.stream_window = value,
                _ => {}
            }
        }
        frame(&mut self.output, SETTINGS, ACK, 0, &[]);
        Some(())
    }

    fn consume(&mut self, bytes: usize) {
        self.consumed += u32::try_from(bytes).expect("a frame is small");
        if self.consumed >= RECEIVE_WINDOW / 2 {
            frame(&mut self.output, WINDOW_UPDATE, 0, 0, &std::mem::take(&mut self.consumed).to_be_bytes());
        }
    }

    fn finish(&mut self, id: u32, now: Instant) {
        let Some(Stream { outcome, sent, status: Some(status), pause, error }) = self.streams.remove(&id)
        else {
            return;
        };
        self.response_time = (self.response_time * 15 + now.saturating_duration_since(sent)) / 16;
        let result = if is_success(status) { Ok(()) } else { Err(ApiError::from_response(status, &error)) };
        drop(outcome.send(pause.map_or(Posted::Done(result), Posted::Throttled)));
    }
}

impl Stream {
    /// Takes a header block or a part of the body; none if it is out of place.
    fn on_content(&mut self, kind: u8, content: &[u8]) -> Option<()> {
        match (kind, self.status) {
            (HEADERS, None) => {
                self.status = Some(status(content)?).filter(|status| *status >= 200);
                self.pause = (self.status == Some(429)).then(|| retry_after(content)).flatten();
            }
            (DATA, None) => return None,
            (DATA, Some(status)) if !is_success(status) && self.error.len() < ERROR_BYTES_MAX => {
                self.error.extend_from_slice(content);
            }
            _ => {}
        }
        Some(())
    }

    fn refuse(self) {
        drop(self.outcome.send(Posted::Unprocessed));
    }
}

fn is_success(status: u16) -> bool {
    (200..300).contains(&status)
}

fn head(kind: u8, flags: u8, id: u32, length: usize) -> [u8; HEAD_BYTES] {
    let ([.., l0, l1, l2], [i0, i1, i2, i3]) = (length.to_be_bytes(), id.to_be_bytes());
    [l0, l1, l2, kind, flags, i0, i1, i2, i3]
}

fn frame(out: &mut Vec<u8>, kind: u8, flags: u8, id: u32, payload: &[u8]) {
    out.extend_from_slice(&head(kind, flags, id, payload.len()));
    out.extend_from_slice(payload);
}

fn setting(name: u8, value: u32) -> [u8; 6] {
    let [v0, v1, v2, v3] = value.to_be_bytes();
    [0, name, v0, v1, v2, v3]
}

/// A payload without its padding and priority.
fn content(kind: u8, flags: u8, mut payload: &[u8]) -> Option<&[u8]> {
    if flags & PADDED != 0 {
        let (padding, rest) = payload.split_first()?;
        payload = &rest[..rest.len().checked_sub(usize::from(*padding))?];
    }
    if kind == HEADERS && flags & PRIORITY != 0 { payload.get(5..) } else { Some(payload) }
}

fn header_block(out: &mut Vec<u8>, post: Post<'_>) {
    out.extend_from_slice(&[METHOD_POST, SCHEME_HTTPS]);
    field(out, AUTHORITY, &[post.authority.as_bytes()]);
    field(out, PATH, &post.path.map(str::as_bytes));
    field(out, ACCEPT, &[JSON.as_bytes()]);
    field(out, CONTENT_TYPE, &[JSON.as_bytes()]);
    field(out, USER_AGENT, &[post.user_agent.as_bytes()]);
    let length = post.body.len();
    let digits = [10_000, 1000, 100, 10, 1].map(|unit| b'0' + (length / unit % 10) as u8);
    field(out, CONTENT_LENGTH, &[&digits[digits.len() - 1 - length.max(1).ilog10() as usize..]]);
    if let Some(credentials) = post.authorization {
        field(out, AUTHORIZATION, &[credentials]);
    }
}

/// A field that enters no table, with its value in parts. Credentials enter none of a proxy either.
fn field(out: &mut Vec<u8>, name: u8, value: &[&[u8]]) {
    integer(out, if name == AUTHORIZATION { 0x10 } else { 0 }, 0x0f, name.into());
    integer(out, 0, 0x7f, value.iter().map(|part| part.len()).sum());
    value.iter().for_each(|part| out.extend_from_slice(part));
}

/// A number that begins in the bits `mask` of a byte.
fn integer(out: &mut Vec<u8>, flags: u8, mask: u8, number: usize) {
    let Some(mut rest) = number.checked_sub(mask.into()) else { return out.push(flags | number as u8) };
    out.push(flags | mask);
    while rest >= 0x80 {
        out.push(0x80 | rest as u8);
        rest >>= 7;
    }
    out.push(rest as u8);
}

#[cfg(test)]
#[path = "session_test.rs"]
mod tests;
