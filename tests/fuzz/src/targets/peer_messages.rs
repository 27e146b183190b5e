//! Messages of other members, and of whoever reaches the peer port.
//!
//! Holds: decoding is total; what is accepted is written again byte for byte (a message with a membership, whose ids may come
//! in any order: to the same meaning), so no two members can understand one message differently.

use bytes::{Bytes, BytesMut};
use keelson_api::seams;
use keelson_raftstore::codec::{self, MembershipRow};
use keelson_raftstore::net::message::*;
use keelson_raftstore::types::{Batch, Entry, LeaderId, LogId, Payload, Types, Vote};
use keelson_raftstore::wire::Reader;
use openraft::raft::{AppendEntriesRequest, VoteRequest, VoteResponse};
use openraft_rt_tokio::TokioRuntime;

use crate::input::noises;
use crate::{MEMORY_BYTES_MAX, Target};

type C = Types<TokioRuntime>;

pub const TARGET: Target = Target {
    name: "peer-messages",
    rule: "a message between members is refused, or means exactly what its bytes say",
    seeds,
    run,
    input_bytes_max: 2048,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

/// One message of each kind, behind the byte that says which.
fn seeds() -> Vec<Vec<u8>> {
    let envelope = Envelope { cluster: 7, from: 1, to: 2 };
    let vote = Vote { leader_id: LeaderId { term: 3, voted_for: 1 }, committed: true };
    let log_id = LogId::new_term_index(3, 9);
    let entries = vec![
        Entry { log_id, payload: Payload::Blank },
        Entry {
            log_id: LogId::new_term_index(3, 10),
            payload: Payload::Normal(Batch(Bytes::from_static(b"\x01rest"))),
        },
    ];
    let append = AppendEntriesRequest::<C> { vote, prev_log_id: Some(log_id), entries, leader_commit: None };
    let part = |write: &dyn Fn(&mut BytesMut)| {
        let mut out = BytesMut::new();
        write(&mut out);
        out.to_vec()
    };
    let urls = vec!["http://127.0.0.1:2380".to_owned()];
    let update = MemberChange::Update { id: 4, peer_urls: urls };
    let bodies: Vec<(u8, Vec<u8>)> = vec![
        (0, append_request(begin(envelope, Kind::Append), &append).into_bytes().to_vec()),
        (0, begin(envelope, Kind::Heartbeat).to_vec()),
        (1, answer(Err(Refusal::Cluster { ours: 1, theirs: 2 })).to_vec()),
        (1, answer(Err(Refusal::Handler("why".into()))).to_vec()),
        (2, append_request(BytesMut::new(), &append).into_bytes().to_vec()),
        (3, part(&|out| put_append_result::<C>(out, &Ok(Some(log_id))))),
        (4, part(&|out| put_vote_request(out, &VoteRequest::<C>::new(vote, Some(log_id))))),
        (5, part(&|out| put_vote_response(out, &VoteResponse::<C>::new(vote, None, true)))),
        (8, part(&|out| Forwarded::Applied(log_id).put(out))),
        (9, part(&|out| update.put(out))),
        (10, part(&|out| put_member_result(out, &Ok(log_id)))),
        (11, part(&|out| put_snapshot_head(out, &vote, &log_id, &MembershipRow::default()))),
        (12, codec::encode_vote(&vote).to_vec()),
        (12, codec::encode_log_id(&log_id).to_vec()),
        (12, MembershipRow::default().encode().to_vec()),
        (13, vec![1, 0, 0, 0, 0, 0, 0, 0, 9]),
    ];
    let mut seeds: Vec<_> = bodies.into_iter().map(|(kind, body)| [&[kind][..], &body].concat()).collect();
    seeds.extend(noises());
    seeds
}

/// Writes what was read and compares.
fn same(input: &Bytes, write: impl FnOnce(&mut BytesMut)) {
    let mut out = BytesMut::new();
    write(&mut out);
    assert_eq!(out, input, "read and written again");
}

fn run(bytes: &[u8]) {
    let Some((kind, body)) = bytes.split_first() else { return };
    let body = Bytes::copy_from_slice(body);
    let reader = || Reader::new(body.clone());
    match kind % 14 {
        0 => begun(body),
        1 => answered_one(body),
        2 => {
            if let Ok(request) = get_append_request::<C>(reader()) {
                append(&body, request);
            }
        }
        3 => {
            if let Ok(result) = get_append_result::<C>(reader()) {
                same(&body, |out| put_append_result::<C>(out, &result));
            }
        }
        4 => {
            if let Ok(request) = get_vote_request::<C>(reader()) {
                same(&body, |out| put_vote_request(out, &request));
            }
        }
        5 => {
            if let Ok(response) = get_vote_response::<C>(reader()) {
                same(&body, |out| put_vote_response(out, &response));
            }
        }
        6 => {
            if let Ok(request) = get_transfer_request::<C>(reader()) {
                same(&body, |out| put_transfer_request(out, &request));
            }
        }
        7 => {
            if let Ok(response) = get_transfer_response::<C>(reader()) {
                same(&body, |out| put_transfer_response::<C>(out, &response));
            }
        }
        8 => {
            if let Ok(forwarded) = Forwarded::get(reader()) {
                let mut out = BytesMut::new();
                forwarded.put(&mut out);
                assert_eq!(Forwarded::get(Reader::new(out.freeze())), Ok(forwarded));
            }
        }
        9 => {
            let mut reader = reader();
            if let Ok(change) = MemberChange::get(&mut reader) {
                let read = body.slice(..body.len() - reader.left());
                same(&read, |out| change.put(out));
            }
        }
        10 => {
            if let Ok(result) = get_member_result(reader()) {
                let mut out = BytesMut::new();
                put_member_result(&mut out, &result);
                assert_eq!(get_member_result(Reader::new(out.freeze())), Ok(result));
            }
        }
        11 => {
            if let Ok((vote, last, row)) = get_snapshot_head(reader()) {
                let mut out = BytesMut::new();
                put_snapshot_head(&mut out, &vote, &last, &row);
                assert_eq!(get_snapshot_head(Reader::new(out.freeze())), Ok((vote, last, row)));
            }
        }
        12 => stored(&body),
        _ => seams::lease_bodies(&body),
    }
}

fn begun(message: Bytes) {
    let Ok((envelope, kind, mut reader)) = opened(message.clone()) else { return };
    assert_eq!(sender(&message), Some(envelope.from));
    let rest = reader.rest();
    same(&message, |out| {
        *out = begin(envelope, kind);
        out.extend_from_slice(&rest);
    });
    if kind == Kind::Append
        && let Ok(request) = get_append_request::<C>(Reader::new(own(rest.clone())))
    {
        append(&rest, request);
    }
}

fn append(body: &Bytes, request: AppendEntriesRequest<C>) {
    let follow = |pair: &[Entry]| pair[1].log_id.index == pair[0].log_id.index + 1;
    assert!(request.entries.windows(2).all(follow), "entries follow each other");
    if request.entries.iter().any(|entry| matches!(entry.payload, Payload::Membership(_))) {
        let again = append_request(BytesMut::new(), &request).into_bytes();
        let again = get_append_request::<C>(Reader::new(again)).expect("what was written can be read");
        return assert_eq!(again.entries, request.entries);
    }
    let first_of_none = request.entries.is_empty();
    let again = append_request(BytesMut::new(), &request).into_bytes();
    // Without entries, the first index means nothing.
    assert!(first_of_none || again == *body, "read and written again");
}

fn answered_one(message: Bytes) {
    match answered(message.clone()) {
        Ok(Ok(mut reader)) => assert_eq!(reader.rest(), message.slice(1..)),
        Ok(Err(refusal)) => {
            assert_eq!(answered(answer(Err(refusal.clone()))).expect("written").err(), Some(refusal));
        }
        Err(_) => {}
    }
}

/// What the log and the data keep of Raft's own.
fn stored(bytes: &Bytes) {
    if let Ok(vote) = codec::decode_vote(bytes) {
        assert_eq!(codec::encode_vote(&vote), bytes);
    }
    if let Ok(log_id) = codec::decode_log_id(bytes) {
        assert_eq!(codec::encode_log_id(&log_id), bytes);
    }
    if let Ok(row) = MembershipRow::decode(bytes) {
        assert_eq!(MembershipRow::decode(&row.encode()), Ok(row));
    }
}
