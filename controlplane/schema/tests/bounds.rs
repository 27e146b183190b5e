//! A request body costs memory and time in proportion to its size, in every format.
//!
//! Each of these bodies would take minutes, or more memory than there is, if the work grew faster than its size.

use std::fmt::Write;

use bytes::Bytes;
use keelson_schema::codec::{self, Decoded, Format};
use keelson_schema::{Schema, json, proto, yaml};

fn decoded(format: Format, body: String) -> Decoded {
    codec::decode(Schema::current(), format, &Bytes::from(body), None, true).unwrap()
}

/// A field of a message, with its length in two bytes.
fn field(number: u32, length: usize) -> Vec<u8> {
    let tag = number << 3 | 2;
    let tag = if tag < 0x80 { vec![tag as u8] } else { vec![tag as u8 | 0x80, (tag >> 7) as u8] };
    [tag, vec![length as u8 | 0x80, (length >> 7) as u8]].concat()
}

#[test]
fn a_long_map_in_yaml_is_not_searched_for_each_key() {
    let mut text = String::from("kind: ConfigMap\napiVersion: v1\ndata:\n");
    for at in 0..200_000 {
        writeln!(text, "  k{at}: v").unwrap();
    }
    let decoded = decoded(Format::Yaml, text);
    assert_eq!(decoded.object.object("data").unwrap().len(), 200_000);
    let written = codec::encode(Schema::current(), Format::Yaml, decoded.id, &decoded.object);
    assert!(written.len() > 2_000_000);
}

#[test]
fn aliases_of_long_texts_are_bounded() {
    let long = "x".repeat(100_000);
    let values = format!("a: &a {long}\nb: [{}]\n", vec!["*a"; 1000].join(","));
    let keys = format!("a: &a {long}\nb: [{}]\n", vec!["{*a : 1}"; 1000].join(","));
    for text in [values, keys] {
        let refused = yaml::to_json(text.as_bytes()).map(|found| found.json.len());
        assert_eq!(refused, Err("yaml: document contains excessive aliasing".to_owned()));
    }
}

#[test]
fn maps_that_come_in_parts_are_sorted_once() {
    let labels: Vec<String> = (0..100_000).map(|at| format!("\"k{at}\":\"\"")).collect();
    let mut text = format!(
        "{{\"kind\":\"Pod\",\"apiVersion\":\"v1\",\"metadata\":{{\"labels\":{{{}}}}}",
        labels.join(",")
    );
    for at in 0..50_000 {
        write!(text, ",\"metadata\":{{\"labels\":{{\"a{at}\":\"\"}}}}").unwrap();
    }
    let decoded = decoded(Format::Json, text + "}");
    let labels = decoded.object.object("metadata").unwrap().object("labels").unwrap();
    assert_eq!(labels.len(), 150_000);
    assert!(labels.entries().is_sorted_by(|one, next| one.0 < next.0));
}

#[test]
fn maps_of_messages_in_any_order_are_sorted_once() {
    let mut labels = Vec::new();
    for at in (0..200_000).rev() {
        let name = format!("{at:06}");
        labels.extend([field(11, name.len() + 3), field(1, name.len()), name.into_bytes()].concat());
    }
    let schema = Schema::current();
    let id = schema.table().type_by_name("meta.v1", "ObjectMeta").unwrap();
    let metadata = proto::decode_message(schema, id, &labels.into()).unwrap();
    let labels = metadata.object("labels").unwrap();
    assert_eq!(labels.len(), 200_000);
    assert!(labels.entries().is_sorted_by(|one, next| one.0 < next.0));
}

#[test]
fn entries_of_maps_that_reach_beyond_their_end_are_not_read_for_ever() {
    // The value of each entry is all that follows, so each is read once as an entry and again within all before it.
    let mut message = Vec::new();
    for _ in 0..60 {
        message = [field(29, 3), field(2, message.len()), message].concat();
    }
    let schema = Schema::current();
    let id = schema.table().type_by_name("apiextensions.v1", "JSONSchemaProps").unwrap();
    assert!(proto::decode_message(schema, id, &message.into()).is_err());
}

#[test]
fn strict_errors_with_long_paths_are_not_written_for_ever() {
    let text = format!("{{\"{}\":{{{}}}}}", "k".repeat(1 << 20), vec!["\"a\":1"; 100_000].join(","));
    let decoded = json::decode_untyped(&text.into(), true).unwrap();
    assert_eq!(decoded.strict.len(), 1);
}

#[test]
fn what_is_deep_and_long_is_not_indented_for_ever() {
    let deep = format!("{}{}{}", "[".repeat(400), vec!["1"; 500_000].join(","), "]".repeat(400));
    let written = yaml::from_json(deep.as_bytes());
    assert_eq!(written, deep.as_bytes(), "JSON is YAML");
    let written = json::indent(deep.as_bytes());
    assert!(written.len() < 20 * deep.len());
    assert!(json::compacted(&written) == deep.as_bytes());
}

#[test]
fn tag_directives_are_neither_searched_nor_copied_for_each_node() {
    let handles: String = (0..50_000).map(|at| format!("%TAG !h{at}! x\n")).collect();
    let text = format!("{handles}%TAG !z! {}\n--- [{}]", "x".repeat(1 << 20), "!z!a 1,".repeat(100_000));
    assert_eq!(yaml::to_json(text.as_bytes()).unwrap().json.len(), 400_001);
}
