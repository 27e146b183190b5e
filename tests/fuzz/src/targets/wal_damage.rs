//! The log on a damaged disk: bits, sectors, files.
//!
//! Holds: opening refuses with a name for what is wrong, or gives exactly what the log held after some write: never an entry
//! that was not written, never one out of order, never one that a later write had replaced. `verify` says what opening
//! does. Source: `wal/DESIGN.md`.

use std::path::PathBuf;
use std::sync::OnceLock;

use keelson_wal::{Op, OpenError, SimDisk, verify};

use super::log::{IDENTITY, Model, blob, dir, entries, observe, open, segments};
use crate::input::{Input, noises};
use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "wal-damage",
    rule: "a damaged log is refused, or holds what it held after one of its writes",
    seeds: noises,
    run,
    input_bytes_max: 512,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

const SECTOR: u64 = 512;

struct Base {
    disk: SimDisk,
    files: Vec<PathBuf>,
    /// What the log held after each write.
    states: Vec<Model>,
}

/// Several segments, the last ones recycled, with every kind of operation; closed without a seal.
fn base() -> &'static Base {
    static BASE: OnceLock<Base> = OnceLock::new();
    BASE.get_or_init(|| {
        let disk = SimDisk::new(3);
        let (mut wal, _) = open(&disk).expect("a new log");
        let mut states = vec![Model::default()];
        let mut write = |wal: &mut keelson_wal::Wal<SimDisk>, ops: &[Op]| {
            wal.write(ops).expect("the disk works");
            states.push(states.last().expect("the first one").after(ops));
        };
        let mut next = 1;
        for step in 1..70 {
            write(&mut wal, &[Op::Append(entries(next, next + 1, 1, 700))]);
            next += 1;
            match step % 16 {
                3 => write(&mut wal, &[Op::Vote(blob(format!("vote {step}")))]),
                9 => {
                    write(
                        &mut wal,
                        &[Op::Append(entries(next, next + 2, 1, 1600)), Op::Committed(blob("c"))],
                    );
                    next += 2;
                }
                10 => {
                    next -= 2;
                    write(&mut wal, &[Op::Truncate { after: Some(next - 1) }, Op::Vote(blob("t"))]);
                }
                15 if step < 60 => {
                    let through = next - 8;
                    write(&mut wal, &[Op::Purge { through, position: blob("p") }, Op::Vote(blob("w"))]);
                }
                _ => {}
            }
            wal.prepare().expect("the disk works");
        }
        drop(wal);
        let files = segments(&disk);
        assert!(files.len() > 3, "several segments");
        Base { disk, files, states }
    })
}

fn run(bytes: &[u8]) {
    let base = base();
    let disk = base.disk.fork();
    let mut input = Input::new(bytes);
    for _ in 0..=input.below(3) {
        damage(&disk, &base.files, &mut input);
    }
    let verified = verify(&disk, dir(), Some(IDENTITY));
    match open(&disk) {
        Ok((wal, recovered)) => {
            let verified = verified.expect("what can be opened can be verified");
            assert_eq!(verified.is_none(), recovered.fresh);
            let found = observe(&wal, &recovered);
            assert!(base.states.contains(&found), "a log that never was: {found:?}");
        }
        Err(
            error @ (OpenError::Damaged { .. }
            | OpenError::MissingSegment { .. }
            | OpenError::UnknownVersion { .. }),
        ) => {
            assert!(verified.is_err(), "verified, and refused: {error}");
            assert!(error.to_string().contains("/log"), "{error}");
        }
        Err(other) => panic!("{other}"),
    }
}

fn damage(disk: &SimDisk, files: &[PathBuf], input: &mut Input<'_>) {
    let path = input.pick(files);
    let Some(content) = disk.content(path).filter(|content| content.len() as u64 > SECTOR) else { return };
    let length = content.len() as u64;
    let at = input.number() as u64 % length;
    let sector = at / SECTOR * SECTOR;
    match input.below(7) {
        0 => disk.flip_bit(path, at, input.byte()),
        1 => {
            let piece = input.bytes(64);
            let count = piece.len().min((length - at) as usize);
            disk.overwrite(path, at, &piece[..count]);
        }
        2 => {
            let from = input.pick(files);
            let Some(source) = disk.content(from) else { return };
            let from_at =
                input.number() * SECTOR as usize % source.len().max(1) / SECTOR as usize * SECTOR as usize;
            if let Some(piece) = source.get(from_at..from_at + SECTOR as usize) {
                let count = piece.len().min((length - sector) as usize);
                disk.overwrite(path, sector, &piece[..count]);
            }
        }
        3 => {
            let count = (input.below(8) as u64 * SECTOR).min(length - sector);
            disk.overwrite(path, sector, &vec![0; count as usize]);
        }
        4 => disk.shorten(path, at),
        5 => disk.lose_file(path),
        _ => {
            let fill = input.byte();
            let count = (input.below(8) as u64 * SECTOR).min(length - sector);
            disk.overwrite(path, sector, &vec![fill; count as usize]);
        }
    }
}
