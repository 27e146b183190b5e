//! Frame heads, and the numbers of the protocol.
//!
//! Source: RFC 9113 sections 3.4, 4.1, 6 and 7.

/// The first bytes of a client.
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

pub(crate) const HEAD_BYTES: usize = 9;
/// The payload that every peer accepts. No larger frame is asked for or sent.
pub(crate) const PAYLOAD_BYTES_MAX: usize = 16 << 10;
pub(crate) const WINDOW_BYTES_FIRST: u32 = 65_535;
pub(crate) const WINDOW_BYTES_MAX: u32 = (1 << 31) - 1;
pub(crate) const STREAM_MAX: u32 = (1 << 31) - 1;

pub(crate) mod kind {
    pub(crate) const DATA: u8 = 0;
    pub(crate) const HEADERS: u8 = 1;
    pub(crate) const PRIORITY: u8 = 2;
    pub(crate) const RST_STREAM: u8 = 3;
    pub(crate) const SETTINGS: u8 = 4;
    pub(crate) const PUSH_PROMISE: u8 = 5;
    pub(crate) const PING: u8 = 6;
    pub(crate) const GOAWAY: u8 = 7;
    pub(crate) const WINDOW_UPDATE: u8 = 8;
    pub(crate) const CONTINUATION: u8 = 9;
}

pub(crate) mod flag {
    pub(crate) const ACK: u8 = 1;
    pub(crate) const END_STREAM: u8 = 1;
    pub(crate) const END_HEADERS: u8 = 4;
    pub(crate) const PADDED: u8 = 8;
    pub(crate) const PRIORITY: u8 = 0x20;
}

pub(crate) mod setting {
    pub(crate) const HEADER_TABLE_SIZE: u16 = 1;
    pub(crate) const ENABLE_PUSH: u16 = 2;
    pub(crate) const MAX_CONCURRENT_STREAMS: u16 = 3;
    pub(crate) const INITIAL_WINDOW_SIZE: u16 = 4;
    pub(crate) const MAX_FRAME_SIZE: u16 = 5;
    pub(crate) const MAX_HEADER_LIST_SIZE: u16 = 6;
}

/// The error code of RST_STREAM and GOAWAY.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Code {
    NoError = 0,
    Protocol = 1,
    Internal = 2,
    FlowControl = 3,
    StreamClosed = 5,
    FrameSize = 6,
    RefusedStream = 7,
    Compression = 9,
    EnhanceYourCalm = 11,
}

/// A fault of the peer that ends the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("HTTP/2 connection error: {problem}")]
pub struct ProtocolError {
    pub(crate) code: Code,
    pub(crate) problem: &'static str,
}

impl Code {
    /// The connection error with this code.
    pub(crate) fn because(self, problem: &'static str) -> ProtocolError {
        ProtocolError { code: self, problem }
    }
}

/// A received frame.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Frame<'a> {
    pub(crate) kind: u8,
    flags: u8,
    pub(crate) stream: u32,
    pub(crate) payload: &'a [u8],
}

impl<'a> Frame<'a> {
    /// The frame at the start of `bytes`; `None` until it is whole.
    pub(crate) fn parse(bytes: &'a [u8]) -> Result<Option<Self>, ProtocolError> {
        let Some((head, rest)) = bytes.split_first_chunk::<HEAD_BYTES>() else { return Ok(None) };
        let [high, middle, low, kind, flags, stream @ ..] = *head;
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        if length > PAYLOAD_BYTES_MAX {
            return Err(Code::FrameSize.because("a frame is larger than 16384 bytes"));
        }
        Ok(rest.get(..length).map(|payload| Frame { kind, flags, stream: unreserved(stream), payload }))
    }

    pub(crate) fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    /// The payload of DATA or HEADERS without its padding.
    pub(crate) fn unpadded(&self) -> Result<&'a [u8], ProtocolError> {
        if !self.has(flag::PADDED) {
            return Ok(self.payload);
        }
        let (padding, rest) =
            self.payload.split_first().ok_or(Code::FrameSize.because("a padded frame is empty"))?;
        let length = rest.len().checked_sub(usize::from(*padding));
        Ok(&rest[..length.ok_or(Code::Protocol.because("padding is longer than its frame"))?])
    }

    /// The payload of a frame whose type has one size.
    pub(crate) fn exactly<const N: usize>(&self) -> Result<[u8; N], ProtocolError> {
        self.payload.try_into().map_err(|_| Code::FrameSize.because("a control frame has the wrong size"))
    }
}

/// A stream identifier or window increment without the reserved bit.
pub(crate) fn unreserved(bytes: [u8; 4]) -> u32 {
    u32::from_be_bytes(bytes) & STREAM_MAX
}

/// The head of a frame to send.
pub(crate) fn head(length: usize, kind: u8, flags: u8, stream: u32) -> [u8; HEAD_BYTES] {
    assert!(length <= PAYLOAD_BYTES_MAX, "a frame of {length} bytes");
    let [_, high, middle, low] = (length as u32).to_be_bytes();
    let [a, b, c, d] = stream.to_be_bytes();
    [high, middle, low, kind, flags, a, b, c, d]
}
