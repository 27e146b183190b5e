//! The log file of a container, whose text the container chooses and which a crash may damage.
//!
//! Holds: the text is the same however the file is cut into reads, a limit gives its beginning, and a tail is an end of it that
//! has no more lines than were asked for. Any bytes that a runtime writes as records come back unchanged.

use std::io::Cursor;

use keelson_node_server::logs::{Decoder, Selection, last_lines};

use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "container_logs",
    rule: "a log gives the same text however it is read, and any output comes back unchanged",
    seeds,
    run,
    input_bytes_max: 2048,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

/// The text of a record in the round trip; short, so that lines are cut.
const RECORD_BYTES: usize = 7;

fn seeds() -> Vec<Vec<u8>> {
    let seeds: [&[u8]; 3] = [
        b"2026-01-02T03:04:05.123456789Z stdout F one\n2026-01-02T03:04:06Z stderr F \n",
        b"2026-01-02T03:04:05.1+02:00 stdout P:x \xff\0\n2026-01-02T03:04:05,1-02:00 stdout F b\n2026-01-02T03:04:05Z stdout F c",
        b"{\"log\":\"a\"}\n\n\0\0\0",
    ];
    seeds.map(<[u8]>::to_vec).into()
}

fn decode(log: &[u8], selection: Selection, read_bytes: usize) -> Vec<u8> {
    let (mut decoder, mut text) = (Decoder::new(selection), Vec::new());
    log.chunks(read_bytes).for_each(|piece| decoder.feed(piece, &mut text));
    text
}

fn run(log: &[u8]) {
    let (plain, timed) = (Selection::default(), Selection { timestamps: true, ..Selection::default() });
    let whole = decode(log, timed, usize::MAX);
    for read_bytes in [1, 13] {
        assert_eq!(decode(log, timed, read_bytes), whole, "in reads of {read_bytes}");
    }
    let half = whole.len() / 2;
    assert_eq!(decode(log, Selection { bytes_max: Some(half as u64), ..timed }, 13), whole[..half]);
    for lines in 0..4 {
        let range = last_lines(&mut Cursor::new(log), lines).expect("memory can be read");
        let tail = decode(&log[range.start as usize..range.end as usize], plain, usize::MAX);
        assert!(decode(&log[..range.end as usize], plain, usize::MAX).ends_with(&tail));
        assert!(tail.iter().filter(|byte| **byte == b'\n').count() as u64 <= lines);
    }

    let mut records = Vec::new();
    for piece in log.split_inclusive(|byte| *byte == b'\n').flat_map(|line| line.chunks(RECORD_BYTES)) {
        let (tag, text) = piece.strip_suffix(b"\n").map_or((b"P ", piece), |text| (b"F ", text));
        records.extend([b"2026-01-02T03:04:05Z stdout ", &tag[..], text, b"\n"].concat());
    }
    assert_eq!(decode(&records, plain, 13), log);
}
