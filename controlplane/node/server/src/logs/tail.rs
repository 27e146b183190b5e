//! Finds the last lines of a log by reading it backwards.
//!
//! # Invariants
//! - A line counts once, however many records it has. The kubelet counts records, and so cuts lines of more than 16 KiB.
//! - The cost is that of the lines found, plus one block.
//!
//! Source: k8s.io/cri-client `pkg/logs/tail.go`.

use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;

use super::decoder::{HEADER_BYTES_MAX, Header};

const BLOCK_BYTES: u64 = 32 << 10;

/// The place of the last `lines` lines in a log. A last record without its line feed, which is being written, lies behind it.
///
/// # Errors
/// The log cannot be read.
pub fn last_lines(log: &mut (impl Read + Seek), lines: u64) -> io::Result<Range<u64>> {
    let length = log.seek(SeekFrom::End(0))?;
    // The end of the last whole record, and of the record whose start is sought.
    let mut ends: Option<(u64, u64)> = None;
    let (mut found, mut block, mut block_end) = (0, Vec::new(), length);
    while block_end > 0 {
        let block_start = block_end.saturating_sub(BLOCK_BYTES);
        // With the header of a record that begins at the block's end.
        block.resize(((block_end + HEADER_BYTES_MAX as u64).min(length) - block_start) as usize, 0);
        log.seek(SeekFrom::Start(block_start))?;
        log.read_exact(&mut block)?;
        let line_feeds = memchr::memrchr_iter(b'\n', &block[..(block_end - block_start) as usize]);
        for at in line_feeds.map(|at| at + 1).chain((block_start == 0).then_some(0)) {
            let start = block_start + at as u64;
            let (end, record_end) = *ends.get_or_insert((start, start));
            let is_partial = || Header::parse(&block[at..]).is_some_and(|(header, _)| header.is_partial);
            if start < record_end && (record_end == end || !is_partial()) {
                if found == lines {
                    return Ok(record_end..end);
                }
                found += 1;
            }
            ends = Some((end, start));
        }
        block_end = block_start;
    }
    Ok(0..ends.map_or(0, |(end, _)| end))
}
