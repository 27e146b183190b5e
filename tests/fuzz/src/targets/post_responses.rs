//! The frames of an API server, for the client's connection for small requests.
//!
//! Holds: outcomes and output are the same however the input is cut, and a request is unprocessed, and so sent again, only
//! after RST_STREAM with REFUSED_STREAM or a GOAWAY below its stream.

use keelson_client::Posted;
use keelson_client::seams::Posts;

use super::http2_frames::{expand, frame};
use crate::input::Input;
use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "post-responses",
    rule: "a request is sent again only if the server has not processed it",
    seeds,
    run,
    input_bytes_max: 1024,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

const RST_STREAM: u8 = 3;
const GOAWAY: u8 = 7;
const REFUSED_STREAM: u32 = 7;

/// The outcome of each stream that has one.
type Outcomes = Vec<(u32, Option<Posted>)>;

fn seeds() -> Vec<Vec<u8>> {
    let settings = [frame(4, 0, 0, &[0, 3, 0, 0, 0, 9]), frame(6, 0, 0, &[0; 8])].concat();
    let created = [frame(1, 4, 1, b"\x08\x03201"), frame(0, 1, 1, b"{}")].concat();
    let conflict = [frame(1, 4, 3, b"\x48\x83\x68\x0f\xff"), frame(0, 9, 3, b"\x01{}\0")].concat();
    let refused = [frame(RST_STREAM, 0, 1, &[0, 0, 0, 7]), frame(GOAWAY, 0, 0, &[0, 0, 0, 3, 0, 0, 0, 0])];
    let throttled = frame(1, 5, 1, b"\x08\x03429\x00\x01a\x01b\x75\x82\x64\x02");
    [[created, conflict].concat(), refused.concat(), throttled]
        .map(|frames| [&[5], &settings[..], &frames].concat())
        .into()
}

fn run(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let piece_bytes = 1 + input.below(40);
    let frames = expand(input.rest());
    let (outcomes, output) = converse(&frames, usize::MAX);
    let (cut_outcomes, cut_output) = converse(&frames, piece_bytes);
    assert_eq!((&outcomes, output), (&cut_outcomes, cut_output), "in pieces of {piece_bytes}");
    for (id, _) in outcomes.iter().filter(|(_, outcome)| *outcome == Some(Posted::Unprocessed)) {
        assert!(frames.iter().any(|frame| refuses(frame, *id)), "stream {id} was not refused");
    }
}

fn refuses(frame: &[u8], id: u32) -> bool {
    let Some(number) = frame[9..].first_chunk().copied().map(u32::from_be_bytes) else { return false };
    match frame[3] {
        RST_STREAM => u32::from(frame[8]) == id && number == REFUSED_STREAM,
        GOAWAY => number & (u32::MAX >> 1) < id,
        _ => false,
    }
}

/// Tries a request after each frame, until one is malformed.
fn converse(frames: &[Vec<u8>], piece_bytes: usize) -> (Outcomes, Vec<u8>) {
    let (mut posts, mut requests, mut unused) = (Posts::default(), Vec::new(), Vec::new());
    'frames: for frame in frames {
        for piece in frame.chunks(piece_bytes) {
            unused.extend(piece);
            let Some(used) = posts.receive(&unused) else { break 'frames };
            unused.drain(..used);
        }
        assert!(unused.is_empty(), "a whole frame was left");
        requests.extend(posts.post(b"{}"));
    }
    let outcomes = requests.into_iter().map(|(id, mut outcome)| (id, outcome.try_recv().ok())).collect();
    (outcomes, posts.output().to_vec())
}
