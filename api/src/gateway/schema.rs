//! Messages by their descriptors, as JSON.
//!
//! # Invariants
//! - No message is known by name here, so a new field or method needs no change.
//!
//! Source: the JSON mapping of protobuf; the options etcd gives its gateway (names as in the schema, no default values, unknown
//! fields ignored).

use std::sync::LazyLock;

use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, MethodDescriptor, SerializeOptions};
use serde::de::Error;
use tonic::Status;

use super::json::{Json, NoValue, first};
use super::read;

/// Made at the first request: a server nobody talks JSON to does not pay for it.
static SCHEMA: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(keelson_proto::FILE_DESCRIPTOR_SET).expect("the descriptors in this binary decode")
});

/// Everything the services speak.
pub fn schema() -> &'static DescriptorPool {
    &SCHEMA
}

/// A method by the names of its service and its own.
pub(super) fn method(service: &str, name: &str) -> Option<MethodDescriptor> {
    schema().get_service_by_name(service)?.methods().find(|method| method.name() == name)
}

/// The JSON of a message, its fields in the order of the schema.
///
/// # Errors
/// Texts that are no UTF-8, which messages do not hold.
pub fn to_json(message: &DynamicMessage) -> Result<String, serde_json::Error> {
    let options = SerializeOptions::new().use_proto_field_name(true).skip_default_fields(true);
    let mut json = Vec::new();
    message.serialize_with_options(&mut serde_json::Serializer::new(&mut json), &options)?;
    String::from_utf8(json).map_err(serde_json::Error::custom)
}

/// The first message in a body; an empty body is an empty message, and what follows the first one is ignored.
///
/// # Errors
/// What is not JSON, or not of this message.
pub fn first_message(kind: MessageDescriptor, body: &[u8]) -> Result<DynamicMessage, Status> {
    match first(body) {
        Ok((json, _)) => message(kind, json),
        Err(NoValue::Empty) => Ok(DynamicMessage::new(kind)),
        Err(NoValue::Cut) => Err(cut()),
        Err(NoValue::Wrong(words)) => Err(Status::invalid_argument(words)),
    }
}

fn message(kind: MessageDescriptor, json: Json<'_>) -> Result<DynamicMessage, Status> {
    read::message(kind, json).map_err(|words| Status::invalid_argument(format!("proto: {words}")))
}

fn cut() -> Status {
    Status::invalid_argument("unexpected EOF")
}

/// Messages from a body that comes in pieces, one JSON object after the other.
#[derive(Default)]
pub struct Pieces {
    buffer: Vec<u8>,
}

impl Pieces {
    /// Adds what came.
    pub fn add(&mut self, piece: &[u8]) {
        self.buffer.extend_from_slice(piece);
    }

    /// Bytes that are no whole message yet.
    pub(super) fn waiting(&self) -> usize {
        self.buffer.len()
    }

    /// The next whole message, `None` while there is none. `ended`: nothing will come any more.
    pub fn next(&mut self, kind: &MessageDescriptor, ended: bool) -> Option<Result<DynamicMessage, Status>> {
        let (message, taken) = match first(&self.buffer) {
            // A number goes on with the next piece, perhaps.
            Ok((Json::Number(_), taken)) if taken == self.buffer.len() && !ended => return None,
            Ok((json, taken)) => (message(kind.clone(), json), taken),
            Err(NoValue::Empty) => {
                self.buffer.clear();
                return None;
            }
            Err(NoValue::Cut) if !ended => return None,
            Err(NoValue::Cut) => (Err(cut()), self.buffer.len()),
            Err(NoValue::Wrong(words)) => (Err(Status::invalid_argument(words)), self.buffer.len()),
        };
        self.buffer.drain(..taken);
        Some(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kind(name: &str) -> MessageDescriptor {
        schema().get_message_by_name(name).expect("a message of the schema")
    }

    fn check(name: &str, json: &str, expected: &str) {
        let message = first_message(kind(name), json.as_bytes()).unwrap();
        assert_eq!(to_json(&message).unwrap(), expected);
    }

    #[test]
    fn json_is_read_and_written_as_etcd_does() {
        let range = "etcdserverpb.RangeRequest";
        check(range, "", "{}");
        check(range, " \n", "{}");
        check(range, r#"{"key":"Zm9v","rangeEnd":"Zm9w"}"#, r#"{"key":"Zm9v","range_end":"Zm9w"}"#);
        check(
            range,
            r#"{"key":"eA","limit":5,"revision":"7"}"#,
            r#"{"key":"eA==","limit":"5","revision":"7"}"#,
        );
        check(
            range,
            r#"{"sort_order":"DESCEND","sort_target":2}"#,
            r#"{"sort_order":"DESCEND","sort_target":"CREATE"}"#,
        );
        check(range, r#"{"sort_order":"X","unknown":[1],"key":null}"#, "{}");
        check(range, r#"{"key":"-_8="}"#, r#"{"key":"+/8="}"#);
        check(range, r#"{}{"key":"#, "{}");
        check(
            "etcdserverpb.Member",
            r#"{"ID":"7","peerURLs":["http://a"]}"#,
            r#"{"ID":"7","peerURLs":["http://a"]}"#,
        );
        check("etcdserverpb.HashResponse", r#"{"hash":7}"#, r#"{"hash":7}"#);
        check(
            range,
            r#"{"limit":"1e1","revision":2.0,"key":"Y\nQ"}"#,
            r#"{"key":"YQ==","limit":"10","revision":"2"}"#,
        );
        for wrong in [
            r#"{"key":5}"#,
            r#"{"limit":"x"}"#,
            "[]",
            "{",
            "x",
            r#"{"serializable":"yes"}"#,
            r#"{"key":"YQ==","key":"YQ=="}"#,
            r#"{"range_end":"YQ==","rangeEnd":null}"#,
            r#"{"unknown":"\ud800"}"#,
        ] {
            let refused = first_message(kind(range), wrong.as_bytes()).unwrap_err();
            assert_eq!(refused.code(), tonic::Code::InvalidArgument, "{wrong}");
        }
    }

    #[test]
    fn messages_come_out_of_pieces_however_they_are_cut() {
        let json = br#" {"create_request":{"key":"YQ=="}}  {"cancel_request":{"watch_id":"1"}}{} "#;
        let kind = kind("etcdserverpb.WatchRequest");
        for cut in 0..json.len() {
            let mut pieces = Pieces::default();
            let mut found = Vec::new();
            for (piece, ended) in [(&json[..cut], false), (&json[cut..], true)] {
                pieces.add(piece);
                while let Some(message) = pieces.next(&kind, ended) {
                    found.push(to_json(&message.unwrap()).unwrap());
                }
            }
            let expected =
                [r#"{"create_request":{"key":"YQ=="}}"#, r#"{"cancel_request":{"watch_id":"1"}}"#, "{}"];
            assert_eq!(found, expected, "cut at {cut}");
        }
        let mut pieces = Pieces::default();
        pieces.add(b"{\"create");
        assert!(pieces.next(&kind, false).is_none());
        assert!(pieces.next(&kind, true).is_some_and(|message| message.is_err()));
    }
}
