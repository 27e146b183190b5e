//! The frames of an HTTP/2 client, for a service that sends each request's body back.
//!
//! Holds: the answer is whole frames, the same however the input is cut, and has no DATA while the client allows none; a
//! protocol error is told by GOAWAY.

use std::convert::Infallible;

use http::{HeaderValue, Request, Response};
use keelson_http2::{PREFACE, RequestBody, Session, Settings};

use crate::input::Input;
use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "http2-frames",
    rule: "any frames get whole frames within the windows, however they are cut",
    seeds,
    run,
    input_bytes_max: 2048,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

const DATA: u8 = 0;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const HEAD_BYTES: usize = 9;

/// A frame in short: type, flags, stream and length in a byte each, then the payload.
pub(super) fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    [&[kind, flags, stream, payload.len() as u8], payload].concat()
}

/// Such frames as they are sent.
pub(super) fn expand(mut rest: &[u8]) -> Vec<Vec<u8>> {
    let mut frames = Vec::new();
    while let [kind, flags, stream, length, behind @ ..] = rest {
        let payload;
        (payload, rest) = behind.split_at(behind.len().min(usize::from(*length)));
        frames.push([&[0, 0, payload.len() as u8, *kind, *flags, 0, 0, 0, *stream], payload].concat());
    }
    frames
}

fn seeds() -> Vec<Vec<u8>> {
    let head = b"\x83\x86\x84\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff\x5c\x014";
    let call = [frame(1, 4, 1, head), frame(DATA, 1, 1, b"data")].concat();
    let again = [frame(1, 0, 3, b"\x83\x86"), frame(9, 4, 3, b"\x84\xbf"), frame(1, 5, 3, b"\x40\x01a\x01b")]
        .concat();
    let narrow =
        [frame(4, 0, 0, &[0, 4, 0, 0, 0, 1]), call.clone(), frame(WINDOW_UPDATE, 0, 1, &[0, 0, 0, 2])]
            .concat();
    let control = [frame(1, 4, 1, head), frame(6, 0, 0, &[0; 8]), frame(3, 0, 1, &[0, 0, 0, 8])].concat();
    [[call, again].concat(), narrow, control].map(|frames| [&[5], &frames[..]].concat()).into()
}

fn run(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let piece_bytes = 1 + input.below(40);
    let mut frames = vec![[PREFACE, &[0, 0, 0, 4, 0, 0, 0, 0, 0]].concat()];
    frames.extend(expand(input.rest()));
    let (output, is_broken) = answer(&frames, usize::MAX);
    assert_eq!(answer(&frames, piece_bytes), (output.clone(), is_broken), "in pieces of {piece_bytes}");

    let (mut rest, mut last, mut data_bytes) = (&output[..], 0, 0);
    while let [high, middle, low, kind, ..] = *rest {
        let length = u32::from_be_bytes([0, high, middle, low]) as usize;
        data_bytes += if kind == DATA { length } else { 0 };
        (rest, last) = (&rest[HEAD_BYTES + length..], kind);
    }
    assert!(rest.is_empty());
    assert_eq!(last == GOAWAY, is_broken);
    let is_closed = frames.get(1).is_some_and(|first| first[3..] == [4, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 0]);
    let is_opened = frames.iter().skip(2).any(|frame| matches!(frame[3], 4 | WINDOW_UPDATE));
    assert!(!is_closed || is_opened || data_bytes == 0, "DATA without a window");
}

/// The output, and whether the connection has ended by an error. The streams go on after each frame.
fn answer(frames: &[Vec<u8>], piece_bytes: usize) -> (Vec<u8>, bool) {
    let echo = tower::service_fn(|request: Request<RequestBody>| {
        std::future::ready(Ok::<_, Infallible>(Response::new(request.into_body())))
    });
    let settings = Settings {
        streams_max: Some(8),
        stream_window_bytes: 0,
        connection_window_bytes: 0,
        head_bytes_max: 600,
        date: || HeaderValue::from_static("today"),
    };
    let mut session = Session::new(echo, settings);
    let mut unused = Vec::new();
    for frame in frames {
        for piece in frame.chunks(piece_bytes) {
            unused.extend(piece);
            let Ok(used) = session.receive(&unused) else { return (session.output().to_vec(), true) };
            unused.drain(..used);
        }
        assert!(unused.is_empty(), "a whole frame was left");
        session.advance();
    }
    (session.output().to_vec(), false)
}
