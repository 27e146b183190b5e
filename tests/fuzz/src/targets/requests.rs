//! Messages of clients: every request there is, by the decoders of the services and by the schema.
//!
//! Holds: the generated decoder accepts exactly what the schema's does, with the same fields; what is accepted is written
//! again to the same meaning; a request that may only be read for its range is judged before anything else is done with it.

use bytes::Bytes;
use keelson_api::seams::gateway::schema;
use keelson_api::validate;
use keelson_proto::{etcdserverpb as pb, v3electionpb, v3lockpb};
use prost::Message;
use prost_reflect::DynamicMessage;

use crate::input::noises;
use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "requests",
    rule: "a request is understood as the schema says, or refused as the schema does",
    seeds,
    run,
    input_bytes_max: 4096,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

/// A request by its name, with what tries it.
type Kind = (&'static str, fn(&'static str, &[u8]));

macro_rules! kinds {
    ($($package:literal $module:ident: $($message:ident)+;)+) => {
        &[$($((concat!($package, ".", stringify!($message)), check::<$module::$message>)),+),+]
    };
}

/// Every input of every method; a test compares the list with the schema.
const KINDS: &[Kind] = kinds! {
    "etcdserverpb" pb:
        RangeRequest PutRequest DeleteRangeRequest TxnRequest CompactionRequest WatchRequest
        LeaseGrantRequest LeaseRevokeRequest LeaseKeepAliveRequest LeaseTimeToLiveRequest LeaseLeasesRequest
        MemberAddRequest MemberRemoveRequest MemberUpdateRequest MemberListRequest MemberPromoteRequest
        AlarmRequest StatusRequest DefragmentRequest HashRequest HashKvRequest SnapshotRequest MoveLeaderRequest
        DowngradeRequest AuthEnableRequest AuthDisableRequest AuthStatusRequest AuthenticateRequest
        AuthUserAddRequest AuthUserGetRequest AuthUserListRequest AuthUserDeleteRequest
        AuthUserChangePasswordRequest AuthUserGrantRoleRequest AuthUserRevokeRoleRequest AuthRoleAddRequest
        AuthRoleGetRequest AuthRoleListRequest AuthRoleDeleteRequest AuthRoleGrantPermissionRequest
        AuthRoleRevokePermissionRequest;
    "v3lockpb" v3lockpb: LockRequest UnlockRequest;
    "v3electionpb" v3electionpb: CampaignRequest ProclaimRequest LeaderRequest ResignRequest;
};

fn seeds() -> Vec<Vec<u8>> {
    let put =
        pb::PutRequest { key: "k".into(), value: "v".into(), lease: -1, prev_kv: true, ..Default::default() };
    let op = |request| pb::RequestOp { request: Some(request) };
    let nested = pb::TxnRequest {
        success: vec![op(pb::request_op::Request::RequestPut(put.clone()))],
        ..Default::default()
    };
    let txn = pb::TxnRequest {
        compare: vec![pb::Compare {
            key: "k".into(),
            target: 3,
            target_union: Some(pb::compare::TargetUnion::Value("x".into())),
            ..Default::default()
        }],
        failure: vec![op(pb::request_op::Request::RequestTxn(nested))],
        ..Default::default()
    };
    let watch = pb::WatchRequest {
        request_union: Some(pb::watch_request::RequestUnion::CreateRequest(pb::WatchCreateRequest {
            key: "k".into(),
            filters: vec![0, 1, 7],
            ..Default::default()
        })),
    };
    let kind = |name: &str| KINDS.iter().position(|(known, _)| known.ends_with(name)).expect("a kind") as u8;
    let mut seeds = vec![
        [&[kind(".PutRequest")][..], &put.encode_to_vec()].concat(),
        [&[kind(".TxnRequest")][..], &txn.encode_to_vec()].concat(),
        [&[kind(".WatchRequest")][..], &watch.encode_to_vec()].concat(),
    ];
    seeds
        .extend((0..KINDS.len()).map(|number| [&[number as u8][..], b"\x0a\x01k\x12\x01v\x18\x05"].concat()));
    seeds.extend(noises());
    seeds
}

fn run(bytes: &[u8]) {
    let Some((number, body)) = bytes.split_first() else { return };
    let (name, check) = KINDS[usize::from(*number) % KINDS.len()];
    check(name, body);
    // The rules are total on whatever was understood.
    if let Ok(request) = pb::TxnRequest::decode(body)
        && validate::txn(&request, 128).is_ok()
    {
        let made = keelson_api::convert::txn(request.clone());
        assert_eq!(
            (made.success.len(), made.failure.len()),
            (request.success.len(), request.failure.len()),
            "no operation is lost"
        );
    }
    if let Ok(request) = pb::RangeRequest::decode(body) {
        let _ = validate::range_stream(&request);
    }
    if let Ok(request) = pb::MemberAddRequest::decode(body) {
        let _ = validate::peer_urls(&request.peer_ur_ls);
    }
}

fn check<M: Message + Default + PartialEq + std::fmt::Debug>(name: &'static str, body: &[u8]) {
    let shape = schema()
        .all_messages()
        .find(|message| message.full_name().eq_ignore_ascii_case(name))
        .expect("a message of the schema");
    let typed = M::decode(Bytes::copy_from_slice(body));
    let by_schema = DynamicMessage::decode(shape, body);
    match (typed, by_schema) {
        (Ok(typed), Ok(by_schema)) => {
            let again = M::decode(by_schema.encode_to_vec().as_slice()).expect("what the schema wrote");
            assert_eq!(again, typed, "{name}");
            let own = typed.encode_to_vec();
            assert_eq!(own.len(), typed.encoded_len(), "{name}");
            assert_eq!(M::decode(own.as_slice()).expect("what the decoder's encoder wrote"), typed, "{name}");
        }
        (Err(_), Err(_)) => {}
        (typed, by_schema) => {
            panic!("{name}: {typed:?}, and by the schema {:?}", by_schema.map(|_| "accepted"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_request_is_forgotten() {
        for service in schema().services() {
            for method in service.methods() {
                let input = method.input();
                let known = KINDS.iter().any(|(name, _)| name.eq_ignore_ascii_case(input.full_name()));
                assert!(known, "{} of {} is not fuzzed", input.full_name(), method.full_name());
            }
        }
    }
}
