//! The exact answer to frames that no library would send, and what a session holds back.
//!
//! Source: RFC 9113 for the error codes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use http_body::Frame;
use http_body_util::StreamBody;
use keelson_http2::{PREFACE, Session};
use tower::Service;

use super::*;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS_FRAME: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const CONTINUATION: u8 = 9;

/// POST, http, and the path `/`, from the static table.
const ROOT: &[u8] = b"\x83\x86\x84";
const NEVER: &[u8] = b"\x83\x86\x04\x06/never";

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

fn open(stream: u32, block: &[u8]) -> Vec<u8> {
    frame(HEADERS, 4, stream, block)
}

fn greeted<S>(service: S, settings: Settings) -> Session<S, AnyBody>
where
    S: Service<Request<RequestBody>, Response = Response<AnyBody>>,
{
    let mut session = Session::new(service, settings);
    answers(&mut session, &[PREFACE, &frame(SETTINGS_FRAME, 0, 0, &[])].concat());
    session
}

/// The type, stream and payload of each frame that `input` causes.
fn answers<S>(session: &mut Session<S, AnyBody>, input: &[u8]) -> Vec<(u8, u32, Vec<u8>)>
where
    S: Service<Request<RequestBody>, Response = Response<AnyBody>>,
{
    if session.receive(input).is_ok() {
        session.advance();
    }
    let (mut frames, mut rest) = (Vec::new(), session.output());
    while let [high, middle, low, kind, _, a, b, c, d, behind @ ..] = rest {
        let payload;
        (payload, rest) = behind.split_at(u32::from_be_bytes([0, *high, *middle, *low]) as usize);
        frames.push((*kind, u32::from_be_bytes([*a, *b, *c, *d]), payload.to_vec()));
    }
    session.sent(session.output().len());
    frames
}

#[test]
fn faults_end_their_stream_or_connection_with_the_code_of_the_rfc() {
    let with = |field: &[u8]| open(1, &[ROOT, field].concat());
    let after = |second: Vec<u8>| [open(1, NEVER), second].concat();
    let full = |stream| frame(DATA, 0, stream, &[0; 16_384]);
    let flood = [1, 3, 5, 7, 9].map(|stream| [open(stream, NEVER), full(stream).repeat(4)].concat()).concat();
    let endless = [frame(HEADERS, 0, 1, &[]), frame(CONTINUATION, 0, 1, &[0; 16_384]).repeat(10)].concat();
    let cases = [
        ("an even stream", open(2, ROOT), GOAWAY, 1),
        ("an earlier stream", [open(3, NEVER), open(1, ROOT)].concat(), GOAWAY, 1),
        ("DATA on an idle stream", frame(DATA, 0, 1, b"x"), GOAWAY, 1),
        ("a frame too large", after(frame(DATA, 0, 1, &[0; 16_385])), GOAWAY, 6),
        ("too much padding", after(frame(DATA, 8, 1, &[2, 0])), GOAWAY, 1),
        (
            "an interrupted block",
            [frame(HEADERS, 0, 1, ROOT), frame(PING, 0, 0, &[0; 8])].concat(),
            GOAWAY,
            1,
        ),
        ("an endless block", endless, GOAWAY, 11),
        ("an index beyond the table", with(b"\xbe"), GOAWAY, 9),
        ("a table too large", open(1, b"\x3f\xe2\x1f"), GOAWAY, 9),
        ("a late size update", with(b"\x20"), GOAWAY, 9),
        ("a short PING", frame(PING, 0, 0, &[0; 7]), GOAWAY, 6),
        ("a window too large", frame(WINDOW_UPDATE, 0, 0, &[0x7f, 0xff, 0xff, 0xff]), GOAWAY, 3),
        ("more than the connection's window", flood, GOAWAY, 3),
        ("more than the stream's window", after(full(1).repeat(5)), RST_STREAM, 3),
        ("DATA after the end", after([frame(DATA, 1, 1, b""), full(1)].concat()), RST_STREAM, 5),
        ("an upper-case name", with(b"\0\x01A\0"), RST_STREAM, 1),
        ("a field of HTTP/1.1", with(b"\0\x07upgrade\0"), RST_STREAM, 1),
        ("a line end in a value", with(b"\0\x01a\x01\n"), RST_STREAM, 1),
        ("a line end in the authority", with(b"\x01\x01\n"), RST_STREAM, 1),
        ("two paths", with(b"\x84"), RST_STREAM, 1),
        ("no path", open(1, b"\x83\x86"), RST_STREAM, 1),
        ("a short body", [with(b"\x0f\x0d\x012"), frame(DATA, 1, 1, b"x")].concat(), RST_STREAM, 1),
        ("a stream too many", [1, 3, 5, 7, 9, 11].map(|stream| open(stream, NEVER)).concat(), RST_STREAM, 7),
    ];
    for (what, input, kind, code) in cases {
        let mut session = greeted(tower::service_fn(echo), Settings { streams_max: Some(5), ..SETTINGS });
        let first = answers(&mut session, &input).into_iter().next().expect(what);
        assert_eq!((first.0, first.2[if kind == GOAWAY { 7 } else { 3 }]), (kind, code), "{what}");
    }
}

#[test]
fn only_a_ping_after_data_waits_and_it_goes_with_the_next_response() {
    let mut session = greeted(tower::service_fn(echo), SETTINGS);
    let (ping, ack) = (frame(PING, 0, 0, &[5; 8]), (PING, 0, vec![5; 8]));
    let call = |stream| [open(stream, ROOT), frame(DATA, 1, stream, b"x")].concat();
    assert_eq!(answers(&mut session, &ping), std::slice::from_ref(&ack));
    answers(&mut session, &call(1));
    assert_eq!(answers(&mut session, &ping), []);
    assert_eq!(session.held_ping(), Some(2));
    assert_eq!(answers(&mut session, &call(3)).last(), Some(&ack));
    assert_eq!(answers(&mut session, &ping.repeat(2)), [ack.clone(), ack]);
    assert_eq!(session.held_ping(), None);
}

#[test]
fn endless_bodies_take_turns_and_are_polled_no_further_than_the_peer_reads() {
    let polls = Arc::new(AtomicUsize::new(0));
    let endless = tower::service_fn(|_| {
        let polls = Arc::clone(&polls);
        let frames = futures::stream::repeat_with(move || {
            polls.fetch_add(1, Ordering::Relaxed);
            Ok(Frame::data(Bytes::from_static(&[0; 10_000])))
        });
        async { Ok::<_, Infallible>(Response::new(StreamBody::new(frames).boxed_unsync())) }
    });
    let mut session = greeted(endless, SETTINGS);
    let wide = frame(SETTINGS_FRAME, 0, 0, &[0, 4, 0x10, 0, 0, 0]);
    let frames = answers(&mut session, &[wide, open(1, ROOT), open(3, ROOT)].concat());
    let data = |frames: &[(u8, u32, Vec<u8>)], stream| -> usize {
        frames.iter().filter(|it| (it.0, it.1) == (DATA, stream)).map(|it| it.2.len()).sum()
    };
    assert_eq!((data(&frames, 1), data(&frames, 3)), (65_535, 0), "the connection's first window");
    let mut frames = answers(&mut session, &frame(WINDOW_UPDATE, 0, 0, &[0x10, 0, 0, 0]));
    frames.extend((0..9).flat_map(|_| answers(&mut session, &[])));
    assert!(data(&frames, 1).abs_diff(data(&frames, 3)) < 80_000 && data(&frames, 3) > 250_000);
    let before = polls.load(Ordering::Relaxed);
    (0..100).for_each(|_| session.advance());
    assert!(polls.load(Ordering::Relaxed) - before <= 8, "nothing was sent meanwhile");
}

#[test]
fn a_peer_that_has_its_streams_reset_without_end_loses_its_connection() {
    let mut session = greeted(tower::service_fn(echo), SETTINGS);
    let mut provoke = |number: u32| {
        let stream = 2 * number + 1;
        answers(&mut session, &[open(stream, NEVER), frame(WINDOW_UPDATE, 0, stream, &[0; 4])].concat())
            .pop()
            .unwrap()
    };
    assert!((0..1024).all(|number| provoke(number).0 == RST_STREAM));
    let (kind, _, payload) = provoke(1024);
    assert_eq!((kind, payload[7]), (GOAWAY, 11));
}

#[test]
fn the_authority_of_etcds_client_3_5_0_is_served() {
    // `#initially=[127.0.0.1:2379]` in the Huffman code, and then from the table.
    const LITERAL: &[u8] = b"A\x96\xff\xa3Td\x98tQ\xea\x0f\xfd\x84N\xae\x05\xc0\xb8n\t\x97_\xff\xe7";
    let mut session = greeted(tower::service_fn(echo), SETTINGS);
    for (stream, authority) in [(1, LITERAL), (3, b"\xbe")] {
        assert_eq!(answers(&mut session, &open(stream, &[ROOT, authority].concat()))[0].0, HEADERS);
    }
}
