//! The log of an etcd that is taken over with its folder.
//!
//! Holds: of a damaged log nothing is taken, or the beginning of what was written; of one whose checksums are right and whose
//! entries are anything (a hostile folder), entries are applied to a store that still answers, or refused by their index.

use std::path::PathBuf;
use std::sync::OnceLock;

use bytes::Bytes;
use keelson_api::snapshot::etcd_log::{EtcdEntry, Tail, read_tail};
use keelson_api::snapshot::replay::replay;
use keelson_mvcc::{MemoryEngine, Store};
use keelson_proto::etcdserverpb as pb;
use prost::Message;

use super::member_snapshot::{answers, small};
use crate::input::{Input, noises, patch};
use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "etcd-log",
    rule: "of a damaged log the beginning is taken, or nothing; hostile entries are refused or applied",
    seeds,
    run,
    input_bytes_max: 2048,
    memory_bytes_max: 2 * MEMORY_BYTES_MAX,
};

/// Recorded from etcd 3.7.3, without the space set aside at its end.
const WHOLE: &[u8] = include_bytes!("../../../../api/tests/snapshot/etcd-3.7.3-folder.wal");
/// What its database holds: everything up to here.
const AFTER: u64 = 4;

const ENTRY: u8 = 2;
const STATE: u8 = 3;

fn seeds() -> Vec<Vec<u8>> {
    let put = pb::PutRequest { key: "k".into(), value: "v".into(), lease: 5, ..Default::default() };
    let txn = pb::TxnRequest {
        success: vec![pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put.clone())) }],
        ..Default::default()
    };
    let field = |tag: u32, message: Vec<u8>| {
        let mut out = Vec::new();
        prost::encoding::encode_key(tag, prost::encoding::WireType::LengthDelimited, &mut out);
        prost::encoding::encode_varint(message.len() as u64, &mut out);
        [out, message].concat()
    };
    let grant = pb::LeaseGrantRequest { ttl: 60, id: 5 };
    let compaction = pb::CompactionRequest { revision: 2, physical: true };
    // Forged: kind, how the entry's numbers run on, length, request.
    let forged = |requests: &[Vec<u8>]| {
        requests.iter().fold(vec![1], |mut out, request| {
            out.extend([ENTRY, 0, 0, request.len() as u8]);
            out.extend(request);
            out
        })
    };
    let mut seeds = vec![
        vec![0, 0],
        forged(&[field(8, grant.encode_to_vec()), field(4, put.encode_to_vec())]),
        forged(&[field(6, txn.encode_to_vec()), field(7, compaction.encode_to_vec())]),
        forged(&[field(1201, b"\x0a\x01r".to_vec()), field(1200, b"\x0a\x01r".to_vec())]),
        vec![1, STATE, 0, 0, 2, 0x18, 9],
    ];
    seeds.extend(noises());
    seeds
}

/// The folder that holds one segment, rewritten for each input.
fn folder() -> &'static PathBuf {
    static PLACE: OnceLock<(tempfile::TempDir, PathBuf)> = OnceLock::new();
    let (_, path) = PLACE.get_or_init(|| {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().to_owned();
        (folder, path)
    });
    path
}

fn read(log: &[u8], after: u64) -> Result<Tail, keelson_api::snapshot::etcd_log::LogError> {
    let segment = folder().join("0000000000000000-0000000000000000.wal");
    std::fs::write(segment, log).expect("a scratch file can be written");
    read_tail(folder(), after)
}

fn run(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    if input.flag() { forged(&mut input) } else { damaged(&mut input) }
}

fn damaged(input: &mut Input<'_>) {
    static EXPECTED: OnceLock<Vec<EtcdEntry>> = OnceLock::new();
    let expected = EXPECTED.get_or_init(|| read(WHOLE, AFTER).expect("an undamaged log").entries);
    let mut log = WHOLE.to_vec();
    let changed = patch(&mut log, input);
    match read(&log, AFTER) {
        Ok(tail) => {
            assert!(expected.starts_with(&tail.entries), "entries that were never written");
            assert!(changed || tail.entries == *expected);
        }
        Err(error) => {
            assert!(changed && error.to_string().contains(folder().to_str().expect("a path")), "{error}")
        }
    }
}

/// Frames with the right checksums around records of the input.
fn forged(input: &mut Input<'_>) {
    let mut log = Vec::new();
    let mut crc = 0;
    let (mut index, mut term) = (1, 1);
    let mut record = |kind: u8, data: &[u8], log: &mut Vec<u8>| {
        crc = crc32c::crc32c_append(crc, data);
        let mut body = vec![8, kind, 16];
        prost::encoding::encode_varint(u64::from(crc), &mut body);
        body.push(26);
        prost::encoding::encode_varint(data.len() as u64, &mut body);
        body.extend(data);
        let padding = (8 - body.len() % 8) % 8;
        let length = body.len() as u64 | if padding > 0 { (0x80 | padding as u64) << 56 } else { 0 };
        log.extend(length.to_le_bytes());
        log.extend(&body);
        log.extend(vec![0; padding]);
    };
    while !input.is_empty() {
        let kind = input.byte() % 8;
        match kind {
            ENTRY => {
                let (steps, terms) = (input.long(), input.long());
                let data = Bytes::copy_from_slice(input.bytes(255));
                // Mostly the next one of the same term.
                index = if steps > 250 { steps } else { index };
                term = if terms > 250 { terms } else { term };
                let entry = EtcdEntry { kind: 0, term, index, data };
                record(kind, &entry.encode_to_vec(), &mut log);
                index = index.wrapping_add(1);
            }
            _ => record(kind, input.bytes(64), &mut log),
        }
    }
    let after = 0;
    let Ok(tail) = read(&log, after) else { return };
    assert!(tail.entries.windows(2).all(|pair| pair[0].index < pair[1].index), "entries follow each other");
    let mut store = Store::open(MemoryEngine::default(), small()).expect("an empty store");
    if let Err(error) = replay(&mut store, &tail.entries) {
        assert!(!error.to_string().is_empty());
    }
    answers(&store);
}
