//! As much of SPDY/3.1 as a client of kubelets and container runtimes needs.
//!
//! There is no flow control: neither kubelets nor their clients have any, and a window that is never updated would stall a stream
//! after 64 KiB.
//!
//! # Invariants
//! - At most one chunk of a frame is buffered, whatever length it declares.
//! - Reply headers are ignored and not decompressed.
//!
//! Source: the draft SPDY/3.1, sections 2.2 to 2.6; github.com/moby/spdystream.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use flate2::{Compress, Compression, FlushCompress, Status};
use tokio::io::{AsyncRead, AsyncReadExt};

/// Version 3 with the bit of control frames.
const CONTROL: u16 = 0x8003;
const SYN_STREAM: u16 = 1;
const SYN_REPLY: u16 = 2;
const RST_STREAM: u16 = 3;
const PING: u16 = 6;
const GOAWAY: u16 = 7;
const FIN: u8 = 1;
const HEAD_BYTES: usize = 8;
/// Only the first bytes of a control frame matter.
const BODY_BYTES: usize = 4;
/// The size of a read.
const PIECE_BYTES: usize = 32 << 10;
/// A frame's length has 24 bits; shorter ones let others in between.
const DATA_BYTES_MAX: usize = 1 << 20;

/// A frame from the backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Frame {
    /// `SYN_REPLY`: a stream is accepted.
    Reply(u32),
    /// Some bytes of a stream, and whether they are its last.
    Data { stream: u32, bytes: Bytes, last: bool },
    /// `RST_STREAM`.
    Reset(u32),
    /// A ping, or its echo.
    Ping(u32),
    /// `GOAWAY`: no more streams are accepted.
    GoAway,
}

/// Frames from their bytes.
#[derive(Debug, Default)]
struct Decoder {
    buffer: BytesMut,
    /// Bytes of the current frame still to discard.
    skipped: usize,
    /// The stream whose bytes come, how many are left, and whether it ends with them.
    data: Option<(u32, usize, bool)>,
}

impl Decoder {
    /// The next frame, or piece of one, if it is there.
    fn next(&mut self) -> Option<Frame> {
        loop {
            let skipped = self.skipped.min(self.buffer.len());
            self.buffer.advance(skipped);
            self.skipped -= skipped;
            if self.skipped > 0 {
                return None;
            }
            if let Some(frame) = self.piece() {
                return Some(frame);
            }
            if self.data.is_some() || self.buffer.len() < HEAD_BYTES {
                return None;
            }
            let mut head = &self.buffer[..HEAD_BYTES];
            let (first, rest) = (head.get_u32(), head.get_u32());
            let (flags, length) = ((rest >> 24) as u8, (rest & 0xff_ffff) as usize);
            if first >> 31 == 0 {
                self.buffer.advance(HEAD_BYTES);
                self.data = Some((first, length, flags & FIN != 0));
                continue;
            }
            let needed = HEAD_BYTES + length.min(BODY_BYTES);
            if self.buffer.len() < needed {
                return None;
            }
            let mut body = self.buffer[HEAD_BYTES..needed].to_vec();
            body.resize(BODY_BYTES, 0);
            let number = body.as_slice().get_u32() & 0x7fff_ffff;
            self.skipped = HEAD_BYTES + length;
            match first as u16 {
                SYN_REPLY => return Some(Frame::Reply(number)),
                RST_STREAM => return Some(Frame::Reset(number)),
                PING => return Some(Frame::Ping(body.as_slice().get_u32())),
                GOAWAY => return Some(Frame::GoAway),
                _ => {}
            }
        }
    }

    /// The buffered part of a data frame.
    fn piece(&mut self) -> Option<Frame> {
        let (stream, left, fin) = self.data?;
        if self.buffer.is_empty() && left > 0 {
            return None;
        }
        let bytes = self.buffer.split_to(left.min(self.buffer.len())).freeze();
        let left = left - bytes.len();
        self.data = Some((stream, left, fin)).filter(|_| left > 0);
        Some(Frame::Data { stream, bytes, last: fin && left == 0 })
    }
}

/// A reader of frames.
#[derive(Debug)]
pub(crate) struct Frames<R> {
    from: R,
    decoder: Decoder,
}

impl<R: AsyncRead + Unpin> Frames<R> {
    pub(crate) fn new(from: R) -> Frames<R> {
        Frames { from, decoder: Decoder::default() }
    }

    /// The next frame; none once there are no more.
    pub(crate) async fn next(&mut self) -> Option<Frame> {
        loop {
            if let Some(frame) = self.decoder.next() {
                return Some(frame);
            }
            self.decoder.buffer.reserve(PIECE_BYTES);
            match self.from.read_buf(&mut self.decoder.buffer).await {
                Ok(0) | Err(_) => return None,
                Ok(_) => {}
            }
        }
    }
}

/// `SYN_STREAM` frames, each with one header. All headers share one zlib stream.
pub(crate) fn open(streams: impl IntoIterator<Item = (u32, &'static str, &'static str)>) -> Vec<u8> {
    let mut compressor = Compress::new(Compression::fast(), true);
    let mut frames = Vec::new();
    for (stream, name, value) in streams {
        let mut headers = Vec::new();
        headers.put_u32(1);
        for text in [name, value] {
            headers.put_u32(text.len() as u32);
            headers.put_slice(text.as_bytes());
        }
        let compressed = compress(&mut compressor, &headers);
        frames.put_u16(CONTROL);
        frames.put_u16(SYN_STREAM);
        frames.put_u32(compressed.len() as u32 + 10);
        frames.put_u32(stream);
        // No other stream it belongs to, no priority, no certificate.
        frames.put_slice(&[0; 6]);
        frames.put_slice(&compressed);
    }
    frames
}

/// Compresses with a sync flush, so that the reader can decode the result without further input.
fn compress(compressor: &mut Compress, text: &[u8]) -> Vec<u8> {
    let mut compressed = Vec::with_capacity(2 * text.len() + 64);
    let status = compressor.compress_vec(text, &mut compressed, FlushCompress::Sync);
    debug_assert!(matches!(status, Ok(Status::Ok)) && compressed.len() < compressed.capacity());
    compressed
}

/// Bytes of a stream; `last` ends it.
pub(crate) fn data(stream: u32, bytes: &[u8], last: bool) -> Vec<u8> {
    let mut frames = Vec::with_capacity(bytes.len() + HEAD_BYTES);
    let mut chunks = bytes.chunks(DATA_BYTES_MAX).peekable();
    let mut put = |chunk: &[u8], fin: bool| {
        frames.put_u32(stream);
        frames.put_u32(u32::from(fin) << 24 | chunk.len() as u32);
        frames.put_slice(chunk);
    };
    if bytes.is_empty() {
        put(&[], last);
    }
    while let Some(chunk) = chunks.next() {
        put(chunk, last && chunks.peek().is_none());
    }
    frames
}

/// A `PING` frame.
pub(crate) fn ping(number: u32) -> Vec<u8> {
    let mut frame = Vec::with_capacity(12);
    frame.put_u16(CONTROL);
    frame.put_u16(PING);
    frame.put_u32(4);
    frame.put_u32(number);
    frame
}

#[cfg(test)]
mod tests {
    use super::*;

    fn control(kind: u16, body: &[u8]) -> Vec<u8> {
        let mut frame = Vec::new();
        frame.put_u16(CONTROL);
        frame.put_u16(kind);
        frame.put_u32(body.len() as u32);
        frame.put_slice(body);
        frame
    }

    #[test]
    fn frames_are_read_however_they_are_cut() {
        let mut sent = control(SYN_REPLY, &[0, 0, 0, 1, 9, 9, 9]);
        sent.extend(control(4, &[0; 20]));
        sent.extend(data(3, b"hello", true));
        sent.extend(ping(2));
        sent.extend(control(RST_STREAM, &[0, 0, 0, 5, 0, 0, 0, 5]));
        sent.extend(control(GOAWAY, &[0; 8]));
        for size in [1, 3, 7, 1000] {
            let (mut decoder, mut found, mut text) = (Decoder::default(), Vec::new(), Vec::new());
            for chunk in sent.chunks(size) {
                decoder.buffer.extend_from_slice(chunk);
                while let Some(frame) = decoder.next() {
                    match frame {
                        Frame::Data { stream: 3, bytes, last } => {
                            text.extend_from_slice(&bytes);
                            assert_eq!(last, text.len() == 5);
                        }
                        frame => found.push(frame),
                    }
                }
            }
            assert_eq!(text, b"hello", "in pieces of {size}");
            assert_eq!(found, [Frame::Reply(1), Frame::Ping(2), Frame::Reset(5), Frame::GoAway]);
        }
    }

    #[test]
    fn long_data_goes_in_several_frames_and_the_last_one_ends_it() {
        let mut decoder = Decoder::default();
        decoder.buffer.extend_from_slice(&data(1, &vec![7; DATA_BYTES_MAX + 1], true));
        let frames: Vec<_> = std::iter::from_fn(|| decoder.next()).collect();
        let [Frame::Data { last: false, .. }, Frame::Data { bytes, last: true, .. }] = frames.as_slice()
        else {
            panic!("{} frames", frames.len());
        };
        assert_eq!(bytes.len(), 1);
    }
}
