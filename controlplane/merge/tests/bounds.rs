//! A patch costs stack and time in proportion to its size.

use std::fmt::Write;

use bytes::Bytes;
use keelson_merge::apply::{FieldManager, Filter, TypedValue, VersionConverter};
use keelson_merge::json_patch::JsonPatch;
use keelson_merge::strategic;
use keelson_schema::json::{self, decode_any, to_unstructured};
use keelson_schema::{Object, Schema, Value};

struct Alone;

impl VersionConverter for Alone {
    fn convert(&self, _: &TypedValue, _: &str) -> Result<Option<TypedValue>, String> {
        Ok(None)
    }
}

fn endpoint(api_version: &'static str, kind: &'static str) -> FieldManager<'static> {
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    let schema = Schema::current();
    let id = schema.kind(group, version, kind).unwrap();
    let (subresource, filter, now) = ("", &Filter::All, "2026-01-02T03:04:05Z");
    FieldManager {
        schema,
        id,
        merge_schema: None,
        converter: &Alone,
        api_version,
        kind,
        subresource,
        filter,
        now,
    }
}

fn object(text: String) -> Object {
    decode_any(&Bytes::from(text)).unwrap().as_object().unwrap().clone()
}

/// Runs with the stack that a request has.
fn on_a_small_stack(act: impl FnOnce() + Send + 'static) {
    std::thread::Builder::new().stack_size(2 << 20).spawn(act).unwrap().join().unwrap();
}

#[test]
fn the_deepest_object_that_is_read_is_merged() {
    on_a_small_stack(|| {
        let nested = |leaf: &str| {
            let levels = 240;
            let (open, close) = (r#"{"properties":{"a":"#.repeat(levels), "}}".repeat(levels));
            object(format!(
                r#"{{"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition","metadata":{{"name":"x"}},
                "spec":{{"versions":[{{"name":"v1","schema":{{"openAPIV3Schema":{open}{{"type":"{leaf}"}}{close}}}}}]}}}}"#
            ))
        };
        let endpoint = endpoint("apiextensions.k8s.io/v1", "CustomResourceDefinition");
        let first = endpoint.apply(None, &nested("string"), "one", false).unwrap();
        let mut second = endpoint.apply(Some(&first), &nested("integer"), "one", false).unwrap();
        endpoint.update(Some(&first), &mut second, "two");
        let held = to_unstructured(endpoint.schema, endpoint.id, &first);
        strategic::patch(endpoint.schema, endpoint.id, held, nested("number")).unwrap();
    });
}

#[test]
fn moves_cannot_dig_for_ever() {
    on_a_small_stack(|| {
        let mut patch = String::from(r#"[{"op":"test","path":"/a","value":{}}"#);
        for _ in 0..9_000 {
            // What was moved goes below itself, one level at a time.
            patch.push_str(r#",{"op":"add","path":"/b","value":{}},{"op":"move","from":"/a","path":"/b/a"}"#);
            patch.push_str(r#",{"op":"move","from":"/b","path":"/a"}"#);
        }
        let patch = JsonPatch::new(&Bytes::from(patch + "]")).unwrap();
        assert!(patch.apply(&Bytes::from_static(br#"{"a":{}}"#), 1 << 20).is_err());
    });
}

#[test]
fn long_lists_are_not_searched_for_each_element() {
    // A quadratic search would take 10^9 steps.
    let count = 30_000;
    let mut text =
        String::from(r#"{"apiVersion":"v1","kind":"ServiceAccount","metadata":{"name":"x"},"secrets":["#);
    for at in 0..count {
        write!(text, r#"{}{{"name":"s{at}"}}"#, if at > 0 { "," } else { "" }).unwrap();
    }
    let said = object(text + "]}");
    let endpoint = endpoint("v1", "ServiceAccount");
    let live = endpoint.apply(None, &said, "one", false).unwrap();
    let again = endpoint.apply(Some(&live), &said, "two", false).unwrap();
    assert_eq!(again.object("metadata").unwrap().list("managedFields").len(), 2);
    let held = to_unstructured(endpoint.schema, endpoint.id, &live);
    let merged = strategic::patch(endpoint.schema, endpoint.id, held, said).unwrap();
    assert_eq!(
        merged.get("secrets").map(|list| matches!(list, Value::List(items) if items.len() == count)),
        Some(true)
    );
}

/// Changes every label of an object, each owned by another manager. Returns the number of managers left.
fn update_with_owners(operation: &str, count: usize) -> usize {
    let mut owners = String::new();
    let mut labels = [String::new(), String::new()];
    for at in 0..count {
        let comma = if at > 0 { "," } else { "" };
        let fields = format!(r#"{{"f:metadata":{{"f:labels":{{"f:k{at}":{{}}}}}}}}"#);
        write!(
            owners,
            r#"{comma}{{"manager":"m{at}","operation":"{operation}","apiVersion":"v1","time":"2026-01-02T03:04:05Z",
            "fieldsType":"FieldsV1","fieldsV1":{fields}}}"#
        )
        .unwrap();
        for (value, labels) in labels.iter_mut().enumerate() {
            write!(labels, r#"{comma}"k{at}":"{value}""#).unwrap();
        }
    }
    let endpoint = endpoint("v1", "ConfigMap");
    let [live, mut new] = labels.map(|labels| {
        let text = format!(
            r#"{{"apiVersion":"v1","kind":"ConfigMap","metadata":{{"name":"x","labels":{{{labels}}},"managedFields":[{owners}]}}}}"#
        );
        json::decode(endpoint.schema, endpoint.id, &text.into(), false).unwrap().object
    });
    endpoint.update(Some(&live), &mut new, "last");
    new.object("metadata").unwrap().list("managedFields").len()
}

#[test]
fn many_owners_are_not_each_compared_with_all_that_changed() {
    assert_eq!(update_with_owners("Apply", 30_000), 1, "the last took all");
    assert_eq!(update_with_owners("Update", 30_000), 1);
}

#[test]
fn old_owners_are_gathered_at_once() {
    let endpoint = endpoint("v1", "ConfigMap");
    let mut owners = String::new();
    for at in 0..40_000 {
        let comma = if at > 0 { "," } else { "" };
        write!(
            owners,
            r#"{comma}{{"manager":"m{at}","operation":"Update","apiVersion":"v1","fieldsType":"FieldsV1","fieldsV1":{{"f:data":{{"f:k{at}":{{}}}}}}}}"#
        )
        .unwrap();
    }
    let text = format!(
        r#"{{"apiVersion":"v1","kind":"ConfigMap","metadata":{{"name":"x","managedFields":[{owners}]}}}}"#
    );
    let live = json::decode(endpoint.schema, endpoint.id, &text.into(), false).unwrap().object;
    let mut new = live.clone();
    new.child("data").set("new", Value::from("x"));
    endpoint.update(Some(&live), &mut new, "last");
    let owners = new.object("metadata").unwrap().list("managedFields");
    assert_eq!(owners.len(), 10);
    let ancient =
        owners.iter().find(|owner| owner.as_object().unwrap().str("manager") == Some("ancient-changes"));
    let Some(Value::Raw(fields)) = ancient.unwrap().as_object().unwrap().get("fieldsV1") else {
        panic!("no fields")
    };
    assert_eq!(String::from_utf8_lossy(fields).matches("f:k").count(), 40_001 - 9);
}

#[test]
fn elements_that_are_patched_again_and_again_are_refused() {
    let mut variables = String::new();
    let mut patches = String::new();
    for at in 0..40_000 {
        let comma = if at > 0 { "," } else { "" };
        write!(variables, r#"{comma}{{"name":"v{at}"}}"#).unwrap();
        write!(patches, r#"{comma}{{"name":"c","env":[{{"name":"v"}}]}}"#).unwrap();
    }
    let pod = object(format!(r#"{{"spec":{{"containers":[{{"name":"c","env":[{variables}]}}]}}}}"#));
    let patch = object(format!(r#"{{"spec":{{"containers":[{patches}]}}}}"#));
    let endpoint = endpoint("v1", "Pod");
    let refused = strategic::patch(endpoint.schema, endpoint.id, pod, patch);
    assert!(matches!(refused, Err(strategic::PatchError::Unsupported(_))));
}

#[test]
fn long_lists_cannot_be_shifted_for_ever() {
    let list = vec!["1"; 1_000_000].join(",");
    let patch = |operation: &str| {
        let text = format!(
            r#"[{{"op":"add","path":"/a","value":[{list}]}}{}]"#,
            format!(",{operation}").repeat(9_999)
        );
        JsonPatch::new(&Bytes::from(text)).unwrap().apply(&Bytes::from_static(b"{}"), 1 << 20)
    };
    assert!(patch(r#"{"op":"add","path":"/a/0","value":1}"#).is_err());
    assert!(patch(r#"{"op":"remove","path":"/a/0"}"#).is_err());
    assert!(patch(r#"{"op":"add","path":"/a/-","value":1}"#).is_ok());
    // What moves is not measured each time.
    let there_and_back = r#"{"op":"move","from":"/a","path":"/b"},{"op":"move","from":"/b","path":"/a"}"#;
    assert!(patch(&format!(r#"{{"op":"test","path":"/a/0","value":1}},{there_and_back}"#)).is_ok());
}

#[test]
fn faults_below_long_names_are_not_told_for_ever() {
    let name = "n".repeat(1 << 20);
    let arguments = vec!["1"; 500_000].join(",");
    let said = object(format!(
        r#"{{"apiVersion":"v1","kind":"Pod","metadata":{{"name":"x"}},"spec":{{"containers":[{{"name":"{name}","args":[{arguments}]}}]}}}}"#
    ));
    let refused = endpoint("v1", "Pod").apply(None, &said, "one", false).unwrap_err().to_string();
    assert!(refused.contains("expected string"));
}
