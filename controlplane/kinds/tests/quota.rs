//! Compares the quota evaluators with upstream's, recorded by `record/validate/quota`.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};

use bytes::Bytes;
use flate2::read::GzDecoder;
use keelson_kinds::quota::{Evaluator, Scope, UsageContext};
use keelson_schema::{Object, Value, json};

const RECORD: &[u8] = include_bytes!("recorded/quota.jsonl.gz");

fn read(line: String) -> Object {
    match json::decode_any(&Bytes::from(line)) {
        Ok(Value::Object(object)) => object,
        other => panic!("{other:?}"),
    }
}

fn texts(line: &Object, list: &str) -> Vec<String> {
    line.list(list).iter().filter_map(Value::as_str).map(str::to_owned).collect()
}

/// An evaluator's results for an object, in the recording's format.
fn said(evaluator: &Evaluator, object: &Object, first: &Object, around: UsageContext<'_>) -> [String; 4] {
    let scopes = first.list("allScopes").iter().filter_map(Value::as_object).map(Scope::read).enumerate();
    let scopes: Vec<usize> =
        scopes.filter(|(_, scope)| evaluator.matches_scope(scope, object)).map(|(at, _)| at).collect();
    let names = texts(first, "allNames");
    let limited: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut counted = limited.clone();
    counted.retain(|name| evaluator.tracks(name, around));
    counted.sort_unstable();
    [
        written(&evaluator.usage(object, around).write()),
        format!("{scopes:?}"),
        evaluator.constraints(&limited, object).unwrap_or_default(),
        format!("{counted:?}"),
    ]
}

/// Amounts as text, in order of their names.
fn written(amounts: &Object) -> String {
    let amounts: BTreeMap<&str, &str> =
        amounts.iter().map(|(name, amount)| (name.as_str(), amount.as_str().unwrap_or("no text"))).collect();
    format!("{amounts:?}")
}

#[test]
fn objects_count_for_what_upstream_counts_them() {
    let mut lines = BufReader::new(GzDecoder::new(RECORD)).lines().map(|line| read(line.unwrap()));
    let first = lines.next().unwrap();
    let around = UsageContext {
        now: "2026-12-01T00:00:00Z",
        classes: first.list("classes"),
        pods: first.list("pods"),
        claims: first.list("claims"),
    };
    let (mut seen, mut wrong) = (0, Vec::new());
    for line in lines {
        let (resource, object) = (line.str("resource").unwrap(), line.object("object").unwrap());
        let group = if resource == "resourceclaims" { "resource.k8s.io" } else { "" };
        let found = said(&Evaluator::of(group, resource).unwrap(), object, &first, around);
        let scopes: Vec<i64> = line.list("scopes").iter().filter_map(Value::as_i64).collect();
        let expected = [
            written(line.object("usage").unwrap()),
            format!("{scopes:?}"),
            line.str("lacks").unwrap_or_default().to_owned(),
            format!("{:?}", texts(&line, "names")),
        ];
        seen += 1;
        for (found, expected) in found.iter().zip(&expected).filter(|(found, expected)| found != expected) {
            let object = String::from_utf8(json::encode_any(&Value::Object(object.clone()))).unwrap();
            wrong.push(format!("{resource}\n  found    {found}\n  expected {expected}\n  of       {object}"));
        }
    }
    assert!(seen > 600, "only {seen} objects");
    assert!(
        wrong.is_empty(),
        "{} of {seen} differ:\n{}",
        wrong.len(),
        wrong[..wrong.len().min(8)].join("\n")
    );
}
