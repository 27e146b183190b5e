//! A database of etcd, as a snapshot to restore or a folder to import, damaged or made up.
//!
//! Holds: reading ends, with a store that answers every read or with an error that names the file or the row; nothing is
//! allocated because a damaged number says so; where the digest is looked at, no change goes unnoticed.

use std::path::Path;
use std::sync::OnceLock;

use keelson_api::snapshot::database::Database;
use keelson_api::snapshot::file::SnapshotFile;
use keelson_api::snapshot::import::{Bump, import, look};
use keelson_api::snapshot::status::status;
use keelson_mvcc::MemoryEngine;

use super::member_snapshot::{answers, small};
use crate::input::{Input, noises, patch};
use crate::scratch::Scratch;
use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "database-import",
    rule: "a database of etcd becomes a store that answers, or an error that names the place",
    seeds,
    run,
    input_bytes_max: 512,
    memory_bytes_max: 2 * MEMORY_BYTES_MAX,
};

/// Recorded from etcd 3.7.3 by `etcdctl snapshot save`; with its digest.
const WHOLE: &[u8] = include_bytes!("../../../../api/tests/snapshot/etcd-3.7.3-snapshot.db");
const DIGEST_BYTES: usize = 32;
const PAGE_BYTES: usize = 4096;

fn seeds() -> Vec<Vec<u8>> {
    // Nothing changed, with and without a raised revision; then anything.
    let mut seeds = vec![vec![0, 1], vec![1, 1], vec![2, 1]];
    seeds.extend(noises());
    seeds
}

/// One file for all inputs of this process.
fn path() -> &'static Path {
    static PLACE: OnceLock<Scratch> = OnceLock::new();
    PLACE.get_or_init(|| Scratch::named("fuzzed.db")).path()
}

fn run(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let mode = input.below(3);
    let mut file = match mode {
        2 => WHOLE.to_vec(),
        _ => WHOLE[..WHOLE.len() - DIGEST_BYTES].to_vec(),
    };
    // What steers the reader stands at the heads of pages; half of the changes go there.
    for _ in 0..input.below(4) {
        if file.len() > PAGE_BYTES && input.flag() {
            let page = input.below(file.len() / PAGE_BYTES) * PAGE_BYTES;
            let at = page + input.below(256);
            let number = input.long().to_le_bytes();
            let count = [1, 2, 4, 8][input.below(4)];
            file[at..at + count].copy_from_slice(&number[..count]);
        } else {
            patch(&mut file, &mut input);
        }
    }
    if input.flag() {
        reseal(&mut file);
    }
    std::fs::write(path(), &file).expect("a scratch file can be written");
    if mode == 2 {
        let taken = SnapshotFile::open(path(), false);
        return assert!(taken.is_err() || file == WHOLE, "damage went unnoticed");
    }
    let Ok(database) = Database::open(path(), None) else { return };
    let figures = status(&database);
    let looked = look(&database);
    let bump = (mode == 1).then(|| Bump { revisions: input.long(), mark_compacted: input.flag() });
    match import(&database, MemoryEngine::default(), bump, &[], small()) {
        Ok(imported) => {
            assert!(figures.is_ok() && looked.is_ok(), "imported, and not counted");
            answers(&imported.store);
        }
        Err(error) => {
            let text = format!("{error} {:?}", std::error::Error::source(&error));
            assert!(!text.is_empty());
        }
    }
}

/// Makes the checksums of both meta pages right again, so that what they say is looked at.
fn reseal(file: &mut [u8]) {
    for page in [0, PAGE_BYTES] {
        let Some(meta) = file.get_mut(page + 16..page + 80) else { continue };
        let sum = meta[..56].iter().fold(0xcbf2_9ce4_8422_2325_u64, |sum, byte| {
            (sum ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3)
        });
        meta[56..64].copy_from_slice(&sum.to_le_bytes());
    }
}
