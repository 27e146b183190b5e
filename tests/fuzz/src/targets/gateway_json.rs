//! JSON for the gateway: any text for any method.
//!
//! Holds: a text is refused with a status for the client, or becomes a message that survives both forms, JSON and protobuf;
//! a body that comes in pieces gives the same messages wherever it is cut.

use keelson_api::seams::gateway::{Pieces, first_message, schema, to_json};
use prost::Message;
use prost_reflect::{DynamicMessage, MessageDescriptor};

use crate::input::noises;
use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "gateway-json",
    rule: "JSON is refused as the client's fault, or means one message, however it is cut",
    seeds,
    run,
    input_bytes_max: 4096,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

/// The inputs of all methods.
fn kinds() -> &'static [MessageDescriptor] {
    static KINDS: std::sync::OnceLock<Vec<MessageDescriptor>> = std::sync::OnceLock::new();
    KINDS.get_or_init(|| {
        schema()
            .services()
            .flat_map(|service| service.methods().map(|m| m.input()).collect::<Vec<_>>())
            .collect()
    })
}

fn seeds() -> Vec<Vec<u8>> {
    let kind = |name: &str| kinds().iter().position(|kind| kind.name() == name).expect("a kind") as u8;
    let of = |name: &str, json: &str| [&[kind(name), 9][..], json.as_bytes()].concat();
    let mut seeds = vec![
        of(
            "RangeRequest",
            r#"{"key":"Zm9v","range_end":"AA==","limit":"5","sort_order":"DESCEND","keys_only":true}"#,
        ),
        of("PutRequest", r#"{"key":"Zm9v","value":"-_8","lease":-7}"#),
        of(
            "TxnRequest",
            r#"{"compare":[{"target":"VALUE","key":"YQ==","value":"YQ=="}],"success":[{"requestPut":{"key":"YQ=="}}],"failure":[{"request_txn":{}}]}"#,
        ),
        of(
            "WatchRequest",
            r#"{"create_request":{"key":"YQ==","filters":["NOPUT",1]}} {"cancel_request":{"watch_id":"1"}}"#,
        ),
        of("AuthUserAddRequest", r#"{"name":"a\u0000","options":{"no_password":false},"password":null}"#),
        of("LeaseGrantRequest", r#"{"TTL":1e2,"ID":"9223372036854775807","x":[[[{}]]]}"#),
        of("MemberAddRequest", r#"{"peerURLs":["http://a:1"],"isLearner":true}"#),
        of("StatusRequest", ""),
        [&[0, 0][..], "[".repeat(2000).as_bytes()].concat(),
        [&[0, 0][..], r#"{"x":"#.repeat(500).as_bytes()].concat(),
    ];
    seeds.extend(noises());
    seeds
}

fn run(bytes: &[u8]) {
    let [number, cut, json @ ..] = bytes else { return };
    let kind = &kinds()[usize::from(*number) % kinds().len()];
    match first_message(kind.clone(), json) {
        Err(status) => assert_eq!(i32::from(status.code()), 3, "the client's fault: {status}"),
        Ok(message) => {
            let text = to_json(&message).expect("what was read can be written");
            let again = first_message(kind.clone(), text.as_bytes()).expect("and read");
            assert_eq!(to_json(&again).expect("written again"), text);
            let bytes = message.encode_to_vec();
            let decoded = DynamicMessage::decode(kind.clone(), bytes.as_slice()).expect("protobuf");
            assert_eq!(to_json(&decoded).expect("the same message"), text);
        }
    }
    let at = usize::from(*cut).min(json.len());
    assert_eq!(pieces(kind, &[json]), pieces(kind, &[&json[..at], &json[at..]]), "cut at {at}");
}

/// The messages of a body in pieces, up to the first that is wrong: that ends a client's stream.
fn pieces(kind: &MessageDescriptor, parts: &[&[u8]]) -> Vec<Option<String>> {
    let mut pieces = Pieces::default();
    let mut found = Vec::new();
    for (number, part) in parts.iter().enumerate() {
        pieces.add(part);
        while let Some(message) = pieces.next(kind, number + 1 == parts.len()) {
            let text = message.ok().map(|message| to_json(&message).expect("what was read can be written"));
            let wrong = text.is_none();
            found.push(text);
            if wrong {
                return found;
            }
        }
    }
    found
}
