//! Compares pruning, defaulting and validation of custom objects with upstream's: see `record/main.go`.

use std::collections::BTreeMap;
use std::io::Read;

use bytes::Bytes;
use keelson_custom::{ScalePaths, StructuralSchema, ValidationContext};
use keelson_schema::{Object, Schema, Value, json};
use serde_json::Value as Json;

/// A mismatch: the aspect, the object, and both results.
type Difference = (&'static str, String, String, String);

fn bytes(value: &Json) -> Bytes {
    value.to_string().into_bytes().into()
}

fn object(value: &Json) -> Object {
    json::decode_any(&bytes(value)).unwrap().as_object().unwrap().clone()
}

fn structure(schema: &Json) -> StructuralSchema {
    let current = Schema::current();
    let id = current.table().type_by_name("apiextensions.v1", "JSONSchemaProps").unwrap();
    let schema = json::decode(current, id, &bytes(schema), true).unwrap();
    assert_eq!(schema.strict, Vec::<String>::new());
    StructuralSchema::read(Some(&schema.object), false).unwrap()
}

fn texts(value: &Json) -> Vec<String> {
    let list = value.as_array().map(Vec::as_slice).unwrap_or_default();
    list.iter().map(|text| text.as_str().unwrap().to_owned()).collect()
}

/// The validation errors, in the recording's format.
fn errors(structure: &StructuralSchema, object: &Object, case: &Json) -> Vec<String> {
    let scale = ScalePaths {
        spec_replicas: ".spec.replicas".to_owned(),
        status_replicas: ".status.replicas".to_owned(),
        label_selector: Some(".status.selector".to_owned()),
    };
    let terms = ValidationContext {
        api_version: "example.com/v1",
        kind: "Thing",
        namespaced: true,
        scale: Some(&scale),
        status_only: case["status"] == true,
    };
    let old = (!case["old"].is_null()).then(|| self::object(&case["old"]));
    let found = structure.validate(object, old.as_ref(), &terms);
    let mut found: Vec<String> =
        found.iter().map(|error| format!("{}|{error}", error.error_type.reason())).collect();
    if case["sorted"] == true {
        found.sort();
    }
    found
}

fn differences(structure: &StructuralSchema, case: &Json) -> Vec<Difference> {
    let mut found = Vec::new();
    let mut compare = |aspect, ours: String, theirs: String| {
        if ours != theirs {
            found.push((aspect, case["object"].to_string(), ours, theirs));
        }
    };
    let mut object = self::object(&case["object"]);
    if case["old"].is_null() {
        let refused = texts(&case["refused"]);
        let unknown = match structure.coerce(&mut object, false) {
            Ok(unknown) => unknown,
            Err(why) if refused.contains(&why) => return found,
            Err(why) => {
                compare("refused", why, refused.join("\n"));
                return found;
            }
        };
        compare("refused", String::new(), refused.join("\n"));
        compare("unknown", unknown.join("\n"), texts(&case["unknown"]).join("\n"));
        structure.apply_defaults(&mut object);
        let kept = if case["kept"].is_null() { &case["object"] } else { &case["kept"] };
        let shown = |object: Object| String::from_utf8(json::encode_any(&Value::Object(object))).unwrap();
        compare("kept", shown(object.clone()), shown(self::object(kept)));
    }
    if case["refused"].is_null() && case["chance"].is_null() {
        compare("errors", errors(structure, &object, case).join("\n"), texts(&case["errors"]).join("\n"));
    }
    found
}

/// Checks the lines of a recording, and returns the number of cases.
fn replay(text: &str) -> usize {
    let (mut cases, mut wrong) = (0, BTreeMap::<&str, Vec<String>>::new());
    for line in text.lines() {
        let line: Json = serde_json::from_str(line).unwrap();
        let structure = structure(&line["schema"]);
        for case in line["cases"].as_array().unwrap() {
            cases += 1;
            for (aspect, object, ours, theirs) in differences(&structure, case) {
                let (schema, old) = (&line["schema"], &case["old"]);
                let told =
                    format!("{object}\n  schema {schema}\n  old {old}\n  ours   {ours}\n  theirs {theirs}\n");
                wrong.entry(aspect).or_default().push(told);
            }
        }
    }
    let told: Vec<String> =
        wrong.iter().map(|(aspect, found)| format!("{aspect}: {}, e.g. {}", found.len(), found[0])).collect();
    if let (Some(path), false) = (std::env::var_os("DIFFERENCES"), wrong.is_empty()) {
        let all: Vec<String> =
            wrong.iter().map(|(aspect, found)| format!("{aspect}\n{}", found.join("\n"))).collect();
        std::fs::write(path, all.join("\n")).unwrap();
    }
    assert!(wrong.is_empty(), "of {cases} cases\n{}", told.join("\n"));
    cases
}

#[test]
fn pruning_defaulting_and_validation_match_upstream() {
    let packed = include_bytes!("recorded/objects.jsonl.gz");
    let mut text = String::new();
    flate2::read::GzDecoder::new(&packed[..]).read_to_string(&mut text).unwrap();
    let cases = replay(&text);
    assert!(cases > 5000, "only {cases} cases");
}

#[test]
fn schema_patterns_match_as_in_go() {
    assert!(replay(include_str!("recorded/matches.jsonl")) >= 20);
}
