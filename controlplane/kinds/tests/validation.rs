//! Compares validation errors and warnings with upstream's, recorded by `record/validate`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;

use bytes::Bytes;
use flate2::read::GzDecoder;
use keelson_kinds::strategy::Part;
use keelson_kinds::validate::metadata::subdomain_name;
use keelson_kinds::validate::{self, Rules, ValidationResult};
use keelson_schema::codec::{self, Format};
use keelson_schema::{Object, Schema};
use serde_json::Value;

/// Words in errors that are not upstream's, and why.
const DIFFERENT: &[(&str, &str)] = &[
    (" in body ", "keelson-custom says whether a default fits its schema"),
    (
        "spec.versions: Invalid value: [{",
        "a whole schema is printed otherwise where it has other schemas in lists",
    ),
    (
        "Duplicate value: {",
        "the fields of what is there twice are printed by name, not in the order of the Go struct",
    ),
    (r#"spec.extendedResourceName: Invalid value: """#, "a name that is there and empty counts as none"),
];

fn lines() -> Vec<Value> {
    let folder = "tests/recorded/validation";
    let mut paths: Vec<_> = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    let mut text = String::new();
    for path in paths {
        GzDecoder::new(std::fs::File::open(path).unwrap()).read_to_string(&mut text).unwrap();
    }
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn object(schema: Schema, value: &Value) -> Object {
    let body = Bytes::from(value.to_string());
    codec::decode(schema, Format::Json, &body, None, false).unwrap().object
}

fn findings(schema: Schema, line: &Value) -> ValidationResult {
    let new = object(schema, &line["new"]);
    let version = new.api_version();
    let group = line["group"].as_str().unwrap_or(version.split_once('/').map_or("", |(group, _)| group));
    let rules = Rules::of(group, new.kind());
    let namespaced = line["new"]["metadata"]["namespace"].is_string();
    let part = Part::of(line["part"].as_str().unwrap_or_default()).expect("a part of the object");
    match &line["old"] {
        Value::Null => validate::created(&rules, namespaced, subdomain_name, new),
        old => validate::updated(&rules, part, namespaced, new, object(schema, old)),
    }
}

fn shown(findings: &ValidationResult) -> Vec<String> {
    let error = |error: &keelson_kinds::field::FieldError| {
        format!("{} {}: {}", error.error_type.reason(), error.path, error.body())
    };
    findings
        .errors
        .iter()
        .map(error)
        .chain(findings.warnings.iter().map(|text| format!("Warning {text}")))
        .collect()
}

fn expected(line: &Value) -> Vec<String> {
    let error = |error: &Value| {
        let text = |at: usize| error[at].as_str().unwrap();
        format!("{} {}: {}", text(0), text(1), text(2))
    };
    let errors = line["errors"].as_array().into_iter().flatten().map(error);
    let warnings = line["warnings"].as_array().into_iter().flatten();
    let mut all: Vec<_> =
        errors.chain(warnings.map(|text| format!("Warning {}", text.as_str().unwrap()))).collect();
    // Reported twice for an APIService whose name changes, which no request can do.
    let mut told = BTreeSet::new();
    all.retain(|text| told.insert(text.clone()));
    all
}

#[test]
fn validation_errors_match_upstream() {
    let schema = Schema::current();
    let (mut wrong, mut count) = (BTreeMap::<String, Vec<String>>::new(), 0);
    for line in lines() {
        count += 1;
        let (found, expected) = (shown(&findings(schema, &line)), expected(&line));
        if found == expected || DIFFERENT.iter().any(|(text, _)| expected.iter().any(|it| it.contains(text)))
        {
            continue;
        }
        let only = |one: &[String], other: &[String], mark: &str| {
            let only = one.iter().filter(|text| !other.contains(text));
            only.map(|text| format!("\n  {mark} {text}")).collect::<String>()
        };
        let mut difference = only(&expected, &found, "-") + &only(&found, &expected, "+");
        if difference.is_empty() {
            difference = format!("\n  another order: {found:#?} {expected:#?}");
        }
        let kind = format!(
            "{} {}",
            line["new"]["kind"].as_str().unwrap(),
            line["part"].as_str().unwrap_or_default()
        );
        wrong.entry(kind).or_default().push(difference);
    }
    let all: usize = wrong.values().map(Vec::len).sum();
    let text: String = wrong
        .iter()
        .map(|(kind, found)| {
            let shown: String = found.iter().take(40).cloned().collect();
            format!("\n{kind}: {}{shown}", found.len())
        })
        .collect();
    assert!(all == 0, "{all} of {count} differ:{text}");
    assert!(count >= 11_000, "{count} objects");
}
