//! Merging the documents of several servers gives upstream's recorded result (`record`).

use keelson_openapi::merge::{filter_by_path_prefix, merge};
use serde_json::Value;

/// Upstream writes no object that has nothing in it.
fn without_empty(mut document: Value) -> Value {
    if let Some(members) = document.as_object_mut() {
        members.retain(|_, value| value.as_object().is_none_or(|members| !members.is_empty()));
    }
    document
}

#[test]
fn documents_of_several_servers_are_merged_as_upstream_does() {
    let lines = include_str!("recorded/merged.jsonl").lines();
    let mut renamed = 0;
    for (at, line) in lines.enumerate() {
        let recorded: Value = serde_json::from_str(line).unwrap();
        let documents = recorded["documents"].as_array().unwrap();
        let mut merged = documents[0].clone();
        for (number, document) in documents.iter().enumerate().skip(1) {
            let own = filter_by_path_prefix(document, &format!("/apis/{number}.example.com/v1/"));
            let expected = recorded["within"][number - 1].clone();
            assert_eq!(without_empty(own.clone()), without_empty(expected), "document {number} of line {at}");
            merge(&mut merged, &own);
        }
        renamed += usize::from(recorded["merged"].to_string().contains("_v3"));
        assert_eq!(without_empty(merged), without_empty(recorded["merged"].clone()), "line {at}");
    }
    assert!(renamed > 10, "only {renamed} documents with names that were given twice");
}
