//! Requests of clients from their bytes to their effect: decoded, checked, converted, carried through the log, applied.
//!
//! Holds: what the checks let through is applied as the naive model of the store applies it, answer for answer; what the
//! checks refuse is what a naive check refuses; afterwards every read agrees with the model. Revisions are drawn close to
//! the current one, keys are few, transactions nest.

use bytes::Bytes;
use keelson_api::{convert, validate};
use keelson_mvcc::codec;
use keelson_mvcc::{
    Alarm, AlarmKind, Command, MemoryEngine, Outcome, RangeOptions, ReadError, Revision, SortOrder,
    SortTarget,
};
use keelson_proto::etcdserverpb as pb;
use pb::request_op::Request;
use prost::Message;

use super::store::{Driver, Model, everything};
use crate::input::{Input, noises};
use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "transactions",
    rule: "a request is refused by the rules, or has the effect and the answer of the naive model",
    seeds: noises,
    run,
    input_bytes_max: 1024,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

const KEYS: [&[u8]; 8] = [b"a", b"a\0", b"a\0b", b"ab", b"b", b"b/1", b"\xff", b""];
const OPS_MAX: usize = 8;

struct Requests<'a, 'b> {
    input: &'a mut Input<'b>,
    current: Revision,
}

impl Requests<'_, '_> {
    fn key(&mut self) -> Bytes {
        // The empty key is rare: it ends the request.
        match self.input.below(32) {
            31 => Bytes::from_static(KEYS[7]),
            other => Bytes::from_static(KEYS[other % 7]),
        }
    }

    fn end(&mut self) -> Bytes {
        match self.input.below(4) {
            0 | 1 => Bytes::new(),
            2 => Bytes::from_static(b"\0"),
            _ => self.key(),
        }
    }

    fn revision(&mut self) -> Revision {
        match self.input.below(8) {
            0..=4 => 0,
            5 => self.current - self.input.below(6) as i64,
            6 => self.current + 1,
            _ => self.input.long() as i64,
        }
    }

    fn lease(&mut self) -> i64 {
        [0, 0, 0, 7, -9, i64::MAX][self.input.below(6)]
    }

    fn known_lease(&mut self) -> i64 {
        [7, -9, i64::MAX][self.input.below(3)]
    }

    fn put(&mut self) -> pb::PutRequest {
        let value = Bytes::copy_from_slice(self.input.bytes(6));
        let flags = self.input.byte();
        pb::PutRequest {
            key: self.key(),
            lease: self.lease(),
            prev_kv: flags & 1 != 0,
            ignore_value: flags & 0xe == 2,
            ignore_lease: flags & 0x70 == 0x10,
            value: if flags & 0xe == 2 && flags & 0x80 == 0 { Bytes::new() } else { value },
        }
    }

    fn range(&mut self) -> pb::RangeRequest {
        let flags = self.input.byte();
        let bound = |input: &mut Input<'_>| if input.below(4) == 0 { input.below(12) as i64 } else { 0 };
        let (low, high) = (bound(self.input), bound(self.input));
        pb::RangeRequest {
            key: self.key(),
            range_end: self.end(),
            limit: [0, 0, 1, 2, 3, -1, i64::MAX][self.input.below(7)],
            revision: self.revision(),
            // One of both is now and then a number there is not.
            sort_order: self.input.below(32) as i32 % 4 % 3,
            sort_target: self.input.below(64) as i32 % 11 % 6,
            keys_only: flags & 1 != 0,
            count_only: flags & 0xe == 2,
            min_mod_revision: low,
            max_create_revision: high,
            ..Default::default()
        }
    }

    fn delete(&mut self) -> pb::DeleteRangeRequest {
        pb::DeleteRangeRequest { key: self.key(), range_end: self.end(), prev_kv: self.input.flag() }
    }

    fn compare(&mut self) -> pb::Compare {
        use pb::compare::TargetUnion;
        let number = self.input.below(8) as i64;
        let union = match self.input.below(6) {
            0 => TargetUnion::Version(number),
            1 => TargetUnion::CreateRevision(self.current - number),
            2 => TargetUnion::ModRevision(self.current - number),
            3 => TargetUnion::Value(Bytes::copy_from_slice(self.input.bytes(3))),
            _ => TargetUnion::Lease([0, 7, -9][self.input.below(3)]),
        };
        pb::Compare {
            result: self.input.below(5) as i32,
            target: self.input.below(6) as i32,
            key: self.key(),
            range_end: self.end(),
            target_union: (self.input.below(8) > 0).then_some(union),
        }
    }

    fn txn(&mut self, depth: usize) -> pb::TxnRequest {
        let compare = (0..self.input.below(3)).map(|_| self.compare()).collect();
        let success = (0..self.input.below(5)).map(|_| self.op(depth)).collect();
        let failure = (0..self.input.below(4)).map(|_| self.op(depth)).collect();
        pb::TxnRequest { compare, success, failure }
    }

    fn op(&mut self, depth: usize) -> pb::RequestOp {
        let request = match self.input.below(9) {
            0..=2 => Some(Request::RequestPut(self.put())),
            3 | 4 => Some(Request::RequestRange(self.range())),
            5 | 6 => Some(Request::RequestDeleteRange(self.delete())),
            7 if depth < 3 => Some(Request::RequestTxn(self.txn(depth + 1))),
            7 => Some(Request::RequestPut(self.put())),
            _ if self.input.below(16) == 0 => None,
            _ => Some(Request::RequestRange(self.range())),
        };
        pb::RequestOp { request }
    }
}

/// The request as the services would receive it, and the command they make of it; `None` where they refuse it.
fn command(requests: &mut Requests<'_, '_>) -> Option<Command> {
    Some(match requests.input.below(16) {
        0..=2 => {
            let request = travelled(&requests.put());
            validate::put(&request).ok()?;
            Command::Put(convert::put(request))
        }
        3 => {
            let request = travelled(&requests.delete());
            validate::delete_range(&request).ok()?;
            Command::DeleteRange(convert::delete_range(request))
        }
        4..=10 => {
            let request = travelled(&requests.txn(0));
            let checked = validate::txn(&request, OPS_MAX);
            assert_eq!(checked.is_ok(), naive_txn(&request), "{checked:?} {request:?}");
            checked.ok()?;
            Command::Txn(convert::txn(request))
        }
        11 => Command::Compact { revision: requests.revision() },
        // Lease 0 is none: a grant of it gets an id of the server's own.
        12 => Command::LeaseGrant { id: requests.known_lease(), ttl_s: requests.input.long() as i64 },
        13 => Command::LeaseRevoke { id: requests.known_lease(), term: None },
        14 => {
            let kind = if requests.input.flag() { AlarmKind::NoSpace } else { AlarmKind::Corrupt };
            let alarm = Alarm { member: 1, kind };
            if requests.input.below(4) == 0 { Command::AlarmRaise(alarm) } else { Command::AlarmClear(alarm) }
        }
        _ => Command::LeaseCheckpoint { remaining: vec![(requests.known_lease(), 5)], term: None },
    })
}

/// Over the wire and back.
fn travelled<M: Message + Default + PartialEq + std::fmt::Debug>(request: &M) -> M {
    let received = M::decode(Bytes::from(request.encode_to_vec())).expect("what prost wrote");
    assert_eq!(received, *request);
    received
}

fn run(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let mut driver = Driver::open(MemoryEngine::default());
    let mut model = Model::default();
    let mut applied = 0;
    while !input.is_empty() && applied < 40 {
        let mut requests = Requests { input: &mut input, current: model.revision };
        let Some(command) = command(&mut requests) else { continue };
        applied += 1;
        // Through the log.
        let mut written = Vec::new();
        codec::encode(&command, &mut written);
        let command = codec::decode(Bytes::from(written)).expect("what was written");
        let reply = driver.one(command.clone());
        assert_eq!(reply, model.apply(&command, driver.term), "{command:?}");
        if let Ok(Outcome::Txn(txn)) = reply.outcome {
            let header = pb::ResponseHeader { revision: reply.revision, ..Default::default() };
            let response = convert::txn_response(header, txn.clone());
            assert_eq!(response.responses.len(), txn.ops.len());
        }
        if applied % 8 == 0 {
            driver.drop_dead_rows();
        }
    }
    reads(&driver, &model, &mut input);
}

fn reads(driver: &Driver<MemoryEngine>, model: &Model, input: &mut Input<'_>) {
    let view = driver.store.view();
    let mut requests = Requests { input, current: model.revision };
    let request = requests.range();
    if validate::range(&request).is_ok() {
        let options = convert::range(request);
        assert_eq!(view.range(&options), model.range(&options), "{options:?}");
    }
    let all = RangeOptions {
        range: everything(),
        sort_order: SortOrder::Ascend,
        sort_target: SortTarget::Key,
        ..RangeOptions::default()
    };
    assert_eq!(view.range(&all), model.range(&all));
    assert_eq!((view.revision(), view.compacted()), (model.revision, model.mark));
    assert_eq!(view.key_count(), model.now().len() as u64);
    for id in model.leases.keys() {
        assert_eq!(view.lease_keys(*id).expect("the engine works"), model.lease_keys(*id));
    }
    match view.hash_kv(0) {
        Ok(hash) => assert_eq!(hash.hash, model.hash_kv(model.revision)),
        Err(error) => assert!(matches!(error, ReadError::Compacted { .. }), "{error}"),
    }
}

/// The rules for a transaction in the slowest way: every pair of writes of a branch that may both happen.
fn naive_txn(request: &pb::TxnRequest) -> bool {
    sound(request, OPS_MAX) && writes(&request.success).is_some() && writes(&request.failure).is_some()
}

fn sound(request: &pb::TxnRequest, left: usize) -> bool {
    let widest = [request.compare.len(), request.success.len(), request.failure.len()].into_iter().max();
    let widest = widest.expect("three");
    widest <= left
        && request.compare.iter().all(|compare| !compare.key.is_empty())
        && request.success.iter().chain(&request.failure).all(|op| match &op.request {
            Some(Request::RequestPut(put)) => {
                !put.key.is_empty()
                    && (!put.ignore_value || put.value.is_empty())
                    && (!put.ignore_lease || put.lease == 0)
            }
            Some(Request::RequestRange(range)) => {
                !range.key.is_empty()
                    && (0..3).contains(&range.sort_order)
                    && (0..5).contains(&range.sort_target)
            }
            Some(Request::RequestDeleteRange(delete)) => !delete.key.is_empty(),
            Some(Request::RequestTxn(nested)) => sound(nested, left - widest),
            None => false,
        })
}

type Writes = (Vec<Bytes>, Vec<(Bytes, Bytes)>);

/// Keys put and ranges deleted by a branch; `None` where one key would be written twice. A nested transaction's deletions
/// count only for what is checked after it, as in etcd.
fn writes(ops: &[pb::RequestOp]) -> Option<Writes> {
    let (mut puts, mut deletes): Writes = Default::default();
    let hit = |deletes: &[(Bytes, Bytes)], key: &Bytes| {
        deletes.iter().any(|(start, end)| match end.is_empty() {
            true => key == start,
            false => key >= start && key < end,
        })
    };
    for op in ops {
        if let Some(Request::RequestDeleteRange(delete)) = &op.request {
            deletes.push((delete.key.clone(), delete.range_end.clone()));
        }
    }
    for op in ops {
        let Some(Request::RequestTxn(nested)) = &op.request else { continue };
        let (success, failure) = (writes(&nested.success)?, writes(&nested.failure)?);
        let taken = |key: &Bytes| puts.contains(key) || hit(&deletes, key);
        if success.0.iter().chain(&failure.0).any(taken) {
            return None;
        }
        puts.extend(success.0.into_iter().chain(failure.0));
        deletes.extend(success.1.into_iter().chain(failure.1));
    }
    for op in ops {
        let Some(Request::RequestPut(put)) = &op.request else { continue };
        if puts.contains(&put.key) || hit(&deletes, &put.key) {
            return None;
        }
        puts.push(put.key.clone());
    }
    Some((puts, deletes))
}
