//! The first bytes of a connection: which protocol they are, and the repair of `:authority` in HTTP/2's header blocks.
//!
//! Holds: the verdict about a beginning never changes with the bytes that follow, nor does it wait longer than a preface; the
//! repair gives the same bytes however the stream is cut, keeps its length, and once settled changes nothing.

use keelson_edge::listener::seams::{PREFACE, Repaired, classify};

use crate::input::{Input, noises};
use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "header-blocks",
    rule: "how a connection's bytes are cut changes neither the verdict about them nor their repair",
    seeds,
    run,
    input_bytes_max: 2048,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags, 0, 0, 0, 1], payload].concat()
}

fn seeds() -> Vec<Vec<u8>> {
    let plain = b"\x83\x86\x01\x15http://127.0.0.1:2379";
    // "http://a" in HPACK's Huffman code.
    let huffman = b"\x41\x86\x9d\x29\xae\xe3\x0c\x0f";
    let settings = frame(4, 0, &[]);
    let padded = [&[3][..], &[0; 5], plain, &[0; 3]].concat();
    let mut seeds: Vec<Vec<u8>> = [
        [settings.clone(), frame(1, 4, plain)].concat(),
        [settings.clone(), frame(1, 0, &plain[..9]), frame(9, 4, &plain[9..])].concat(),
        [settings.clone(), frame(1, 4 | 8 | 0x20, &padded), frame(0, 1, b"data")].concat(),
        [settings, frame(1, 4, huffman), frame(1, 4, plain)].concat(),
    ]
    .into_iter()
    .map(|frames| [&[7, 40, 41][..], &frames].concat())
    .collect();
    seeds.push([&[1, 2, 3][..], b"GET /health HTTP/1.1\r\n"].concat());
    seeds.extend(noises());
    seeds
}

fn run(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let cuts = [input.below(64), input.below(256), input.byte() as usize + 64];
    let rest = input.rest();
    let first = [PREFACE.as_slice(), rest].concat();
    verdicts(rest);
    verdicts(&first);
    let mut whole = first.clone();
    let mut repaired = Repaired::default();
    repaired.received(&mut whole);
    assert_eq!(whole.len(), first.len());
    let mut pieces = first.clone();
    let mut other = Repaired::default();
    let mut left = pieces.as_mut_slice();
    for cut in cuts {
        let (piece, behind) = left.split_at_mut(cut.min(left.len()));
        other.received(piece);
        left = behind;
    }
    other.received(left);
    assert_eq!(pieces, whole, "cut at {cuts:?}");
    let mut single = first.clone();
    let mut bytewise = Repaired::default();
    single.chunks_mut(1).for_each(|byte| bytewise.received(byte));
    assert_eq!(single, whole, "byte by byte");
    if repaired.is_settled() {
        let mut later = rest.to_vec();
        repaired.received(&mut later);
        assert_eq!(later, rest, "a settled connection is left alone");
    }
}

fn verdicts(bytes: &[u8]) {
    for (plain, tls) in [(true, false), (false, true), (true, true)] {
        let mut decided = None;
        for end in 0..=bytes.len().min(32) {
            let verdict = classify(&bytes[..end], plain, tls);
            match decided {
                None => decided = (!verdict.is_open()).then_some(verdict),
                // Which refusal it is may depend on how much came.
                Some(before) if before.is_refusal() => assert!(verdict.is_refusal(), "{:?}", &bytes[..end]),
                Some(before) => assert_eq!(before, verdict, "{:?}", &bytes[..end]),
            }
        }
        assert!(decided.is_some() || bytes.len() < PREFACE.len(), "undecided after {} bytes", bytes.len());
    }
}
