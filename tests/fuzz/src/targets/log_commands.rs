//! Entries of the log: the payload, the batch in it, the commands in that.
//!
//! Holds: decoding is total; what is accepted is written again to the same meaning, within the announced size; no part of an
//! accepted command is accepted for a whole one.

use bytes::{BufMut, Bytes, BytesMut};
use keelson_mvcc::codec::{decode, encode, encoded_len_bound};
use keelson_mvcc::{
    Annotation, AuthCommand, Caller, Command, Compare, CompareResult, CompareTarget, DeleteRange, KeyRange,
    Permission, Put, RangeOptions, Txn, TxnOp,
};
use keelson_raftstore::batch::{self, BatchBuilder};
use keelson_raftstore::codec::{decode_payload, encode_payload};
use keelson_raftstore::types::Payload;

use crate::input::noises;
use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "log-commands",
    rule: "an entry of the log is refused, or means exactly what its bytes say",
    seeds,
    run,
    input_bytes_max: 2048,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

fn commands() -> Vec<Command> {
    let put = Put { key: "k".into(), value: "v".into(), lease: -3, ..Put::default() };
    let range = KeyRange { key: "a".into(), end: "\0".into() };
    let compare = Compare {
        range: range.clone(),
        result: CompareResult::Less,
        target: CompareTarget::Value("x".into()),
    };
    let nested =
        Txn { compare: vec![compare.clone()], success: vec![TxnOp::Put(put.clone())], failure: vec![] };
    let txn = Txn {
        compare: vec![compare],
        success: vec![
            TxnOp::Range(RangeOptions { range: range.clone(), limit: 3, ..RangeOptions::default() }),
            TxnOp::Txn(nested),
        ],
        failure: vec![TxnOp::DeleteRange(DeleteRange { range: range.clone(), prev_kv: true })],
    };
    let grant = AuthCommand::RoleGrant { role: "r".into(), permission: Some(Permission { kind: 2, range }) };
    let caller = Caller { user: "alice".into(), auth_revision: 7 };
    vec![
        Command::Put(put),
        Command::Txn(txn.clone()),
        Command::Compact { revision: i64::MAX },
        Command::LeaseGrant { id: 1, ttl_s: -1 },
        Command::LeaseCheckpoint { remaining: vec![(1, 2), (3, 4)], term: Some(9) },
        Command::Auth(grant),
        Command::Auth(AuthCommand::UserAdd { name: "u".into(), password: Some("hash".into()) }),
        Command::Annotated {
            annotation: Annotation::new("note".into(), 1).expect("a short note"),
            command: Box::new(Command::Txn(txn.clone())),
        },
        Command::As { caller, command: Box::new(Command::Txn(txn)) },
    ]
}

/// Whole batches, and commands by themselves behind a zero.
fn seeds() -> Vec<Vec<u8>> {
    let mut builder = BatchBuilder::new(1, 2, 64);
    let mut seeds = noises();
    for command in commands() {
        let mut bytes = vec![0];
        encode(&command, &mut bytes);
        seeds.push(bytes);
        builder.push(encoded_len_bound(&command), |out| encode(&command, out));
    }
    seeds.push([&[1][..], &builder.finish(3).0].concat());
    seeds.push(vec![1, 0]);
    seeds
}

fn run(bytes: &[u8]) {
    let Some((kind, body)) = bytes.split_first() else { return };
    let body = Bytes::copy_from_slice(body);
    if kind % 2 == 0 {
        return command(&body);
    }
    let Ok(payload) = decode_payload(&body) else { return };
    let again = encode_payload(&payload);
    assert_eq!(decode_payload(&again), Ok(payload.clone()));
    let Payload::Normal(whole) = payload else { return };
    assert_eq!(again, body, "a batch is its own payload");
    let Ok((id, parts)) = batch::decode(&whole.0) else { return };
    if !parts.is_empty() && id.sequence > 0 {
        let mut builder = BatchBuilder::new(id.proposer, id.incarnation, body.len());
        parts.iter().for_each(|part| builder.push(part.len(), |out| out.put_slice(part)));
        assert_eq!(builder.finish(id.sequence).0, body, "read and built again");
    }
    parts.iter().for_each(command);
}

fn command(bytes: &Bytes) {
    let Ok(command) = decode(bytes.clone()) else { return };
    let mut again = BytesMut::new();
    encode(&command, &mut again);
    assert!(again.len() <= encoded_len_bound(&command), "{command:?}");
    let again = again.freeze();
    assert_eq!(decode(again.clone()), Ok(command));
    // One prefix is enough for each input; the engine brings all of them.
    let cut = again.iter().fold(0usize, |sum, byte| sum * 31 % 65_521 + usize::from(*byte)) % again.len();
    assert!(decode(again.slice(..cut)).is_err(), "{cut} of {} bytes are a command too", again.len());
}
