//! A block whose checksums are right and whose records are anything at all.
//!
//! Holds: "bytes that verify but make no sense are reported, not trusted": opening and `verify` agree, never panic, and
//! take no memory a length field asks for; what opens can be read, written to, and opened again as it was.
//! The checksums are made here, from `wal/DESIGN.md` and not by the log's own code, so both are a check of the other.

use std::sync::OnceLock;

use keelson_wal::{Op, OpenError, ReadError, SimDisk, verify};

use super::log::{IDENTITY, blob, dir, entries, open, segments, stamped_sectors};
use crate::input::{Input, noises};
use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "wal-records",
    rule: "records of a block that verifies are understood or reported, never trusted",
    seeds,
    run,
    input_bytes_max: 2048,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

const SECTOR: usize = 512;
const STAMP: usize = 12;
const PAYLOAD: usize = SECTOR - STAMP;
const BLOCK_HEAD: usize = 20;

/// A small log, and what the next block must know of it.
struct Base {
    disk: SimDisk,
    path: std::path::PathBuf,
    file_salt: u64,
    segment_salt: u64,
    number: u64,
    previous: u32,
    offset: u64,
}

fn base() -> &'static Base {
    static BASE: OnceLock<Base> = OnceLock::new();
    BASE.get_or_init(|| {
        let disk = SimDisk::new(5);
        let (mut wal, _) = open(&disk).expect("a new log");
        wal.write(&[Op::Append(entries(1, 5, 2, 40)), Op::Vote(blob("vote"))]).expect("the disk works");
        drop(wal);
        let path = segments(&disk)[0].clone();
        let content = disk.content(&path).expect("the segment");
        let field = |at: usize| u64::from_le_bytes(content[at..at + 8].try_into().expect("eight bytes"));
        let sectors = stamped_sectors(&content);
        let (last, number) = *sectors.last().expect("a block");
        let (first, _) = *sectors.iter().find(|(_, other)| *other == number).expect("its first sector");
        let first = first as usize;
        Base {
            segment_salt: field(16 + 3 * 8),
            file_salt: field(16 + 4 * 8),
            number: number + 1,
            previous: u32::from_le_bytes(content[first..first + 4].try_into().expect("four bytes")),
            offset: last + SECTOR as u64,
            disk,
            path,
        }
    })
}

/// Records as the log writes them, so that their shapes are known from the start.
fn seeds() -> Vec<Vec<u8>> {
    let entry = |index: u64, term: u64, payload: &[u8]| {
        let mut record = vec![1];
        record.extend((payload.len() as u32).to_le_bytes());
        [index, term, 1].iter().for_each(|number| record.extend(number.to_le_bytes()));
        record.extend(payload);
        record
    };
    let blob =
        |kind: u8, content: &[u8]| [&[kind][..], &(content.len() as u32).to_le_bytes(), content].concat();
    let truncate = |next: u64| [&[3][..], &next.to_le_bytes()].concat();
    let purge = |through: u64| [&[4][..], &2u32.to_le_bytes(), &through.to_le_bytes(), b"at"].concat();
    let mut seeds: Vec<Vec<u8>> = vec![
        [&[0, 1][..], &entry(5, 2, b"next")].concat(),
        [&[0, 2][..], &entry(5, 2, b""), &entry(6, 3, b"more")].concat(),
        [&[0, 1][..], &blob(2, b"vote")].concat(),
        [&[0, 1][..], &blob(5, b"committed")].concat(),
        [&[2, 1][..], &blob(6, &[0; 17])].concat(),
        [&[0, 2][..], &truncate(3), &entry(3, 9, b"again")].concat(),
        [&[0, 2][..], &purge(2), &blob(2, b"v")].concat(),
        [&[0, 1][..], &purge(u64::MAX)].concat(),
        [&[1, 0][..]].concat(),
    ];
    seeds.extend(noises());
    seeds
}

fn run(bytes: &[u8]) {
    let base = base();
    let disk = base.disk.fork();
    let mut input = Input::new(bytes);
    let flags = u32::from(input.byte() & 3);
    let records = u32::from(input.byte());
    let block = block(base, flags, records, input.rest());
    disk.overwrite(&base.path, base.offset, &block);
    let verified = verify(&disk, dir(), Some(IDENTITY));
    let (mut wal, recovered) = match open(&disk) {
        Ok(opened) => opened,
        Err(error) => {
            assert!(matches!(error, OpenError::Damaged { .. } | OpenError::MissingSegment { .. }), "{error}");
            return assert!(verified.is_err(), "verified, and refused: {error}");
        }
    };
    let verified = verified.expect("what can be opened can be verified").expect("there is a log");
    assert_eq!((verified.first_index, verified.last_index), (recovered.first_index, recovered.last_index));
    let range = wal.reader().range();
    let read = match wal.read(range.clone(), 1 << 20) {
        Ok(read) => read,
        Err(ReadError::Damaged { .. }) => Vec::new(),
        Err(other) => panic!("{other}"),
    };
    assert!(read.windows(2).all(|pair| pair[1].index == pair[0].index + 1), "entries follow each other");
    wal.write(&[Op::Vote(blob("after"))]).expect("a log that opened can be written to");
    drop(wal);
    let (wal, again) = open(&disk).expect("and opened again");
    assert_eq!(again.vote, Some(blob("after")));
    assert_eq!(
        (again.purged, again.committed, wal.reader().range()),
        (recovered.purged, recovered.committed, range)
    );
    assert_eq!(again.tail, recovered.tail);
}

/// A block with this body behind the last one of the log.
fn block(base: &Base, flags: u32, records: u32, body: &[u8]) -> Vec<u8> {
    let count = (BLOCK_HEAD + body.len()).div_ceil(PAYLOAD);
    let mut head = Vec::new();
    for field in [body.len() as u32, records, flags, base.previous, 0] {
        head.extend(field.to_le_bytes());
    }
    let content = [&head, body].concat();
    let mut sectors: Vec<[u8; SECTOR]> = content
        .chunks(PAYLOAD)
        .map(|part| {
            let mut sector = [0; SECTOR];
            sector[STAMP..STAMP + part.len()].copy_from_slice(part);
            sector
        })
        .collect();
    assert_eq!(sectors.len(), count);
    let seal = |sector: &mut [u8; SECTOR], at: usize| {
        sector[4..STAMP].copy_from_slice(&base.number.to_le_bytes());
        let place = (base.offset as usize / SECTOR + at) as u32;
        let initial = base.file_salt as u32 ^ (base.file_salt >> 32) as u32 ^ place.wrapping_mul(0x9e37_79b1);
        let mut hasher = crc32fast::Hasher::new_with_initial(initial);
        hasher.update(&sector[4..]);
        let crc = hasher.finalize().to_le_bytes();
        sector[..4].copy_from_slice(&crc);
    };
    for (at, sector) in sectors.iter_mut().enumerate().skip(1) {
        seal(sector, at);
    }
    let mut bind = crc32fast::Hasher::new();
    bind.update(&base.segment_salt.to_le_bytes());
    bind.update(&base.number.to_le_bytes());
    bind.update(&head);
    sectors[1..].iter().for_each(|sector| bind.update(&sector[..4]));
    sectors[0][STAMP + 16..STAMP + 20].copy_from_slice(&bind.finalize().to_le_bytes());
    seal(&mut sectors[0], 0);
    sectors.concat()
}
