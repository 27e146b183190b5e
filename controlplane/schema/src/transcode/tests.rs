//! Transcoding gives the same bytes as decoding and encoding.

use super::*;
use crate::codec::{self, Format};

fn pod() -> (Schema, TypeId, Object) {
    let schema = Schema::current();
    let body = Bytes::from_static(include_bytes!("../../tests/data/pod.json"));
    let decoded = codec::decode(schema, Format::Json, &body, None, true).expect("a pod");
    assert_eq!(decoded.strict, Vec::<String>::new());
    (schema, decoded.id, decoded.object)
}

fn with_version(object: &Object, version: &str) -> Object {
    let mut object = object.clone();
    object.child("metadata").set(Text::fixed("resourceVersion"), Value::from(version));
    object
}

#[test]
fn transcoded_pod_matches_the_slow_path() {
    let (schema, id, pod) = pod();
    let stored = Bytes::from(codec::encode(schema, Format::Protobuf, id, &pod));
    let mut out = Vec::new();
    to_json(schema, id, &stored, "42", Projection::Object, &mut out).expect("JSON");
    out.push(b'\n');
    let expected = codec::encode(schema, Format::Json, id, &with_version(&pod, "42"));
    assert_eq!(String::from_utf8_lossy(&out), String::from_utf8_lossy(&expected));
    // No fallback, or benchmarks of this path would measure the slow one.
    let envelope = proto::parse_envelope(&stored).expect("an envelope");
    let top = TopLevel { kind: "Pod", api_version: "v1", resource_version: "42", metadata_only: false };
    assert!(
        (Walk { schema, data: &envelope.raw, out: &mut Vec::new(), depth: 0, slots: Vec::new() })
            .top(id, &top)
            .is_ok()
    );
}

#[test]
fn the_resource_version_is_put_into_stored_bytes() {
    let (schema, id, pod) = pod();
    for held in ["", "7"] {
        let stored = codec::encode(schema, Format::Protobuf, id, &with_version(&pod, held));
        let found = with_resource_version(schema, id, &stored, "123456789").expect("an object");
        let expected = codec::encode(schema, Format::Protobuf, id, &with_version(&pod, "123456789"));
        assert_eq!(found, expected, "before: {held:?}");
    }
    let mut bare = Object::new();
    bare.set(Text::fixed("kind"), Value::from("Pod"));
    let bare = proto::wrap_envelope("v1", "Pod", b"");
    let found = with_resource_version(schema, id, &bare, "9").expect("an object");
    let decoded = codec::decode(schema, Format::Protobuf, &found.into(), None, true).expect("a pod");
    assert_eq!(decoded.object.at(&["metadata", "resourceVersion"]).and_then(Value::as_str), Some("9"));
}

#[test]
fn metadata_alone_is_a_partial_object() {
    let (schema, id, pod) = pod();
    let stored = Bytes::from(codec::encode(schema, Format::Protobuf, id, &pod));
    let mut out = Vec::new();
    to_json(schema, id, &stored, "42", Projection::Metadata, &mut out).expect("JSON");
    let mut expected = Vec::new();
    let top = TopLevel {
        kind: "PartialObjectMetadata",
        api_version: "meta.k8s.io/v1",
        resource_version: "42",
        metadata_only: true,
    };
    slow_path(schema, id, &mut pod.clone(), &top, &mut expected);
    assert_eq!(String::from_utf8_lossy(&out), String::from_utf8_lossy(&expected));
    assert!(
        out.starts_with(
            br#"{"kind":"PartialObjectMetadata","apiVersion":"meta.k8s.io/v1","metadata":{"name""#
        )
    );
}

#[test]
fn lists_are_those_of_the_tree() {
    let (schema, id, pod) = pod();
    let stored = Bytes::from(codec::encode(schema, Format::Protobuf, id, &pod));
    let meta = ListMeta { resource_version: "50".into(), continue_token: "next".into(), remaining: Some(3) };
    let mut json = JsonList::new(schema, "v1", "PodList", &meta, Projection::Item);
    let mut protobuf = ProtobufList::new(schema, "v1", "PodList", &meta, Projection::Item);
    for version in ["41", "42"] {
        json.push(id, &stored, version).expect("an item");
        protobuf.push(id, &stored, version).expect("an item");
    }
    let items = ["41", "42"].map(|version| {
        let mut item = with_version(&pod, version);
        item.remove("kind");
        item.remove("apiVersion");
        Value::Object(item)
    });
    let mut list = Object::new();
    list.set(Text::fixed("kind"), Value::from("PodList"));
    list.set(Text::fixed("apiVersion"), Value::from("v1"));
    list.set(Text::fixed("metadata"), Value::Object(meta.object()));
    list.set(Text::fixed("items"), Value::List(items.to_vec()));
    let id = schema.kind("", "v1", "PodList").expect("the kind of the list");
    assert_eq!(json.finish(), codec::encode(schema, Format::Json, id, &list));
    assert_eq!(protobuf.finish(), codec::encode(schema, Format::Protobuf, id, &list));
}

#[test]
fn non_canonical_protobuf_takes_the_slow_path() {
    let (schema, id, _) = pod();
    // metadata twice: the labels of the second join the name of the first.
    let twice = [b"\x0a\x06\x0a\x04name".as_slice(), b"\x0a\x08\x5a\x06\x0a\x01b\x12\x01c"].concat();
    let stored = Bytes::from(proto::wrap_envelope("v1", "Pod", &twice));
    let mut out = Vec::new();
    to_json(schema, id, &stored, "", Projection::Item, &mut out).expect("JSON");
    assert!(out.starts_with(br#"{"metadata":{"name":"name","labels":{"b":"c"}}"#), "{}", out.escape_ascii());
    let broken = Bytes::from(proto::wrap_envelope("v1", "Pod", b"\x0a\x06"));
    assert_eq!(to_json(schema, id, &broken, "", Projection::Item, &mut out), Err(ProtoError::UnexpectedEof));
}

#[test]
fn metadata_alone_in_protobuf_is_a_partial_object() {
    let (schema, id, pod) = pod();
    let stored = Bytes::from(codec::encode(schema, Format::Protobuf, id, &pod));
    let found = metadata_to_protobuf(schema, id, &stored, "42").expect("an object");
    let decoded =
        codec::decode(schema, Format::Protobuf, &found.clone().into(), None, true).expect("metadata");
    let mut shown = Vec::new();
    to_json(schema, id, &stored, "42", Projection::Metadata, &mut shown).expect("JSON");
    shown.push(b'\n');
    let expected = codec::encode(schema, Format::Json, decoded.id, &decoded.object);
    assert_eq!(String::from_utf8_lossy(&shown), String::from_utf8_lossy(&expected));
    assert_eq!(codec::encode(schema, Format::Protobuf, decoded.id, &decoded.object), found);
    let meta = ListMeta::default();
    let mut list = ProtobufList::new(
        schema,
        "meta.k8s.io/v1",
        "PartialObjectMetadataList",
        &meta,
        Projection::MetadataItem,
    );
    list.push(id, &stored, "42").expect("an item");
    let list = codec::decode(schema, Format::Protobuf, &list.finish().into(), None, true).expect("a list");
    let name =
        list.object.list("items")[0].as_object().and_then(|item| item.at(&["metadata", "name"])).cloned();
    assert_eq!(name, pod.at(&["metadata", "name"]).cloned());
}

#[test]
fn events_are_those_of_the_tree() {
    let (schema, id, pod) = pod();
    let watch = schema.kind("", "v1", "WatchEvent").expect("the kind of events");
    let object = codec::encode(schema, Format::Protobuf, id, &pod);
    let mut event = Object::new();
    event.set(Text::fixed("type"), Value::from("MODIFIED"));
    event.set(Text::fixed("object"), Value::Raw(object.clone().into()));
    assert_eq!(proto::watch_event("MODIFIED", &object), proto::encode_message(schema, watch, &event));
}

#[test]
fn raw_json_is_exempt_from_the_depth_limit() {
    let schema = Schema::current();
    let deep = |depth: usize| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
    let body = |raw: &str| {
        Bytes::from(format!(
            r#"{{"kind":"ControllerRevision","apiVersion":"apps/v1","data":{raw},"revision":1}}"#
        ))
    };
    let decoded =
        codec::decode(schema, Format::Json, &body(&deep(9_999)), None, true).expect("within the limit");
    for format in [Format::Json, Format::Yaml, Format::Protobuf] {
        let written = codec::encode(schema, format, decoded.id, &decoded.object);
        assert!(written.len() > 19_000, "{format:?}");
    }
    let refused =
        codec::decode(schema, Format::Json, &body(&deep(10_000)), None, true).expect_err("too deep");
    assert!(refused.to_string().ends_with("exceeded max depth"), "{refused}");
    let mut schemas = "{}".to_owned();
    for _ in 0..2_000 {
        schemas = format!(r#"{{"not":{schemas}}}"#);
    }
    let crd = format!(
        r#"{{"kind":"CustomResourceDefinition","apiVersion":"apiextensions.k8s.io/v1","spec":{{"versions":[{{"schema":{{"openAPIV3Schema":{schemas}}}}}]}}}}"#
    );
    let refused = codec::decode(schema, Format::Json, &crd.into(), None, true).expect_err("too deep");
    assert_eq!(refused.to_string(), "json: exceeded max depth");
}
